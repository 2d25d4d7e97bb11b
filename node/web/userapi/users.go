// Package userapi serves the HTTP API that the app server offers to users under /api/v1/. See DESIGN.md.
package userapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/internal/netio/authwatch"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/reopening"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mail/compose"
	"github.com/valise-mail/valise/node/web"
)

// Services are the parts of a node that serve users. Their methods that change state take the caller, and fail with
// authtypes.ErrUnauthenticated if the caller's login is no longer valid.
type Services struct {
	Links     links.UserService
	Folders   *folders.Folders
	Composer  *compose.Composer
	Reopening reopening.Service
}

// attachments are the files of /api/v1/files.
type attachments interface {
	Files(ctx context.Context, r api.FilesRequest) (api.FilesResponse, error)
	Put(ctx context.Context, caller authtypes.Caller, r api.PutRequest, content io.Reader) (api.PutDone, error)
	Delete(ctx context.Context, caller authtypes.Caller, r api.DeleteRequest) (api.ReceiptResponse, error)
}

// userServer serves the HTTP API for users.
type userServer struct {
	api.Responder
	Services
	roles        RoleService
	authenticate func(*http.Request) (authtypes.Caller, error)
	downloads    *web.Downloads

	// Tests of slow and stalled transfers replace these.
	attachments attachments
	openVersion func(ctx context.Context, caller authtypes.Caller, file string, version uint32) (api.Content, error)
}

// Mount serves the HTTP API for users under /api/. explain words an error for a client.
func Mount(app web.App, services Services, roles RoleService, explain func(error) (detail, hint string)) {
	s := &userServer{
		Responder:    api.Responder{Explain: explain, Log: app.Log},
		Services:     services,
		roles:        roles,
		authenticate: app.AuthenticateClient,
		downloads:    web.NewDownloads(),
		attachments:  folders.Attachments{Folders: services.Folders},
		openVersion:  services.Folders.Version,
	}
	app.Mux.Handle("/api/", stateRelease(s.newMux()))
}

func stateRelease(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.ReleaseHeader, release.Version)
		next.ServeHTTP(w, r)
	})
}

func (s *userServer) newMux() http.Handler {
	mux := http.NewServeMux()
	routes := s.routes()
	for pattern, route := range routes {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { s.serveRoute(w, r, route) })
	}

	mux.HandleFunc("GET /api/v1/openapi.json", serveDocument)
	for path, allow := range allowedMethods(routes) { // all other methods get status 405
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Allow", allow)
			s.ProblemAt(slog.LevelDebug, w, r, http.StatusMethodNotAllowed,
				fmt.Errorf("method %s is not allowed; allowed methods: %s", r.Method, allow))
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		s.ProblemAt(slog.LevelDebug, w, r, http.StatusNotFound, api.ErrNotFound)
	})
	return withCompressedPrefix(normaliseTus(http.NewCrossOriginProtection().Handler(mux)))
}

var clientInterfaces = map[string]authtypes.Interface{api.SyncAgent: authtypes.ViaSync, api.MountAgent: authtypes.ViaMount}

// serveRoute authenticates and authorises a request, and then calls the route's handler.
func (s *userServer) serveRoute(w http.ResponseWriter, r *http.Request, route route) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	caller, err := s.authenticate(r)
	if errors.Is(err, authtypes.ErrUnauthenticated) {
		s.writeError(w, r, err)
		return
	}
	if err != nil {
		s.ProblemAt(slog.LevelDebug, w, r, http.StatusServiceUnavailable, err)
		return
	}
	if err := route.admit(r, caller); err != nil {
		s.writeError(w, r, err)
		return
	}
	caller.Via = clientInterfaces[r.UserAgent()]

	web.RelaxDeadlines(w, r)
	// Check the credential again periodically, so that revoking it aborts a long transfer.
	watcher := authwatch.New(w, r, func() error {
		current, err := s.authenticate(r)
		if err != nil {
			return err
		}
		if !current.May(route.op, route.object) {
			return api.ErrForbidden
		}
		return nil
	})
	handlerErr := s.handleCompressed(watcher, r, caller, route)
	if err := watcher.Finish(handlerErr); err != nil {
		s.writeError(w, r, err)
	}
}

// admit returns an error if the caller lacks the route's permission, or sends a partial body where none is allowed.
func (rt route) admit(r *http.Request, caller authtypes.Caller) error {
	if !caller.May(rt.op, rt.object) {
		if !caller.May(authz.List, rt.object) {
			return api.ErrNotFound // do not reveal that the object exists
		}
		return api.ErrForbidden
	}
	if rt.allowPartial {
		return nil
	}
	return requireWholeBody(r)
}

// allowedMethods returns the value of the Allow header for each path (RFC 9110, section 10.2.1).
func allowedMethods(routes map[string]route) map[string]string {
	allow := map[string]string{}
	for _, pattern := range slices.Sorted(maps.Keys(routes)) {
		method, path, _ := strings.Cut(pattern, " ")
		if method == http.MethodGet {
			method = "GET, HEAD"
		}
		allow[path] = strings.TrimPrefix(allow[path]+", "+method, ", ")
	}
	return allow
}

// writeError sends a problem response with the status that corresponds to err.
func (s *userServer) writeError(w http.ResponseWriter, r *http.Request, err error) {
	level, status := slog.LevelInfo, api.HTTPStatus(err)
	switch {
	case status == http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="valise", Basic realm="valise", charset="UTF-8"`)
		level = slog.LevelDebug // unauthenticated clients must not flood the log
		err = authtypes.ErrUnauthenticated
	case errors.Is(err, httpdigest.ErrMismatch) && r.Header.Get("Tus-Resumable") != "":
		status = statusChecksumMismatch
	case status == http.StatusServiceUnavailable && errors.Is(err, os.ErrDeadlineExceeded):
		err = &errhint.Summary{Text: "the upload stalled, or another request took it over; try again", Err: err}
	case status == http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "60")
	}
	s.ProblemAt(level, w, r, status, err)
}
