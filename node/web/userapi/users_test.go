package userapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/web"
)

func unauthenticated(*http.Request) (authtypes.Caller, error) {
	return authtypes.Caller{}, authtypes.ErrUnauthenticated
}

// newTestServer returns a server whose transfers come from a largeService.
func newTestServer(authenticate func(*http.Request) (authtypes.Caller, error)) *userServer {
	explain := func(err error) (detail, hint string) { return err.Error(), "" }
	return &userServer{
		downloads:    web.NewDownloads(),
		Responder:    api.Responder{Explain: explain, Log: slog.New(slog.DiscardHandler)},
		Services:     Services{Folders: &folders.Folders{}},
		roles:        largeService{},
		authenticate: authenticate,
		attachments:  largeService{},
		openVersion:  largeService{}.Version,
	}
}

// A wrong method gets status 405 with an Allow header, and an unknown path gets 404.
func TestWrongMethodListsAllowedMethods(t *testing.T) {
	t.Parallel()
	h := newTestServer(unauthenticated).newMux()

	tests := []struct {
		method, path string
		status       int
		allow        string
	}{
		{method: "POST", path: "/api/v1/files", status: 405, allow: "GET, HEAD, PUT"},
		{method: "POST", path: "/api/v1/files/x", status: 405, allow: "DELETE, GET, HEAD, PUT"},
		{method: "PUT", path: "/api/v1/files/x/links", status: 405, allow: "GET, HEAD, POST"},
		{method: "PUT", path: "/api/v1/links", status: 405, allow: "GET, HEAD"},
		{method: "PUT", path: "/api/v1/files", status: 401},
		{method: "POST", path: "/api/v1/nothing", status: 404},
	}
	for _, tt := range tests {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(tt.method, tt.path, nil))
		allow := w.Header().Get("Allow")
		if w.Code != tt.status || allow != tt.allow || w.Header().Get("Content-Type") != api.ProblemType {
			t.Errorf("%s %s: got %d, Allow %q, body %s; want %d, Allow %q and a problem document",
				tt.method, tt.path, w.Code, allow, w.Body, tt.status, tt.allow)
		}
	}
}

// The tables in DESIGN.md have every route. Those of the drive are described in groups.
func TestRoutesAreDocumented(t *testing.T) {
	t.Parallel()
	doc, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}

	for pattern, route := range newTestServer(unauthenticated).routes() {
		if route.object != authz.Drive && !strings.Contains(string(doc), "\n| `"+pattern+"` |") {
			t.Errorf("DESIGN.md does not document %s", pattern)
		}
	}
}
