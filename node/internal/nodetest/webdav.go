package nodetest

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// A DAVClient sends WebDAV requests that are written out as text.
type DAVClient struct {
	*driveapi.Client
	T       *testing.T
	Address string
}

// DAVUser creates an account and returns its WebDAV client.
func DAVUser(t *testing.T, n *Node, name string) (DAVClient, authz.AccountID) {
	d, id := AddUser(t, n, name)
	return DAVClient{Client: d, T: t, Address: name + "@example.org"}, id
}

// A DAVResponse is a response. text has its header lines followed by its body.
type DAVResponse struct {
	t *testing.T
	http.Header
	Body, text string
}

// Do sends a request and checks its status. The text is "METHOD path", then header lines and, after an empty line, the
// body. A relative path is resolved against /dav/.
func (c DAVClient) Do(status int, format string, values ...any) DAVResponse {
	c.T.Helper()
	head, body, _ := strings.Cut(fmt.Sprintf(format, values...), "\n\n")
	lines := strings.Split(head, "\n")
	method, path, _ := strings.Cut(lines[0], " ")
	if !strings.HasPrefix(path, "/") {
		path = "/dav/" + path
	}

	r := must.Value[*http.Request](c.T)(http.NewRequestWithContext(c.T.Context(), method, c.Site+path,
		strings.NewReader(body)))
	r.SetBasicAuth(c.Address, c.Token)
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
		if name == "Transfer-Encoding" {
			r.ContentLength = -1
		}
	}

	resp := must.Value[*http.Response](c.T)(http.DefaultTransport.RoundTrip(r))
	defer resp.Body.Close()
	result := DAVResponse{t: c.T, Header: resp.Header, Body: string(must.Value[[]byte](c.T)(io.ReadAll(resp.Body)))}
	var text bytes.Buffer
	_ = resp.Header.Write(&text)
	result.text = text.String() + result.Body

	if resp.StatusCode != status {
		c.T.Errorf("%.300s: %s, want %d\n%.1000s", head, resp.Status, status, result.Body)
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "application/xml") {
		if err := xml.Unmarshal([]byte(result.Body), &struct{}{}); err != nil {
			c.T.Errorf("%.300s: %v", head, err)
		}
	}
	return result
}

// Has checks that the response contains each text.
func (r DAVResponse) Has(texts ...string) DAVResponse {
	r.t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.text, text) {
			r.t.Errorf("want %s in\n%.3000s", text, r.text)
		}
	}
	return r
}

// Lacks checks that the response does not contain text.
func (r DAVResponse) Lacks(text string) {
	r.t.Helper()
	if strings.Contains(r.text, text) {
		r.t.Errorf("want no %s in\n%.3000s", text, r.text)
	}
}

func (c DAVClient) WantContent(path, want string) {
	c.T.Helper()
	if got := c.Do(200, "GET %s", path).Body; got != want {
		c.T.Errorf("%s has %.100q, want %.100q", path, got, want)
	}
}

// Propfind requests the named properties of one resource.
func (c DAVClient) Propfind(path, names string) DAVResponse {
	c.T.Helper()
	return c.Do(207,
		"PROPFIND %s\nDepth: 0\n\n<propfind xmlns='DAV:' xmlns:o='http://owncloud.org/ns' "+
			"xmlns:x='urn:x'><prop>%s</prop></propfind>", path, names)
}

// Proppatch sets properties. Header lines may follow the path.
func (c DAVClient) Proppatch(status int, path, properties string) DAVResponse {
	c.T.Helper()
	return c.Do(status,
		"PROPPATCH %s\n\n<D:propertyupdate xmlns:D='DAV:' xmlns:x='urn:x'><D:set><D:prop "+
			"xml:lang='de'>%s</D:prop></D:set></D:propertyupdate>", path, properties)
}

// Lock sends a LOCK and returns the lock token, with its angle brackets.
func (c DAVClient) Lock(status int, path, scope string) string {
	c.T.Helper()
	const info = "<lockinfo xmlns='DAV:'><lockscope><%s/></lockscope><locktype><write/></locktype><owner><href>a " +
		"&amp; b</href></owner></lockinfo>"
	return c.Do(status, "LOCK %s\n\n"+info, path, scope).Get("Lock-Token")
}

var davHref = regexp.MustCompile(`<d:response><d:href>(.*?)</d:href>`)

// List returns the paths of a folder and of its members. The folder comes first.
func (c DAVClient) List(path string) (hrefs []string) {
	c.T.Helper()
	for _, match := range davHref.FindAllStringSubmatch(c.Do(207, "PROPFIND %s\nDepth: 1", path).Body, -1) {
		hrefs = append(hrefs, strings.TrimPrefix(match[1], "/dav/"))
	}
	return hrefs
}

// WantListing checks a folder's members, given as space-separated paths.
func (c DAVClient) WantListing(path, want string) {
	c.T.Helper()
	if got := strings.Join(c.List(path)[1:], " "); got != want {
		c.T.Errorf("%s lists %q, want %q", path, got, want)
	}
}

func (c DAVClient) Entry(path string) api.DriveEntry {
	c.T.Helper()
	return must.Value[api.DriveEntry](c.T)(c.Find(c.T.Context(), path))
}
