package message

import (
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestQuotedLinkIsFoundOnce(t *testing.T) {
	t.Parallel()
	link := "https://files.example.org/m/" + strings.Repeat("Tok-3n_", 25)
	wrap := func(with string) string { return link[:70] + with + link[70:140] + with + link[140:] }
	options := Options{OwnLink: func(u string) bool { return u == link }}
	texts := []string{
		"> <" + link + ">\r\n> " + link, link + ".", "（" + link + "）をご覧ください。", "[" + link + "]", link + "\r\nThanks",
		"> <" + wrap("\r\n> ") + ">", ">> " + wrap(" \r\n>> ") + "\r\n>> Thanks",
		`<a href="` + link + `">`, "&lt;" + wrap("<wbr>") + "&gt;", wrap("<br>\r\n&gt; ") + "&#12290;",
		"https://filter.example.net/?url=" + url.QueryEscape(link) + "&amp;data=1",
		"https://filter.example.net/v3/__" + link + "__;!!x$",
		"https://filter.example.net/v2/url?u=" + strings.NewReplacer("-", "-2D", "_", "-5F", ":", "-3A", "/", "_").Replace(link) + "&d=1",
		"https://filter.example.net/1a2b/" + url.QueryEscape(link),
		"https://filter.example.net/?url=" + url.QueryEscape("https://other.example.net/?a="+url.QueryEscape(link)+"&c=1") + "&data=1",
		"<https://filter.example.net/?url=http\r\n> " + url.QueryEscape(link)[4:] + "&data=1>",
		"<div>" + wrap("</div>\r\n<div>&gt; ") + "</div>", "<p>" + wrap("<o:p></o:p></p>\r\n<p class=MsoPlainText>") + "</p>",
		wrap(`<br class="">`), "`" + link + "`",
	}
	for _, offset := range []int{maxLinkBytes - 3, maxLinkBytes, 2*maxLinkBytes - 3, 100_000} {
		texts = append(texts, strings.Repeat("=", offset)+link+" "+strings.Repeat("x", 2*maxLinkBytes))
	}
	for _, text := range texts {
		for _, encoding := range []string{"8bit", "quoted-printable", "base64"} {
			part := textPart(t, "text/plain; charset=utf-8", encoding, text)
			forwarded := "Content-Type: message/rfc822\r\n\r\n" + nested("alternative", hello, part)
			for name, in := range map[string]string{
				"alone":           part,
				"signed":          "DKIM-Signature: v=1\r\n" + mixed(part, filePart("a.pdf", "x")),
				"unterminated":    strings.TrimSuffix(mixed(part), "--b--\r\n"),
				"forwarded":       mixed(hello, forwarded),
				"forwarded twice": mixed(hello, "Content-Type: message/rfc822\r\n\r\n"+nested("mixed", forwarded)),
				"as a file":       mixed(hello, filePart("a.eml", part)),
			} {
				if got := rewrite(t, stringReader(in), options, "en").msg.OwnLinks(); !slices.Equal(got, []string{link}) {
					t.Errorf("%s, %s, %.90q: got %q", name, encoding, text, got)
				}
			}
		}
	}
}

func FuzzOwnLinks(f *testing.F) {
	addSeeds(f, func(b []byte) { f.Add(string(b)) })
	f.Fuzz(func(t *testing.T, in string) {
		c := linkCollector{isOwn: func(u string) bool { return len(u)%2 == 0 }, partsLeft: 100, window: make([]byte, 2*maxLinkBytes)}
		c.searchMessage(strings.NewReader(in), 0)
		c.searchText(decodeLeniently(strings.NewReader(in), "quoted-printable"))
		if len(c.links) > maxOwnLinks || slices.ContainsFunc(c.links, func(u string) bool { return len(u) > maxLinkBytes }) {
			t.Errorf("got %q", c.links)
		}
	})
}
