package node

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/node/internal/httpserver"
)

// doRequest sends one request and returns the response and its body.
func doRequest(t *testing.T, method, addr, path, host, accept string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.URL.Opaque = path
	r.Host = host
	r.Header.Set("Accept", accept)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(body)
}

// The app server accepts every spelling of its public host name, and no other name.
func TestAppServerChecksHost(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.Public.App = "https://app.example.org"
	addr := initAndStart(t, c).servers.app
	tests := map[string]int{
		"app.example.org": 200, "APP.Example.org": 200, "app.example.org:443": 200, "app.example.org.": 200, addr: 200,
		"app.example.org:80": 421, "files.example.org": 421, "app.example.org.evil.example.net": 421,
	}
	for host, want := range tests {
		if resp, _ := doRequest(t, http.MethodGet, addr, "/", host, "text/html"); resp.StatusCode != want {
			t.Errorf("%s: got %d, want %d", host, resp.StatusCode, want)
		}
	}
}

// The app server's errors are problem+json for API clients and a page for browsers. Neither may be cached.
func TestAppServerErrorFormats(t *testing.T) {
	t.Parallel()
	addr := newTestNode(t).servers.app
	tests := []struct {
		method, path, host string
		status             int
		title, page        string
	}{
		{
			method: "GET",
			path:   "/",
			host:   "evil.example.net",
			status: 421,
			title:  "misdirected request",
			page:   "Unknown host name",
		},
		{
			method: "POST",
			path:   "/",
			host:   addr,
			status: 405,
			title:  "method not allowed",
			page:   "Request not supported",
		},
		{method: "GET", path: "/nothing", host: addr, status: 404, title: "not found", page: "Page not found"},
	}
	for _, c := range tests {
		resp, body := doRequest(t, c.method, addr, c.path, c.host, "*/*")
		var problem struct {
			Title, Detail string
			Status        int
		}
		err := json.Unmarshal([]byte(body), &problem)
		validProblem := err == nil && problem.Status == c.status && problem.Title == c.title && problem.Detail != ""
		validHeaders := resp.Header.Get("Content-Type") == "application/problem+json" &&
			resp.Header.Get("Cache-Control") == "no-store"
		if resp.StatusCode != c.status || !validProblem || !validHeaders {
			t.Errorf("%s %s for an API client: got %d %v\n%s", c.method, c.path, resp.StatusCode, resp.Header, body)
		}

		resp, body = doRequest(t, c.method, addr, c.path, c.host, "text/html")
		validHeaders = resp.Header.Get("Content-Type") == "text/html; charset=utf-8" &&
			resp.Header.Get("Cache-Control") == "no-store"
		if resp.StatusCode != c.status || !containsAll(body, c.page, "<h1>") || !validHeaders {
			t.Errorf("%s %s for a browser: got %d %v\n%s", c.method, c.path, resp.StatusCode, resp.Header, body)
		}
	}
}

// The host check applies to every request, even OPTIONS *.
func TestOptionsRequestChecksHost(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	for server, addr := range map[string]string{"app": n.servers.app, "files": n.servers.files} {
		for host, want := range map[string]int{"evil.example.net": 421, addr: 405} {
			if resp, _ := doRequest(t, http.MethodOptions, addr, "*", host, "*/*"); resp.StatusCode != want {
				t.Errorf("OPTIONS * at the %s server as %s: got %d, want %d", server, host, resp.StatusCode, want)
			}
		}
	}
}

// On every route, an unauthenticated client that announces a body and never sends it is soon disconnected.
func TestMissingRequestBodyTimesOut(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	requestLines := []string{
		"GET /", "GET /login", "GET /account", "GET /links", "POST /", "POST /login", "POST /links", "POST /people",
		"POST /account/password",
		"PUT /api/v1/files?name=a", "DELETE /api/v1/links/x", "GET /api/v1/files", "POST /api/",
	}
	contentTypes := []string{
		"text/plain",
		"application/x-www-form-urlencoded",
		"text/plain\r\nSec-Fetch-Site: cross-site", // with a second header
	}

	var wg sync.WaitGroup
	for _, requestLine := range requestLines {
		for _, contentType := range contentTypes {
			wg.Go(func() {
				c, err := net.Dial("tcp", n.servers.app)
				if err != nil {
					t.Error(err)
					return
				}
				defer c.Close()
				fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: 100\r\n\r\n", requestLine,
					n.servers.app, contentType)
				_ = c.SetReadDeadline(time.Now().Add(3 * httpserver.BodyTimeout))
				if resp, err := io.ReadAll(c); err != nil || !strings.HasPrefix(string(resp), "HTTP/1.1 ") {
					t.Errorf("%s, %q: got %q, %v", requestLine, contentType, resp, err)
				}
			})
		}
	}
	wg.Wait()
}

// A deadlineRecorder is a ResponseRecorder that also records the write deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (r *deadlineRecorder) SetWriteDeadline(at time.Time) error { r.deadline = at; return nil }

// Responses that need no login have a write deadline. Those of authenticated API calls, such as downloads, do not.
func TestUnauthenticatedResponsesHaveWriteDeadline(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	token := newDeviceToken(t, n, addSender(t, n)).Reveal()
	// Find the app server: it is the one that serves /login.
	server := slices.IndexFunc(n.servers.web.Servers, func(s *http.Server) bool {
		w := httptest.NewRecorder()
		s.Handler.ServeHTTP(w, &http.Request{Method: http.MethodGet, Host: n.servers.app, URL: &url.URL{Path: "/login"}})
		return w.Code == http.StatusOK
	})

	tests := map[string]bool{
		"/":               true,
		"/login":          true,
		"/api/v1/nothing": true,
		"/api/v1/files":   false,
	}
	for path, wantDeadline := range tests {
		w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.Host = n.servers.app
		r.Header.Set("Authorization", "Bearer "+token)
		n.servers.web.Servers[server].Handler.ServeHTTP(w, r)
		if hasDeadline := !w.deadline.IsZero(); hasDeadline != wantDeadline {
			t.Errorf("%s: has a write deadline = %v, want %v", path, hasDeadline, wantDeadline)
		}
	}
}
