package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/valise-mail/valise/internal/base/batchwriter"
)

// This file carries the operations that pass a long list to a function, and then return a summary.

type (
	listFunc[Request, Item, Summary any] = func(context.Context, Request, func(Item) error) (Summary, error)

	eventListFunc   = listFunc[AuditRequest, AuditEvent, AuditListed]
	accessListFunc  = listFunc[AccessQuery, AccessRow, AccessAnswer]
	dlpListFunc     = listFunc[DLPRequest, ScannerTest, DLP]
	scannerListFunc = listFunc[ScannerTestRequest, ScannerTest, ScannersTested]
)

// A listLine is one line of a list. The last line has Done or Problem instead of Item.
type listLine[Item, Summary any] struct {
	Item    *Item    `json:"event,omitempty"` // named for the audit log, whose list is part of the HTTP API
	Done    *Summary `json:"done,omitempty"`
	Problem *Problem `json:"problem,omitempty"`
}

func serveList[Request, Item, Summary any](s server, w http.ResponseWriter, r *http.Request, list listFunc[Request, Item, Summary]) {
	var req Request
	if s.decode(w, r, &req) {
		SendList(s.Responder, w, r, req, list)
	}
}

// SendList streams one line for each item. An error before the first item gets an ordinary problem response.
func SendList[Request, Item, Summary any](
	s Responder, w http.ResponseWriter, r *http.Request, req Request, list listFunc[Request, Item, Summary],
) {
	out := batchwriter.New(flushingWriter{w})
	defer func() { _ = out.Flush() }()

	enc := json.NewEncoder(out)
	started := false
	done, err := list(r.Context(), req, func(item Item) error {
		if !started {
			started = true
			w.Header().Set("Content-Type", "application/x-ndjson")
		}
		return enc.Encode(listLine[Item, Summary]{Item: &item})
	})

	if err != nil && !started {
		s.Problem(w, r, HTTPStatus(err), err)
		return
	}
	if err != nil {
		_ = enc.Encode(listLine[Item, Summary]{Problem: s.StreamProblem(r, err)})
		return
	}

	if !started {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	_ = enc.Encode(listLine[Item, Summary]{Done: &done})
}

// remoteList is the client's side of serveList.
func remoteList[Request, Item, Summary any](e endpoint) listFunc[Request, Item, Summary] {
	return func(ctx context.Context, req Request, each func(Item) error) (none Summary, _ error) {
		body, err := e.openJSON(ctx, req)
		if err != nil {
			return none, err
		}
		defer body.Close()

		lines := json.NewDecoder(body)
		for {
			var line listLine[Item, Summary]
			err := lines.Decode(&line)
			switch {
			case errors.Is(err, io.EOF):
				return none, errors.New("the node closed the connection before the list was complete")
			case err != nil:
				return none, fmt.Errorf("read response: %w", err)
			case line.Problem != nil:
				return none, line.Problem
			case line.Done != nil:
				return *line.Done, nil
			case line.Item != nil:
				if err := each(*line.Item); err != nil {
					return none, err
				}
			}
		}
	}
}

// A flushingWriter sends each write to the client at once, through any wrappers of the response.
type flushingWriter struct{ response http.ResponseWriter }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.response.Write(p)
	if err == nil {
		_ = http.NewResponseController(w.response).Flush() // a broken connection also fails the next write
	}
	return n, err
}
