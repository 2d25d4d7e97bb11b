package message

import (
	"bytes"
	"strings"
	"testing"
)

// containsText reports whether got is text with the block before it, after it or above its signature.
func containsText(got, text string) bool {
	before, signature, signed := strings.Cut(text, "-- \r\n")
	blockAtEnd := strings.HasPrefix(got, text)
	blockAtTop := strings.HasSuffix(got, "\r\n\r\n"+text)
	blockAboveSignature := signed && strings.HasPrefix(got, before) && strings.HasSuffix(got, "\r\n\r\n-- \r\n"+signature)
	return blockAtEnd || blockAtTop || blockAboveSignature
}

// If the link block has a non-ASCII file name, a pure ASCII text is converted ("widened") to UTF-8 without changing its
// content. Other texts keep their charset.
func TestASCIITextIsWidenedForFileNames(t *testing.T) {
	t.Parallel()
	const sample = "a = b, =20, 1=3D\r\n.\r\n-- \r\nFrom here  \r\n\r\n" +
		"A line that is longer than those of quoted-printable may be, and goes on and on, \r\nAnna"
	const quoting = sample + "\r\n> quoted\r\n"
	tests := []struct {
		name, header, text string
		wantHeader         string // the new header of the text; empty if unchanged
	}{
		{
			name:       "us-ascii",
			header:     "Content-Type: text/plain; charset=us-ascii\r\nContent-Transfer-Encoding: 7bit\r\n",
			text:       sample,
			wantHeader: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n",
		},
		{
			name:       "with a quotation",
			header:     "Content-Type: text/plain; charset=us-ascii\r\nContent-Transfer-Encoding: 7bit\r\n",
			text:       quoting,
			wantHeader: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n",
		},
		{
			name:       "no header",
			text:       sample,
			wantHeader: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n",
		},
		{
			name:   "no charset",
			header: "X-A: b\r\nContent-type:text/plain ; format=flowed\r\n",
			text:   sample,
			wantHeader: "Content-Transfer-Encoding: quoted-printable\r\nX-A: b\r\n" +
				"Content-type:text/plain; charset=utf-8 ; format=flowed\r\n",
		},
		{
			name:       "folded and quoted",
			header:     "Content-Transfer-Encoding: 7bit\r\nContent-Type: text/plain;\r\n\tcharset=\"US-ASCII\"; format=flowed\r\n",
			text:       sample,
			wantHeader: "Content-Transfer-Encoding: quoted-printable\r\nContent-Type: text/plain;\r\n\tcharset=utf-8; format=flowed\r\n",
		},
		{
			name:       "UTF-8 in 7 bits",
			header:     "Content-Type: text/plain; charset=UTF-8\r\nContent-Transfer-Encoding: 7bit\r\n",
			text:       sample,
			wantHeader: "Content-Type: text/plain; charset=UTF-8\r\nContent-Transfer-Encoding: quoted-printable\r\n",
		},
		{
			name:       "Latin-1 without any of its letters",
			header:     "Content-Type: text/plain; charset=iso-8859-1\r\nContent-Transfer-Encoding: 8bit\r\n",
			text:       sample,
			wantHeader: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n",
		},
		{
			name:       "base64",
			header:     "Content-Type: text/plain; charset=us-ascii\r\nContent-Transfer-Encoding: base64\r\n",
			text:       sample,
			wantHeader: "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n",
		},
		{
			name:       "an empty text",
			header:     "Content-Type: text/plain; charset=us-ascii\r\n",
			wantHeader: "Content-Transfer-Encoding: quoted-printable\r\nContent-Type: text/plain; charset=utf-8\r\n",
		},

		{
			name:   "a letter of Latin-1",
			header: "Content-Type: text/plain; charset=iso-8859-1\r\nContent-Transfer-Encoding: 8bit\r\n",
			text:   "Gr\xfc\xdfe",
		},
		{name: "octets without a charset", header: "Content-Type: text/plain\r\n", text: "Gr\xfc\xdfe"},
		{name: "an escape sequence", header: "Content-Type: text/plain\r\n", text: "\x1b$B;qNA\x1b(B"},
		{
			name:   "a charset whose backslash is a yen",
			header: "Content-Type: text/plain; charset=shift_jis\r\n",
			text:   `C:\a`,
		},
		{name: "unusual charset syntax", header: "Content-Type: text/plain; charset = us-ascii\r\n", text: sample},
		{name: "a very long text", header: "Content-Type: text/plain\r\n", text: strings.Repeat("Hello.\r\n", 10_000)},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			body := tt.text
			if strings.Contains(tt.header, "base64") {
				body = string(encodeBase64([]byte(body)))
			}
			r := rewrite(t, stringReader(mixed(tt.header+"\r\n"+body, attached("Content-Type: application/pdf; name=a.pdf"), card)),
				Options{}, "en")

			b := testBlock(r.msg, r.extracted, "en")
			b.Files[0].Name = "Übergrößen 报告.pdf"
			var out bytes.Buffer
			if err := r.msg.WriteRewritten(&out, nil, b); err != nil {
				t.Fatal(err)
			}

			n := allLeaves(parseTree(t, out.Bytes()))[0]
			got := decodedText(out.Bytes(), n)
			header := string(out.Bytes()[n.headerStart : n.bodyStart-2])
			if tt.wantHeader == "" {
				if header != tt.header || !containsText(got, tt.text) {
					t.Errorf("got header %q and text %.300q, want both preserved", header, got)
				}
				return
			}

			if header != tt.wantHeader {
				t.Errorf("the header is %q, want %q", header, tt.wantHeader)
			}
			if !strings.Contains(got, "\r\n- "+b.Files[0].Name+" (") || !containsText(got, tt.text) {
				t.Errorf("got text %q, want the original text and the file name", got)
			}
			for line := range bytes.Lines(out.Bytes()) {
				if len(line) > 78 {
					t.Errorf("got a line of %d bytes, want at most 78: %q", len(line), line)
				}
			}
		})
	}
}
