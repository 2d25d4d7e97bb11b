package message

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/format/maillayout"
)

// card is an attachment that stays, and so keeps its multipart/mixed.
const card = "Content-Type: text/vcard; name=a.vcf\r\n\r\nBEGIN:VCARD"

func nested(kind string, parts ...string) string {
	delimiter := "\r\n--" + kind
	return "Content-Type: multipart/" + kind + "; boundary=" + kind + "\r\n" +
		delimiter + "\r\n" + strings.Join(parts, delimiter+"\r\n") + delimiter + "--\r\n"
}

func outlineOf(n *node) string {
	_, subtype, _ := strings.Cut(n.media, "/")
	if !n.container {
		return subtype
	}
	var children []string
	for _, c := range n.children {
		children = append(children, outlineOf(c))
	}
	return subtype + fmt.Sprint(children)
}

// structureCases returns messages by name, with the outline that each has after rewriting.
func structureCases() map[string]struct{ in, want string } {
	const (
		html    = "Content-Type: text/html; charset=utf-8\r\n\r\n<html><body>Hello.<img src=\"cid:logo\"></body></html>"
		empty   = "Content-Type: text/html; charset=utf-8\r\n\r\n<html><body><br></body></html>"
		umlauts = "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\nGr=C3=BC=C3=9Fe"
	)
	file := attached("Content-Type: application/pdf; name=a.pdf")
	logo := attached("Content-Type: image/png\r\nContent-ID: <logo>")
	return map[string]struct{ in, want string }{
		"plain":             {mixed(hello, file), "plain"},
		"file first":        {mixed(file, hello), "plain"},
		"no header":         {mixed("\r\nHello.", file), "plain"},
		"unlabelled 8-bit":  {mixed("Content-Transfer-Encoding: 8bit\r\n\r\nGr\xfc\xdfe", file), "plain"},
		"HTML":              {mixed(html, file), "html"},
		"only files":        {mixed(file, file), "plain"},
		"alternatives":      {mixed(nested("alternative", hello, html), file), "alternative[plain html]"},
		"empty texts":       {mixed(nested("alternative", "\r\n\r\n", empty), file), "alternative[plain html]"},
		"related image":     {mixed(nested("related", html, logo), file), "related[html png]"},
		"image beside":      {mixed(html, logo, file), "mixed[html png]"},
		"nested":            {mixed(nested("mixed", hello, file), file), "plain"},
		"split text":        {mixed(hello, file, "\r\n1=2\r\nSent from my iPhone"), "plain"},
		"split, encoded":    {mixed(umlauts, file, "\r\nx=41"), "plain"},
		"split, same label": {mixed(umlauts, file, umlauts), "plain"},
		"split, two labels": {mixed(hello, file, umlauts), "plain"},
		"split, base64":     {mixed("Content-Transfer-Encoding: base64\r\n\r\nSGkKLS0gCkFubg==", file, umlauts), "plain"},
		"split, flowed":     {mixed("Content-Type: text/plain; format=flowed\r\n\r\nA \r\nb", file, hello), "plain"},
		"split HTML":        {mixed(html, file, empty), "html"},
		"two charsets":      {mixed(umlauts, file, strings.Replace(umlauts, "utf-8", "koi8-r", 1)), "mixed[plain plain plain]"},
		"HTML second":       {mixed(hello, file, html), "mixed[plain html plain]"},
		"list footer":       {mixed(nested("mixed", html, file), hello), "html"},
		"card":              {mixed(hello, file, card), "mixed[plain vcard]"},
		"Apple":             {nested("alternative", hello, nested("mixed", html, file)), "alternative[plain mixed[html]]"},
	}
}

func TestWrapperGoesWithTheAttachments(t *testing.T) {
	t.Parallel()
	for name, c := range structureCases() {
		for _, lang := range []string{"en", "ja"} {
			r := rewrite(t, stringReader(c.in), Options{}, lang)
			if got := outlineOf(parseTree(t, r.rewritten).root); got != c.want {
				t.Errorf("%s in %s: got %s, want %s", name, lang, got, c.want)
			}
			for _, n := range allLeaves(parseTree(t, r.rewritten)) {
				if n.bodyEnd <= n.bodyStart {
					t.Errorf("%s: part %d is empty", name, n.index)
				}
			}
			checkRewritten(t, []byte(c.in), r)
		}
	}
}

func TestJoinedTextKeepsItsMeaning(t *testing.T) {
	t.Parallel()
	const page = "<html><head></head><body dir=auto>%s</body></html>"
	for _, tt := range []struct{ firstType, first, secondType, second, wantEnd string }{
		{"plain", "Hi\r\n-- \r\nAnn", "plain; charset=iso-8859-1", "Envoyé", "-- \r\nAnn\r\nEnvoyé"},
		{"plain; charset=iso-2022-jp", "山田", "plain; charset=iso-2022-jp", "送信", ")\r\n送信"},
		{"html", fmt.Sprintf(page, "Hi"), "html; charset=utf-8", fmt.Sprintf(page, "<b>é</b>"), "<b>&#233;</b></div></body></html>"},
		{"html", fmt.Sprintf(page, "Hi"), "plain", "<a@b>", "&lt;a@b&gt;</pre></body></html>"},
	} {
		for _, encoding := range []string{"8bit", "quoted-printable", "base64"} {
			in := mixed(textPart(t, "text/"+tt.firstType, encoding, tt.first), filePart("a.pdf", "x"),
				textPart(t, "text/"+tt.secondType, encoding, tt.second))
			out := rewrite(t, stringReader(in), Options{}, "en").rewritten
			root := parseTree(t, out).root
			c, _ := charsetOf(root.charset)
			if got := c.decode([]byte(decodedText(out, root))); !strings.HasSuffix(got, tt.wantEnd+"\r\n") {
				t.Errorf("%s: want the end %q in:\n%s", encoding, tt.wantEnd, got)
			}
		}
	}
}

func TestOnlyContentFieldsReachTheTopHeader(t *testing.T) {
	t.Parallel()
	in := "Content-Language: de\r\nContent-Transfer-Encoding: 7bit\r\nContent-Length: 9\r\n" +
		mixed("Sender: boss@example.org\r\nContent-Transfer-Encoding: 8bit\r\n"+hello, filePart("a.pdf", "x"))
	h := parseTree(t, rewrite(t, stringReader(in), Options{}, "en").rewritten).Header()
	for name, want := range map[string]string{
		"Content-Language": "de", "Content-Transfer-Encoding": "8bit", "MIME-Version": "1.0", "Content-Length": "", "Sender": "",
	} {
		if got, ok := h.value(name); !ok || got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// The sums are those of the golden messages as release 0.3.0 rewrote them.
func TestFirstLayoutIsReproduced(t *testing.T) {
	t.Parallel()
	sums, err := os.ReadFile("testdata/first-layout.sha256")
	if err != nil {
		t.Fatal(err)
	}
	messages := goldenMessages(t)
	ctx := maillayout.NewContext(t.Context(), maillayout.First)
	for line := range strings.Lines(string(sums)) {
		want, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		r, err := tryRewrite(ctx, bytes.NewReader(messages["testdata/golden/"+name+"/in.eml"]), Options{}, goldenLanguage(name))
		if err != nil {
			t.Fatal(err)
		}
		r.msg.Close()
		if fmt.Sprintf("%x", sha256.Sum256(r.rewritten)) != want {
			t.Errorf("%s differs:\n%s", name, r.rewritten)
		}
	}
}

// checkUnwrapped checks that r shows the same content as the message in its wrapper, and returns the latter.
func checkUnwrapped(t *testing.T, r result) []byte {
	t.Helper()
	r.msg.layout = maillayout.First // the link's position has been decided already
	defer func() { r.msg.layout = maillayout.Current }()
	var wrapped bytes.Buffer
	if err := r.msg.WriteRewritten(&wrapped, nil, testBlock(r.msg, r.extracted, r.lang)); err != nil {
		t.Fatal(err)
	}
	contents := func(raw []byte) (parts []string) {
		m := parseTree(t, raw)
		if m.unparsed || m.root.ambiguous {
			t.Fatalf("the result does not parse cleanly: %s\n%s", m.vetoReason, raw)
		}
		for _, n := range allLeaves(m) {
			parts = append(parts, decodedContent(raw, n))
		}
		return parts
	}
	got, want := contents(r.rewritten), contents(wrapped.Bytes())
	if len(want) == 2 && len(got) == 3 { // the link is repeated
		got = got[:2]
	}
	if len(want) == 2 && len(got) == 1 {
		checkJoined(t, r, got[0])
	} else if !slices.Equal(got, want) {
		t.Errorf("unwrapping changes the content:\n%q\n%q", want, got)
	}
	return wrapped.Bytes()
}

func decodedContent(raw []byte, n *node) string {
	text, _ := io.ReadAll(decodeLeniently(bytes.NewReader(raw[n.bodyStart:n.nextDelimiterStart]), n.encoding))
	return strings.TrimRight(string(text), "\r\n")
}

// checkJoined checks that joined has the link, all bytes of the first text in order, and a plain second text at its end.
func checkJoined(t *testing.T, r result, joined string) {
	t.Helper()
	texts := appendLeaves(r.msg.root, nil, func(n *node) bool { return !n.extracted })
	missing := decodedContent(r.original, texts[0])
	for i := range len(joined) {
		missing = strings.TrimPrefix(missing, joined[i:i+1])
	}
	hasSecond := texts[0].media == "text/html" || strings.HasSuffix(joined, decodedContent(r.original, texts[1]))
	if missing != "" || !hasSecond || !strings.Contains(joined, "https://files.example.org/") {
		t.Errorf("joining loses text:\n%q\n%q", r.original, joined)
	}
}
