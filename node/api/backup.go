package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

// BackupAdmin is the part of Admin that creates and restores backups.
type BackupAdmin interface {
	// Backup writes the cluster's current state to a directory on this machine. It can take hours.
	Backup(ctx context.Context, r BackupRequest, progress func(BackupProgress)) (BackupDone, error)
	// Backups lists the backups that are recorded in the cluster's metadata.
	Backups(ctx context.Context) (BackupsResponse, error)
	// BackupGone records that a backup's directory was deleted. It does not verify this.
	BackupGone(ctx context.Context, r ForgetBackupRequest) error
	// BackupKeys returns the organisation's secrets in plaintext. The caller must encrypt them.
	BackupKeys(ctx context.Context) (KeysResponse, error)
	// Revocations writes the revocation journal, which lists everything that was revoked or deleted so far.
	Revocations(ctx context.Context, w io.Writer) error
	// OpenLinks completes a restore: it replays the revocation journal, which it reads once as a stream, and then
	// enables links again. If r.Lost confirms that there is no journal, journal is nil.
	OpenLinks(ctx context.Context, r OpenRequest, journal io.Reader) (ReplayResult, error)
	// RestoreFile restores or repairs files of an account or a shared folder from a backup.
	RestoreFile(ctx context.Context, r RestoreFileRequest, progress func(BackupProgress)) (RestoreFileDone, error)
}

// backupRoutes registers the streaming routes of BackupAdmin.
func (s *server) backupRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/backups", func(w http.ResponseWriter, r *http.Request) {
		stream(s, w, r, maxRequest, s.admin.Backup)
	})
	mux.HandleFunc("POST /v1/backups/files", func(w http.ResponseWriter, r *http.Request) {
		stream(s, w, r, maxRequest, s.admin.RestoreFile)
	})
	mux.HandleFunc("POST /v1/links/open", s.openLinks)
	mux.HandleFunc("GET /v1/revocations", func(w http.ResponseWriter, r *http.Request) {
		out := &trackingWriter{w: w}
		err := s.admin.Revocations(r.Context(), out)
		switch {
		case err != nil && !out.started:
			s.problem(w, r, apitypes.HTTPStatus(err), err)
		case err != nil:
			s.log.WarnContext(r.Context(), "sending the revocation journal failed", "err", err)
			panic(http.ErrAbortHandler) // the client must not mistake a truncated journal for a complete one
		}
	})
}

// openLinks reads a journal of any length from the request body, unless the query declares it lost.
func (s *server) openLinks(w http.ResponseWriter, r *http.Request) {
	req := OpenRequest{Lost: r.URL.Query().Get("lost") == "true"}
	var journal io.Reader
	if !req.Lost {
		journal = r.Body
	}
	s.respond(w, r, func(ctx context.Context) (any, error) {
		result, err := s.admin.OpenLinks(ctx, req, journal)
		if err != nil { // the client sends the whole body before it reads the response
			_, _ = io.Copy(io.Discard, r.Body)
		}
		return result, err
	})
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

// A streamLine is one line of a streamed response. The last line has Done or Problem instead of Progress, or both if
// the error is ErrPartial.
type streamLine struct {
	Progress *BackupProgress `json:"progress,omitempty"`
	Done     json.RawMessage `json:"done,omitempty"`
	Problem  *Problem        `json:"problem,omitempty"`
}

// A partialProblem is a problem that came with a result.
type partialProblem struct{ problem *Problem }

func (p partialProblem) Error() string   { return p.problem.Error() }
func (p partialProblem) Unwrap() []error { return []error{p.problem, ErrPartial} }

// stream decodes a request, runs fn, and streams its progress and its result as JSON lines.
func stream[Request, Result any](
	s *server,
	w http.ResponseWriter,
	r *http.Request,
	maxBytes int64,
	fn func(context.Context, Request, func(BackupProgress)) (Result, error),
) {
	var req Request
	if !s.decodeAdminRequest(w, r, maxBytes, &req) {
		return
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	enc := json.NewEncoder(w)
	controller := http.NewResponseController(w)
	lastSent := time.Now()
	result, err := fn(r.Context(), req, func(p BackupProgress) {
		finished := p.Contents == p.Of // Contents counts the processed items, and Of all items
		if time.Since(lastSent) > time.Second || finished {
			lastSent = time.Now()
			_ = enc.Encode(streamLine{Progress: &p})
			_ = controller.Flush()
		}
	})

	if err != nil {
		end := streamLine{Problem: s.streamProblem(r, err)}
		if errors.Is(err, ErrPartial) {
			end.Done, _ = json.Marshal(result) // the problem is sent in any case
		}
		_ = enc.Encode(end)
		return
	}

	s.log.InfoContext(r.Context(), "admin request done", "request", r.Pattern)
	done, err := json.Marshal(result)
	if err == nil {
		_ = enc.Encode(streamLine{Done: done})
	}
}

// decodeAdminRequest decodes the JSON request of an admin call into req. If that fails, it responds with
// status 400 and returns false.
func (s *server) decodeAdminRequest(w http.ResponseWriter, r *http.Request, maxBytes int64, req any) bool {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBytes))
	d.DisallowUnknownFields()
	if err := d.Decode(req); err != nil {
		s.problem(w, r, http.StatusBadRequest, fmt.Errorf("request: %w", err))
		return false
	}
	return true
}

// streamProblem logs err and returns the Problem (RFC 9457) for the last line of a streamed response.
func (s *server) streamProblem(r *http.Request, err error) *Problem {
	s.log.InfoContext(r.Context(), "API request failed", "request", r.Pattern, "err", err)
	detail, hint := s.explain(err)
	status := apitypes.HTTPStatus(err)
	return &Problem{Title: http.StatusText(status), Status: status, Detail: detail, Hint: hint}
}

// Backup writes a backup. It has no timeout.
func (c *Client) Backup(
	ctx context.Context, r BackupRequest, progress func(BackupProgress),
) (result BackupDone, err error) {
	err = c.doStream(ctx, "/v1/backups", r, progress, &result)
	return result, err
}

// Backups lists the backups that the cluster knows of.
func (c *Client) Backups(ctx context.Context) (BackupsResponse, error) {
	return callBackups.invoke(ctx, c, struct{}{})
}

// BackupGone records that a backup's directory was deleted.
func (c *Client) BackupGone(ctx context.Context, r ForgetBackupRequest) error {
	_, err := callForgetBackup.invoke(ctx, c, r)
	return err
}

// BackupKeys returns the organisation's secrets.
func (c *Client) BackupKeys(ctx context.Context) (KeysResponse, error) {
	return callBackupKeys.invoke(ctx, c, struct{}{})
}

// RestoreFile restores files from a backup.
func (c *Client) RestoreFile(
	ctx context.Context, r RestoreFileRequest, progress func(BackupProgress),
) (result RestoreFileDone, err error) {
	err = c.doStream(ctx, "/v1/backups/files", r, progress, &result)
	return result, err
}

// OpenLinks completes a restore and enables links again.
func (c *Client) OpenLinks(ctx context.Context, r OpenRequest, journal io.Reader) (result ReplayResult, err error) {
	path := "/v1/links/open"
	if r.Lost {
		path, journal = path+"?lost=true", http.NoBody
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://valise"+path, journal)
	if err != nil {
		return result, err
	}
	err = c.send(req, &result)
	return result, err
}

// Revocations writes the revocation journal to w.
func (c *Client) Revocations(ctx context.Context, w io.Writer) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://valise/v1/revocations", nil)
	if err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return decodeProblem(resp)
	}
	_, err = io.Copy(w, resp.Body)
	return err
}

// doStream sends a request, passes the streamed progress to progress, and decodes the final result into out.
func (c *Client) doStream(ctx context.Context, path string, in any, progress func(BackupProgress), out any) error {
	resp, err := c.post(ctx, path, in)
	if err != nil {
		return mapClosedError(ctx, err)
	}
	defer resp.Body.Close()

	lines := json.NewDecoder(bufio.NewReader(resp.Body))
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

// post sends a request whose response is streamed, without a timeout. The caller must close the response body.
func (c *Client) post(ctx context.Context, path string, in any) (*http.Response, error) {
	body, w := io.Pipe()
	go func() { w.CloseWithError(json.NewEncoder(w).Encode(in)) }()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://valise"+path, body)
	if err != nil {
		return nil, err
	}

	resp, err := c.http.Do(req)
	if err != nil {
		body.CloseWithError(err)
		if errors.Is(err, ErrNotRunning) {
			return nil, ErrNotRunning
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, decodeProblem(resp)
	}
	return resp, nil
}
