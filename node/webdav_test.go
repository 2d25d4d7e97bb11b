package node

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A davClient sends WebDAV requests that are written out as text.
type davClient struct {
	*driveapi.Client
	t       *testing.T
	address string
}

func davUser(t *testing.T, n *Node, name string) (davClient, authz.AccountID) {
	d, id := addUser(t, n, name)
	return davClient{Client: d, t: t, address: name + "@example.org"}, id
}

// A davResponse is a response. text has its header lines followed by its body.
type davResponse struct {
	t *testing.T
	http.Header
	body, text string
}

// do sends a request and checks its status. The text is "METHOD path", then header lines and, after an empty line, the
// body. A relative path is resolved against /dav/.
func (c davClient) do(status int, format string, values ...any) davResponse {
	c.t.Helper()
	head, body, _ := strings.Cut(fmt.Sprintf(format, values...), "\n\n")
	lines := strings.Split(head, "\n")
	method, path, _ := strings.Cut(lines[0], " ")
	if !strings.HasPrefix(path, "/") {
		path = "/dav/" + path
	}

	r := must[*http.Request](c.t)(http.NewRequestWithContext(c.t.Context(), method, c.Site+path, strings.NewReader(body)))
	r.SetBasicAuth(c.address, c.Token)
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Set(name, value)
		if name == "Transfer-Encoding" {
			r.ContentLength = -1
		}
	}

	resp := must[*http.Response](c.t)(http.DefaultTransport.RoundTrip(r))
	defer resp.Body.Close()
	result := davResponse{t: c.t, Header: resp.Header, body: string(must[[]byte](c.t)(io.ReadAll(resp.Body)))}
	var text bytes.Buffer
	_ = resp.Header.Write(&text)
	result.text = text.String() + result.body

	if resp.StatusCode != status {
		c.t.Errorf("%.300s: %s, want %d\n%.1000s", head, resp.Status, status, result.body)
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "application/xml") {
		if err := xml.Unmarshal([]byte(result.body), &struct{}{}); err != nil {
			c.t.Errorf("%.300s: %v", head, err)
		}
	}
	return result
}

// has checks that the response contains each text.
func (r davResponse) has(texts ...string) davResponse {
	r.t.Helper()
	for _, text := range texts {
		if !strings.Contains(r.text, text) {
			r.t.Errorf("want %s in\n%.3000s", text, r.text)
		}
	}
	return r
}

// lacks checks that the response does not contain text.
func (r davResponse) lacks(text string) {
	r.t.Helper()
	if strings.Contains(r.text, text) {
		r.t.Errorf("want no %s in\n%.3000s", text, r.text)
	}
}

func (c davClient) wantContent(path, want string) {
	c.t.Helper()
	if got := c.do(200, "GET %s", path).body; got != want {
		c.t.Errorf("%s has %.100q, want %.100q", path, got, want)
	}
}

// propfind requests the named properties of one resource.
func (c davClient) propfind(path, names string) davResponse {
	c.t.Helper()
	return c.do(207,
		"PROPFIND %s\nDepth: 0\n\n<propfind xmlns='DAV:' xmlns:o='http://owncloud.org/ns' "+
			"xmlns:x='urn:x'><prop>%s</prop></propfind>", path, names)
}

// proppatch sets properties. Header lines may follow the path.
func (c davClient) proppatch(status int, path, properties string) davResponse {
	c.t.Helper()
	return c.do(status,
		"PROPPATCH %s\n\n<D:propertyupdate xmlns:D='DAV:' xmlns:x='urn:x'><D:set><D:prop "+
			"xml:lang='de'>%s</D:prop></D:set></D:propertyupdate>", path, properties)
}

// lock sends a LOCK and returns the lock token, with its angle brackets.
func (c davClient) lock(status int, path, scope string) string {
	c.t.Helper()
	const info = "<lockinfo xmlns='DAV:'><lockscope><%s/></lockscope><locktype><write/></locktype><owner><href>a " +
		"&amp; b</href></owner></lockinfo>"
	return c.do(status, "LOCK %s\n\n"+info, path, scope).Get("Lock-Token")
}

var davHref = regexp.MustCompile(`<d:response><d:href>(.*?)</d:href>`)

// list returns the paths of a folder and of its members. The folder comes first.
func (c davClient) list(path string) (hrefs []string) {
	c.t.Helper()
	for _, match := range davHref.FindAllStringSubmatch(c.do(207, "PROPFIND %s\nDepth: 1", path).body, -1) {
		hrefs = append(hrefs, strings.TrimPrefix(match[1], "/dav/"))
	}
	return hrefs
}

// wantListing checks a folder's members, given as space-separated paths.
func (c davClient) wantListing(path, want string) {
	c.t.Helper()
	if got := strings.Join(c.list(path)[1:], " "); got != want {
		c.t.Errorf("%s lists %q, want %q", path, got, want)
	}
}

func (c davClient) entry(path string) api.DriveEntry {
	c.t.Helper()
	return must[api.DriveEntry](c.t)(c.Find(c.t.Context(), path))
}

// TestWebDAV covers the parts of RFC 4918 that the litmus suite omits, and the extensions that real clients use. Each
// case has its own account, with the files a (content "1") and d/b (content "2"). The body "lost" marks a write that
// must be rejected.
func TestWebDAV(t *testing.T) {
	t.Parallel()
	n, accounts := newTestNode(t), 0
	tests := map[string]func(*testing.T, davCase){
		"lists":                                testDAVListing,
		"a list of several pages":              testDAVLongListing,
		"reading":                              testDAVReading,
		"writing":                              testDAVWriting,
		"a half-sent file never appears":       testDAVTruncatedUpload,
		"copying, moving and deleting":         testDAVCopyMoveDelete,
		"a save by renaming keeps the history": testDAVSaveByRename,
		"dead properties":                      testDAVDeadProperties,
		"times and modes":                      testDAVTimesAndModes,
		"Windows file creation sequence":       testDAVWindowsCreate,
		"locks":                                testDAVLocks,
		"an API write to a locked file is kept as a conflict copy": testDAVConflictCopy,
		"quota":                              testDAVQuota,
		"ownCloud's ids, tags and checksums": testDAVOwnCloudProperties,
		"ownCloud's chunks":                  testDAVOwnCloudChunks,
		"passwords and tokens":               testDAVCredentials,
	}
	for name, test := range tests {
		accounts++
		user := fmt.Sprint("user", accounts)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, id := davUser(t, n, user)
			c.do(201, "PUT a\n\n1")
			c.do(201, "MKCOL d")
			c.do(201, "PUT d/b\n\n2")
			test(t, davCase{davClient: c, node: n, account: id})
		})
	}
}

// A davCase is the client and the account of one case of TestWebDAV.
type davCase struct {
	davClient
	node    *Node
	account authz.AccountID
}

func testDAVListing(t *testing.T, c davCase) {
	c.do(201, "PUT %s\n\n3", url.PathEscape("Größe (1) <&>#+%.txt"))
	c.wantListing("/dav", "Attachments/ a d/ Gr%C3%B6%C3%9Fe%20(1)%20%3C%26%3E%23%2B%25.txt")
	c.wantListing("a", "")
	c.do(207, "PROPFIND d\nDepth: 0").has("<d:href>/dav/d/</d:href>", "<d:collection/>", "<d:creationdate>",
		"<d:supportedlock>", "Cache-Control: no-store").lacks("/dav/d/b")

	// Without a Depth header the depth is infinite, which is not allowed for a folder.
	c.do(403, "PROPFIND d").has("propfind-finite-depth")
	c.do(207, "PROPFIND a\n\n<propfind xmlns='DAV:'><propname/></propfind>").has("<d:getetag/>")
	const withUnknownElement = "<propfind xmlns='DAV:'><allprop/><include><displayname/></include><unknown/></propfind>"
	c.do(207, "PROPFIND a\n\n%s", withUnknownElement).has("<d:displayname>a<", "<d:getcontentlength>1<")
	c.do(400, "PROPFIND a\n\n<propfind xmlns='DAV:'><allprop/><propname/></propfind>")
	c.do(400, "PROPFIND a\n\n<!DOCTYPE propfind [<!ENTITY e 'x'>]><propfind xmlns='DAV:'><allprop/></propfind>")

	// A body may be in UTF-16: a byte order mark, and a zero byte after each character.
	const ascii = "<?xml version='1.0' encoding='UTF-16'?><propfind xmlns='DAV:'><allprop/></propfind>"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00"
	c.do(207, "PROPFIND a\n\n%s", utf16)

	// An unknown property gets its own status.
	etag := c.do(200, "HEAD a").Get("ETag")
	c.propfind("a", "<getetag/><x:none/>").has("<d:getetag>"+etag+"<",
		`<none xmlns="urn:x"/></d:prop><d:status>HTTP/1.1 404`)

	c.do(404, "PROPFIND a/b\nDepth: 0")
	c.do(404, "PROPFIND ._a\nDepth: 0")
	// A name cannot contain an escaped slash.
	c.do(400, "PUT d%%2Fc\n\n3")
	c.do(200, "HEAD d")
	c.do(200, "OPTIONS /\nAuthorization: ").has("Dav: 1, 2, 3", "Ms-Author-Via: DAV")
}

func testDAVLongListing(t *testing.T, c davCase) {
	var steps []api.DriveStep
	for i := range 2500 {
		steps = append(steps, api.DriveStep{Make: fmt.Sprintf("%04d%s", i, strings.Repeat("é", 50))})
	}
	for batch := range slices.Chunk(steps, api.MaxSteps) {
		must[api.BatchResult](t)(c.BatchUpdate(t.Context(), batch...))
	}

	const want = 2500 + 4 // with the root, Attachments, a and d
	hrefs := c.list("")
	distinct := slices.Compact(slices.Sorted(slices.Values(hrefs)))
	if len(hrefs) != want || len(distinct) != want {
		t.Errorf("%d responses, %d of them distinct; want %d", len(hrefs), len(distinct), want)
	}
}

func testDAVReading(t *testing.T, c davCase) {
	etag := c.do(201, "PUT page.html\n\n<script>").Get("ETag")
	c.do(206, "GET page.html\nRange: bytes=1-3\nIf-Range: %s", etag).has("bytes 1-3/8",
		"\nscr", "Content-Disposition: attachment", "sandbox", "nosniff")
	c.do(304, "GET page.html\nIf-None-Match: %s", etag)
	c.do(412, "GET a\nIf-Match: %s", etag)
	c.do(416, "GET a\nRange: bytes=5-")
}

func testDAVWriting(t *testing.T, c davCase) {
	old := c.do(200, "HEAD a").Get("ETag")
	c.do(204, "PUT a\nIf-Match: %s\nTransfer-Encoding: chunked\nX-Expected-Entity-Length: 3\n\nnew", old)

	failingConditions := []string{
		"If-Match: " + old,
		"If-None-Match: *",
		"If: ([" + old + "])",
		"If-Unmodified-Since: Mon, 02 Nov 2020 10:00:00 GMT",
	}
	for _, condition := range failingConditions {
		c.do(412, "PUT a\n%s\n\nlost", condition)
		c.do(412, "DELETE a\n%s", condition)
	}

	// These writes fail because of, in order: a missing file, a malformed condition, a partial update, a wrong length
	// and a wrong checksum.
	c.do(412, "PUT gone\nIf-Match: *\n\nlost")
	c.do(400, "PUT a\nIf: (<broken\n\nlost")
	c.do(400, "PUT a\nContent-Range: bytes 0-3/9\n\nlost")
	c.do(400, "PUT a\nTransfer-Encoding: chunked\nX-Expected-Entity-Length: 9\n\nlost")
	c.do(400, "PUT a\nOC-Checksum: SHA1:%040d\n\nlost", 0)

	// These fail because of the path: it differs from "a" only in case, its parent is missing or is a file, it names a
	// folder, or it is too long.
	c.do(409, "PUT A\n\nlost").has("treats both names as the same")
	c.do(409, "PUT none/a\n\nlost")
	c.do(409, "PUT a/b\n\nlost")
	c.do(405, "PUT d\n\nlost")
	c.do(400, "PUT %s\n\nlost", strings.Repeat("n", 256))
	c.wantContent("a", "new")
	if c.entry("a").Version != 2 {
		t.Errorf("got %+v, want version 2", c.entry("a"))
	}

	// Windows may change a name's case, and Finder its Unicode normalisation. Both address the existing file.
	c.do(204, "PUT A\nUser-Agent: Microsoft-WebDAV-MiniRedir/10.0\n\nWindows")
	c.do(201, "PUT caf\u00e9\nTransfer-Encoding: chunked")
	c.do(204, "PUT cafe\u0301\n\nFinder")
	c.wantListing("", "Attachments/ a caf%C3%A9 d/")
}

func testDAVTruncatedUpload(t *testing.T, c davCase) {
	begin := func(name, rest string) *net.TCPConn {
		conn := must[net.Conn](t)(net.Dial("tcp", c.node.servers.app))
		fmt.Fprintf(conn, "PUT /dav/%s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n%s", name,
			c.node.servers.app, c.Token, rest)
		return conn.(*net.TCPConn)
	}
	truncatedBodies := []string{
		"Content-Length: 9\r\n\r\nhalf",
		"Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n",
		"Content-Length: 9000000\r\n\r\n" + strings.Repeat("x", 2<<20), // ends just after its first chunk
	}
	for range 3 {
		for _, rest := range truncatedBodies {
			for _, name := range []string{"a", "new"} {
				conn := begin(name, rest)
				_ = conn.CloseWrite()
				if response, _ := io.ReadAll(conn); !bytes.HasPrefix(response, []byte("HTTP/1.1 400")) {
					t.Errorf("want status 400, got:\n%s", response)
				}
				conn.Close()
			}
		}
		// While another upload is in progress, the node reads ahead to find out whether a file is small.
		defer begin("stalled", truncatedBodies[0]).Close()
	}
	c.wantContent("a", "1")
	c.wantListing("", "Attachments/ a d/")
}

func testDAVCopyMoveDelete(t *testing.T, c davCase) {
	// Each key is a Destination, optionally followed by another header.
	rejected := map[string]int{
		"":                               400, // no destination
		"/dav/none/e":                    409, // the parent does not exist
		"/dav/d/e":                       403, // inside the source
		"/dav/d":                         403, // the source itself
		"/dav/":                          403, // the root
		"http://elsewhere.example/dav/e": 502, // another server
		"/api/v1/e":                      502, // outside WebDAV
		"/dav/d/../e":                    400, // ".." is not allowed
		"/dav/e\nDepth: 1":               400, // neither method allows this depth
		"/dav/a\nOverwrite: F":           412, // the destination exists
		"/dav/Attachments/e":             403, // reserved for sent attachments
	}
	for _, method := range []string{"COPY", "MOVE"} {
		for header, status := range rejected {
			c.do(status, "%s d\nDestination: %s", method, header)
		}
		// A file cannot replace the folder that contains it.
		c.do(403, "%s d/b\nDestination: /dav/d", method)
	}

	c.do(400, "DELETE d\nDepth: 0")
	c.do(403, "DELETE ")
	c.do(403, "DELETE Attachments")

	// A copy replaces an existing folder, which goes to the trash.
	c.do(201, "MKCOL e")
	c.do(201, "PUT e/only\n\n3")
	c.do(204, "COPY d\nDestination: %s/dav/e", c.Site)
	c.wantListing("e", "e/b")

	id := c.entry("d/b").ID
	c.do(201, "MOVE d\nDestination: /dav/D\nOverwrite: F")
	c.do(201, "MOVE D/b\nDestination: /remote.php/webdav/c").has("Location: /remote.php/webdav/c")
	c.do(204, "DELETE e")
	c.do(404, "GET e/b")
	c.wantListing("", "Attachments/ a c D/")
	if c.entry("c").ID != id || len(listNames(t, c.Client, api.DriveTrash)) != 2 {
		t.Error("the move changed the file's ID, or the trash lacks a folder")
	}
}

func testDAVSaveByRename(t *testing.T, c davCase) {
	id := c.entry("a").ID
	c.do(201, "PUT a.tmp\n\nsaved")
	c.do(204, "MOVE a.tmp\nDestination: /dav/a")
	c.do(404, "GET a.tmp")
	c.wantContent("a", "saved")
	if c.entry("a").ID != id || c.entry("a").Version != 2 {
		t.Errorf("got %+v, want version 2 of the same file", c.entry("a"))
	}
}

// testDAVDeadProperties tests the properties that a client defines and the server only stores, which RFC 4918 calls
// dead.
func testDAVDeadProperties(t *testing.T, c davCase) {
	const value = `<x:note xml:lang="de" xmlns:D="DAV:" xmlns:x="urn:x"> a &lt;<x:b c="1"></x:b> </x:note>`
	for _, path := range []string{"d", "d/b"} {
		c.proppatch(207, path, "<x:note> a &lt;<x:b c='1'/> </x:note>").has("200 OK")
	}

	// An update that includes a protected property fails as a whole.
	protectedNames := []string{"getetag", "getlastmodified", "resourcetype", "lockdiscovery", "supportedlock"}
	for _, protected := range protectedNames {
		c.proppatch(207, "d/b", "<x:note>lost</x:note><D:"+protected+"/>").has("403 Forbidden",
			"cannot-modify-protected-property", "424 Failed")
	}
	c.proppatch(207, "d/b", "<x:note>"+strings.Repeat("x", 33<<10)+"</x:note>").has("507 Insufficient")
	c.proppatch(400, "d/b", "<y:undeclared/>")
	c.do(400, "PROPPATCH d/b\n\n<propfind xmlns='DAV:'/>")

	// The properties survive a new version, and are copied with their resource.
	c.do(204, "PUT d/b\n\nnew")
	c.do(201, "COPY d\nDestination: /dav/e")
	c.do(204, "COPY d/b\nDestination: /dav/a")
	for _, path := range []string{"d/b", "e", "e/b", "a"} {
		c.propfind(path, "<x:note/>").has(value)
	}

	// They are removed when the file is permanently deleted.
	id := c.entry("a").ID
	c.do(204, "DELETE a")
	err := c.Call(t.Context(), driveapi.Request{Method: http.MethodDelete, Path: "drive/" + id}, nil, &struct{}{})
	if err != nil {
		t.Fatal(err)
	}
	_ = c.node.cluster.Ledger.View(func(tx *replication.Tx) error {
		left, err := drivetree.PropertiesOf(tx, drivetree.Resource{ID: authz.FileID(id)})
		if err != nil || left.Dead != nil {
			t.Errorf("after permanent deletion: %v, %v", left, err)
		}
		return nil
	})
}

func testDAVTimesAndModes(t *testing.T, c davCase) {
	c.proppatch(207, "a", "<executable xmlns='http://apache.org/dav/props/'>T</executable>").has("200 OK")
	c.do(204, "PUT a\nX-OC-Mtime: 1000000000.5\n\n1").has("X-Oc-Mtime: accepted")
	c.do(200, "GET a").has("Last-Modified: Sun, 09 Sep 2001 01:46:40 GMT")
	c.proppatch(207, "a", "<D:lastmodified>86400</D:lastmodified>").has("200 OK")
	c.propfind("a", "<getlastmodified/>").has("Fri, 02 Jan 1970")
	c.proppatch(207, "a", "<D:lastmodified>soon</D:lastmodified>").has("409 Conflict")
	c.do(400, "PUT a\nX-OC-Mtime: 99999999999999\n\nlost")
	if e := c.entry("a"); !e.Executable || e.Version != 1 {
		t.Errorf("got %+v, want an executable file that is still at version 1", e)
	}
}

func testDAVWindowsCreate(t *testing.T, c davCase) {
	const times = "<Z:Win32LastModifiedTime xmlns:Z='urn:schemas-microsoft-com:'>Mon, " +
		"02 Nov 2020 10:00:00 GMT</Z:Win32LastModifiedTime>" +
		"<Z:Win32FileAttributes xmlns:Z='urn:schemas-microsoft-com:'>00000020</Z:Win32FileAttributes>"
	c.do(201, "PUT new")
	token := c.lock(200, "new", "exclusive")
	c.do(204, "PUT new\nIf: (%s)\n\nbytes", token)
	// The Windows properties can be set without the lock token, but other properties cannot.
	c.proppatch(207, "new", times).has("200 OK").lacks("HTTP/1.1 4")
	c.proppatch(423, "new", "<x:note/>")
	c.do(204, "UNLOCK new\nLock-Token: %s", strings.Trim(token, "<>"))
	c.do(207, "PROPFIND new").has("<d:getlastmodified>Mon, 02 Nov 2020 10:00:00 GMT",
		"00000020", "<d:lockdiscovery/>")
}

func testDAVLocks(t *testing.T, c davCase) {
	// A lock on a file also blocks operations on its folder, unless the request has the token. 423 means
	// "Locked".
	fileToken := c.lock(200, "d/b\nTimeout: Second-600", "exclusive")
	c.propfind("d/b", "<lockdiscovery/>").has("a &amp; b", "<d:lockroot><d:href>/dav/d/b<", strings.Trim(fileToken, "<>"))
	c.lock(423, "d", "shared")
	c.propfind("d", "<lockdiscovery/>").has("<d:lockdiscovery/>")
	c.lock(400, "d\nDepth: 1", "shared")
	c.do(423, "DELETE d").has("lock-token-submitted")
	c.do(423, "MOVE d\nDestination: /dav/e")
	c.do(423, "COPY a\nDestination: /dav/d")
	// A LOCK without a body refreshes a lock, so it needs a token. An infinite timeout is reduced to an hour.
	c.do(412, "LOCK a")
	c.do(200, "LOCK d/b\nIf: (%s)\nDepth: 1\nTimeout: Infinite, Second-5", fileToken).has("Second-3600")
	c.do(409, "UNLOCK a\nLock-Token: %s", fileToken).has("lock-token-matches-request-uri")
	c.do(201, "MOVE d\nDestination: /dav/e\nIf: </dav/d/b> (%s)", fileToken)
	c.do(204, "PUT e/b\n\nthe lock has not moved")

	// A lock on a folder covers its contents. With depth 0 it covers only the list of members.
	folderToken := c.lock(200, "e", "exclusive")
	c.do(423, "MOVE a\nDestination: /dav/e/a")
	c.do(201, "MOVE a\nDestination: /dav/e/a\nIf: </dav/e/> (%s)", folderToken)
	c.do(423, "PUT e/a\n\nlost").has("<d:href>/dav/e/</d:href>")
	c.do(207, "PROPFIND e\nDepth: 1").has("<d:href>/dav/e/a</d:href>").lacks("<d:lockdiscovery/>")
	c.do(204, "UNLOCK e/a\nLock-Token: %s", folderToken)
	c.lock(200, "e\nDepth: 0", "exclusive")
	c.do(204, "PUT e/a\n\nno member comes or goes")
	c.do(423, "MKCOL e/new")
	c.do(423, "DELETE e/a")

	// Locking a missing name creates an empty file.
	emptyFileToken := c.lock(201, "empty", "exclusive")
	c.do(405, "MKCOL empty\nIf: (%s)", emptyFileToken)
	c.do(204, "UNLOCK empty\nLock-Token: %s", emptyFileToken)
	c.wantContent("empty", "")
	c.lock(409, "none/a", "exclusive")
	if fileToken == folderToken || folderToken == emptyFileToken {
		t.Error("two locks have one token")
	}
}

func testDAVConflictCopy(t *testing.T, c davCase) {
	token := c.lock(200, "d/b", "exclusive")
	storeText(t, c.Client, c.entry("d/b").ID, "", "*", "theirs")
	c.do(204, "PUT d/b\nIf: (%s)\n\nmine", token)
	c.do(204, "PUT d/b\nIf: (%s)\n\nmine again", token)
	c.wantContent("d/b", "mine again")
	hrefs := c.list("d")
	if len(hrefs) != 3 {
		t.Fatalf("got %q, want the folder, the file and one conflict copy", hrefs)
	}
	c.wantContent(hrefs[2], "theirs")
}

func testDAVQuota(t *testing.T, c davCase) {
	c.propfind("", "<quota-available-bytes/>").has("404 Not")
	setQuota(t, c.node, c.account, "10")
	c.propfind("d", "<quota-used-bytes/><quota-available-bytes/>").has("used-bytes>2<", "available-bytes>8<")
	c.do(507, "PUT large\n\n123456789")
	c.do(507, "PUT large\nTransfer-Encoding: chunked\n\n123456789")
	c.do(201, "PUT fits\n\n12345678")
}

func testDAVOwnCloudProperties(t *testing.T, c davCase) {
	const sha1 = "SHA1:a9993e364706816aba3e25717850c26c9cd0d89d"
	before := c.propfind("", "<getetag/>").body
	// The root's ETag stays the same until something below it changes.
	c.propfind("", "<getetag/>").has(before)
	c.do(204, "PUT d/b\nOC-Checksum: %s\n\nabc", sha1).has("Oc-Fileid: " + c.entry("d/b").ID)
	c.propfind("", "<getetag/>").lacks(before)

	const md5 = "MD5:900150983cd24fb0d6963f7d28e17f72"
	const permissions = "GDNVW" // ownCloud's letters for read, delete, rename, move and write
	resp := c.propfind("/remote.php/dav/files/anybody/d/b", "<o:checksums/><o:id/><o:permissions/>")
	resp.has(sha1+" "+md5, c.entry("d/b").ID, permissions)

	c.do(204, "PUT d/b\n\nother")
	c.propfind("d/b", "<o:checksums/>").lacks("SHA1")
}

func testDAVOwnCloudChunks(t *testing.T, c davCase) {
	const upload = "/remote.php/dav/uploads/anybody/17"
	newTeamFolder(t, c.Client)
	for _, to := range []string{"Team/joined", "joined"} {
		// Upload "abc" in chunks. A chunk may be repeated, but none may be skipped. Moving ".file" assembles
		// them.
		c.do(201, "MKCOL %s", upload)
		c.do(201, "PUT %s/0\nOC-Chunk-Offset: 0\n\na", upload)
		c.do(201, "PUT %s/0\nOC-Chunk-Offset: 0\n\na", upload)
		c.do(409, "PUT %s/2\nOC-Chunk-Offset: 2\n\nc", upload)
		c.do(207, "PROPFIND %s\nDepth: 1", upload).has("<d:getcontentlength>1<")
		c.do(400, "MOVE %s/.file\nDestination: /dav/%s\nOC-Total-Length: 3", upload, to)
		c.do(201, "PUT %s/001-002\n\nbc", upload)
		c.do(404, "GET %s", to)
		c.do(412, "MOVE %s/.file\nDestination: /dav/a\nIf: </dav/a> ([\"older\"])", upload)
		c.do(201,
			"MOVE %s/.file\nDestination: /dav/%s\nOC-Total-Length: 3\nX-OC-Mtime: 86400\n"+
				"OC-Checksum: MD5:900150983cd24fb0d6963f7d28e17f72", upload, to)
		c.wantContent(to, "abc")
		c.do(200, "HEAD %s", to).has("02 Jan 1970", "MD5:9001")
	}
	// The user's own drive has a and d/b, of one byte each, and the three bytes of "joined".
	c.propfind("", "<quota-used-bytes/>").has("used-bytes>5<")
	c.propfind("Team", "<quota-used-bytes/>").has("used-bytes>3<")
}

func testDAVCredentials(t *testing.T, c davCase) {
	// withScope returns a client whose token is limited to the folder d, which it sees as its root.
	withScope := func(scope authz.Scope) davClient {
		return davClient{Client: scopedClient(t, c.node, c.account, scope, c.entry("d").ID), t: t, address: c.address}
	}
	reader, adder := withScope(authz.Reading), withScope(authz.Adding)
	reader.wantListing("", "b")
	reader.do(404, "GET a")
	reader.propfind("", "<quota-used-bytes/>").has("404 Not")
	reader.do(403, "PUT b\n\nlost")
	reader.lock(403, "b", "shared")
	adder.do(403, "PROPFIND \nDepth: 1")
	// A token that may only add files cannot replace b, so its upload gets another name.
	adder.do(201, "PUT b\nIf-None-Match: *\n\nbeside")
	c.wantListing("d", "d/b d/b%20(2)")
	c.lock(200, "", "exclusive")
	withScope(authz.Editing).do(423, "PUT b\n\nlost")

	c.do(401, "GET a\nAuthorization: ").has(`Basic realm="valise"`)
	mail := must[api.AccountAdded](t)(c.node.Admin().AddAccount(t.Context(),
		api.AccountRequest{Address: "mail@example.org"}))
	mailClient := davClient{
		Client:  &driveapi.Client{Site: c.Site, Token: mail.AppPassword},
		t:       t,
		address: "mail@example.org",
	}
	mailClient.do(401, "PROPFIND Attachments\nDepth: 1").has("only for mail")
}

// A lock blocks other members until it expires or its holder loses write access.
func TestWebDAVInASharedFolder(t *testing.T) {
	t.Parallel()
	n, advance := newNodeWithClock(t)
	ann, _ := davUser(t, n, "ann")
	bob, _ := davUser(t, n, "bob")
	eve, _ := davUser(t, n, "eve")
	folder := newTeamFolder(t, ann.Client, "bob@example.org", "write", "eve@example.org", "read")
	ann.do(201, "MKCOL own")
	ann.do(201, "PUT own/plan\n\n1")
	ann.do(201, "MOVE own\nDestination: /dav/Team/d")
	ann.wantListing("", "Attachments/ Team/")

	// Eve may only read, which ownCloud's permissions express as "G".
	eve.wantContent("Team/d/plan", "1")
	eve.propfind("Team/d/plan", "<o:permissions/>").has(">G<")
	eve.lock(403, "Team/d/plan", "shared")
	eve.proppatch(403, "Team/d", "<x:note/>")
	requests := []string{
		"PUT Team/d/plan\n\nlost", "MKCOL Team/e", "DELETE Team/d", "MOVE Team/d\nDestination: /dav/mine", "DELETE Team",
	}
	for _, request := range requests {
		eve.do(403, "%s", request)
	}
	eve.do(201, "COPY Team/d\nDestination: /dav/mine")
	eve.do(403, "COPY mine/plan\nDestination: /dav/Team/d/plan")

	// Bob cannot use Ann's lock token.
	token := ann.lock(200, "Team/d/plan\nTimeout: Second-60", "exclusive")
	bob.do(423, "PUT Team/d/plan\nIf: (%s)\n\nlost", token).has("ann@example.org")
	bob.do(403, "UNLOCK Team/d/plan\nLock-Token: %s", token)
	bob.do(412, "LOCK Team/d/plan\nIf: (%s)", token)
	bob.do(201, "MOVE Team\nDestination: /dav/Ours")

	// The activity page lists the holder of a lock as having the file open.
	var activity api.Activities
	q := driveapi.Request{Method: http.MethodGet, Path: "activity", Query: url.Values{"id": {ann.entry("Team/d/plan").ID}}}
	err := bob.Call(t.Context(), q, nil, &activity)
	if err != nil || !slices.Equal(activity.Entries[0].Open, []string{ann.address}) {
		t.Errorf("the page shows %+v, %v", activity, err)
	}

	// Ann's lock expires.
	advance(61 * time.Second)
	ann.do(412, "PUT Team/d/plan\nIf: (%s)\n\nlost", token)

	// Bob's lock ends when he is removed from the folder.
	bob.lock(200, "Ours", "exclusive")
	ann.do(423, "PUT Team/d/plan\n\nlost")
	setMember(t, ann.Client, folder.ID, bob.address, "none")
	ann.do(204, "PUT Team/d/plan\n\n2")
	bob.do(404, "GET Ours/d/plan")
}
