package sent

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

// oneLink is a stub backend with a single link.
type oneLink struct {
	api.UserService
	link api.LinkStatus
}

func (o oneLink) Links(context.Context, api.LinksRequest) (api.LinksResponse, error) {
	return api.LinksResponse{Links: []api.LinkStatus{o.link}}, nil
}

func (oneLink) Chats(context.Context, api.ChatsRequest) (api.ChatsResponse, error) {
	return api.ChatsResponse{}, nil
}

// The links page offers the original message if and only if it is stored, even for a revoked link.
func TestOriginalMessageIsLinkedOnlyIfStored(t *testing.T) {
	t.Parallel()
	theme, err := web.New("Example")
	if err != nil {
		t.Fatal(err)
	}

	for _, stored := range []bool{true, false} {
		page, err := theme.Page(templates, "links.html")
		if err != nil {
			t.Fatal(err)
		}
		l := linkOf(web.English, time.UTC, api.LinkStatus{
			Link:     "0123",
			State:    "revoked",
			Original: stored,
			Files:    []api.LinkFile{{Name: "a.txt"}},
		})
		body, err := page.Render(web.View{Lang: web.English, Data: linksView{Links: []link{l}}})
		if err != nil {
			t.Fatal(err)
		}
		if linked := strings.Contains(string(body), `href="/api/v1/links/0123/message"`); linked != stored {
			t.Errorf("the page links to the message: %v, want %v\n%s", linked, stored, body)
		}
	}
}

// Dave still has access to the link, and Carol's was revoked. The page shows them under different labels in every
// language.
func TestRevokedRecipientsAreListedSeparately(t *testing.T) {
	t.Parallel()
	theme, err := web.New("Example")
	if err != nil {
		t.Fatal(err)
	}
	p, err := New(Config{
		Links: oneLink{
			link: api.LinkStatus{
				State:  "open",
				To:     []string{"dave@example.net"},
				Former: []string{"carol@example.net"},
				Files:  []api.LinkFile{{Name: "a.txt"}},
			},
		},
		Who: func(*http.Request) (session.Caller, error) {
			return session.Caller{Account: "alice", Role: authz.Member}, nil
		},
		Look: theme, Language: web.English, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	p.Mount(mux)

	tests := map[string]string{
		"en": "Access revoked for <bdi>carol@example.net</bdi></p>",
		"de": "Zugriff widerrufen für <bdi>carol@example.net</bdi></p>",
		"zh": "已撤销访问权限 <bdi>carol@example.net</bdi></p>",
	}
	for lang, want := range tests {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/links", nil)
		r.Header.Set("Accept-Language", lang)
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		if page := w.Body.String(); !strings.Contains(page, want) || !strings.Contains(page, "><bdi>dave@example.net</bdi>\n") {
			t.Errorf("%s: %d, want %q in\n%s", lang, w.Code, want, w.Body)
		}
	}
}
