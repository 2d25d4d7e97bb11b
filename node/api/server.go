package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

const (
	maxRequest  = 1 << 20
	problemType = "application/problem+json"
)

// Handler serves the admin API. explain converts an error into a message and a hint for the operator.
func Handler(admin Admin, explain func(error) (detail, hint string), log *slog.Logger) http.Handler {
	s := &server{admin: admin, explain: explain, log: log}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		s.respond(w, r, func(ctx context.Context) (any, error) { return admin.Status(ctx) })
	})

	for _, c := range calls {
		c.serve(mux, s)
	}
	mux.HandleFunc("PUT /v1/files", s.put)
	mux.HandleFunc("POST /v1/originals", s.original)
	s.backupRoutes(mux)
	s.auditRoutes(mux)
	s.siteRoutes(mux)
	if node, ok := s.admin.(Scrubber); ok {
		s.scrubRoute(mux, node)
	}
	registerProfiles(mux)
	return mux
}

// StatusHandler serves the admin API of a node that only reports its status. All other calls fail with the error
// unsupported.
func StatusHandler(
	status func(context.Context) (Status, error),
	unsupported error,
	explain func(error) (detail, hint string),
	log *slog.Logger,
) http.Handler {
	s := &server{explain: explain, log: log}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		s.respond(w, r, func(ctx context.Context) (any, error) { return status(ctx) })
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.problem(w, r, http.StatusUnprocessableEntity, unsupported)
	})
	registerProfiles(mux)
	return mux
}

// registerProfiles adds the pprof routes. Profiles reveal a node's internals, so only the admin socket serves them.
func registerProfiles(mux *http.ServeMux) {
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
}

// A server holds the state that the handlers of the admin socket share.
type server struct {
	admin   Admin
	explain func(error) (detail, hint string)
	log     *slog.Logger
}

// handle returns a handler that decodes a request strictly, calls fn and encodes its result.
func handle[Req, Resp any](s *server, fn func(context.Context, Req) (Resp, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Req
		if !s.decodeAdminRequest(w, r, maxRequest, &req) {
			return
		}
		s.respond(w, r, func(ctx context.Context) (any, error) { return fn(ctx, req) })
	}
}

// respond calls fn and sends its result as JSON, or its error as a problem response (RFC 9457).
func (s *server) respond(w http.ResponseWriter, r *http.Request, fn func(context.Context) (any, error)) {
	v, err := fn(r.Context())
	if err != nil {
		s.problem(w, r, apitypes.HTTPStatus(err), err)
		return
	}

	if r.Method != http.MethodGet {
		s.log.InfoContext(r.Context(), "admin request done", "request", r.Pattern)
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(v); err != nil {
		s.log.DebugContext(r.Context(), "writing admin response failed", "err", err)
	}
}

func (s *server) problem(w http.ResponseWriter, r *http.Request, status int, err error) {
	s.problemAt(slog.LevelInfo, w, r, status, err)
}

// problemAt sends a problem response and logs it at the given level. It logs the route instead of the path, which can
// be arbitrarily long and may contain a token.
func (s *server) problemAt(level slog.Level, w http.ResponseWriter, r *http.Request, status int, err error) {
	if status == http.StatusInternalServerError {
		level = slog.LevelError
	}
	s.log.Log(r.Context(), level, "API request failed", "request", r.Pattern, "err", err)
	w.Header().Set("Content-Type", problemType)
	if status == http.StatusServiceUnavailable && w.Header().Get("Retry-After") == "" {
		w.Header().Set("Retry-After", "10")
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(s.newProblem(status, err))
}

func (s *server) newProblem(status int, err error) *Problem {
	detail, hint := s.explain(err)
	problem := &Problem{Title: http.StatusText(status), Status: status, Detail: detail, Hint: hint}
	if errors.Is(err, ErrDamaged) {
		problem.Title = TitleDamaged
	}
	return problem
}

// put stores the request body as a file, with metadata from the query. A truncated body creates no file.
func (s *server) put(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	req := PutRequest{
		Account:    q.Get("account"),
		Name:       q.Get("name"),
		Replace:    q.Get("replace"),
		Everywhere: q.Get("everywhere") != "",
	}
	if terms := q.Get("terms"); terms != "" {
		if err := json.Unmarshal([]byte(terms), &req.Terms); err != nil {
			s.problem(w, r, http.StatusBadRequest, fmt.Errorf("terms: %w", err))
			return
		}
	}
	s.respond(w, r, func(ctx context.Context) (any, error) { return s.admin.Put(ctx, req, errkind.InputReader(r.Body)) })
}

// decodeProblem converts an error response into an error.
func decodeProblem(resp *http.Response) error {
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxRequest))
	if err != nil {
		return fmt.Errorf("read response: %w", err)
	}

	if strings.HasPrefix(resp.Header.Get("Content-Type"), problemType) {
		var p Problem
		if err := json.Unmarshal(data, &p); err == nil && p.Detail != "" {
			return &p
		}
	}
	if resp.StatusCode == http.StatusNotFound { // a known route would have returned a Problem
		return errhint.Add(errors.New("the running node does not support this command (404 Not Found)"),
			`it probably runs an earlier release, which "valise status" shows; upgrade the node and restart it`)
	}
	return errors.New("node responded with " + resp.Status)
}
