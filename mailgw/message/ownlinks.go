package message

// This file collects the organisation's own links from the texts of a message, including those of attached messages. It
// runs for every message, so it searches whole buffers. It is lenient, because it changes nothing.

import (
	"bufio"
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
	maxForwardDepth = 20 // levels of messages and multiparts
	maxLinkBytes    = 4 << 10
)

// A linkCollector gathers the links that isOwn accepts.
type linkCollector struct {
	isOwn     func(url string) bool
	links     []string
	partsLeft int
	text      *bufio.Reader // reused for all texts
}

// collectOwnLinks sets Message.OwnLinks once the whole message has been read.
func (p *parser) collectOwnLinks() {
	m := p.msg
	if p.opts.OwnLink == nil {
		return
	}
	c := linkCollector{isOwn: p.opts.OwnLink, partsLeft: p.opts.MaxParts}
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
	if c.text == nil {
		c.text = bufio.NewReaderSize(nil, 2*maxLinkBytes)
	}
	c.text.Reset(r)
	for len(c.links) < maxOwnLinks {
		window, err := c.text.Peek(c.text.Size())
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
		_, _ = c.text.Discard(end) // these bytes are buffered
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

var (
	// linkWrap matches what a mail client inserts when it wraps and quotes a long line.
	linkWrap = regexp.MustCompile(`^(?i: ?\r?\n|<w?br ?/?>)(?:\r?\n)?(?:[> \t]|&gt;|&nbsp;)*`)
	// escapedURL matches a link that a mail filter has moved into the query of its own URL.
	escapedURL = regexp.MustCompile(`=(?i:https?%3A%2F%2F)[^&]*`)
)

// examine records the URL at the start of text if it is one of ours. Where a wrapped URL ends is unknown, so lines are
// added until it is accepted, unless an angle bracket closes it.
func (c *linkCollector) examine(text []byte) {
	var candidates []string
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
		text = text[len(linkWrap.Find(text)):]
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

// bareLink removes what filters, markup and sentences have put around a link.
func bareLink(link string) string {
	if inner, err := url.QueryUnescape(escapedURL.FindString(link)); err == nil && inner != "" {
		link = inner[len("="):]
	}
	link, _, _ = strings.Cut(link, "__;") // URL Defense v3
	if end := strings.IndexAny(link, "&(,;|"); end >= 0 {
		link = link[:end]
	}
	return strings.TrimRight(link, ".:!?]}*")
}
