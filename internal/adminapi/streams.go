package adminapi

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/httpapi"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// This file has the shapes of the operations that respond with JSON lines. They have no timeout.

type (
	progressFunc                  = func(apitypes.BackupProgress)
	jobFunc[Req, Resp any]        = func(context.Context, Req, progressFunc) (Resp, error)
	percentJobFunc[Req, Resp any] = func(context.Context, Req, func(percent int)) (Resp, error)
	eventFunc                     = func(apitypes.AuditEvent) error
	eventListFunc                 = func(context.Context, apitypes.AuditRequest, eventFunc) (apitypes.AuditListed, error)
)

// job declares an operation that can take hours, and reports its progress.
//
//go:noinline
func job[Req, Resp any](path string) *Op[jobFunc[Req, Resp]] {
	remote := func(c *Client) jobFunc[Req, Resp] {
		return func(ctx context.Context, req Req, progress progressFunc) (resp Resp, err error) {
			err = c.doStream(ctx, path, req, progress, &resp)
			return resp, err
		}
	}
	return &Op[jobFunc[Req, Resp]]{declare(http.MethodPost, path), stream[Req, Resp], remote}
}

// percentJob is like job, with a percentage as the progress.
func percentJob[Req, Resp any](path string) *Op[percentJobFunc[Req, Resp]] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn percentJobFunc[Req, Resp]) {
		stream(s, w, r, func(ctx context.Context, req Req, send progressFunc) (Resp, error) {
			return fn(ctx, req, func(percent int) { send(apitypes.BackupProgress{Contents: percent, Of: 100}) })
		})
	}
	remote := func(c *Client) percentJobFunc[Req, Resp] {
		return func(ctx context.Context, req Req, progress func(percent int)) (resp Resp, err error) {
			err = c.doStream(ctx, path, req, func(p apitypes.BackupProgress) { progress(p.Contents) }, &resp)
			return resp, err
		}
	}
	return &Op[percentJobFunc[Req, Resp]]{declare(http.MethodPost, path), serve, remote}
}

// A streamLine is one line of a streamed response. The last line has Done or Problem instead of Progress, or both if
// the error is ErrPartial.
type streamLine struct {
	Progress *apitypes.BackupProgress `json:"progress,omitempty"`
	Done     json.RawMessage          `json:"done,omitempty"`
	Problem  *apitypes.Problem        `json:"problem,omitempty"`
}

// A partialProblem is a problem that came with a result.
type partialProblem struct{ problem *apitypes.Problem }

func (p partialProblem) Error() string { return p.problem.Error() }

func (p partialProblem) Unwrap() []error { return []error{p.problem, apitypes.ErrPartial} }

// stream decodes a request, runs fn, and streams its progress and its result as JSON lines.
func stream[Req, Resp any](s server, w http.ResponseWriter, r *http.Request, fn jobFunc[Req, Resp]) {
	var req Req
	if !s.decode(w, r, &req) {
		return
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	enc := json.NewEncoder(w)
	controller := http.NewResponseController(w)
	lastSent := time.Now()
	result, err := fn(r.Context(), req, func(p apitypes.BackupProgress) {
		finished := p.Contents == p.Of // Contents counts the processed items, and Of all items
		if time.Since(lastSent) > time.Second || finished {
			lastSent = time.Now()
			_ = enc.Encode(streamLine{Progress: &p})
			_ = controller.Flush()
		}
	})

	if err != nil {
		end := streamLine{Problem: s.StreamProblem(r, err)}
		if errors.Is(err, apitypes.ErrPartial) {
			end.Done, _ = json.Marshal(result) // the problem is sent in any case
		}
		_ = enc.Encode(end)
		return
	}

	s.logDone(r)
	done, err := json.Marshal(result)
	if err == nil {
		_ = enc.Encode(streamLine{Done: done})
	}
}

// doStream sends a request, passes the streamed progress to progress, and decodes the final result into out.
func (c *Client) doStream(ctx context.Context, path string, in any, progress progressFunc, out any) error {
	body, err := c.post(ctx, path, in)
	if err != nil {
		return err
	}
	defer body.Close()

	lines := json.NewDecoder(bufio.NewReader(body))
	for {
		var line streamLine
		err := lines.Decode(&line)
		switch {
		case err != nil:
			return mapClosedError(ctx, fmt.Errorf("read response: %w", err))
		case line.Problem != nil && line.Done != nil:
			if err := json.Unmarshal(line.Done, out); err != nil {
				return errors.Join(line.Problem, err)
			}
			return partialProblem{line.Problem}
		case line.Problem != nil:
			return line.Problem
		case line.Done != nil:
			return json.Unmarshal(line.Done, out)
		case line.Progress != nil:
			progress(*line.Progress)
		}
	}
}

// eventList declares an operation that streams audit events.
func eventList(path string) *Op[eventListFunc] {
	serve := func(s server, w http.ResponseWriter, r *http.Request, fn eventListFunc) {
		var req apitypes.AuditRequest
		if s.decode(w, r, &req) {
			s.SendAudit(w, r, req, fn)
		}
	}
	remote := func(c *Client) eventListFunc {
		return func(ctx context.Context, req apitypes.AuditRequest, each eventFunc) (apitypes.AuditListed, error) {
			body, err := c.post(ctx, path, req)
			if err != nil {
				return apitypes.AuditListed{}, err
			}
			defer body.Close()
			return readEvents(body, each)
		}
	}
	return &Op[eventListFunc]{declare(http.MethodPost, path), serve, remote}
}

func readEvents(body io.Reader, each eventFunc) (apitypes.AuditListed, error) {
	lines := json.NewDecoder(body)
	for {
		var line httpapi.AuditLine
		err := lines.Decode(&line)
		switch {
		case errors.Is(err, io.EOF):
			return apitypes.AuditListed{}, errors.New("the node closed the connection before the list was complete")
		case err != nil:
			return apitypes.AuditListed{}, fmt.Errorf("read response: %w", err)
		case line.Problem != nil:
			return apitypes.AuditListed{}, line.Problem
		case line.Done != nil:
			return *line.Done, nil
		case line.Event != nil:
			if err := each(*line.Event); err != nil {
				return apitypes.AuditListed{}, err
			}
		}
	}
}
