package filesserver

import (
	"net/http"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/web"
	"github.com/valise-mail/valise/node/web/preview"
)

// maxRanges limits the ranges in one request, because even a short range requires fetching and decrypting a chunk. A
// request with more gets the whole file, as RFC 9110, section 14.2 allows.
const maxRanges = 16

// serveBytes serves the content of an authorised file. http.ServeContent handles Range, If-Range, If-None-Match and
// HEAD.
func (g *Gateway) serveBytes(w http.ResponseWriter, r *http.Request, req linktypes.Request, opened *linktypes.Opened) {
	if !g.downloads.Admit(r, g.proxies.client(r).String(), opened.Root, opened.Changed) {
		g.reject(w, r, cannotResume)
		return
	}
	if !g.awaitScans(w, r, linktypes.ArchiveFile{Path: opened.Name, Scan: opened.Scan}) {
		return
	}

	h := w.Header()
	h.Set("Cache-Control", "private, no-store") // keep it out of the browser cache; resuming by ETag still works
	h.Set("Content-Disposition", dispositionFor(r, opened.Name))
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	h.Set("Content-Type", mediaType(opened.MediaType, opened.Name))
	if req.Version == linktypes.Message { // the original email rather than an attachment
		h.Set("Content-Type", "message/rfc822")
	}
	if req.ForPreview { // elements on a page ignore Content-Disposition
		h.Set("Content-Type", preview.RawType(opened.Name))
	}
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("ETag", `"`+opened.Root+`"`) // the CID of the content
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Vary", web.Vary)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Robots-Tag", "noindex, nofollow")

	if !opened.Modified.IsZero() {
		h.Set("Last-Modified", opened.Modified.UTC().Format(http.TimeFormat))
	}
	if ranges := r.Header.Get("Range"); ranges != "" && !rangeSupported(ranges) {
		r = r.Clone(r.Context())
		r.Header.Del("Range")
	}

	r = web.ForServeContent(r, opened.Modified)
	t := g.newTransfer(w, r, req, opened)
	defer t.close()
	// Pass no modification time, so that only the ETag validates. Two versions may be created within one second, or on
	// nodes whose clocks disagree.
	http.ServeContent(t, r, "", time.Time{}, t.body)
	t.finish()
}

// rangeSupported reports whether to honour a Range header. An unknown unit must be ignored (RFC 9110, section 14.2),
// but ServeContent would reject it.
func rangeSupported(ranges string) bool {
	return strings.HasPrefix(ranges, "bytes=") && strings.Count(ranges, ",") < maxRanges
}
