package adminapi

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
	"github.com/valise-mail/valise/internal/httpapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/importtypes"
)

// This file has the shapes of the operations whose request or response body is raw content. They have no timeout.

type (
	putFunc      = func(context.Context, apitypes.PutRequest, io.Reader) (apitypes.PutDone, error)
	journalFunc  = func(context.Context, apitypes.OpenRequest, io.Reader) (apitypes.ReplayResult, error)
	downloadFunc = func(context.Context, io.Writer) error
	explainFunc  = func(context.Context, apitypes.MailEnvelope, io.Reader) (apitypes.MailExplanation, error)
	messageFunc  = func(context.Context, io.Reader) (io.ReadSeekCloser, error)
	importFunc   = func(context.Context, io.Reader) ([]importtypes.Result, error)

	// For the client of an upload, size is the Content-Length, or -1 if that is unknown.
	sizedPutFunc = func(ctx context.Context, r apitypes.PutRequest, content io.Reader, size int64) (apitypes.PutDone, error)
	// The client of a message exchange writes the response to out. After an error, the output is incomplete.
	exchangeFunc = func(ctx context.Context, in io.Reader, out io.Writer) error
)

// A SocketOp is like an Op, but the client's function has a type of its own, so it is invoked only through the socket.
type SocketOp[F, Remote any] struct {
	*Op[F]
	remote func(*Client) Remote
}

// On returns a function that performs the operation through c.
func (op SocketOp[F, Remote]) On(c *Client) Remote { return op.remote(c) }

// fileUpload declares an operation that receives a file as the request body, and its metadata in the query.
func fileUpload(path string) SocketOp[putFunc, sizedPutFunc] {
	remote := func(c *Client) sizedPutFunc {
		return func(ctx context.Context, r apitypes.PutRequest, content io.Reader, size int64) (apitypes.PutDone, error) {
			return c.put(ctx, path, r, content, size)
		}
	}
	op := &Op[putFunc]{pattern: declare(http.MethodPut, path), serve: server.put}
	return SocketOp[putFunc, sizedPutFunc]{op, remote}
}

func (s server) put(w http.ResponseWriter, r *http.Request, fn putFunc) {
	q := r.URL.Query()
	req := apitypes.PutRequest{
		Account:    q.Get("account"),
		Name:       q.Get("name"),
		Replace:    q.Get("replace"),
		Everywhere: q.Get("everywhere") != "",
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

func (c *Client) put(
	ctx context.Context, path string, r apitypes.PutRequest, content io.Reader, size int64,
) (result apitypes.PutDone, err error) {
	// A node that has not been restarted since an upgrade would ignore the password, and does not know this call either.
	if r.Terms.Password != "" {
		if _, err := Settings.On(c)(ctx); err != nil {
			return apitypes.PutDone{}, fmt.Errorf("check that the node supports link passwords: %w", err)
		}
	}
	terms, err := json.Marshal(r.Terms)
	if err != nil {
		return result, err
	}
	q := url.Values{"account": {r.Account}, "name": {r.Name}, "replace": {r.Replace}, "terms": {string(terms)}}
	if r.Everywhere {
		q.Set("everywhere", "1")
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, origin+path+"?"+q.Encode(), content)
	if err != nil {
		return result, err
	}
	req.ContentLength = size

	// Package net/http has no error type for a body of the wrong length, so match its text.
	if err = c.send(req, &result); err != nil && strings.Contains(err.Error(), "with Body length") {
		err = errors.New("the file changed its size while it was read, and was not stored; try again when it is complete")
	}
	return result, err
}

// journalUpload declares an operation that receives a revocation journal of any length as the request body, unless the
// query declares it lost.
func journalUpload(path string) *Op[journalFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn journalFunc) {
		req := apitypes.OpenRequest{Lost: r.URL.Query().Get("lost") == "true"}
		var journal io.Reader
		if !req.Lost {
			journal = errkind.InputReader(r.Body)
		}
		result, err := fn(r.Context(), req, journal)
		if err != nil { // the client sends the whole body before it reads the response
			_, _ = io.Copy(io.Discard, r.Body)
		}
		s.respond(w, r, result, err)
	}
	remote := func(c *Client) journalFunc {
		return func(ctx context.Context, r apitypes.OpenRequest, journal io.Reader) (apitypes.ReplayResult, error) {
			var result apitypes.ReplayResult
			target := origin + path
			if r.Lost {
				target += "?lost=true"
				journal = http.NoBody
			}
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, journal)
			if err != nil {
				return result, err
			}
			err = c.send(req, &result)
			return result, err
		}
	}
	return &Op[journalFunc]{declare(http.MethodPost, path), serve, remote}
}

// messageUpload declares an operation that receives a mail message as the request body, and its envelope in the query.
func messageUpload(path string) *Op[explainFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn explainFunc) {
		q := r.URL.Query()
		result, err := fn(r.Context(), apitypes.MailEnvelope{From: q.Get("from"), To: q["to"]}, errkind.InputReader(r.Body))
		const maxDrain = 1 << 30                      // the input may be endless
		_, _ = io.CopyN(io.Discard, r.Body, maxDrain) // the client sends the whole body before it reads the response
		s.respond(w, r, result, err)
	}
	remote := func(c *Client) explainFunc {
		return func(ctx context.Context, e apitypes.MailEnvelope, in io.Reader) (result apitypes.MailExplanation, err error) {
			q := url.Values{"from": {e.From}, "to": e.To}
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, origin+path+"?"+q.Encode(), in)
			if err != nil {
				return result, err
			}
			err = c.send(req, &result)
			return result, err
		}
	}
	return &Op[explainFunc]{declare(http.MethodPost, path), serve, remote}
}

// importUpload declares an operation that receives a batch of package importtypes as the request body.
func importUpload(path string) *Op[importFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn importFunc) {
		results, err := fn(r.Context(), errkind.InputReader(r.Body))
		_, _ = io.Copy(io.Discard, r.Body) // the client sends the whole body before it reads the response
		s.respond(w, r, results, err)
	}
	remote := func(c *Client) importFunc {
		return func(ctx context.Context, batch io.Reader) (results []importtypes.Result, err error) {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, origin+path, batch)
			if err != nil {
				return nil, err
			}
			err = c.send(req, &results)
			return results, err
		}
	}
	return &Op[importFunc]{declare(http.MethodPost, path), serve, remote}
}

// download declares an operation without a request that writes a response of any length.
func download(path string) *Op[downloadFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn downloadFunc) {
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
	remote := func(c *Client) downloadFunc {
		return func(ctx context.Context, w io.Writer) error { return c.receive(ctx, http.MethodGet, path, nil, w) }
	}
	return &Op[downloadFunc]{declare(http.MethodGet, path), serve, remote}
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

// messageExchange declares an operation whose request and response are both mail messages.
func messageExchange(path string) SocketOp[messageFunc, exchangeFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn messageFunc) {
		m, err := fn(r.Context(), errkind.InputReader(r.Body))
		if err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // the client sends the whole body before it reads the response
			s.fail(w, r, err)
			return
		}
		defer m.Close()
		s.logDone(r)
		httpapi.SendMessage(w, r, m)
	}
	remote := func(c *Client) exchangeFunc {
		return func(ctx context.Context, in io.Reader, out io.Writer) error {
			return c.receive(ctx, http.MethodPost, path, in, out)
		}
	}
	op := &Op[messageFunc]{pattern: declare(http.MethodPost, path), serve: serve}
	return SocketOp[messageFunc, exchangeFunc]{op, remote}
}

// receive sends a request with the body in, and copies the response to out.
func (c *Client) receive(ctx context.Context, method, path string, in io.Reader, out io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, method, origin+path, in)
	if err != nil {
		return err
	}
	body, err := c.open(req)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(out, body); err != nil {
		return fmt.Errorf("the output is incomplete: %w", err)
	}
	return nil
}
