package message

// This file finds the end of the sender's own text: the first signature, footer or quotation. The link block goes above
// that point, because ticket systems and mail clients cut there, and only the text above it decides the block's language.

import (
	"bytes"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/format/maillayout"
)

// A closing starts a signature if it is followed by a name and further lines.
const (
	maxNameLine       = 40 // characters
	minSignatureLines = 3
)

// A mark is a position in a text, and in its sample for language detection.
type mark struct {
	point
	sampleLen int
	hidden    bool // inside an HTML element that is not displayed
}

// ownText is the state of the search for the end of the sender's own text.
type ownText struct {
	end           *mark // nil until it is found
	lineStart     mark  // of the current line
	previousWidth int   // of the line above, in characters

	hasText           bool  // a line above was not empty
	closing           *mark // of the last line like "Best regards"
	linesBelowClosing int

	// In HTML, a line starts at the opening tags that directly precede its text.
	lineStarted bool
	lineHasText bool
	hiddenBy    string // the name of the open element that hides its content
	hiddenDepth int
	column      int // of the current table cell, from 1
}

func (t *textScan) markAt(p point) mark { return mark{p, len(t.sample), t.own.hiddenDepth > 0} }

// endOwnText records the end of the sender's own text, unless an earlier one is known.
func (t *textScan) endOwnText(at mark) {
	if t.own.end == nil && !at.hidden && t.own.hiddenDepth == 0 && !at.shifted {
		t.own.end = &at
		t.sample = t.sample[:at.sampleLen]
	}
}

// checkOwnText examines a completed line of plain text or HTML, which is decoded and has no markup.
func (t *textScan) checkOwnText(line string) {
	own := &t.own
	if own.end != nil {
		return
	}
	line = strings.ToLower(strings.TrimSpace(strings.Map(visibleRune, line)))
	width := utf8.RuneCountInString(line)
	isUnderline := width > len("---") && width == own.previousWidth // of a heading, or in a table
	own.previousWidth = width
	switch {
	case line == "":
		return
	case t.hasQuotation, isRule(line) && !isUnderline && own.column <= 1, own.hasText && isFooter(line),
		width <= maxSignatureLine && isSignatureLine(line):
		t.endOwnText(own.lineStart)
	case own.hasText && isClosing(line):
		if own.closing == nil || own.linesBelowClosing > 0 { // otherwise it repeats the closing in another language
			own.closing = new(own.lineStart)
		}
		own.linesBelowClosing = 0
	case own.linesBelowClosing == 0 && width > maxNameLine: // the text continues, as it may after "Thanks!"
		own.closing = nil
	case own.closing != nil:
		if own.linesBelowClosing == 0 {
			own.closing.sampleLen = own.lineStart.sampleLen // a closing shows the language of a short text
		}
		own.linesBelowClosing++
		if own.linesBelowClosing == minSignatureLines {
			t.endOwnText(*own.closing)
		}
	}
	own.hasText = true
}

// noteLineByte records the start of the line if c is its first byte or, in HTML, its first visible one.
func (t *textScan) noteLineByte(c byte) {
	own := &t.own
	if c == ' ' && t.node.media == "text/html" {
		return
	}
	if !own.lineStarted {
		own.lineStart = t.markAt(t.snapshot(t.here))
	}
	own.lineHasText = true
}

func (o *ownText) nextLine() {
	o.lineStarted = false
	o.lineHasText = false
}

var (
	signatureAttribute = regexp.MustCompile(`\s(id|class|name)\s*=\s*["']?[^"'=]*(signature|_mailautosig)`)
	hidingStyle        = regexp.MustCompile(`display\s*:\s*none`)
)

// checkOwnTextTag examines an HTML tag.
func (t *textScan) checkOwnTextTag(name, attrs []byte) {
	own := &t.own
	if own.end != nil {
		return
	}
	at := t.markAt(t.html.tagStart)
	switch string(name) {
	case "hr":
		t.endOwnText(at)
	case "div", "p", "pre", "table", "br", "span", "font", "a", "b", "i", "em", "strong", "small":
		if own.lineStarted && !own.lineHasText {
			at = own.lineStart
		}
		if bytes.Contains(attrs, []byte("sig")) && signatureAttribute.Match(attrs) {
			t.endOwnText(at)
		}
		if !own.lineHasText && string(name) != "br" {
			own.lineStart = at
			own.lineStarted = true
		}
	case "td", "th":
		own.column++
		own.lineStarted = false
	case "tr", "/table":
		own.column = 0
		own.lineStarted = false
	default:
		own.lineStarted = false
	}
	own.trackHidden(name, attrs)
}

// trackHidden follows elements that are not displayed, such as a preview text, because the block must not go there.
func (o *ownText) trackHidden(name, attrs []byte) {
	name, isEnd := bytes.CutPrefix(name, []byte("/"))
	switch {
	case o.hiddenDepth == 0:
		isVoid := string(name) == "img" || string(name) == "br"
		if !isVoid && bytes.Contains(attrs, []byte("none")) && hidingStyle.Match(attrs) {
			o.hiddenBy = string(name)
			o.hiddenDepth = 1
		}
	case string(name) != o.hiddenBy:
	case isEnd:
		o.hiddenDepth--
	default:
		o.hiddenDepth++
	}
}

// placeAboveSignature moves the insertion point at the end of the text up to the end of the sender's own text.
func (t *textScan) placeAboveSignature(s *spool) {
	var at *point
	switch {
	case t.layout == maillayout.First:
		at = t.lastSeparator
	case t.own.end != nil && !t.startsLikeDelimiter(s, t.own.end.from):
		at = &t.own.end.point
	}
	if at != nil {
		t.end = *at
		t.hasSignature = true
	}
}

// startsLikeDelimiter reports whether the raw text at offset would be taken for a delimiter at the start of a line.
func (t *textScan) startsLikeDelimiter(s *spool, offset int64) bool {
	var raw [len("--") + maxBoundary]byte
	n, _ := s.ReadAt(raw[:], offset) // writing the message will hit the same error
	for up := t.node.parent; up != nil; up = up.parent {
		if bytes.HasPrefix(raw[:n], []byte("--"+up.boundary)) {
			return true
		}
	}
	return false
}
