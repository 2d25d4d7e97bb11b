package message

import "bytes"

// A finder scans a text for references to other parts, regardless of the markup.
type finder struct {
	refs   *references // receives the references
	byName bool        // the text is shown as the message, so it can embed parts by their file name

	last         uint64    // the last eight bytes, in lower case
	kind         valueKind // the kind of value being collected
	value        []byte
	unfold       bool // ignore a line break followed by white space, as in iCalendar (RFC 5545, section 3.1)
	afterNewline bool
}

// A valueKind identifies the prefix that started the value that a finder is collecting.
type valueKind byte

const (
	noValue        valueKind = iota
	contentIDValue           // cid:
	cssURLValue              // url(
)

const maxURLBytes = 4 << 10

// scanByte consumes one byte of text, unfolding lines if necessary.
func (f *finder) scanByte(c byte) {
	if f.unfold {
		if c == '\r' || c == '\n' {
			f.afterNewline = true
			return
		}
		if f.afterNewline {
			f.afterNewline = false
			if c == ' ' || c == '\t' {
				return
			}
			f.match('\n')
		}
	}
	f.match(c)
}

// match continues the current value, and starts a new one if the text so far ends in a known prefix.
func (f *finder) match(c byte) {
	f.last = f.last<<8 | uint64(lower(c))
	if f.kind != noValue {
		f.collect(c)
	}

	last4 := f.last & (1<<32 - 1)
	switch last4 {
	case packBytes("cid:"):
		f.kind = contentIDValue
		f.value = f.value[:0]
	case packBytes("url("):
		f.kind = cssURLValue
		f.value = f.value[:0]
	}
}

// packBytes packs up to eight bytes for comparison with finder.last.
func packBytes(s string) uint64 {
	var w uint64
	for i := range len(s) {
		w = w<<8 | uint64(s[i])
	}
	return w
}

// collect appends c to the current value, or ends the value at a delimiter.
func (f *finder) collect(c byte) {
	switch {
	case endsURL(c):
		if len(f.value) == 0 && f.kind == cssURLValue {
			return // the quote of url("...")
		}
		f.end()
	case len(f.value) == maxURLBytes:
		isData := bytes.Contains(bytes.ToLower(f.value[:len("&quot;data:")]), []byte("data:"))
		if !isData {
			f.refs.matchAll = true // the reference is too long to record, so assume that it may refer to any part
		}
		f.kind = noValue
	default:
		f.value = append(f.value, c)
	}
}

// endsURL reports whether c terminates a URL in text or markup.
func endsURL(c byte) bool {
	switch c {
	case '"', '\'', '<', '>', ')', '\\':
		return true
	}
	return c <= ' ' || c >= 0x7f
}

// addEmbedded records the URL of something that is shown within the text.
func (f *finder) addEmbedded(url []byte) {
	f.refs.addURL(url)
	if f.byName {
		f.refs.addName(url)
	}
}

// end records the collected value as a reference.
func (f *finder) end() {
	kind := f.kind
	f.kind = noValue
	switch kind {
	case contentIDValue:
		f.refs.addURL(append([]byte("cid:"), f.value...))
	case cssURLValue:
		f.addEmbedded(f.value)
	}
}
