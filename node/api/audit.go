package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/valise-mail/valise/internal/base/batchwriter"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// AuditAdmin is the part of Admin that reads and verifies the audit log.
type AuditAdmin interface {
	// AuditList calls each for every matching event, oldest first. The events come from each node's own log and from
	// the ledger, the cluster's replicated metadata. The result names the parts that could not be read.
	AuditList(ctx context.Context, r AuditRequest, each func(AuditEvent) error) (AuditListed, error)
	// AuditHeads returns the signed head of each node's hash chain.
	AuditHeads(ctx context.Context) (AuditHeads, error)
	// AuditVerify verifies every chain from its start. It can take a long time, and reports progress in segments.
	AuditVerify(ctx context.Context, r AuditVerifyRequest, progress func(BackupProgress)) (AuditVerified, error)
	// AuditErase deletes the record that links an external person's pseudonym in the audit log to their address.
	AuditErase(ctx context.Context, r AuditEraseRequest) error
}

// auditRoutes registers the streaming routes of AuditAdmin.
func (s *server) auditRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/audit", s.auditList)
	mux.HandleFunc("POST /v1/audit/verify", func(w http.ResponseWriter, r *http.Request) {
		stream(s, w, r, maxRequest, s.admin.AuditVerify)
	})
}

// An auditLine is one line of the response to AuditList. The last line has Done or Problem instead of Event.
type auditLine struct {
	Event   *AuditEvent  `json:"event,omitempty"`
	Done    *AuditListed `json:"done,omitempty"`
	Problem *Problem     `json:"problem,omitempty"`
}

func (s *server) auditList(w http.ResponseWriter, r *http.Request) {
	var req AuditRequest
	if !s.decodeAdminRequest(w, r, maxRequest, &req) {
		return
	}
	s.sendAudit(w, r, req, s.admin.AuditList)
}

// sendAudit streams one line for each event. An error before the first event gets an ordinary problem response.
func (s *server) sendAudit(
	w http.ResponseWriter,
	r *http.Request,
	req AuditRequest,
	list func(context.Context, AuditRequest, func(AuditEvent) error) (AuditListed, error),
) {
	out := batchwriter.New(w)
	defer func() { _ = out.Flush() }()

	enc := json.NewEncoder(out)
	started := false
	done, err := list(r.Context(), req, func(e AuditEvent) error {
		if !started {
			started = true
			w.Header().Set("Content-Type", "application/x-ndjson")
		}
		return enc.Encode(auditLine{Event: &e})
	})

	if err != nil && !started {
		s.problem(w, r, apitypes.HTTPStatus(err), err)
		return
	}
	if err != nil {
		_ = enc.Encode(auditLine{Problem: s.streamProblem(r, err)})
		return
	}

	if !started {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	_ = enc.Encode(auditLine{Done: &done})
}

// AuditList calls each for every matching event. It has no timeout.
func (c *Client) AuditList(ctx context.Context, r AuditRequest, each func(AuditEvent) error) (AuditListed, error) {
	resp, err := c.post(ctx, "/v1/audit", r)
	if err != nil {
		return AuditListed{}, err
	}
	defer resp.Body.Close()

	lines := json.NewDecoder(resp.Body)
	for {
		var line auditLine
		err := lines.Decode(&line)
		switch {
		case errors.Is(err, io.EOF):
			return AuditListed{}, errors.New("the node closed the connection before the list was complete")
		case err != nil:
			return AuditListed{}, fmt.Errorf("read response: %w", err)
		case line.Problem != nil:
			return AuditListed{}, line.Problem
		case line.Done != nil:
			return *line.Done, nil
		case line.Event != nil:
			if err := each(*line.Event); err != nil {
				return AuditListed{}, err
			}
		}
	}
}

// AuditHeads returns the head of each node's audit log.
func (c *Client) AuditHeads(ctx context.Context) (AuditHeads, error) {
	return callAuditHeads.invoke(ctx, c, struct{}{})
}

// AuditVerify verifies all nodes' audit logs. It has no timeout.
func (c *Client) AuditVerify(
	ctx context.Context, r AuditVerifyRequest, progress func(BackupProgress),
) (result AuditVerified, err error) {
	err = c.doStream(ctx, "/v1/audit/verify", r, progress, &result)
	return result, err
}

// AuditErase erases a person's record.
func (c *Client) AuditErase(ctx context.Context, r AuditEraseRequest) error {
	_, err := callAuditErase.invoke(ctx, c, r)
	return err
}
