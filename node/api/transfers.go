package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api/importtypes"
)

// This file carries the operations whose request or response body is raw content. They have no timeout. A client sends
// its whole body before it reads the response, so the node reads the rest of a body that an operation has left unread.

type (
	putFunc      = func(context.Context, PutRequest, io.Reader) (PutDone, error)
	journalFunc  = func(context.Context, OpenRequest, io.Reader) (OpenResult, error)
	explainFunc  = func(context.Context, MailEnvelope, io.Reader) (MailExplanation, error)
	importFunc   = func(context.Context, io.Reader) ([]importtypes.Result, error)
	downloadFunc = func(context.Context, io.Writer) error
	messageFunc  = func(context.Context, io.Reader) (io.ReadCloser, error)
)

// put receives a file as the request body, and its metadata in the query.
func (s server) put(w http.ResponseWriter, r *http.Request, fn putFunc) {
	q := r.URL.Query()
	req := PutRequest{
		Account:    q.Get("account"),
		Name:       q.Get("name"),
		Replace:    q.Get("replace"),
		Everywhere: q.Get("everywhere") != "",
		Force:      q.Get("force") != "",
	}
	if terms := q.Get("terms"); terms != "" {
		if err := json.Unmarshal([]byte(terms), &req.Terms); err != nil {
			s.Problem(w, r, http.StatusBadRequest, fmt.Errorf("terms: %w", err))
			return
		}
	}
	result, err := fn(r.Context(), req, errkind.InputReader(r.Body))
	s.respond(w, r, result, err)
}

func (e endpoint) put(ctx context.Context, r PutRequest, content io.Reader) (result PutDone, err error) {
	terms, err := json.Marshal(r.Terms)
	if err != nil {
		return result, err
	}
	q := url.Values{"account": {r.Account}, "name": {r.Name}, "replace": {r.Replace}, "terms": {string(terms)}}
	if r.Everywhere {
		q.Set("everywhere", "1")
	}
	if r.Force {
		q.Set("force", "1")
	}

	// Package net/http has no error type for a body of the wrong length, so match its text.
	err = e.upload(ctx, q, content, r.Size, &result)
	if err != nil && strings.Contains(err.Error(), "with Body length") {
		err = errors.New("the file changed its size while it was read, and was not stored; try again when it is complete")
	}
	return result, err
}

// receiveJournal receives a revocation journal of any length as the request body, unless the query declares it lost.
func (s server) receiveJournal(w http.ResponseWriter, r *http.Request, fn journalFunc) {
	req := OpenRequest{Lost: r.URL.Query().Get("lost") == "true"}
	var journal io.Reader
	if !req.Lost {
		journal = errkind.InputReader(r.Body)
	}
	result, err := fn(r.Context(), req, journal)
	if err != nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
	s.respond(w, r, result, err)
}

func (e endpoint) uploadJournal(ctx context.Context, r OpenRequest, journal io.Reader) (result OpenResult, err error) {
	q := url.Values{}
	if r.Lost {
		q.Set("lost", "true")
		journal = http.NoBody
	}
	err = e.upload(ctx, q, journal, 0, &result)
	return result, err
}

// explain receives a mail message as the request body, and its envelope in the query.
func (s server) explain(w http.ResponseWriter, r *http.Request, fn explainFunc) {
	q := r.URL.Query()
	result, err := fn(r.Context(), MailEnvelope{From: q.Get("from"), To: q["to"]}, errkind.InputReader(r.Body))
	const maxDrain = 1 << 30 // the input may be endless
	_, _ = io.CopyN(io.Discard, r.Body, maxDrain)
	s.respond(w, r, result, err)
}

func (e endpoint) explain(ctx context.Context, m MailEnvelope, in io.Reader) (result MailExplanation, err error) {
	err = e.upload(ctx, url.Values{"from": {m.From}, "to": m.To}, in, 0, &result)
	return result, err
}

// receiveImport receives a batch of package importtypes as the request body.
func (s server) receiveImport(w http.ResponseWriter, r *http.Request, fn importFunc) {
	results, err := fn(r.Context(), errkind.InputReader(r.Body))
	_, _ = io.Copy(io.Discard, r.Body)
	s.respond(w, r, results, err)
}

func (e endpoint) uploadImport(ctx context.Context, batch io.Reader) (results []importtypes.Result, err error) {
	err = e.upload(ctx, nil, batch, 0, &results)
	return results, err
}

// download sends a response of any length.
func (s server) download(w http.ResponseWriter, r *http.Request, fn downloadFunc) {
	out := &trackingWriter{w: w}
	err := fn(r.Context(), out)
	switch {
	case err != nil && !out.started:
		s.fail(w, r, err)
	case err != nil:
		s.Log.WarnContext(r.Context(), "writing admin response failed", "request", r.Pattern, "err", err)
		panic(http.ErrAbortHandler) // the client must not mistake a truncated response for a complete one
	}
}

func (e endpoint) download(ctx context.Context, out io.Writer) error {
	body, err := e.open(ctx, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(out, body); err != nil {
		return fmt.Errorf("the output is incomplete: %w", err)
	}
	return nil
}

// trackingWriter records whether the response has started.
type trackingWriter struct {
	w       io.Writer
	started bool
}

func (t *trackingWriter) Write(p []byte) (int, error) {
	t.started = true
	return t.w.Write(p)
}

// exchangeMessage receives a mail message, and responds with another one.
func (s server) exchangeMessage(w http.ResponseWriter, r *http.Request, fn messageFunc) {
	m, err := fn(r.Context(), errkind.InputReader(r.Body))
	_, _ = io.Copy(io.Discard, r.Body)
	if err != nil {
		s.fail(w, r, err)
		return
	}
	defer m.Close()
	s.logDone(r)
	s.download(w, r, func(_ context.Context, out io.Writer) error {
		_, err := io.Copy(out, m)
		return err
	})
}
