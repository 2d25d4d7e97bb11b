package message

// This file scans an HTML text part, one byte at a time. It finds the points at which the block of download links can
// be inserted (the top, the sender's signature and the end), detects quoted mail, and collects references to other
// parts. The results are stored in the textScan.

import (
	"bytes"
	"html"
	"strings"
)

// htmlScan is the state of a minimal HTML tokeniser. It tracks only tags, comments and raw-text elements, which is
// enough to find the end of the body.
type htmlScan struct {
	state         htmlState
	tag           []byte // in a tag: up to maxTag bytes after "<", in lower case; in raw text: the end tag matched so far
	attributeLen  int    // in a tag: bytes since the last white space outside quotes
	truncated     bool   // the tag exceeded maxTag
	openQuoteChar byte   // in a tag: the quote that is open
	afterEquals   bool   // in a tag: a quote would open a value
	commentDashes int    // in a comment: consecutive dashes
	commentStart  bool   // in a comment: it has just begun
	rawElement    string // in raw text: the element's name
	tagStart      point  // position of the last "<"
	textDashes    int    // in text: consecutive dashes

	inBody bool // <body> was seen
	// The positions of the last </body> and </html>, or nil if there has been none.
	bodyEnd *point
	htmlEnd *point
}

type htmlState byte

const (
	inText htmlState = iota
	inTag
	inComment
	inRaw
)

const (
	maxTag = 32 << 10
	// maxAttribute limits each attribute. A longer one, such as a data: URL, cannot be the name of a part.
	maxAttribute = 4 << 10
)

// scanHTMLByte advances the tokeniser by one byte.
func (t *textScan) scanHTMLByte(c byte) {
	h := &t.html
	switch h.state {
	case inText:
		t.scanHTMLTextByte(c)
	case inRaw:
		t.scanRawTextByte(c)
	case inComment:
		h.scanCommentByte(c)
	case inTag:
		t.scanTagByte(c)
	}
}

// scanHTMLTextByte consumes one byte outside markup.
func (t *textScan) scanHTMLTextByte(c byte) {
	h := &t.html
	// Four or more dashes followed by text introduce a quotation, as in "-----Original Message-----".
	if c == '-' {
		h.textDashes++
	} else if c != ' ' {
		// A "<" or a line break after the dashes means that they are only a horizontal line.
		if h.textDashes >= 4 && c != '<' && c > ' ' {
			t.hasQuotation = true
		}
		h.textDashes = 0
	}

	if c == '<' {
		h.tagStart = t.snapshot(t.here)
		h.startTag()
		c = ' ' // a tag separates words
	} else if c > ' ' || t.lastByte > ' ' { // white space collapses
		t.addToLine(max(c, ' '))
	}
	// The text also serves as a sample for language detection.
	t.addSample(max(c, ' '))
}

func (h *htmlScan) startTag() {
	h.state = inTag
	h.tag = h.tag[:0]
	h.openQuoteChar = 0
	h.afterEquals = false
	h.truncated = false
	h.attributeLen = 0
}

// scanRawTextByte looks for the end tag of an element such as script.
func (t *textScan) scanRawTextByte(c byte) {
	h := &t.html
	switch {
	case c == '<':
		h.tag = append(h.tag[:0], c)
	case len(h.tag) > 0:
		h.tag = append(h.tag, lower(c))
		end := "</" + h.rawElement
		if len(h.tag) <= len(end) {
			if !strings.HasPrefix(end, string(h.tag)) {
				h.tag = h.tag[:0]
			}
			return
		}
		// The name has matched. It is the end tag unless the name continues, as in "</scripts".
		ended := strings.IndexByte(" \t\r\n/>", c) >= 0
		h.tag = h.tag[:0]
		if ended {
			h.startTag()
			h.tag = append(h.tag, end[1:]...)
			t.scanTagByte(c)
		}
	}
}

// scanCommentByte looks for the end of a comment: "-->", or ">" or "->" at its very start.
func (h *htmlScan) scanCommentByte(c byte) {
	switch {
	case c == '-':
		h.commentDashes++
	case c == '>' && h.commentDashes >= 2:
		h.state = inText
	case c == '!' && h.commentDashes >= 2 && !h.commentStart: // "--!>" also ends a comment, so keep the count
	default:
		h.commentDashes = 0
	}
	h.commentStart = false
}

// canStartTag reports whether a "<" followed by c begins markup.
func canStartTag(c byte) bool {
	isLetter := lower(c) >= 'a' && lower(c) <= 'z'
	return isLetter || c == '/' || c == '!' || c == '?'
}

// scanTagByte consumes one byte between "<" and ">".
func (t *textScan) scanTagByte(c byte) {
	h := &t.html
	if len(h.tag) == 0 && !canStartTag(c) {
		h.state = inText // a literal "<"
		if c == '<' {
			t.scanHTMLByte(c)
		}
		return
	}

	switch {
	case h.openQuoteChar != 0:
		if c == h.openQuoteChar {
			h.openQuoteChar = 0
			h.attributeLen = 0
		}
	case c <= ' ':
		h.attributeLen = 0
	case c == '>':
		h.state = inText
		t.handleTag()
		return
	case (c == '"' || c == '\'') && h.afterEquals:
		h.openQuoteChar = c
	}

	if c == '=' && h.openQuoteChar == 0 {
		h.afterEquals = true
	} else if c > ' ' {
		h.afterEquals = false
	}
	if h.attributeLen == maxAttribute {
		return
	}
	h.attributeLen++
	if len(h.tag) == maxTag {
		h.truncated = true
		return
	}
	h.tag = append(h.tag, lower(c))
	if string(h.tag) == "!--" {
		// <!--> and <!---> are complete comments.
		h.state = inComment
		h.commentDashes = 2
		h.commentStart = true
	}
}

// quotationMarkers are attribute values with which common mail clients and webmail services mark quoted text.
var quotationMarkers = []string{
	"gmail_quote", "moz-cite-prefix", "moz-forward-container", "yahoo_quoted", "divrplyfwdmsg", "appendonsend",
	"outlookmessageheader", "isreplycontent", "isforwardcontent", "protonmail_quote", "zmail_extra", "qm_original",
	"ntes-mailquote",
	"foxmail-reply", "mailquote", "reply-intro", "replyforwardmessage", "border-top:solid #b5c4df",
	"border-top:solid #e1e1e1",
}

// handleTag handles a complete tag.
func (t *textScan) handleTag() {
	h := &t.html
	name, attrs := h.tag, []byte(nil)
	if i := bytes.IndexAny(h.tag, " \t\r\n"); i >= 0 {
		name, attrs = h.tag[:i], h.tag[i:]
	}
	name = bytes.TrimSuffix(name, []byte("/"))

	switch string(name) {
	case "br", "p", "/p", "div", "/div", "tr", "/tr", "hr":
		t.finishHTMLLine()
	case "/body":
		at := h.tagStart
		h.bodyEnd = &at
	case "/html":
		at := h.tagStart
		h.htmlEnd = &at
	case "body":
		t.wantTop = !h.inBody // asks for the top insertion point to be placed after this tag
		h.inBody = true
	case "html", "head", "/head", "!doctype":
		// The text may have no <body>, so until one appears the top insertion point moves past each of these tags.
		t.wantTop = !h.inBody && h.bodyEnd == nil
	case "blockquote":
		t.hasQuotation = true
	case "script", "style", "textarea", "title", "xmp", "noframes", "iframe", "noembed":
		h.state = inRaw
		h.rawElement = string(name)
		h.tag = h.tag[:0]
		return
	case "plaintext":
		t.writable = false // everything after this tag is shown literally, so the block cannot be inserted
	}

	t.checkOwnTextTag(name, attrs)
	if bytes.Contains(attrs, []byte("moz-signature")) || bytes.Contains(attrs, []byte("gmail_signature_prefix")) {
		at := h.tagStart
		t.lastSeparator = &at
	}
	for _, mark := range quotationMarkers {
		if bytes.Contains(attrs, []byte(mark)) {
			t.hasQuotation = true
		}
	}
	if h.truncated {
		t.refFinder.refs.matchAll = true // the lost attributes could refer to any part
	}
	t.recordAttributeURLs(attrs)
}

// finishHTMLLine checks whether the text since the last line break ends the sender's own text.
func (t *textScan) finishHTMLLine() {
	line := bytes.TrimSpace(t.plain.line)
	t.plain.line = t.plain.line[:0]
	if !t.hasQuotation && len(line) > 0 {
		text := html.UnescapeString(t.charset.decode(line))
		t.hasQuotation = t.quotation.addLine(text)
		t.checkOwnText(text)
	} else {
		t.own.previousWidth = 0
	}
	t.own.nextLine()
	t.addSample('\n')
}

// recordAttributeURLs records the URLs in a tag's attributes.
func (t *textScan) recordAttributeURLs(attrs []byte) {
	for len(attrs) > 0 {
		i := bytes.IndexByte(attrs, '=')
		if i < 0 {
			return
		}
		name := bytes.TrimSpace(attrs[:i])
		name = name[bytes.LastIndexAny(name, " \t\r\n\"'")+1:]
		attrs = bytes.TrimLeft(attrs[i+1:], " \t\r\n")
		var value []byte
		value, attrs = cutAttributeValue(attrs)

		switch string(name) {
		case "href", "longdesc", "codebase", "classid":
			t.refFinder.refs.addURL(value)
		case "src", "background", "data", "poster", "lowsrc", "dynsrc", "xlink:href":
			t.refFinder.addEmbedded(value)
		case "srcset":
			for candidate := range bytes.SplitSeq(value, []byte(",")) {
				url, _, _ := bytes.Cut(bytes.TrimSpace(candidate), []byte(" "))
				t.refFinder.addEmbedded(url)
			}
		}
	}
}

// cutAttributeValue splits attrs after the quoted or unquoted value at its start.
func cutAttributeValue(attrs []byte) (value, rest []byte) {
	if len(attrs) > 0 && (attrs[0] == '"' || attrs[0] == '\'') {
		quote := attrs[:1]
		value, rest, _ = bytes.Cut(attrs[1:], quote)
		return value, rest
	}
	if end := bytes.IndexAny(attrs, " \t\r\n"); end >= 0 {
		return attrs[:end], attrs[end:]
	}
	return attrs, nil
}

// finishHTML determines the insertion point at the end of the body.
func (t *textScan) finishHTML() {
	t.finishHTMLLine()
	h := &t.html
	switch {
	case h.state != inText: // an unclosed comment or tag would hide the block
		t.writable = false
	case h.bodyEnd != nil:
		t.end = *h.bodyEnd
	case h.htmlEnd != nil:
		t.end = *h.htmlEnd
	}
}
