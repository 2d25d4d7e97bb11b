package linktypes

import (
	"net/url"
	"testing"
)

// EscapeName encodes every character at which a mail client might end a URL in plain text, including a final dot.
func TestFileNamesSurviveLinkDetectionInPlainText(t *testing.T) {
	tests := map[string]string{
		"Report_v1-2~.pdf": "Report_v1-2~.pdf",
		"a--":              "a-%2D",
		"a_":               "a%5F",
		"a~":               "a%7E",
		"draft.":           "draft%2E",
		`a (b) "c"`:        "a%20%28b%29%20%22c%22",
		"a/b?c#d%":         "a%2Fb%3Fc%23d%25",
		"ü":                "%C3%BC",
	}
	for name, want := range tests {
		if got := EscapeName(name); got != want {
			t.Errorf("EscapeName(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestLinksUseOnlyTheSchemeAndHostOfTheOrigin(t *testing.T) {
	origin := &url.URL{Scheme: "https", User: url.User("u"), Host: "example.org:8443", Path: "/", RawQuery: "q"}
	if got := FileURL(origin, "cid", "token", "a/b.txt"); got != "https://example.org:8443/a/cid/token/a%2Fb.txt" {
		t.Errorf("FileURL = %s", got)
	}
	if got := LandingURL(origin, "token"); got != "https://example.org:8443/m/token" {
		t.Errorf("LandingURL = %s", got)
	}
}
