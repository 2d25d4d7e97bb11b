package node_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// Cross-site requests cannot change anything, even with valid credentials. Each request here would succeed without the
// header that reveals its origin.
func TestCrossSiteRequestsAreRejected(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	id := nodetest.AddSender(t, n)
	put, err := n.Admin().Put(t.Context(), api.PutRequest{Account: string(id), Name: "a.txt"}, strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	links, err := n.Admin().Links(t.Context(), api.LinksRequest{Account: string(id)})
	if err != nil {
		t.Fatal(err)
	}
	device := nodetest.NewDeviceToken(t, n, id)
	linkID := links.Links[0].Link

	// send makes a request, given as "METHOD path", with alternating header names and values. It returns the status.
	send := func(request string, header ...string) int {
		t.Helper()
		method, path, _ := strings.Cut(request, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addrs.App+path,
			strings.NewReader("link="+linkID))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+device.Reveal())
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		resp, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}

	requests := []string{
		"PUT /api/v1/files?name=b.txt", "PUT /api/v1/files/" + put.File, "POST /api/v1/files/" + put.File + "/links",
		"POST /api/v1/files/" + put.File + "/choose",
		"POST /links", "DELETE /api/v1/links/" + linkID, "DELETE /api/v1/files/" + put.File,
	}
	foreignOriginHeaders := [][]string{
		{"Sec-Fetch-Site", "cross-site"},
		{"Sec-Fetch-Site", "same-site"},
		{"Origin", "https://files.example.org"},
		{"Origin", "null"},
	}
	for _, request := range requests {
		for _, header := range foreignOriginHeaders {
			if got := send(request, header...); got != http.StatusForbidden {
				t.Errorf("%s with %v: got %d, want 403", request, header, got)
			}
		}
	}

	after, err := n.Admin().Links(t.Context(), api.LinksRequest{Account: string(id)})
	if err != nil || len(after.Links) != 1 {
		t.Errorf("%d active links, want 1; %v", len(after.Links), err)
	}
	if got := send("POST /links", "Sec-Fetch-Site", "same-origin"); got != http.StatusSeeOther {
		t.Errorf("from the page itself: got %d", got)
	}
}
