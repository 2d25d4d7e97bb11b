package gateway

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/internal/drive/preview"
	"github.com/valise-mail/valise/node/web"
)

// The query "preview=FORM" on a file's link requests one of the forms of package preview. It is authorised like a download,
// and needs no script. The additional form "document" is for a frame, and is the best one that can be rendered.

const (
	maxInlineImage  = 32 << 20 // bytes; of a larger image, the page shows the thumbnail
	maxPreviewPages = 2000
	// maxGalleryPages limits the pages of a folder that are searched for a file's neighbours.
	maxGalleryPages = 5

	// blankImage lets the file's icon show through if there is no thumbnail.
	blankImage = `<svg xmlns="http://www.w3.org/2000/svg"/>`
)

// A previewView is the preview on a file's page. Viewer is "image", "audio", "video", "document", or empty.
type previewView struct {
	Viewer, URL  string
	OnlyAtIssuer bool // the file has a preview, but not through a partner
}

// previewKinds returns the previews that can be offered for a link. A preview would bypass a download limit.
func (g *Gateway) previewKinds(limited bool) preview.Kinds {
	if g.config.Previews == nil || limited {
		return preview.Kinds{}
	}
	kinds := g.config.Previews.Kinds()
	if g.config.Partner != nil {
		kinds.Thumbnails = nil
	}
	return kinds
}

func previewQuery(req Request, form string) string {
	if req.Version == AsSent {
		return "?v=sent&preview=" + form
	}
	return "?preview=" + form
}

// thumbnailURL returns "" if a file has no thumbnail.
func thumbnailURL(kinds preview.Kinds, name, page string) string {
	if !slices.Contains(kinds.Thumbnails, preview.Extension(name)) {
		return ""
	}
	return page + "?preview=thumbnail"
}

func (g *Gateway) previewOf(req Request, opened *Opened) previewView {
	kinds, extension := g.previewKinds(opened.Limited), preview.Extension(opened.Name)
	viewer := kinds.Viewers[extension]
	switch {
	case viewer == "", viewer == "application", extension == "heic", opened.Size == 0: // most browsers cannot show these
		return previewView{}
	case viewer == "image" && opened.Size > maxInlineImage:
		if !slices.Contains(kinds.Thumbnails, extension) {
			return previewView{}
		}
		return previewView{Viewer: viewer, URL: previewQuery(req, "thumbnail")}
	case viewer == "image", viewer == "audio", viewer == "video":
		return previewView{Viewer: viewer, URL: previewQuery(req, "raw")}
	case g.config.Partner != nil:
		return previewView{OnlyAtIssuer: true}
	}
	return previewView{Viewer: "document", URL: previewQuery(req, "document")}
}

// servePreview serves one form of an authorised file.
func (g *Gateway) servePreview(w http.ResponseWriter, r *http.Request, req Request, opened *Opened, form string) {
	viewer := g.previewKinds(opened.Limited).Viewers[preview.Extension(opened.Name)]
	switch {
	case viewer == "" || opened.Folder != nil:
		g.reject(w, r, noPreview)
	case form == "raw" && (viewer == "image" || viewer == "audio" || viewer == "video"):
		g.serveBytes(w, r, req, opened)
	case g.config.Partner != nil: // a partner that stalls would block the renderers, and it chooses the CID in the cache
		g.reject(w, r, noPreview)
	case form == "document":
		g.serveDocument(w, r, req, opened, viewer)
	default:
		data, mediaType, err := g.render(w, r, req, opened, form)
		if form == "thumbnail" && (errors.Is(err, linktypes.ErrNoPreview) || errors.Is(err, ErrBusy)) {
			sendPreview(w, r, []byte(blankImage), "image/svg+xml")
		} else if err != nil {
			g.fail(w, r, err)
		} else {
			sendPreview(w, r, data, mediaType)
		}
	}
}

func (g *Gateway) render(w http.ResponseWriter, r *http.Request, req Request, opened *Opened, form string) ([]byte, string, error) {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Time{}) // rendering has its own timeouts
	defer g.extendWriteDeadline(control)

	content := g.files.File(r.Context(), opened.Size, opened.Content)
	defer content.Close()
	data, mediaType, err := g.config.Previews.RenderForLink(r.Context(), preview.LinkRequest{
		Link: req.Token.Hash(),
		Name: opened.Name,
		File: apitypes.Content{ReadSeekCloser: content, CID: opened.Root},
		Form: form,
		Lang: g.language(r),
	})
	if err == nil {
		err = g.config.Library.Still(r.Context(), req) // the link may have been revoked meanwhile
	}
	if err == nil && g.config.Served != nil {
		g.config.Served(r.Context(), req, opened, int64(len(data)), false, g.proxies.client(r))
	}
	return data, mediaType, err
}

func sendPreview(w http.ResponseWriter, r *http.Request, data []byte, mediaType string) {
	h := w.Header()
	preview.SetHeaders(h, "'self'")
	h.Set("Content-Type", mediaType)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	web.Send(w, r, http.StatusOK, data)
}

// A documentView is the data of the frame that shows a document's pages. It contains nothing from the document, so it
// needs no sandbox, in which the requests for the images would lack the recipient's cookies.
type documentView struct {
	Pages []documentPage
	Busy  bool
}

type documentPage struct{ URL, Label string }

func (g *Gateway) serveDocument(w http.ResponseWriter, r *http.Request, req Request, opened *Opened, viewer string) {
	if viewer != "pages" {
		if data, mediaType, err := g.render(w, r, req, opened, viewer); err == nil {
			sendPreview(w, r, data, mediaType)
			return
		}
	}

	lang := g.language(r)
	data, _, err := g.render(w, r, req, opened, "pages")
	view := documentView{Busy: errors.Is(err, ErrBusy)}
	count, _ := strconv.Atoi(strings.TrimSpace(string(data)))
	for number := 1; err == nil && number <= min(count, maxPreviewPages); number++ {
		view.Pages = append(view.Pages, documentPage{
			URL:   previewQuery(req, strconv.Itoa(number)),
			Label: lang.T("drive.viewer.page", "number", number, "count", count),
		})
	}
	body, err := g.pages.document.Render(web.View{Lang: lang, Title: opened.Name, Data: view})
	if err != nil {
		g.fail(w, r, err)
		return
	}
	web.Headers(w.Header(), lang)
	web.AllowOwnFrame(w.Header())
	web.Send(w, r, http.StatusOK, body)
}

// A galleryView links to the other files of the same folder or message.
type galleryView struct{ All, Previous, Next, Position string }

// galleryOf returns nil if a file has no neighbours.
func (g *Gateway) galleryOf(r *http.Request, l link, req Request, opened *Opened) *galleryView {
	req.ForPage = false
	var view galleryView
	var pages []string
	if opened.Inside {
		parent := l
		parent.name = path.Dir(strings.TrimRight(l.name, "/"))
		view.All = g.prefix + parent.path()
		pages = g.filesInFolder(r.Context(), parent, req)
	} else if opened.Siblings {
		view.All = g.prefix + link{kind: landingLink, token: l.token}.path()
		pages = g.filesInMessage(r.Context(), req)
	}

	i := slices.Index(pages, l.path())
	if i < 0 || len(pages) < 2 {
		return nil
	}
	view.Previous = g.prefix + pages[(i+len(pages)-1)%len(pages)]
	view.Next = g.prefix + pages[(i+1)%len(pages)]
	view.Position = g.language(r).T("recipient.gallery.position", "number", i+1, "count", len(pages))
	return &view
}

// filesInFolder returns the paths of a folder's files, or nil if there are too many or they cannot be listed.
func (g *Gateway) filesInFolder(ctx context.Context, folder link, req Request) (paths []string) {
	req.Name = folder.name
	req.After = ""
	for range maxGalleryPages {
		opened, err := g.config.Library.Open(ctx, req)
		if err != nil || opened.Folder == nil {
			return nil
		}
		for _, e := range sortedEntries(opened.Folder.Entries) {
			if !e.Folder {
				paths = append(paths, folder.childPath(e.Name))
			}
		}
		req.After = opened.Folder.Next
		if req.After == "" {
			return paths
		}
	}
	return nil
}

func (g *Gateway) filesInMessage(ctx context.Context, req Request) (paths []string) {
	landing, err := g.config.Library.Landing(ctx, req)
	if err != nil {
		return nil
	}
	for _, f := range sortedByName(landing.Files) {
		if !f.Folder {
			paths = append(paths, linktypes.FilePath(f.CID, req.Token, f.Name))
		}
	}
	return paths
}
