package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/session"
)

// OriginalsAdmin restores messages to their form before the attachments were replaced by links.
type OriginalsAdmin interface {
	// Original returns the original of a rewritten message, which it identifies by the links in it. It reads rewritten
	// to the end.
	Original(ctx context.Context, rewritten io.Reader) (io.ReadSeekCloser, error)
}

// original reads a rewritten message from the request body and responds with its original.
func (s *server) original(w http.ResponseWriter, r *http.Request) {
	m, err := s.admin.Original(r.Context(), r.Body)
	if err != nil {
		_, _ = io.Copy(io.Discard, r.Body) // the client sends the whole body before it reads the response
		s.problem(w, r, apitypes.HTTPStatus(err), err)
		return
	}
	defer m.Close()
	s.log.InfoContext(r.Context(), "admin request done", "request", r.Pattern)
	SendMessage(w, r, m)
}

// SendMessage serves a message as a download, with headers that stop a browser from executing it. A read error aborts
// the connection.
func SendMessage(w http.ResponseWriter, r *http.Request, m io.ReadSeeker) {
	h := w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Type", "message/rfc822")
	h.Set("Content-Disposition", `attachment; filename="original.eml"`)
	h.Set("Content-Security-Policy", "sandbox; default-src 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	http.ServeContent(w, r, "", time.Time{}, m)
}

// message serves the original of the message that carried one of the account's links.
func (s *userServer) message(w http.ResponseWriter, r *http.Request, c session.Caller) error {
	m, err := s.service.Message(r.Context(), string(c.Account), r.PathValue("id"))
	if err != nil {
		return err
	}
	defer m.Close()
	SendMessage(w, r, m)
	return nil
}

// readMessage serves any account's original message to an auditor.
func (s *userServer) readMessage(w http.ResponseWriter, r *http.Request, c session.Caller) error {
	m, err := s.roles.ReadMessage(r.Context(), c, r.PathValue("id"))
	if err != nil {
		return err
	}
	defer m.Close()
	SendMessage(w, r, m)
	return nil
}

// Original writes the original of a rewritten message to w. After an error, the output is incomplete.
func (c *Client) Original(ctx context.Context, rewritten io.Reader, w io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://valise/v1/originals", rewritten)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	if errors.Is(err, ErrNotRunning) {
		return ErrNotRunning
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return decodeProblem(resp)
	}
	if _, err = io.Copy(w, resp.Body); err != nil {
		err = fmt.Errorf("the message is incomplete: %w", err)
	}
	return err
}
