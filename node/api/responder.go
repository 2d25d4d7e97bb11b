package api

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
)

const (
	// MaxRequest is the size limit of a JSON request, in bytes.
	MaxRequest = 1 << 20
	// ProblemType is the media type of an error response (RFC 9457).
	ProblemType = "application/problem+json"
)

// A Responder reports errors to the client and to the log.
type Responder struct {
	Explain func(error) (detail, hint string) // converts an error into the text for the client
	Log     *slog.Logger
}

// Problem sends a problem response and logs it.
func (s Responder) Problem(w http.ResponseWriter, r *http.Request, status int, err error) {
	s.ProblemAt(slog.LevelInfo, w, r, status, err)
}

// ProblemAt sends a problem response and logs it at the given level. It logs the route instead of the path, which can
// be arbitrarily long and may contain a token.
func (s Responder) ProblemAt(level slog.Level, w http.ResponseWriter, r *http.Request, status int, err error) {
	if status == http.StatusInternalServerError {
		level = slog.LevelError
	}
	s.Log.Log(r.Context(), level, "API request failed", "request", r.Pattern, "err", err)
	w.Header().Set("Content-Type", ProblemType)
	if status == http.StatusServiceUnavailable && w.Header().Get("Retry-After") == "" {
		w.Header().Set("Retry-After", "10")
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(s.NewProblem(status, err))
}

// NewProblem describes err for the client.
func (s Responder) NewProblem(status int, err error) *Problem {
	detail, hint := s.Explain(err)
	problem := &Problem{Title: http.StatusText(status), Status: status, Detail: detail, Hint: hint, Code: codeOf(err)}
	if onlyCopy, ok := errors.AsType[*OnlyCopyError](err); ok {
		problem.Slimmed = &onlyCopy.Mail
	}
	if locked, ok := errors.AsType[*LockedError](err); ok {
		problem.Locks = locked.Locks
	}
	if errors.Is(err, ErrDamaged) {
		problem.Title = TitleDamaged
	}
	return problem
}

// StreamProblem logs err and returns the Problem (RFC 9457) for the last line of a streamed response.
func (s Responder) StreamProblem(r *http.Request, err error) *Problem {
	s.Log.InfoContext(r.Context(), "API request failed", "request", r.Pattern, "err", err)
	detail, hint := s.Explain(err)
	status := HTTPStatus(err)
	return &Problem{Title: http.StatusText(status), Status: status, Detail: detail, Hint: hint}
}
