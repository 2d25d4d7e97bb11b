package integration

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// newDAVCase creates an account with the files a (content "1") and d/b (content "2").
func newDAVCase(t *testing.T, n *nodetest.Node, user string) davCase {
	c, id := nodetest.DAVUser(t, n, user)
	c.Do(201, "PUT a\n\n1")
	c.Do(201, "MKCOL d")
	c.Do(201, "PUT d/b\n\n2")
	return davCase{DAVClient: c, node: n, account: id}
}

// TestWebDAV covers the parts of RFC 4918 that the litmus suite omits, and the extensions that real clients use. Each
// case has its own account. The body "lost" marks a write that must be rejected.
func TestWebDAV(t *testing.T) {
	t.Parallel()
	n, accounts := nodetest.New(t), 0
	tests := map[string]func(*testing.T, davCase){
		"lists":                                testDAVListing,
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
			test(t, newDAVCase(t, n, user))
		})
	}
}

// A davCase is the client and the account of one case of TestWebDAV.
type davCase struct {
	nodetest.DAVClient
	node    *nodetest.Node
	account authz.AccountID
}

func testDAVListing(t *testing.T, c davCase) {
	c.Do(201, "PUT %s\n\n3", url.PathEscape("Größe (1) <&>#+%.txt"))
	c.WantListing("/dav", "Attachments/ a d/ Gr%C3%B6%C3%9Fe%20(1)%20%3C%26%3E%23%2B%25.txt")
	c.WantListing("a", "")
	c.Do(207, "PROPFIND d\nDepth: 0").Has("<d:href>/dav/d/</d:href>", "<d:collection/>", "<d:creationdate>",
		"<d:supportedlock>", "Cache-Control: no-store").Lacks("/dav/d/b")

	// Without a Depth header the depth is infinite, which is not allowed for a folder.
	c.Do(403, "PROPFIND d").Has("propfind-finite-depth")
	c.Do(207, "PROPFIND a\n\n<propfind xmlns='DAV:'><propname/></propfind>").Has("<d:getetag/>")
	const withUnknownElement = "<propfind xmlns='DAV:'><allprop/><include><displayname/></include><unknown/></propfind>"
	c.Do(207, "PROPFIND a\n\n%s", withUnknownElement).Has("<d:displayname>a<", "<d:getcontentlength>1<")
	c.Do(400, "PROPFIND a\n\n<propfind xmlns='DAV:'><allprop/><propname/></propfind>")
	c.Do(400, "PROPFIND a\n\n<!DOCTYPE propfind [<!ENTITY e 'x'>]><propfind xmlns='DAV:'><allprop/></propfind>")

	// A body may be in UTF-16: a byte order mark, and a zero byte after each character.
	const ascii = "<?xml version='1.0' encoding='UTF-16'?><propfind xmlns='DAV:'><allprop/></propfind>"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00"
	c.Do(207, "PROPFIND a\n\n%s", utf16)

	// An unknown property gets its own status.
	etag := c.Do(200, "HEAD a").Get("ETag")
	c.Propfind("a", "<getetag/><x:none/>").Has("<d:getetag>"+etag+"<",
		`<none xmlns="urn:x"/></d:prop><d:status>HTTP/1.1 404`)

	c.Do(404, "PROPFIND a/b\nDepth: 0")
	c.Do(404, "PROPFIND ._a\nDepth: 0")
	// A name cannot contain an escaped slash.
	c.Do(400, "PUT d%%2Fc\n\n3")
	c.Do(200, "HEAD d")
	c.Do(200, "OPTIONS /\nAuthorization: ").Has("Dav: 1, 2, 3", "Ms-Author-Via: DAV")
}

//test:norace
func TestWebDAVListingOfSeveralPages(t *testing.T) {
	t.Parallel()
	c := newDAVCase(t, nodetest.New(t), "ann")
	var steps []api.DriveStep
	for i := range 2500 {
		steps = append(steps, api.DriveStep{Make: fmt.Sprintf("%04d%s", i, strings.Repeat("é", 50))})
	}
	for batch := range slices.Chunk(steps, api.MaxSteps) {
		must.Value[api.BatchResult](t)(c.BatchUpdate(t.Context(), batch...))
	}

	const want = 2500 + 4 // with the root, Attachments, a and d
	hrefs := c.List("")
	distinct := slices.Compact(slices.Sorted(slices.Values(hrefs)))
	if len(hrefs) != want || len(distinct) != want {
		t.Errorf("%d responses, %d of them distinct; want %d", len(hrefs), len(distinct), want)
	}
}

func testDAVReading(t *testing.T, c davCase) {
	etag := c.Do(201, "PUT page.html\n\n<script>").Get("ETag")
	c.Do(206, "GET page.html\nRange: bytes=1-3\nIf-Range: %s", etag).Has("bytes 1-3/8",
		"\nscr", "Content-Disposition: attachment", "sandbox", "nosniff")
	c.Do(304, "GET page.html\nIf-None-Match: %s", etag)
	c.Do(412, "GET a\nIf-Match: %s", etag)
	c.Do(416, "GET a\nRange: bytes=5-")
}

func testDAVWriting(t *testing.T, c davCase) {
	old := c.Do(200, "HEAD a").Get("ETag")
	c.Do(204, "PUT a\nIf-Match: %s\nTransfer-Encoding: chunked\nX-Expected-Entity-Length: 3\n\nnew", old)

	failingConditions := []string{
		"If-Match: " + old,
		"If-None-Match: *",
		"If: ([" + old + "])",
		"If-Unmodified-Since: Mon, 02 Nov 2020 10:00:00 GMT",
	}
	for _, condition := range failingConditions {
		c.Do(412, "PUT a\n%s\n\nlost", condition)
		c.Do(412, "DELETE a\n%s", condition)
	}

	// These writes fail because of, in order: a missing file, a malformed condition, a partial update, a wrong length
	// and a wrong checksum.
	c.Do(412, "PUT gone\nIf-Match: *\n\nlost")
	c.Do(400, "PUT a\nIf: (<broken\n\nlost")
	c.Do(400, "PUT a\nContent-Range: bytes 0-3/9\n\nlost")
	c.Do(400, "PUT a\nTransfer-Encoding: chunked\nX-Expected-Entity-Length: 9\n\nlost")
	c.Do(400, "PUT a\nOC-Checksum: SHA1:%040d\n\nlost", 0)

	// These fail because of the path: it differs from "a" only in case, its parent is missing or is a file, it names a
	// folder, or it is too long.
	c.Do(409, "PUT A\n\nlost").Has("treats both names as the same")
	c.Do(409, "PUT none/a\n\nlost")
	c.Do(409, "PUT a/b\n\nlost")
	c.Do(405, "PUT d\n\nlost")
	c.Do(400, "PUT %s\n\nlost", strings.Repeat("n", 256))
	c.WantContent("a", "new")
	if c.Entry("a").Version != 2 {
		t.Errorf("got %+v, want version 2", c.Entry("a"))
	}

	// Windows may change a name's case, and Finder its Unicode normalisation. Both address the existing file.
	c.Do(204, "PUT A\nUser-Agent: Microsoft-WebDAV-MiniRedir/10.0\n\nWindows")
	c.Do(201, "PUT caf\u00e9\nTransfer-Encoding: chunked")
	c.Do(204, "PUT cafe\u0301\n\nFinder")
	c.WantListing("", "Attachments/ a caf%C3%A9 d/")
}

func testDAVTruncatedUpload(t *testing.T, c davCase) {
	begin := func(name, rest string) *net.TCPConn {
		conn := must.Value[net.Conn](t)(net.Dial("tcp", c.node.Addrs.App))
		fmt.Fprintf(conn, "PUT /dav/%s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n%s", name,
			c.node.Addrs.App, c.Token, rest)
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
	c.WantContent("a", "1")
	c.WantListing("", "Attachments/ a d/")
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
			c.Do(status, "%s d\nDestination: %s", method, header)
		}
		// A file cannot replace the folder that contains it.
		c.Do(403, "%s d/b\nDestination: /dav/d", method)
	}

	c.Do(400, "DELETE d\nDepth: 0")
	c.Do(403, "DELETE ")
	c.Do(403, "DELETE Attachments")

	// A copy replaces an existing folder, which goes to the trash.
	c.Do(201, "MKCOL e")
	c.Do(201, "PUT e/only\n\n3")
	c.Do(204, "COPY d\nDestination: %s/dav/e", c.Site)
	c.WantListing("e", "e/b")

	id := c.Entry("d/b").ID
	c.Do(201, "MOVE d\nDestination: /dav/D\nOverwrite: F")
	c.Do(201, "MOVE D/b\nDestination: /remote.php/webdav/c").Has("Location: /remote.php/webdav/c")
	c.Do(204, "DELETE e")
	c.Do(404, "GET e/b")
	c.WantListing("", "Attachments/ a c D/")
	if c.Entry("c").ID != id || len(nodetest.ListNames(t, c.Client, api.DriveTrash)) != 2 {
		t.Error("the move changed the file's ID, or the trash lacks a folder")
	}
}

func testDAVSaveByRename(t *testing.T, c davCase) {
	id := c.Entry("a").ID
	c.Do(201, "PUT a.tmp\n\nsaved")
	c.Do(204, "MOVE a.tmp\nDestination: /dav/a")
	c.Do(404, "GET a.tmp")
	c.WantContent("a", "saved")
	if c.Entry("a").ID != id || c.Entry("a").Version != 2 {
		t.Errorf("got %+v, want version 2 of the same file", c.Entry("a"))
	}
}

// testDAVDeadProperties tests the properties that a client defines and the server only stores, which RFC 4918 calls
// dead.
func testDAVDeadProperties(t *testing.T, c davCase) {
	const value = `<x:note xml:lang="de" xmlns:D="DAV:" xmlns:x="urn:x"> a &lt;<x:b c="1"></x:b> </x:note>`
	for _, path := range []string{"d", "d/b"} {
		c.Proppatch(207, path, "<x:note> a &lt;<x:b c='1'/> </x:note>").Has("200 OK")
	}

	// An update that includes a protected property fails as a whole.
	protectedNames := []string{"getetag", "getlastmodified", "resourcetype", "lockdiscovery", "supportedlock"}
	for _, protected := range protectedNames {
		c.Proppatch(207, "d/b", "<x:note>lost</x:note><D:"+protected+"/>").Has("403 Forbidden",
			"cannot-modify-protected-property", "424 Failed")
	}
	c.Proppatch(207, "d/b", "<x:note>"+strings.Repeat("x", 33<<10)+"</x:note>").Has("507 Insufficient")
	c.Proppatch(400, "d/b", "<y:undeclared/>")
	c.Do(400, "PROPPATCH d/b\n\n<propfind xmlns='DAV:'/>")

	// The properties survive a new version, and are copied with their resource.
	c.Do(204, "PUT d/b\n\nnew")
	c.Do(201, "COPY d\nDestination: /dav/e")
	c.Do(204, "COPY d/b\nDestination: /dav/a")
	for _, path := range []string{"d/b", "e", "e/b", "a"} {
		c.Propfind(path, "<x:note/>").Has(value)
	}

	// They are removed when the file is permanently deleted.
	id := c.Entry("a").ID
	c.Do(204, "DELETE a")
	err := c.Call(t.Context(), driveapi.Request{Method: http.MethodDelete, Path: "drive/" + id}, nil, &struct{}{})
	if err != nil {
		t.Fatal(err)
	}
	_ = c.node.Cluster.Ledger.View(func(tx *replication.Tx) error {
		left, err := drivetree.PropertiesOf(tx, drivetree.Resource{ID: authz.FileID(id)})
		if err != nil || left.Dead != nil {
			t.Errorf("after permanent deletion: %v, %v", left, err)
		}
		return nil
	})
}

func testDAVTimesAndModes(t *testing.T, c davCase) {
	c.Proppatch(207, "a", "<executable xmlns='http://apache.org/dav/props/'>T</executable>").Has("200 OK")
	c.Do(204, "PUT a\nX-OC-Mtime: 1000000000.5\n\n1").Has("X-Oc-Mtime: accepted")
	c.Do(200, "GET a").Has("Last-Modified: Sun, 09 Sep 2001 01:46:40 GMT")
	c.Proppatch(207, "a", "<D:lastmodified>86400</D:lastmodified>").Has("200 OK")
	c.Propfind("a", "<getlastmodified/>").Has("Fri, 02 Jan 1970")
	c.Proppatch(207, "a", "<D:lastmodified>soon</D:lastmodified>").Has("409 Conflict")
	c.Do(400, "PUT a\nX-OC-Mtime: 99999999999999\n\nlost")
	if e := c.Entry("a"); !e.Executable || e.Version != 1 {
		t.Errorf("got %+v, want an executable file that is still at version 1", e)
	}
}

func testDAVWindowsCreate(t *testing.T, c davCase) {
	const times = "<Z:Win32LastModifiedTime xmlns:Z='urn:schemas-microsoft-com:'>Mon, " +
		"02 Nov 2020 10:00:00 GMT</Z:Win32LastModifiedTime>" +
		"<Z:Win32FileAttributes xmlns:Z='urn:schemas-microsoft-com:'>00000020</Z:Win32FileAttributes>"
	c.Do(201, "PUT new")
	token := c.Lock(200, "new", "exclusive")
	c.Do(204, "PUT new\nIf: (%s)\n\nbytes", token)
	// The Windows properties can be set without the lock token, but other properties cannot.
	c.Proppatch(207, "new", times).Has("200 OK").Lacks("HTTP/1.1 4")
	c.Proppatch(423, "new", "<x:note/>")
	c.Do(204, "UNLOCK new\nLock-Token: %s", strings.Trim(token, "<>"))
	c.Do(207, "PROPFIND new").Has("<d:getlastmodified>Mon, 02 Nov 2020 10:00:00 GMT",
		"00000020", "<d:lockdiscovery/>")
}

func testDAVLocks(t *testing.T, c davCase) {
	// A lock on a file also blocks operations on its folder, unless the request has the token. 423 means
	// "Locked".
	fileToken := c.Lock(200, "d/b\nTimeout: Second-600", "exclusive")
	c.Propfind("d/b", "<lockdiscovery/>").Has("a &amp; b", "<d:lockroot><d:href>/dav/d/b<", strings.Trim(fileToken, "<>"))
	c.Lock(423, "d", "shared")
	c.Propfind("d", "<lockdiscovery/>").Has("<d:lockdiscovery/>")
	c.Lock(400, "d\nDepth: 1", "shared")
	c.Do(423, "DELETE d").Has("lock-token-submitted")
	c.Do(423, "MOVE d\nDestination: /dav/e")
	c.Do(423, "COPY a\nDestination: /dav/d")
	// A LOCK without a body refreshes a lock, so it needs a token. An infinite timeout is reduced to an hour.
	c.Do(412, "LOCK a")
	c.Do(200, "LOCK d/b\nIf: (%s)\nDepth: 1\nTimeout: Infinite, Second-5", fileToken).Has("Second-3600")
	c.Do(409, "UNLOCK a\nLock-Token: %s", fileToken).Has("lock-token-matches-request-uri")
	c.Do(201, "MOVE d\nDestination: /dav/e\nIf: </dav/d/b> (%s)", fileToken)
	c.Do(204, "PUT e/b\n\nthe lock has not moved")

	// A lock on a folder covers its contents. With depth 0 it covers only the list of members.
	folderToken := c.Lock(200, "e", "exclusive")
	c.Do(423, "MOVE a\nDestination: /dav/e/a")
	c.Do(201, "MOVE a\nDestination: /dav/e/a\nIf: </dav/e/> (%s)", folderToken)
	c.Do(423, "PUT e/a\n\nlost").Has("<d:href>/dav/e/</d:href>")
	c.Do(207, "PROPFIND e\nDepth: 1").Has("<d:href>/dav/e/a</d:href>").Lacks("<d:lockdiscovery/>")
	c.Do(204, "UNLOCK e/a\nLock-Token: %s", folderToken)
	c.Lock(200, "e\nDepth: 0", "exclusive")
	c.Do(204, "PUT e/a\n\nno member comes or goes")
	c.Do(423, "MKCOL e/new")
	c.Do(423, "DELETE e/a")

	// Locking a missing name creates an empty file.
	emptyFileToken := c.Lock(201, "empty", "exclusive")
	c.Do(405, "MKCOL empty\nIf: (%s)", emptyFileToken)
	c.Do(204, "UNLOCK empty\nLock-Token: %s", emptyFileToken)
	c.WantContent("empty", "")
	c.Lock(409, "none/a", "exclusive")
	if fileToken == folderToken || folderToken == emptyFileToken {
		t.Error("two locks have one token")
	}
}

func testDAVConflictCopy(t *testing.T, c davCase) {
	token := c.Lock(200, "d/b", "exclusive")
	nodetest.StoreText(t, c.Client, c.Entry("d/b").ID, "", "*", "theirs")
	c.Do(204, "PUT d/b\nIf: (%s)\n\nmine", token)
	c.Do(204, "PUT d/b\nIf: (%s)\n\nmine again", token)
	c.WantContent("d/b", "mine again")
	hrefs := c.List("d")
	if len(hrefs) != 3 {
		t.Fatalf("got %q, want the folder, the file and one conflict copy", hrefs)
	}
	c.WantContent(hrefs[2], "theirs")
}

func testDAVQuota(t *testing.T, c davCase) {
	c.Propfind("", "<quota-available-bytes/>").Has("404 Not")
	nodetest.SetQuota(t, c.node, c.account, "10")
	c.Propfind("d", "<quota-used-bytes/><quota-available-bytes/>").Has("used-bytes>2<", "available-bytes>8<")
	c.Do(507, "PUT large\n\n123456789")
	c.Do(507, "PUT large\nTransfer-Encoding: chunked\n\n123456789")
	c.Do(201, "PUT fits\n\n12345678")
}

func testDAVOwnCloudProperties(t *testing.T, c davCase) {
	const sha1 = "SHA1:a9993e364706816aba3e25717850c26c9cd0d89d"
	before := c.Propfind("", "<getetag/>").Body
	// The root's ETag stays the same until something below it changes.
	c.Propfind("", "<getetag/>").Has(before)
	c.Do(204, "PUT d/b\nOC-Checksum: %s\n\nabc", sha1).Has("Oc-Fileid: " + c.Entry("d/b").ID)
	c.Propfind("", "<getetag/>").Lacks(before)

	const md5 = "MD5:900150983cd24fb0d6963f7d28e17f72"
	const permissions = "GDNVW" // ownCloud's letters for read, delete, rename, move and write
	resp := c.Propfind("/remote.php/dav/files/anybody/d/b", "<o:checksums/><o:id/><o:permissions/>")
	resp.Has(sha1+" "+md5, c.Entry("d/b").ID, permissions)

	c.Do(204, "PUT d/b\n\nother")
	c.Propfind("d/b", "<o:checksums/>").Lacks("SHA1")
}

func testDAVOwnCloudChunks(t *testing.T, c davCase) {
	const upload = "/remote.php/dav/uploads/anybody/17"
	nodetest.NewTeamFolder(t, c.Client)
	for _, to := range []string{"Team/joined", "joined"} {
		// Upload "abc" in chunks. A chunk may be repeated, but none may be skipped. Moving ".file" assembles
		// them.
		c.Do(201, "MKCOL %s", upload)
		c.Do(201, "PUT %s/0\nOC-Chunk-Offset: 0\n\na", upload)
		c.Do(201, "PUT %s/0\nOC-Chunk-Offset: 0\n\na", upload)
		c.Do(409, "PUT %s/2\nOC-Chunk-Offset: 2\n\nc", upload)
		c.Do(207, "PROPFIND %s\nDepth: 1", upload).Has("<d:getcontentlength>1<")
		c.Do(400, "MOVE %s/.file\nDestination: /dav/%s\nOC-Total-Length: 3", upload, to)
		c.Do(201, "PUT %s/001-002\n\nbc", upload)
		c.Do(404, "GET %s", to)
		c.Do(412, "MOVE %s/.file\nDestination: /dav/a\nIf: </dav/a> ([\"older\"])", upload)
		c.Do(201,
			"MOVE %s/.file\nDestination: /dav/%s\nOC-Total-Length: 3\nX-OC-Mtime: 86400\n"+
				"OC-Checksum: MD5:900150983cd24fb0d6963f7d28e17f72", upload, to)
		c.WantContent(to, "abc")
		c.Do(200, "HEAD %s", to).Has("02 Jan 1970", "MD5:9001")
	}
	// The user's own drive has a and d/b, of one byte each, and the three bytes of "joined".
	c.Propfind("", "<quota-used-bytes/>").Has("used-bytes>5<")
	c.Propfind("Team", "<quota-used-bytes/>").Has("used-bytes>3<")
}

func testDAVCredentials(t *testing.T, c davCase) {
	// withScope returns a client whose token is limited to the folder d, which it sees as its root.
	withScope := func(scope authz.Scope) nodetest.DAVClient {
		return nodetest.DAVClient{Client: nodetest.ScopedClient(t, c.node, c.account, scope, c.Entry("d").ID), T: t, Address: c.Address}
	}
	reader, adder := withScope(authz.Reading), withScope(authz.Adding)
	reader.WantListing("", "b")
	reader.Do(404, "GET a")
	reader.Propfind("", "<quota-used-bytes/>").Has("404 Not")
	reader.Do(403, "PUT b\n\nlost")
	reader.Lock(403, "b", "shared")
	adder.Do(403, "PROPFIND \nDepth: 1")
	// A token that may only add files cannot replace b, so its upload gets another name.
	adder.Do(201, "PUT b\nIf-None-Match: *\n\nbeside")
	c.WantListing("d", "d/b d/b%20(2)")
	c.Lock(200, "", "exclusive")
	withScope(authz.Editing).Do(423, "PUT b\n\nlost")

	c.Do(401, "GET a\nAuthorization: ").Has(`Basic realm="valise"`)
	mail := must.Value[api.AccountAdded](t)(c.node.Admin().AddAccount(t.Context(),
		api.AccountRequest{Address: "mail@example.org"}))
	mailClient := nodetest.DAVClient{
		Client:  &driveapi.Client{Site: c.Site, Token: mail.AppPassword},
		T:       t,
		Address: "mail@example.org",
	}
	mailClient.Do(401, "PROPFIND Attachments\nDepth: 1").Has("only for mail")
}

// A lock blocks other members until it expires or its holder loses write access.
func TestWebDAVInASharedFolder(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	ann, _ := nodetest.DAVUser(t, n, "ann")
	bob, _ := nodetest.DAVUser(t, n, "bob")
	eve, _ := nodetest.DAVUser(t, n, "eve")
	folder := nodetest.NewTeamFolder(t, ann.Client, "bob@example.org", "write", "eve@example.org", "read")
	ann.Do(201, "MKCOL own")
	ann.Do(201, "PUT own/plan\n\n1")
	ann.Do(201, "MOVE own\nDestination: /dav/Team/d")
	ann.WantListing("", "Attachments/ Team/")

	// Eve may only read, which ownCloud's permissions express as "G".
	eve.WantContent("Team/d/plan", "1")
	eve.Propfind("Team/d/plan", "<o:permissions/>").Has(">G<")
	eve.Lock(403, "Team/d/plan", "shared")
	eve.Proppatch(403, "Team/d", "<x:note/>")
	requests := []string{
		"PUT Team/d/plan\n\nlost", "MKCOL Team/e", "DELETE Team/d", "MOVE Team/d\nDestination: /dav/mine", "DELETE Team",
	}
	for _, request := range requests {
		eve.Do(403, "%s", request)
	}
	eve.Do(201, "COPY Team/d\nDestination: /dav/mine")
	eve.Do(403, "COPY mine/plan\nDestination: /dav/Team/d/plan")

	// Bob cannot use Ann's lock token.
	token := ann.Lock(200, "Team/d/plan\nTimeout: Second-60", "exclusive")
	bob.Do(423, "PUT Team/d/plan\nIf: (%s)\n\nlost", token).Has("ann@example.org")
	bob.Do(403, "UNLOCK Team/d/plan\nLock-Token: %s", token)
	bob.Do(412, "LOCK Team/d/plan\nIf: (%s)", token)
	bob.Do(201, "MOVE Team\nDestination: /dav/Ours")

	// The activity page lists the holder of a lock as having the file open.
	var activity api.Activities
	q := driveapi.Request{Method: http.MethodGet, Path: "activity", Query: url.Values{"id": {ann.Entry("Team/d/plan").ID}}}
	err := bob.Call(t.Context(), q, nil, &activity)
	if err != nil || !slices.Equal(activity.Entries[0].Open, []string{ann.Address}) {
		t.Errorf("the page shows %+v, %v", activity, err)
	}

	// Ann's lock expires.
	advance(61 * time.Second)
	ann.Do(412, "PUT Team/d/plan\nIf: (%s)\n\nlost", token)

	// Bob's lock ends when he is removed from the folder.
	bob.Lock(200, "Ours", "exclusive")
	ann.Do(423, "PUT Team/d/plan\n\nlost")
	nodetest.SetMember(t, ann.Client, folder.ID, bob.Address, "none")
	ann.Do(204, "PUT Team/d/plan\n\n2")
	bob.Do(404, "GET Ours/d/plan")
}
