package instance

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

type echoPages struct{}

func (echoPages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.WriteString(w, "page "+r.URL.Path)
}

func (echoPages) FinishLogin(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "login") }

// serve starts the app's server, which ends when it is asked to quit.
func serve(t *testing.T) (*Instance, <-chan Request) {
	t.Helper()
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir())
	i := must.Value[*Instance](t)(Claim(Request{Action: Show}))
	ctx, quit := context.WithCancel(t.Context())
	requests, ended := make(chan Request, 100), make(chan struct{})
	go func() {
		defer close(ended)
		defer i.Close()
		i.Serve(ctx, echoPages{}, func(r Request) {
			requests <- r
			if r.Action == Quit {
				quit()
			}
		})
	}()
	t.Cleanup(func() {
		quit()
		<-ended
	})
	return i, requests
}

func TestSecondProcessPassesItsRequestOn(t *testing.T) {
	first, requests := serve(t)
	paths := []string{"/a b", "/ü"}
	if second := must.Value[*Instance](t)(Claim(Request{Action: CopyLink, Paths: paths})); second != nil {
		t.Fatal("a second instance has started")
	}
	if got := <-requests; got.Action != CopyLink || !slices.Equal(got.Paths, paths) {
		t.Errorf("got %+v", got)
	}

	must.Value[*Instance](t)(Claim(Request{Action: Quit}))
	next := must.Value[*Instance](t)(Claim(Request{Action: Show}))
	if next == nil || next.URL == first.URL {
		t.Fatalf("after the first instance has quit: got %+v, want one with a new secret", next)
	}
	next.Close()
}

func TestOnlyOwnPagesGetThrough(t *testing.T) {
	i, requests := serve(t)
	own := must.Value[*url.URL](t)(url.Parse(i.URL))
	origin := "http://" + own.Host
	for _, c := range []struct{ name, method, target, host, fetchSite, want string }{
		{name: "page", method: "GET", target: i.URL + "folders", want: "page /folders"},
		{name: "own form", method: "POST", target: i.URL + "act", fetchSite: "same-origin", want: "page /act"},
		{name: "return from the login", method: "GET", target: origin + "/?state=x", fetchSite: "cross-site", want: "login"},
		{name: "no secret", method: "GET", target: origin + "/folders"},
		{name: "part of the secret", method: "GET", target: i.URL[:len(i.URL)-2] + "/"},
		{name: "request without the secret", method: "POST", target: origin + "/request"},
		{name: "rebound name", method: "GET", target: i.URL, host: "attacker.example:" + own.Port()},
		{name: "another site's form", method: "POST", target: i.URL + "act", fetchSite: "cross-site"},
		{name: "another port's request", method: "POST", target: i.URL + "request", fetchSite: "same-site"},
	} {
		r := must.Value[*http.Request](t)(http.NewRequest(c.method, c.target, strings.NewReader(`{"Action":"quit"}`)))
		r.Host = c.host
		r.Header.Set("Sec-Fetch-Site", c.fetchSite)
		resp := must.Value[*http.Response](t)(http.DefaultClient.Do(r))
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if c.want != "" && string(body) != c.want || c.want == "" && resp.StatusCode/100 != 4 {
			t.Errorf("%s: got %s %q", c.name, resp.Status, body)
		}
	}
	if len(requests) > 0 {
		t.Errorf("got the request %+v", <-requests)
	}
}

func TestAnotherUserWithTheSecretIsRefused(t *testing.T) {
	if runtime.GOOS != "linux" || os.Getuid() != 0 {
		t.Skip("needs root on Linux")
	}
	i, _ := serve(t)
	own := must.Value[*url.URL](t)(url.Parse(i.URL))
	script := `exec 3<>/dev/tcp/127.0.0.1/$1; echo connected; printf 'GET %s HTTP/1.0\r\nHost: %s\r\n\r\n' $2 $3 >&3; cat <&3`
	for user, wantPage := range map[string]bool{"0": true, "65534": false} {
		output, _ := exec.Command("setpriv", "--reuid", user, "bash", "-c", script, "", own.Port(), own.Path, own.Host).Output()
		if !strings.HasPrefix(string(output), "connected") || strings.Contains(string(output), "page /") != wantPage {
			t.Errorf("user %s got %q", user, output)
		}
	}
}
