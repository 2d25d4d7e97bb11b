package gateway

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/valise-mail/valise/node/web"
)

// How long a request waits for the virus scan. A browser then gets a page that reloads itself. Other clients wait for
// as long as reverse proxies usually allow.
const (
	browserScanWait = 3 * time.Second
	clientScanWait  = 50 * time.Second
)

var errScanPending = errors.New("the virus scan has not finished")

// awaitScans reports whether all files have passed the virus scan. If not, it has sent the response.
func (g *Gateway) awaitScans(w http.ResponseWriter, r *http.Request, files ...ArchiveFile) bool {
	if r.Method == http.MethodHead || !slices.ContainsFunc(files, func(f ArchiveFile) bool { return f.Scan != nil }) {
		return true
	}
	wait := clientScanWait
	if web.WantsPage(r) {
		wait = browserScanWait
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), wait, errScanPending)
	defer cancel()

	for _, f := range files {
		if f.Scan == nil {
			continue
		}
		err := f.Scan(ctx)
		if errors.Is(err, errScanPending) && web.WantsPage(r) {
			g.scanningPage(w, r, path.Base(f.Path))
			return false
		}
		if err != nil {
			g.fail(w, r, err)
			return false
		}
	}
	return true
}

// A scanningView is the data of the page that is shown during a virus scan.
type scanningView struct{ Name, Retry string }

// scanningPage has an error status, so that a download manager does not save it in place of the file.
func (g *Gateway) scanningPage(w http.ResponseWriter, r *http.Request, name string) {
	query := r.URL.Query()
	query.Set("dl", "1")
	if r.PostForm.Get("do") == actionAll { // the reload still counts as a press of the button
		query.Set("do", actionAll)
	}
	view := scanningView{Name: web.Printable(name), Retry: "?" + query.Encode()}

	lang := g.language(r)
	body, err := g.pages.scanning.Render(web.View{Lang: lang, Title: lang.T("recipient.error.scanning.heading"), Data: view})
	if err != nil {
		g.fail(w, r, err)
		return
	}
	web.Headers(w.Header(), lang)
	w.Header().Set("Refresh", "1; url="+view.Retry)
	w.Header().Set("Retry-After", strconv.Itoa(scanPending.retry))
	w.Header().Set("Vary", web.Vary)
	web.Send(w, r, scanPending.status, body)
}
