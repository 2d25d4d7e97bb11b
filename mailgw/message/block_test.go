package message

// These tests build messages with mixed (a multipart/mixed of the given parts), attached (an attachment with the given
// header) and hello (a short text part). rewrite replaces the attachments with links.

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// textPart returns a MIME part with text in the given charset and transfer encoding.
func textPart(t *testing.T, contentType, encoding, text string) string {
	t.Helper()
	c, _ := charsetOf("")
	if _, params, found := strings.Cut(contentType, "charset="); found {
		name, _, _ := strings.Cut(params, ";")
		c, _ = charsetOf(name)
	}

	raw := []byte(text)
	if c.enc != nil {
		var err error
		raw, err = c.enc.NewEncoder().Bytes(raw)
		if err != nil {
			t.Fatal(err)
		}
	}

	switch encoding {
	case "base64":
		raw = encodeBase64(raw)
	case "quoted-printable":
		raw = encodeQP(raw)
	}
	return "Content-Type: " + contentType + "\r\nContent-Transfer-Encoding: " + encoding + "\r\n\r\n" + string(raw)
}

// firstText returns the decoded text of a message's first leaf.
func firstText(t *testing.T, in []byte) string {
	t.Helper()
	m := parseTree(t, in)
	n := allLeaves(m)[0]

	var r io.Reader = bytes.NewReader(in[n.bodyStart:n.bodyEnd])
	switch n.encoding {
	case "base64":
		b, err := decodePieces(&base64Decoder{}, in[n.bodyStart:n.bodyEnd])
		if err != nil {
			t.Fatal(err)
		}
		r = bytes.NewReader(b)
	case "quoted-printable":
		r = quotedprintable.NewReader(r)
	}

	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	c, _ := charsetOf(n.charset)
	return c.decode(b)
}

// The link block is the list of download links that is inserted into a text. It goes at the end, or at the top if the
// text quotes another message. For every encoding and base64 alignment, the decoded result must be the old text with
// the block at the marked position.
func TestBlockInsertionPoint(t *testing.T) {
	t.Parallel()
	const mark = "\x00" // where the block must be
	tests := []struct{ contentType, text string }{
		{"text/plain; charset=us-ascii", "Hello.\r\n" + mark},
		{"text/plain; charset=us-ascii", "no line end" + mark},
		{"text/plain; charset=us-ascii", mark + "see below\r\n\r\n> quoted\r\n"},
		{"text/plain; charset=utf-8", "您好 Grüße\r\n" + mark},
		{"text/plain; charset=utf-8", "\ufeff" + mark + "您好\r\n> x\r\n"},
		{"text/plain; charset=iso-2022-jp", "資料\r\n" + mark},
		{"text/plain; charset=utf-8; format=flowed", "a line that \r\n" + mark},
		{"text/html; charset=utf-8", "<html><body>您好" + mark + "</body></html>\r\n"},
		{"text/html; charset=utf-8", "<p>" + mark + "</BODY ><!-- </body> <b> -- > -->\r\n"},
		{"text/html; charset=utf-8", "<body></body>\r\n<p>a footer</p>" + mark + "</body>\r\n"},
		{"text/html; charset=utf-8", "<body><!--></body>--><p>x" + mark + "</body>"},
		{
			"text/html; charset=utf-8",
			"<a title=\"</body>\">x</a><script>'</body>'</script><textarea></body></textarea>" + mark + "</html>",
		},
		{"text/html; charset=utf-8", "a < b <3 </p>" + mark},
		{
			"text/html; charset=utf-8",
			"<!DOCTYPE html><html><head></head><body class=x>" + mark + "<p>Hi<blockquote>old</blockquote></body></html>",
		},
		{"text/html; charset=utf-8", "<html>" + mark + "<p>Hi<div class=gmail_quote>old</div>"},
		{"text/html; charset=utf-8", mark + "<p>Hi<div id=\"x_divRplyFwdMsg\">old</div>"},
		{"text/html; charset=utf-8", mark + "<p>Hi<p>------------------&nbsp;原始邮件&nbsp;------------------<p>old"},
		{"text/html; charset=utf-8", mark + "<p>Hi<p>---------- Forwarded message ---------<br>old"},
		{"text/html; charset=utf-8", "<p>Hi" + mark + "<p>----------------<br>Anna -- and Bert"},
		{"text/html; charset=shift_jis", "<body>表示" + mark + "</body>"},
		{"text/html; charset=iso-2022-jp", "<body>次の資料" + mark + "</body>"},
	}
	for _, c := range tests {
		// Padding moves the insertion point relative to base64's three-byte groups.
		for pad := range 7 {
			before, after, _ := strings.Cut(c.text, mark)
			// A mark at the very top, or just after the byte order mark, must stay there, so pad the end instead.
			if strings.Trim(before, "\ufeff") != "" {
				before = strings.Repeat("x", pad) + before
			} else {
				after += strings.Repeat("x", pad)
			}
			for _, encoding := range []string{"8bit", "quoted-printable", "base64"} {
				checkBlockBetween(t, c.contentType, encoding, before, after)
			}
		}
	}
}

// checkBlockBetween rewrites a message with the text before+after, and checks that the link block is inserted
// between the two halves.
func checkBlockBetween(t *testing.T, contentType, encoding, before, after string) {
	t.Helper()
	text := before + after
	in := mixed(textPart(t, contentType, encoding, text), attached(`Content-Type: application/pdf; name="a.pdf"`), card)
	r := rewrite(t, stringReader(in), Options{}, "en")

	got := firstText(t, r.rewritten)
	if !strings.HasPrefix(got, before) || !strings.HasSuffix(got, after) || len(got) < len(text) {
		t.Fatalf("%s, %s: got %q, want the block between %q and %q", contentType, encoding, got, before, after)
	}

	block := got[len(before) : len(got)-len(after)]
	link := testBlock(r.msg, r.extracted, "en").Files[0].URL
	if !strings.Contains(block, link) || strings.Contains(text, link) {
		t.Errorf("%s, %s, %q: no link in %q", contentType, encoding, text, block)
	}
	if strings.HasPrefix(contentType, "text/plain") && !strings.Contains(block, "\r\n<"+link+">\r\n") {
		t.Errorf("%s, %s: the link has no line of its own in %q", contentType, encoding, block)
	}
	for line := range bytes.Lines(r.rewritten) {
		if encoding == "quoted-printable" && len(line) > 78 {
			t.Errorf("got a line of %d bytes, want at most 78: %q", len(line), line)
		}
	}
}

// The link block goes into the message's text if every alternative can take it, and otherwise into a new part.
func TestBlockFallsBackToSeparatePart(t *testing.T) {
	t.Parallel()
	file := attached("Content-Type: application/pdf; name=\"a.pdf\"")
	alternative := func(parts ...string) string {
		return "Content-Type: multipart/alternative; boundary=c\r\n\r\n--c\r\n" +
			strings.Join(parts, "\r\n--c\r\n") + "\r\n--c--"
	}
	htmlWithFile := "Content-Type: multipart/mixed; boundary=d\r\n\r\n--d\r\nContent-Type: text/html\r\n\r\n<p>\r\n--d\r\n" +
		file + "\r\n--d--"

	tests := map[string]struct {
		in   string
		want string // where the block goes: "text", "separate part" or "nowhere"
	}{
		"text":            {mixed(hello, file), "text"},
		"no text":         {mixed(file), "separate part"},
		"UTF-7":           {mixed("Content-Type: text/plain; charset=utf-7\r\n\r\nx", file), "separate part"},
		"unknown charset": {mixed("Content-Type: text/plain; charset=x-mine\r\n\r\nx", file), "separate part"},
		"broken base64": {
			mixed("Content-Type: text/plain\r\nContent-Transfer-Encoding: base64\r\n\r\nQUJ", file),
			"separate part",
		},
		// Changing the text would invalidate its Content-MD5.
		"with a digest":          {mixed("Content-MD5: Q2hlY2sgSW50ZWdyaXR5IQ==\r\n"+hello, file), "separate part"},
		"open script":            {mixed("Content-Type: text/html\r\n\r\n<script> </body>", file), "separate part"},
		"an attached text first": {mixed("Content-Disposition: attachment\r\n"+hello, file), "separate part"},
		"alternatives":           {mixed(alternative(hello, "Content-Type: text/html\r\n\r\n<p>"), file), "text"},
		"one cannot be written": {
			mixed(alternative(hello, "Content-Type: text/html; charset=utf-7\r\n\r\n<p>"), file),
			"separate part",
		},
		"one is rich text": {mixed(alternative(hello, "Content-Type: text/enriched\r\n\r\nx"), file), "separate part"},
		// Calendar alternatives need no block, so they do not force a separate part.
		"one is a calendar":      {mixed(alternative(hello, "Content-Type: text/calendar\r\n\r\nx"), file), "text"},
		"file in an alternative": {"Subject: x\r\n" + alternative(hello, htmlWithFile) + "\r\n", "text"},
		// The rich text cannot take the block, and a new part inside an alternative would not always be shown.
		"nowhere": {
			"Subject: x\r\n" + alternative("Content-Type: text/enriched\r\n\r\nx", htmlWithFile) + "\r\n",
			"nowhere",
		},
		// Removing the file would leave its alternative empty.
		"an alternative of a file": {
			mixed(hello, alternative(hello, "Content-Type: multipart/mixed; boundary=d\r\n\r\n--d\r\n"+file+"\r\n--d--")),
			"nowhere",
		},
		"text in another kind": {
			mixed("Content-Type: multipart/digest; boundary=c\r\n\r\n--c\r\n"+hello+"--c--", file),
			"separate part",
		},
		"text in a multipart/related": {
			mixed("Content-Type: multipart/related; boundary=c\r\n\r\n--c\r\n"+hello+"--c--", file),
			"text",
		},
	}
	for name, c := range tests {
		r := rewrite(t, stringReader(c.in), Options{}, "en")
		got := "text"
		switch {
		case len(r.extracted) == 0:
			got = "nowhere"
		case bytes.Contains(r.rewritten, []byte(linkPartHeader)):
			got = "separate part"
		}
		if got != c.want {
			t.Errorf("%s: got placement %q, want %q (%s)\n%s", name, got, c.want, r.msg.vetoReason, r.rewritten)
		}
		checkRewritten(t, []byte(c.in), r)
	}
}

// A link that exceeds the line limit goes into a quoted-printable part, where it can be wrapped.
func TestLongLinkIsWrapped(t *testing.T) {
	t.Parallel()
	in := mixed(hello, attached("Content-Type: application/pdf; name=a.pdf"))
	m, err := Read(t.Context(), stringReader(in), Options{}, discard)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	link := "https://files.example.org/" + strings.Repeat("-x", 600)
	var out bytes.Buffer
	if err := m.WriteRewritten(&out, nil, Block{Files: []File{{Name: "a", URL: link}}}); err != nil {
		t.Fatal(err)
	}

	for line := range bytes.Lines(out.Bytes()) {
		if len(line) > 1000 {
			t.Errorf("got a line of %d bytes, want at most 1000", len(line))
		}
	}
	text, err := io.ReadAll(quotedprintable.NewReader(&out))
	if err != nil || !bytes.Contains(text, []byte("<"+link+">")) {
		t.Errorf("the link is broken (%v): %q", err, text)
	}

	// Another block may be written afterwards.
	out.Reset()
	err = m.WriteRewritten(&out, nil, Block{Files: []File{{Name: "a", URL: "https://x.example/"}}})
	if err != nil || !strings.Contains(out.String(), "\r\n\r\nHello.\r\n") {
		t.Errorf("second block: %v\n%s", err, out.String())
	}
}

func TestInvalidBlockIsRejected(t *testing.T) {
	t.Parallel()
	in := mixed(hello, attached("Content-Type: application/pdf"), attached("Content-Type: application/pdf"))
	r := rewrite(t, stringReader(in), Options{}, "en")
	files := []File{{URL: "https://x.example/1"}, {URL: "https://x.example/2"}}
	tests := map[string]Block{
		"no files":        {},
		"too few":         {Files: files[:1], Landing: "https://x.example/"},
		"no landing link": {Files: files},
		"a space":         {Files: files, Landing: "https://x.example/ y"},
		"a line break":    {Files: files, Landing: "https://x.example/\r\n"},
		"a bracket":       {Files: files, Landing: "https://x.example/>"},
		"not ASCII":       {Files: files, Landing: "https://x.example/ü"},
	}
	for name, b := range tests {
		var out bytes.Buffer
		if err := r.msg.WriteRewritten(&out, []byte("X: y\r\n"), b); !errors.Is(err, ErrBadBlock) || out.Len() > 0 {
			t.Errorf("%s: %v after %d bytes, want %v before the first", name, err, out.Len(), ErrBadBlock)
		}
	}
}

// A block lists sanitised names and rounded sizes, in lines that are safe in both plain text and HTML.
func TestBlockFormatting(t *testing.T) {
	t.Parallel()
	b := Block{Lang: "zh-CN", Landing: "https://x.example/m", Files: []File{
		{Name: "../../etc/报告.pdf", Size: 999},
		{Name: "evil\r\nBcc: x\u202e", Size: 1000},
		{Size: 25 << 20},
		{Name: "> From \t", Size: 5e12},
	}}
	anyText := func(string) bool { return true }

	want := []string{
		"有 4 个附件可供下载：", "<https://x.example/m>",
		"- 报告.pdf (999 字节)", "- evil  Bcc: x (1.0 kB)", "- attachment (26 MB)", "- > From (5.0 TB)",
	}
	if d := cmp.Diff(want, b.plain(anyText)); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}

	// If the text can hold only ASCII, the block falls back to English and percent-encodes the names.
	want[0] = "4 attachments are available for download:"
	want[2] = "- %E6%8A%A5%E5%91%8A.pdf (999 bytes)"
	if d := cmp.Diff(want, b.plain(isASCII)); d != "" {
		t.Errorf("in ASCII, -want +got:\n%s", d)
	}

	html := strings.Join(b.html(), "\n")
	if !isASCII(html) {
		t.Errorf("the HTML is not ASCII: %s", html)
	}
	for _, fragment := range []string{`lang="zh-CN"`, "&#25253;&#21578;.pdf", "&gt; From"} {
		if !strings.Contains(html, fragment) {
			t.Errorf("the HTML lacks %q: %s", fragment, html)
		}
	}

	for _, lang := range Languages() {
		single := Block{
			Lang:  lang,
			Files: []File{{Name: "a", URL: "https://x.example/"}},
			Until: time.Date(2027, 1, 15, 19, 30, 59, 0, time.FixedZone("PST", -8*60*60)),
		}
		text, html := strings.Join(single.plain(anyText), "\n"), strings.Join(single.html(), "\n")
		if !strings.Contains(text, " 03:30 UTC") || !strings.Contains(html, " 03:30 UTC") {
			t.Errorf("%s: the expiry date is missing:\n%s\n%s", lang, text, html)
		}
		for _, l := range append(single.plain(anyText), b.plain(anyText)...) {
			if strings.HasSuffix(l, " ") || strings.HasPrefix(l, ">") || strings.HasPrefix(l, "--") || len(l) > 200 {
				t.Errorf("%s: line is not safe in transit: %q", lang, l)
			}
		}
	}
}

// Quoted-printable output must round-trip, and no line may be too long or look like a boundary, dot or mbox separator.
func TestEncodeQP(t *testing.T) {
	t.Parallel()
	inputs := []string{
		"", "a", "a\r\n", "\r\n\r\n", "trailing \r\n", "tab\t", ".dot\r\n..\r\n", "From x\r\n", "--b\r\n---\r\n",
		strings.Repeat("x", 75), strings.Repeat("x", 76), strings.Repeat("x", 77) + "\r\n",
		strings.Repeat("x", 75) + "--", strings.Repeat("=", 200),
		strings.Repeat("x", 74) + "é\r\n", strings.Repeat("-", 300), strings.Repeat("x", 75) + ".", "\x00\x7f\x1b(B",
	}
	for _, s := range inputs {
		enc := encodeQP([]byte(s))
		back, err := io.ReadAll(quotedprintable.NewReader(bytes.NewReader(enc)))
		if err != nil || string(back) != s {
			t.Errorf("%q is %q, which reads as %q (%v)", s, enc, back, err)
		}
		for line := range bytes.Lines(enc) {
			if len(bytes.TrimRight(line, "\r\n")) > 76 || bytes.HasPrefix(line, []byte("--")) || line[0] == '.' ||
				bytes.HasPrefix(line, []byte("From ")) {
				t.Errorf("the encoding of %q has the unsafe line %q", s, line)
			}
		}
	}
}

// Spam filters count links, so the number must not grow with the number of files.
func TestEachTextGetsOneLink(t *testing.T) {
	t.Parallel()
	alternative := "Content-Type: multipart/alternative; boundary=c\r\n\r\n--c\r\n" + hello +
		"--c\r\nContent-Type: text/html\r\n\r\n<p>Hello.\r\n--c--"
	for files := 1; files < 6; files++ {
		parts := []string{alternative}
		for i := range files {
			parts = append(parts, attached(fmt.Sprintf("Content-Type: application/pdf; name=%d.pdf", i)))
		}
		for _, lang := range Languages() {
			r := rewrite(t, stringReader(mixed(parts...)), Options{}, lang)
			if n := bytes.Count(r.rewritten, []byte("://")); len(r.extracted) != files || n != 2 {
				t.Errorf("%s: %d links in two texts for %d files:\n%s", lang, n, files, r.rewritten)
			}
		}
	}
}
