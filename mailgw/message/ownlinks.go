package message

// This file collects the organisation's own links from the texts of a message, including those of attached messages. It
// runs for every message, so it searches whole buffers. It is lenient, because it changes nothing.

import (
	"bytes"
	"io"
	"math"
	"mime"
	"mime/multipart"
	"net/mail"
	"net/textproto"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	maxOwnLinks     = 100
	maxLinkLines    = 12 // lines over which one link may be wrapped
	maxRedirects    = 3  // filters that have each rewritten a link
	maxForwardDepth = 20 // levels of messages and multiparts
	maxLinkBytes    = initialSourceBuffer / 2
)

// A linkCollector gathers the links that isOwn accepts.
type linkCollector struct {
	isOwn     func(url string) bool
	links     []string
	partsLeft int
	window    []byte // holds part of a text; longer than maxLinkBytes
}

// collectOwnLinks sets Message.OwnLinks once the whole message has been read, and the source no longer needs its buffer.
func (p *parser) collectOwnLinks() {
	m := p.msg
	if p.opts.OwnLink == nil {
		return
	}
	c := linkCollector{isOwn: p.opts.OwnLink, partsLeft: p.opts.MaxParts, window: p.src.buf}
	if m.unparsed {
		c.searchMessage(m.spool.section(0, m.size), 0)
	}
	for _, n := range m.leaves {
		if n.bodyEnd <= n.bodyStart {
			continue
		}
		body := m.spool.section(n.bodyStart, n.bodyEnd)
		switch {
		case isMessage(n.media) || strings.EqualFold(path.Ext(n.name), ".eml"):
			c.searchMessage(decodeLeniently(body, n.encoding), 0)
		case isSearchedText(n.media) && !n.extracted:
			c.searchText(decodeLeniently(body, n.encoding))
		}
	}
	m.ownLinks = c.links
}

func isMessage(media string) bool { return media == "message/rfc822" || media == "message/global" }

func isSearchedText(media string) bool {
	return media == "text/plain" || media == "text/html" || media == "text/calendar"
}

// searchMessage searches a message as far as it can be parsed.
func (c *linkCollector) searchMessage(r io.Reader, depth int) {
	limited := &io.LimitedReader{R: r, N: 4 * maxPartHeader}
	m, err := mail.ReadMessage(limited)
	if err != nil {
		return
	}
	limited.N = math.MaxInt64
	c.searchPart(textproto.MIMEHeader(m.Header), m.Body, depth)
}

func (c *linkCollector) searchPart(h textproto.MIMEHeader, body io.Reader, depth int) {
	c.partsLeft--
	media, params, _ := mime.ParseMediaType(h.Get("Content-Type"))
	encoding := strings.ToLower(h.Get("Content-Transfer-Encoding"))
	clear(h) // so that nested parts do not hold all their headers in memory
	switch {
	case depth > maxForwardDepth:
	case isMessage(media):
		c.searchMessage(decodeLeniently(body, encoding), depth+1)
	case media == "" || isSearchedText(media):
		c.searchText(decodeLeniently(body, encoding))
	case strings.HasPrefix(media, "multipart/"):
		parts := multipart.NewReader(body, params["boundary"])
		for c.partsLeft > 0 {
			part, err := parts.NextRawPart()
			if err != nil {
				return
			}
			c.searchPart(part.Header, part, depth+1)
		}
	}
}

// searchText examines every URL in a decoded text.
func (c *linkCollector) searchText(r io.Reader) {
	kept := 0
	for len(c.links) < maxOwnLinks {
		n, err := io.ReadFull(r, c.window[kept:])
		window := c.window[:kept+n]
		end := len(window)
		if err == nil {
			end -= maxLinkBytes // a URL that starts later is complete in the next window
		}
		for at := indexURL(window, 0); at < end; {
			next := indexURL(window, at+1)
			c.examine(window[at:min(next, at+maxLinkBytes)])
			at = next
		}
		if err != nil {
			return
		}
		kept = copy(window, window[end:])
	}
}

// indexURL returns the offset of the first http or https URL in text[from:], or else len(text).
func indexURL(text []byte, from int) int {
	for at := from; ; at++ {
		i := bytes.Index(text[at:], []byte("://"))
		if i < 0 {
			return len(text)
		}
		at += i
		for _, scheme := range []string{"https", "http"} {
			if start := at - len(scheme); start >= from && bytes.EqualFold(text[start:at], []byte(scheme)) {
				return start
			}
		}
	}
}

// skipWrap skips the line break, quotation marks and tags that a mail client inserts when it wraps a long line.
func skipWrap(text []byte) []byte {
	if len(text) > 1 && text[0] == ' ' && text[1] > ' ' {
		return text
	}
	for {
		rest := bytes.TrimLeft(text, " \t\r\n>")
		rest = bytes.TrimPrefix(rest, []byte("&gt;"))
		rest = bytes.TrimPrefix(rest, []byte("&nbsp;"))
		if bytes.HasPrefix(rest, []byte("<")) {
			_, rest, _ = bytes.Cut(rest, []byte(">"))
		}
		if len(rest) == len(text) {
			return text
		}
		text = rest
	}
}

// examine records the URL at the start of text if it is one of ours. Where a wrapped URL ends is unknown, so lines are
// added until it is accepted, unless an angle bracket closes it.
func (c *linkCollector) examine(text []byte) {
	candidates := make([]string, 0, maxLinkLines)
	var link string
	for range maxLinkLines {
		end := slices.IndexFunc(text, endsURL)
		if end < 0 {
			end = len(text)
		}
		if end == 0 {
			break
		}
		link += string(text[:end])
		candidates = append(candidates, link)
		text = text[end:]
		if bytes.HasPrefix(text, []byte(">")) || strings.HasSuffix(link, "&gt;") {
			slices.Reverse(candidates)
			break
		}
		text = skipWrap(text)
	}

	for _, candidate := range candidates {
		link := bareLink(candidate)
		if len(c.links) == maxOwnLinks || slices.Contains(c.links, link) {
			return
		}
		if c.isOwn(link) {
			c.links = append(c.links, link)
			return
		}
	}
}

var (
	// escapedURL matches a link that a mail filter has moved into its own URL.
	escapedURL   = regexp.MustCompile(`[=/](?i:https?%3A%2F%2F)[^&]*`)
	urlDefenseV2 = strings.NewReplacer("-", "%", "_", "%2F")
)

// bareLink removes what filters, markup and sentences have put around a link.
func bareLink(link string) string {
	for range maxRedirects {
		if _, query, ok := strings.Cut(link, "/v2/url?u"); ok {
			link = urlDefenseV2.Replace(query)
		}
		if !strings.Contains(link, "%3") {
			break
		}
		inner, err := url.QueryUnescape(escapedURL.FindString(link))
		if err != nil || inner == "" {
			break
		}
		link = inner[1:]
	}
	link, _, _ = strings.Cut(link, "__;") // URL Defense v3
	if end := strings.IndexAny(link, "&(,;|`"); end >= 0 {
		link = link[:end]
	}
	return strings.TrimRight(link, ".:!?]}*")
}
