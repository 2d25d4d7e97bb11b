package instance

import (
	"context"
	"crypto/hmac"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Pages are the app's web pages.
type Pages interface {
	// ServeHTTP gets the requests that have the secret, with a path that is relative to it.
	http.Handler
	// FinishLogin gets the requests for "/", to which the server returns the browser. They do not have the secret.
	FinishLogin(http.ResponseWriter, *http.Request)
}

// Serve serves the pages, and the requests of other processes, until ctx is done.
func (i *Instance) Serve(ctx context.Context, pages Pages, handle func(Request)) {
	server := &http.Server{
		Handler:           i.guard(pages, handle),
		ReadHeaderTimeout: time.Minute,
		BaseContext:       func(net.Listener) context.Context { return ctx },
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		<-ctx.Done()
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = server.Shutdown(grace) // lets the response to "Quit" reach the browser
		server.Close()
	}()
	_ = server.Serve(ownListener{i.listener}) // it ends with ErrServerClosed
	<-stopped
}

// guard keeps other users and other web sites out. The secret is in the path and not in a cookie, because a browser
// sends cookies to every port of a host.
func (i *Instance) guard(pages Pages, handle func(Request)) http.Handler {
	own, _ := url.Parse(i.URL)
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; frame-ancestors 'none'")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Cache-Control", "no-store")
		r.Body = http.MaxBytesReader(w, r.Body, 8<<20)

		hasSecret := len(r.URL.Path) >= len(own.Path) && hmac.Equal([]byte(r.URL.Path[:len(own.Path)]), []byte(own.Path))
		switch {
		case r.Host != own.Host: // a web site may have pointed its own name at this computer
			http.NotFound(w, r)
		case r.URL.Path == "/":
			pages.FinishLogin(w, r)
		case !hasSecret:
			http.NotFound(w, r)
		case r.URL.Path == own.Path+requestPath && r.Method == http.MethodPost:
			serveRequest(w, r, handle)
		default:
			http.StripPrefix(strings.TrimSuffix(own.Path, "/"), pages).ServeHTTP(w, r)
		}
	}))
}

func serveRequest(w http.ResponseWriter, r *http.Request, handle func(Request)) {
	var request Request
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	handle(request)
	w.WriteHeader(http.StatusNoContent)
}

// ownListener drops the connections of other users.
type ownListener struct{ net.Listener }

func (l ownListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || isOwnConnection(conn) {
			return conn, err
		}
		conn.Close()
	}
}
