package web

import (
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/format/entitytag"
)

// ForServeContent adapts a request for calling http.ServeContent without a modification time, which makes the ETag the
// only validator. It still enforces If-Unmodified-Since, by turning a failed condition into a failing If-Match, and it
// ignores Range for HEAD (RFC 9110, sections 13.1.4 and 14.2). It undoes the changes that a compressing proxy makes
// to entity tags.
func ForServeContent(r *http.Request, modified time.Time) *http.Request {
	since, err := http.ParseTime(r.Header.Get("If-Unmodified-Since"))
	changed := err == nil && r.Header.Get("If-Match") == "" && modified.Truncate(time.Second).After(since)
	hasTags := r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != "" || r.Header.Get("If-Range") != ""
	ignoresRange := changed || r.Method == http.MethodHead
	if !hasTags && !ignoresRange {
		return r
	}

	r = r.Clone(r.Context())
	entitytag.Restore(r.Header)
	if ignoresRange {
		r.Header.Del("Range")
	}
	if changed {
		r.Header.Set("If-Match", `""`) // no content has that tag
	}
	return r
}
