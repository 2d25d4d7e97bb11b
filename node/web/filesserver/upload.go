package filesserver

import (
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/web"
)

// /u/{token} is the page on which outsiders upload files. Its script uploads to /u/{token}/files. Without JavaScript,
// and with "curl -F", files are posted to the page as a multipart form.

const (
	maxUploaderName = 400        // bytes
	maxUploaderNote = 8 << 10    // bytes
	noteFileName    = "Note.txt" // the script uses the same name
)

// Uploads receives files through links. Its errors are like those of a Library.
type Uploads interface {
	// Describe authorises a request for the upload page.
	Describe(ctx context.Context, r linktypes.Request) (linktypes.UploadLink, error)
	// Store stores one file. from is the name that the uploader has entered, if any.
	Store(ctx context.Context, r linktypes.Request, from, name string, content io.Reader) error
	// ServeResumable handles the requests under /u/{token}/files.
	ServeResumable(w http.ResponseWriter, r *http.Request, req linktypes.Request)
}

// An uploadView is the data of the upload page.
type uploadView struct {
	Title, Intro       string
	PageNote           string // the instructions of a file request
	Sender, SenderName string
	Until              timeView
	Limit              string
	FileLimit          string // MaxFileBytes as text; empty unless it is below Limit
	MaxFileBytes       int64
	Uploader           string // the verified address, if any
	Back               string // for a reply, the page of the files that were sent
	Full, Verified     bool
	Received           int // files of the form that was just posted
	Error              string
	Script             template.HTML
}

// replyURL returns the upload page of a link, or "". It is always at the issuer, because partners do not relay uploads.
func (g *Gateway) replyURL(allowed bool, token authz.Token) string {
	switch {
	case !allowed:
		return ""
	case g.config.Partner != nil:
		return linktypes.UploadURL(g.config.Partner.Origin, token)
	}
	return linktypes.UploadPath(token)
}

// isUpload reports whether a request is part of an upload, as opposed to a request for the page or one of its other forms.
func isUpload(r *http.Request, l link) bool {
	isMultipart := r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data")
	return l.kind == uploadLink && (l.name != "" || isMultipart)
}

func (g *Gateway) describeUploadLink(r *http.Request, l link) (linktypes.UploadLink, error) {
	if g.config.Uploads == nil {
		return linktypes.UploadLink{}, errNoUploads
	}
	return g.config.Uploads.Describe(r.Context(), g.libraryRequest(r, l))
}

var errNoUploads = errors.New("this gateway accepts no uploads")

// serveUploadPage renders the upload page. view may have the result of a form.
func (g *Gateway) serveUploadPage(w http.ResponseWriter, r *http.Request, l link, view uploadView) {
	link, err := g.describeUploadLink(r, l)
	if err != nil {
		g.fail(w, r, err)
		return
	}

	lang := g.language(r)
	view.Title = i18n.Printable(link.Title)
	view.Intro = lang.T("recipient.upload.intro")
	if link.Title == "" {
		view.Title = lang.T("recipient.reply.title")
		view.Intro = lang.T("recipient.reply.intro")
		view.Back = "/m/" + linktypes.Escape(string(l.token))
	}
	if link.LinkedFolder != "" {
		view.Title = lang.T("recipient.add.title")
		view.Intro = lang.T("recipient.add.intro", "folder", i18n.Printable(link.LinkedFolder))
	}
	view.Sender = i18n.Printable(link.Owner)
	view.SenderName = i18n.Printable(link.OwnerName)
	view.PageNote = link.Instructions
	view.Until = newTimeView(link.Expires, lang)
	view.Limit = lang.Quota(link.MaxBytes)
	if link.MaxFileBytes > 0 && link.MaxFileBytes < link.MaxBytes {
		view.FileLimit = lang.Quota(link.MaxFileBytes)
		view.MaxFileBytes = link.MaxFileBytes
	}
	view.Uploader = i18n.Printable(link.Uploader)
	view.Verified = link.Uploader != ""
	view.Full = link.Full
	view.Script = web.InlineScript(uploadScript)
	g.renderPageWith(w, r, g.pages.upload, web.View{Lang: lang, Title: view.Title, Data: view}, pagePolicy{script: uploadScript})
}

// handleUpload authorises an upload before it reads any of the body.
func (g *Gateway) handleUpload(w http.ResponseWriter, r *http.Request, l link) {
	if g.sameSite.Check(r) != nil {
		web.NoBody(w, r, formTimeout)
		g.reject(w, r, crossSite)
		return
	}
	if _, err := g.describeUploadLink(r, l); err != nil {
		g.ServeError(w, r, err)
		return
	}
	r = web.WithBodyTimeout(w, r, formTimeout)
	if l.name != "" {
		g.config.Uploads.ServeResumable(w, r, g.libraryRequest(r, l))
		return
	}

	web.RelaxDeadlines(w, r)
	received, err := g.storeForm(r, g.libraryRequest(r, l))
	g.extendWriteDeadline(http.NewResponseController(w))
	switch {
	case err == nil && web.WantsPage(r):
		g.redirect(w, l.path()+"?received="+strconv.Itoa(received))
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		web.Send(w, r, http.StatusOK, fmt.Appendf(nil, "{\"received\":%d}\n", received))
	case web.WantsPage(r):
		g.serveUploadPage(w, r, l, uploadView{Received: received, Error: uploadResponseFor(err).refusal(g.language(r)).Reason})
	default:
		w.Header().Set("Valise-Received", strconv.Itoa(received))
		g.reject(w, r, uploadResponseFor(err))
	}
}

var errBadUploadForm = errors.New("the form is malformed or has no file")

// storeForm stores the files of a multipart form up to the first error, and returns their number.
func (g *Gateway) storeForm(r *http.Request, req linktypes.Request) (received int, err error) {
	parts, err := r.MultipartReader()
	if err != nil {
		return 0, errBadUploadForm
	}
	var from, note []byte
	for fields := 0; ; {
		part, err := parts.NextPart()
		switch {
		case err == io.EOF && received > 0: // not errors.Is: the error for a truncated form wraps io.EOF
			return received, g.storeNote(r.Context(), req, string(from), string(note))
		case err != nil:
			return received, errBadUploadForm
		case part.FileName() != "":
			if err := g.config.Uploads.Store(r.Context(), req, string(from), part.FileName(), part); err != nil {
				return received, err
			}
			received++
		case part.FormName() == "note" && note == nil:
			note, err = io.ReadAll(io.LimitReader(part, maxUploaderNote+1))
			if err != nil || len(note) > maxUploaderNote {
				return received, errBadUploadForm
			}
		default:
			from, err = io.ReadAll(io.LimitReader(part, maxUploaderName+1))
			fields++
			if err != nil || fields > 1 || len(from) > maxUploaderName {
				return received, errBadUploadForm
			}
		}
	}
}

// storeNote stores an uploader's note, if there is one, as a text file beside the other files.
func (g *Gateway) storeNote(ctx context.Context, req linktypes.Request, from, note string) error {
	note = strings.TrimSpace(note)
	if note == "" {
		return nil
	}
	return g.config.Uploads.Store(ctx, req, from, noteFileName, strings.NewReader(note+"\n"))
}

func uploadResponseFor(err error) *errorResponse {
	switch {
	case errors.Is(err, errBadUploadForm):
		return badUploadForm
	case errors.Is(err, api.ErrTooLarge):
		return uploadTooLarge
	case errors.Is(err, linktypes.ErrUploadRejected):
		return uploadRejected
	case errors.Is(err, linktypes.ErrUploadUnscannable):
		return uploadUnscannable
	case errors.Is(err, authz.ErrAccessDenied):
		return linkInactive
	}
	return uploadFailed
}
