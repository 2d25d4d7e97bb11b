package webdav

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/authwatch"
	"github.com/valise-mail/valise/internal/netio/httpcompress"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/web"
)

// A Server serves WebDAV at /dav/ and at the paths that ownCloud clients use.
type Server struct {
	Folders   *folders.Folders
	IsOwnHost func(host string) bool

	// Properties, if set, computes further properties in one transaction. Report, if set, handles REPORT.
	Properties func(*folders.Tx, authtypes.Caller) PropertyFunc
	Report     HandlerFunc

	app        web.App
	syncStarts *lru.Cache[[32]byte, uint64] // by token; see desktopsync.go
	given      *givenVersions

	downloads *web.Downloads
	listers   *lru.Cache[[32]byte, struct{}] // by program; see resume.go
}

// A request is an authenticated WebDAV request.
type request struct {
	*Server
	*http.Request
	ctx    context.Context
	w      http.ResponseWriter
	caller authtypes.Caller
	began  time.Time // when the request, or the chunked upload that it completes, started to arrive

	loc     location
	ifLists []conditionList // the parsed If header

	preserved folders.Item // set by keepRemoved
}

// A method pairs a handler with the permission that it requires.
type method struct {
	op     authz.Op
	handle func(*request) error
}

type methods map[string]method

const allowedMethods = "OPTIONS, GET, HEAD, PUT, DELETE, MKCOL, COPY, MOVE, PROPFIND, PROPPATCH, LOCK, UNLOCK"

// Mount adds the routes.
func Mount(app web.App, s *Server) {
	s.app = app
	mux := app.Mux
	s.syncStarts, _ = lru.New[[32]byte, uint64](maxSyncStarts) // fails only for a size below 1
	s.given = newGivenVersions(maxGiven)
	s.downloads = web.NewDownloads()
	s.listers, _ = lru.New[[32]byte, struct{}](maxListers)
	driveMethods := methods{
		http.MethodOptions: {handle: func(r *request) error { options(r.w, r.Request); return nil }},
		http.MethodGet:     {authz.Get, (*request).get},
		http.MethodHead:    {authz.Get, (*request).get},
		http.MethodPut:     {authz.Put, (*request).put},
		http.MethodDelete:  {authz.Change, (*request).delete},
		"MKCOL":            {authz.Change, (*request).makeFolder},
		"COPY":             {authz.Change, (*request).copyOrMove},
		"MOVE":             {authz.Change, (*request).copyOrMove},
		"PROPFIND":         {authz.List, (*request).propfind},
		"PROPPATCH":        {authz.Change, (*request).proppatch},
		"LOCK":             {authz.Change, (*request).lock},
		"UNLOCK":           {authz.Change, (*request).unlock},
		http.MethodPatch:   {authz.Change, (*request).recalculateChecksums},
	}
	if s.Report != nil {
		driveMethods["REPORT"] = method{authz.List, func(r *request) error { return s.Report(r.w, r.Request, r.caller) }}
	}
	drive := s.handler(driveMethods)

	for _, prefix := range []string{davPrefix, legacyPrefix, filesPrefix + "/{user}"} {
		mux.Handle(prefix, drive) // clients do not follow a redirect to the trailing slash
		mux.Handle(prefix+"/", drive)
	}

	// ownCloud's phone apps check their login here, before they know the user's id.
	users := s.handler(methods{"PROPFIND": {authz.List, (*request).describeUsersFolder}, http.MethodOptions: driveMethods[http.MethodOptions]})
	mux.Handle(filesPrefix, users)
	mux.Handle(filesPrefix+"/{$}", users)

	mux.Handle(uploadsPrefix+"/{user}/", s.handler(methods{
		"MKCOL":           {authz.Change, (*request).beginChunks},
		"PROPFIND":        {authz.Change, (*request).listChunks},
		http.MethodPut:    {authz.Change, (*request).putChunk},
		"MOVE":            {authz.Change, (*request).joinChunks},
		http.MethodDelete: {authz.Change, (*request).dropChunks},
	}))

	// Windows probes this first, without credentials.
	mux.HandleFunc("OPTIONS /{$}", func(w http.ResponseWriter, r *http.Request) {
		options(w, r)
		w.Header().Set("Allow", "OPTIONS, GET, HEAD")
	})
}

func options(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("DAV", "1, 2, 3")
	w.Header().Set("MS-Author-Via", "DAV")
	w.Header().Set("Allow", allowedMethods)
}

func (s *Server) handler(handlers methods) http.HandlerFunc {
	return func(w http.ResponseWriter, in *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Security-Policy", "sandbox; default-src 'none'")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		w.Header().Set("X-Content-Type-Options", "nosniff")

		r := &request{Server: s, Request: in, ctx: in.Context(), w: w, began: s.Folders.Cluster.Now()}
		if err := r.serve(handlers[in.Method]); err != nil {
			r.writeError(err)
		}
	}
}

func (r *request) serve(m method) (err error) {
	r.caller, err = r.authenticate(m)
	if err != nil {
		return err
	}
	r.loc, err = locate(r.URL)
	if err != nil {
		return err
	}
	r.ifLists, err = parseIf(r.Header.Get("If"))
	if err != nil {
		return err
	}

	web.RelaxDeadlines(r.w, r.Request)
	// Authenticate again during a long transfer, so that revoking the token aborts it.
	watcher := authwatch.New(r.w, r.Request, func() error {
		_, err := r.authenticate(m)
		return err
	})
	r.w = watcher
	if r.Method == "PROPFIND" {
		return watcher.Finish(httpcompress.ServeListing(watcher, r.Request, func(w http.ResponseWriter) error {
			defer func() { r.w = watcher }()
			r.w = w
			return m.handle(r)
		}))
	}
	return watcher.Finish(m.handle(r))
}

var errAppPassword = &statusError{
	status: http.StatusUnauthorized,
	text:   `app passwords work only for mail: create a token under "My account"`,
}

// authenticate returns the caller if they may use the method. It does not accept cookies, which rules out cross-site
// request forgery.
func (r *request) authenticate(m method) (authtypes.Caller, error) {
	if r.Header.Get("Authorization") == "" {
		return authtypes.Caller{}, authtypes.ErrUnauthenticated
	}
	caller, err := r.app.AuthenticateClient(r.Request)
	switch {
	case errors.Is(err, authtypes.ErrUnauthenticated):
		return caller, err
	case err != nil:
		return caller, fmt.Errorf("%w: %w", errAuthUnavailable, err)
	case caller.Role != authz.Member:
		return caller, errAppPassword
	case m.handle == nil:
		return caller, httpError(http.StatusMethodNotAllowed, "method not supported")
	case m.op != 0 && !caller.May(m.op, authz.Drive):
		return caller, httpError(http.StatusForbidden, "the token does not permit this operation")
	}
	caller.Via = authtypes.ViaWebDAV
	return caller, nil
}

// view runs fn on the requested resource in a read-only transaction, if the preconditions hold.
func (r *request) view(fn func(*folders.Tx, resource) error) error {
	return r.Folders.View(r.ctx, r.caller, r.onResource(fn))
}

// update is like view, with a write transaction.
func (r *request) update(fn func(*folders.Tx, resource) error) error {
	return r.Folders.Update(r.ctx, r.caller, r.onResource(fn))
}

func (r *request) onResource(fn func(*folders.Tx, resource) error) func(*folders.Tx) error {
	return func(tx *folders.Tx) error {
		res, err := r.resource(tx)
		if err != nil {
			return err
		}
		return fn(tx, res)
	}
}

// resource looks up the requested resource and checks the preconditions. Only PUT, MKCOL and LOCK accept a missing
// resource.
func (r *request) resource(tx *folders.Tx) (resource, error) {
	res, err := find(tx, r.loc)
	if err != nil {
		return res, err
	}
	mayCreate := r.Method == http.MethodPut || r.Method == "MKCOL" || r.Method == "LOCK"
	if !res.exists && !mayCreate {
		return res, notFound(r.loc.name())
	}
	return res, r.checkConditions(tx, res)
}

// depth parses the Depth header as "0", "1" or "infinity".
func (r *request) depth() (string, error) {
	switch d := r.Header.Get("Depth"); d {
	case "0", "1":
		return d, nil
	case "", "infinity", "Infinity":
		return infinity, nil
	case "1,noroot": // sent by Microsoft Office
		return "1", nil
	}
	return "", httpError(http.StatusBadRequest, "Depth must be 0, 1 or infinity")
}

const infinity = "infinity"
