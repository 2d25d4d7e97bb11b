package filesserver

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/types/linktypes"
)

var testOrigin = &url.URL{Scheme: "https", Host: "files.example.org"}

// FileURL percent-encodes the file name, including a final dot.
func TestFileURL(t *testing.T) {
	t.Parallel()
	tests := map[string]string{
		"report.pdf":  "report.pdf",
		"a b+c&d.txt": "a%20b%2Bc%26d.txt",
		"#1?.txt":     "%231%3F.txt",
		"100%.txt":    "100%25.txt",
		"(final).":    "%28final%29%2E",
		"会议.doc":      "%E4%BC%9A%E8%AE%AE.doc",
		`"it's"`:      "%22it%27s%22",
		"..x":         "..x",
	}
	for name, want := range tests {
		got := linktypes.FileURL(testOrigin, "bafy", "tok_-1", name)
		want := "https://files.example.org/a/bafy/tok_-1/" + want
		if got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
	if got, want := linktypes.LandingURL(testOrigin, "tok"), "https://files.example.org/m/tok"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Trailing punctuation is stripped, unless it is part of the file's name.
func TestFileLinkWithTrailingPunctuation(t *testing.T) {
	t.Parallel()
	g := newGateway(t, newFakeLibrary())
	// Each path maps to its redirect target, or to "" for none. TOK-good is a valid token for report.pdf.
	tests := map[string]string{
		validPath + "%E3%80%8D%E3%80%82":     validPath,
		validPath + ".":                      validPath,
		validPath + "%3E)?v=sent":            validPath + "?v=sent",
		"/a/bafysent/TOK-good/other.pdf).":   "/a/bafysent/TOK-good/other.pdf", // which then is refused
		"/a/bafysent/TOK-good/...":           "",
		"/a/bafysent/TOK-good/other.pdf":     "",
		"/a/bafysent/TOK-forged/report.pdf.": "",
	}
	for path, want := range tests {
		w := doRequest(g, "GET", path)
		redirected := w.Code == http.StatusSeeOther
		wantRedirect := want != ""
		if got := w.Header().Get("Location"); got != want || redirected != wantRedirect {
			t.Errorf("%s: got %d to %q, want %q", path, w.Code, got, want)
		}
	}
}

func TestLandingLinkWithTrailingPunctuation(t *testing.T) {
	t.Parallel()
	if l := parseLink("/m/TOK-good).%E3%80%82"); l.kind != landingLink || l.token != "TOK-good" {
		t.Errorf("got %+v, want the landing link for TOK-good", l)
	}
}

// Paths are unescaped exactly once and never cleaned.
func TestPathsReachLibraryUnchanged(t *testing.T) {
	t.Parallel()
	tests := []struct {
		target string
		want   linktypes.Request // zero if the library must not be called
	}{
		{"/a/bafy/TOK/report.pdf", linktypes.Request{Token: "TOK", CID: "bafy", Name: "report.pdf"}},
		{
			"/a/bafy/TOK/report.pdf?utm_source=x&v=sent&dl=1",
			linktypes.Request{Token: "TOK", CID: "bafy", Name: "report.pdf", Version: linktypes.AsSent},
		},
		{"/a/bafy/TOK/a%2Fb", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a/b"}},
		{"/a/bafy/TOK/a%252Fb", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a%2Fb"}},
		{"/a/bafy/TOK/a/b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a/b"}},
		{"/a/bafy/TOK/a//b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a//b"}},
		{"/a/bafy/TOK//b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "/b"}},
		{"/a/bafy/TOK/../b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "../b"}},
		{"/a/bafy/TOK/..", linktypes.Request{Token: "TOK", CID: "bafy", Name: ".."}},
		{"/a/bafy/TOK/.", linktypes.Request{Token: "TOK", CID: "bafy", Name: "."}},
		{"/a/bafy/TOK/...", linktypes.Request{Token: "TOK", CID: "bafy", Name: "..."}},
		{"/a/bafy/TOK/name.", linktypes.Request{Token: "TOK", CID: "bafy", Name: "name."}},
		{"/a/bafy/TOK/name%2E", linktypes.Request{Token: "TOK", CID: "bafy", Name: "name."}},
		{"/a/bafy/TOK/name/", linktypes.Request{Token: "TOK", CID: "bafy", Name: "name/"}},
		{"/a/bafy/TOK/%23%3F", linktypes.Request{Token: "TOK", CID: "bafy", Name: "#?"}},
		{"/a/bafy/TOK/a+b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a+b"}},
		{"/a/bafy/TOK/a%20b", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a b"}},
		{"/a/bafy/TOK/a;b=c", linktypes.Request{Token: "TOK", CID: "bafy", Name: "a;b=c"}},
		{"/a/bafy/TOK/%00%0A", linktypes.Request{Token: "TOK", CID: "bafy", Name: "\x00\n"}},
		{"/a/bafy/TOK/%ff%FE", linktypes.Request{Token: "TOK", CID: "bafy", Name: "\xff\xfe"}},
		{"/a/bafy/TOK/\u4f1a\u8bae.pdf", linktypes.Request{Token: "TOK", CID: "bafy", Name: "会议.pdf"}},
		{"/a/bafy/TOK/[x]'%22", linktypes.Request{Token: "TOK", CID: "bafy", Name: `[x]'"`}},
		{"/a/bafy/TOK", linktypes.Request{Token: "TOK", CID: "bafy"}},
		{"/a/bafy/TOK/", linktypes.Request{Token: "TOK", CID: "bafy"}},
		{"/a/ba%2Ffy/T%2FOK/x", linktypes.Request{Token: "T/OK", CID: "ba/fy", Name: "x"}},
		{"https://files.example.org/a/bafy/TOK/x", linktypes.Request{Token: "TOK", CID: "bafy", Name: "x"}},
		{"/a/bafy//x", linktypes.Request{}},
		{"/a//TOK/x", linktypes.Request{}},
		{"//a/bafy/TOK/x", linktypes.Request{}},
		{"/A/bafy/TOK/x", linktypes.Request{}},
		{"/x/../a/bafy/TOK/x", linktypes.Request{}},
		{"/a%2Fbafy/TOK/x", linktypes.Request{}},
		{"/%61/bafy/TOK/x", linktypes.Request{}},
		{"*", linktypes.Request{}},
	}

	lib := newFakeLibrary()
	s := startServer(t, lib)
	for _, tt := range tests {
		t.Run(tt.target, func(t *testing.T) {
			before := len(lib.requests())
			// Write the request by hand, because an HTTP client would normalise it.
			c, err := net.Dial("tcp", s.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: files.example.org\r\nConnection: close\r\n\r\n", tt.target)
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()

			// The token is unknown, so a request that reaches the library gets 403.
			requests := lib.requests()[before:]
			if tt.want == (linktypes.Request{}) {
				if resp.StatusCode < 400 || resp.StatusCode == 403 || len(requests) > 0 {
					t.Errorf("got %s and library requests %+v, want an error other than 403 and no requests",
						resp.Status, requests)
				}
				return
			}
			if resp.StatusCode != 403 {
				t.Errorf("got %s, want 403", resp.Status)
			}
			tt.want.CanWait = true // the request asks for no page
			if diff := cmp.Diff([]linktypes.Request{tt.want}, requests); diff != "" {
				t.Errorf("library requests (-want +got):\n%s", diff)
			}
		})
	}
}

// FuzzPath checks that links round-trip through FileURL, url.Parse and parseLink.
func FuzzPath(f *testing.F) {
	seeds := []string{
		"/a/bafy/tok/name.pdf", "/a/bafy/tok/", "/a/bafy/tok", "/a//tok/x", "/a/b/t/%2F", "/a/b/t/x//y",
		"/a/b/t/%23%3F", "/a/b/t/%zz",
		"/m/tok", "/m/", "/m/tok/", "/m/tok%2F", "/a/b/t/...", "/a/b/t/a%2E", "/a/%2e%2e/t/x", "/", "", "/u/tok", "/u/tok/id",
	}
	for _, p := range seeds {
		f.Add(p)
	}

	f.Fuzz(func(t *testing.T, p string) {
		l := parseLink(p)
		var linkURL string
		switch l.kind {
		case fileLink:
			linkURL = linktypes.FileURL(testOrigin, l.cid, l.token, l.name)
		case landingLink:
			linkURL = linktypes.LandingURL(testOrigin, l.token)
		case uploadLink:
			l.name = "" // it identifies one upload, and is not part of the link
			linkURL = testOrigin.String() + l.path()
		default:
			if l != (link{}) {
				t.Fatalf("%q is not a link: got %q, want the zero value", p, l)
			}
			return
		}
		if (l.kind == fileLink && l.cid == "") || l.token == "" {
			t.Fatalf("%q: a link without cid or token", p)
		}

		u, err := url.Parse(linkURL)
		if err != nil {
			t.Fatalf("%q: %v", p, err)
		}
		if got := parseLink(u.EscapedPath()); got != l {
			t.Fatalf("%q: got %q, want %q", p, got, l)
		}
	})
}
