package userapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/node/web"
)

// This file has the handlers of /api/v1/files.

// files streams one FilesResponse page by page, so that memory use does not depend on the number of files.
func (s *userServer) files(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	req := api.FilesRequest{Account: string(c.Account), Limit: 500}
	result, err := s.attachments.Files(r.Context(), req)
	if err != nil || result.Next == "" {
		return writeJSON(w, result, err)
	}

	w.Header().Set("Content-Type", "application/json")
	if err := s.writeFilePages(r.Context(), w, req, result); err != nil {
		panic(http.ErrAbortHandler) // a truncated list must not look complete
	}
	return nil
}

// writeFilePages writes page and all following pages as one JSON object. It assembles the object by hand: first each
// page's array without its brackets, and then the fields of page.Space, the account's storage usage. Marshalling these
// types cannot fail.
func (s *userServer) writeFilePages(ctx context.Context, w io.Writer, req api.FilesRequest, page api.FilesResponse) error {
	if _, err := io.WriteString(w, `{"files":[`); err != nil {
		return err
	}
	separator := ""
	for {
		if len(page.Files) > 0 {
			array, _ := json.Marshal(page.Files)
			if _, err := fmt.Fprintf(w, "%s%s", separator, array[1:len(array)-1]); err != nil {
				return err
			}
			separator = ","
		}
		if page.Next == "" {
			break
		}

		req.After = page.Next
		var err error
		page, err = s.attachments.Files(ctx, req)
		if err != nil {
			return err
		}
	}

	space, _ := json.Marshal(page.Space)
	_, _ = fmt.Fprintf(w, "],%s\n", space[len("{"):])
	return nil
}

// put stores the request body as a new file, or as a new version of an existing one.
func (s *userServer) put(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	r = r.WithContext(transfer.Urgent(r.Context())) // a mail client's add-on waits for this attachment
	req := api.PutRequest{
		Account: string(c.Account),
		Name:    r.URL.Query().Get("name"),
		Replace: r.PathValue("id"),
		If:      parseCondition(r),

		Everywhere: r.URL.Query().Get("everywhere") == "1",
	}
	if req.Replace == "" && req.Name == "" {
		return errkind.Invalidf("a new file needs a name: ?name=report.pdf")
	}
	if req.Replace == "" {
		// If.Is holds the entity tags of the If-Match header.
		if req.If != nil && len(req.If.Is) > 0 {
			return fmt.Errorf("%w: If-Match cannot match a new file", api.ErrChanged)
		}
		req.If = nil
		req.Terms.To = r.URL.Query()["to"]
		req.ForDraft = true
		if text := r.URL.Query().Get("expires"); text != "" {
			if err := (*expiry)(&req.Terms.Expires).parse(text); err != nil {
				return err
			}
		}
	}

	content, err := s.wholeFileBody(w, r, c)
	if errors.Is(err, httpdigest.ErrSyntax) { // this route ignores a malformed digest, and clients may rely on that
		content, err = io.NopCloser(decoded(r, c, r.Body)), nil
	}
	if err != nil {
		return err
	}
	defer content.Close()

	result, err := s.attachments.Put(r.Context(), c, req, content)
	if !c.May(authz.Share, authz.Attachments) { // the caller must use the choose route to get links
		result.Link = ""
		result.Links = nil
	}
	return writeJSON(w, result, err)
}

func (s *userServer) get(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error {
	const newest = 0
	f, err := s.openVersion(withRangeEnd(r), c, r.PathValue("id"), newest)
	if err != nil {
		return err
	}
	defer f.Close()
	if !s.downloads.Admit(r, string(c.LogIn[:]), f.CID, f.Version > 1) {
		return fmt.Errorf("%w: to resume a download, send If-Range or use the URL of a version", api.ErrChanged)
	}
	sendFile(w, r, f)
	return nil
}

// withRangeEnd returns a context that keeps the store from decrypting past the first range of a request.
func withRangeEnd(r *http.Request) context.Context {
	var first, last int64
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); err != nil {
		return r.Context()
	}
	return blockstore.WithReadEnd(r.Context(), last+1)
}

// sendFile serves uploaded content with headers that stop a browser from executing it.
func sendFile(w http.ResponseWriter, r *http.Request, f api.Content) {
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", "attachment")
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	h.Set("ETag", `"`+f.CID+`"`)
	r = web.ForServeContent(r, f.Modified)
	http.ServeContent(withDigest(w, r, f), r, "", time.Time{}, f)
}

func (s *userServer) remove(r *http.Request, c authtypes.Caller) (api.ReceiptResponse, error) {
	return s.attachments.Delete(r.Context(), c, api.DeleteRequest{
		Account: string(c.Account),
		File:    r.PathValue("id"),
		If:      parseCondition(r),
		Force:   r.URL.Query().Get("force") == "1",
	})
}
