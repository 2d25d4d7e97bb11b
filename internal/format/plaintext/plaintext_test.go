package plaintext

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestCharacterSetIsDetected(t *testing.T) {
	t.Parallel()
	ascii := strings.Repeat("The quick brown fox jumps over the lazy dog.\r\n", 5000)
	for text, charsets := range map[string]string{
		"Müller":         "utf-8 windows-1252",
		"\ufeffMüller":   "utf-8 utf-16le utf-16be",
		ascii + "Müller": "utf-8 windows-1252",
		ascii + strings.Repeat("Договор аренды подписан в пятницу. ", 20):                  "windows-1251",
		"Sözleşme, iki tarafın imzaladığı gün yürürlüğe girer ve bir yıl için geçerlidir.": "windows-1254",
		"Σας στέλνουμε την προσφορά μας για τις σκαλωσιές.":                                "windows-1253",
		"שלום רב, מצורפת הצעת המחיר עבור הפיגומים.":                                        "windows-1255",
		"Договор аренды подписан в пятницу.":                                               "windows-1251",
		"Są to pieniądze, które nie zostały jeszcze wypłacone":                             "windows-1250",
		"id,name,city\r\n" + strings.Repeat("1,张伟,北京市\r\n", 5):                             "utf-8 gbk",
		"Nombre;Ciudad;Importe\r\nMuñoz Ibáñez;Logroño;120\r\nJosé Peña;A Coruña;300\r\n":  "windows-1252",
		"Są to pieniądze,\r\n" + ascii + "które nie zostały jeszcze wypłacone":             "windows-1250",
		"\x1b[31mMüller\x1b(B": "utf-8",
	} {
		for name := range strings.FieldsSeq(charsets) {
			charset, err := htmlindex.Get(name)
			must.OK(t, err)
			data, err := charset.NewEncoder().Bytes([]byte(text))
			must.OK(t, err)
			if got, detected := Decode(data); string(got) != strings.TrimPrefix(text, "\ufeff") {
				t.Errorf("%q in %s was read as %s", text[max(0, len(text)-40):], name, detected)
			}
		}
	}
}

func TestUnrecognisedBytesAreMarked(t *testing.T) {
	t.Parallel()
	if got, _ := Decode([]byte("12 \xe9 34 \xe9 56")); string(got) != "12 \ufffd 34 \ufffd 56" {
		t.Errorf("got %q, want the numbers and two replacement characters", got)
	}
}

func TestCutTextStaysUTF8(t *testing.T) {
	t.Parallel()
	const text = "Müller 照 😀 ü"
	for size := range len(text) + 1 {
		want := strings.ToValidUTF8(text[:size], "")
		if got, _ := Decode(TrimCut([]byte(text[:size]))); string(got) != want {
			t.Errorf("the first %d bytes read as %q, want %q", size, got, want)
		}
	}
}

// The detector starts goroutines, so a panic in it could not be recovered.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{"M\xfcller", "\xff\xfea", "\x1b$B9g", "\xba\xcf\xcd", "\x81\x30\x81"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		text, charset := Decode(data)
		if !utf8.Valid(text) && !bytes.HasPrefix(data, []byte("\ufeff")) {
			t.Errorf("%q in %s gives invalid UTF-8", data, charset)
		}
		if _, again := Decode(data); again != charset {
			t.Errorf("%q is %s and then %s", data, charset, again)
		}
	})
}
