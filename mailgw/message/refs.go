package message

import (
	"bytes"
	"hash/maphash"
	"html"
	"net/url"
	"strings"

	"golang.org/x/text/unicode/norm"
)

const maxRefs = 20_000

// references is the set of parts that a message's HTML and calendars refer to. It stores hashes to bound memory use.
type references struct {
	seed     maphash.Seed
	set      map[uint64]struct{}
	matchAll bool // scanning was incomplete, so any part may be referenced
}

// The kinds of references, which are mixed into the hash.
const (
	refID       = 'i'
	refLocation = 'l'
	refName     = 'n'
)

// refersTo reports whether n may be referenced.
func (r *references) refersTo(n *node) bool {
	idName, _, _ := strings.Cut(n.contentID, "@")
	if r.has(refName, strings.ToLower(n.name)) || r.has(refName, n.contentID) || r.has(refName, idName) {
		return true
	}
	if n.contentID == "" && n.location == "" {
		return false
	}
	if r.matchAll {
		return true
	}
	if n.contentID != "" && r.has(refID, n.contentID) {
		return true
	}
	return n.location != "" && r.has(refLocation, normalLocation(n.location))
}

func (r *references) has(kind byte, key string) bool {
	_, ok := r.set[r.hash(kind, key)]
	return ok
}

func (r *references) hash(kind byte, key string) uint64 {
	return maphash.String(r.seed, string(kind)+key)
}

func (r *references) add(kind byte, key string) {
	if key == "" || r.matchAll {
		return
	}
	if r.set == nil {
		r.set = make(map[uint64]struct{})
	}
	r.set[r.hash(kind, key)] = struct{}{}
	if len(r.set) > maxRefs {
		r.matchAll = true
	}
}

// addURL adds the reference in an HTML attribute value.
func (r *references) addURL(value []byte) {
	v := html.UnescapeString(string(bytes.TrimSpace(value)))
	low := strings.ToLower(v)
	switch {
	case strings.HasPrefix(low, "cid:"):
		r.add(refID, normalID(v[4:]))
	case strings.HasPrefix(low, "mid:"):
		r.add(refID, normalID(v[strings.LastIndexByte(v, '/')+1:]))
	default:
		r.add(refLocation, normalLocation(v))
		if !strings.Contains(v, ":") { // a Content-ID without "cid:"
			r.add(refID, normalID(v))
		}
	}
}

// addName adds the file name in a URL that does not point to the web. Mail clients match it with the names of parts.
func (r *references) addName(value []byte) {
	v := strings.ToLower(strings.Trim(html.UnescapeString(string(value)), "\"' \t\r\n"))
	if hasAnyPrefix(v, []string{"http:", "https:", "//", "data:"}) {
		return
	}
	v = v[strings.IndexByte(v, ':')+1:]
	if end := strings.IndexAny(v, "?#"); end >= 0 {
		v = v[:end]
	}
	r.add(refName, norm.NFC.String(normalLocation(v)))
}

// normalID normalises a Content-ID or cid: URL. It ignores case, because a false match only leaves a part in the
// message, while a missed one breaks the HTML.
func normalID(s string) string {
	if u, err := url.PathUnescape(s); err == nil {
		s = u
	}
	return strings.ToLower(strings.Trim(s, "<> \t"))
}

// normalLocation reduces a Content-Location or URL to its last path element, so that the base URL does not matter.
func normalLocation(s string) string {
	s = strings.Trim(s, "<>\" \t")
	if i := strings.LastIndexAny(s, `/\`); i >= 0 && i < len(s)-1 {
		s = s[i+1:]
	}
	if u, err := url.PathUnescape(s); err == nil {
		s = u
	}
	return strings.ToLower(s)
}
