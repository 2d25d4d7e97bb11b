// Package driveapi is a client for the drive's HTTP API. A [Client] makes single requests and resolves paths as users
// type them. A [Copier] uploads and downloads many files concurrently. Files and folders are addressed by ID. Each
// version of a file has a number and a CID, the hash that identifies its content.
//
// # Uploads
//
// An upload names the version that it replaces, or states that the file is new, so it never overwrites someone else's
// change. A file of at least 256 KiB, or with the same size as its target, is first split into chunks (plan.go). Only
// the chunks that the drive lacks are sent, and nothing if the target is identical. The last bytes are withheld if the
// file's size or modification time has changed since it was opened. Uploads of at least 8 MiB are resumable, and their
// IDs are kept in marker files (resume.go).
//
// # Downloads
//
// A download is written to .valise-HASH.part next to its target, and renamed when it is complete. For files of at least
// 8 MiB, the partial file is kept until a later run resumes it. The fractional second of a downloaded file's
// modification time is derived from its CID, and a file with that time and size is not downloaded again.
//
// # Small files
//
// Files under 256 KiB share the requests that upload, download or compare them; see [Batcher].
//
// # Listings
//
// [Client.ListAll] resolves many paths, and lists many folders or whole trees, in a few requests.
//
// # Failures
//
// Network errors and 5xx responses are retried until a minute has passed without progress. A response that cannot be
// decompressed is not retried. One file's failure does not abort the others. While a folder is being copied to a new name,
// a marker in the cache directory records that. Without it, a second run would find that the target exists, and copy the
// folder into it.
package driveapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/format/entitytag"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/node/api"
)

// A Client sends requests to one node, authenticated with a device's token.
type Client struct {
	Site  string // base URL, such as https://valise.example.org
	Token string
	HTTP  *http.Client // must have no timeout, because transfers can be long
	At    time.Time    // if set, lookups see the drive as of this time

	Agent   string // the User-Agent header; optional
	Fresh   bool   // listings and changes include everything committed on any node
	Account string // if set, a token of another account yields ErrLoggedOut

	Outsiders bool // listings and searches mark what outsiders can reach

	Compression *Compression // optional
	batcher     *Batcher     // optional
}

// ErrLoggedOut means that the token was revoked or has expired.
var ErrLoggedOut = errors.New("this device is no longer logged in")

const maxResponseSize = 64 << 20 // of a JSON response, in bytes

// A Request is an API request. All fields except Method and Path are optional.
type Request struct {
	Method, Path string // Path is escaped, and relative to /api/v1/
	Query        url.Values
	Header       map[string]string
	Body         io.Reader
	Size         int64 // length of Body, or 0 if unknown

	sendsContent, receivesContent bool // of files, which may be compressed
}

// Send sends a request and returns the response if its status is 2xx. Status 401 yields ErrLoggedOut, and any other an
// *api.Problem, unless the response is not from Valise.
func (c *Client) Send(ctx context.Context, request Request) (*http.Response, error) {
	address := strings.TrimSuffix(c.Site, "/") + "/api/v1/" + request.Path
	if len(request.Query) > 0 {
		address += "?" + request.Query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, request.Method, address, request.Body)
	if err != nil {
		return nil, err
	}
	if request.Size > 0 {
		req.ContentLength = request.Size
	}
	for name, value := range request.Header {
		req.Header.Set(name, value)
	}
	if req.Header.Get("Range") != "" { // a proxy could otherwise return a range of the compressed file
		req.Header.Set("Accept-Encoding", "identity")
	}
	req.Header.Set("Authorization", "Bearer "+c.Token)
	if c.Agent != "" {
		req.Header.Set("User-Agent", c.Agent)
		req.Header.Set(api.ReleaseHeader, release.Version)
	}
	if c.Account != "" {
		req.Header.Set("Valise-Account", c.Account)
	}

	resp, err := c.doCompressed(req, request)
	if err != nil {
		return resp, c.describeTransportError(ctx, err)
	}
	if isFromOldServer(resp) {
		resp.Body.Close()
		return nil, ErrServerTooOld
	}
	c.decode(resp, request)
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, responseError(resp)
	}
	return resp, nil
}

// Call sends body as JSON unless it is nil, and decodes the JSON response into result.
func (c *Client) Call(ctx context.Context, request Request, body, result any) error {
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		request.Body = bytes.NewReader(text)
		request.Header = map[string]string{"Content-Type": "application/json"}
	}

	resp, err := c.Send(ctx, request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return decodeResult(resp, result)
}

// Status returns the HTTP status of an error response, or 0 for any other error.
func Status(err error) int {
	if p, ok := errors.AsType[*api.Problem](err); ok {
		return p.Status
	}
	return 0
}

// isClientError reports whether err is a response with a 4xx status.
func isClientError(err error) bool { return Status(err)/100 == 4 }

// IsGone reports whether err means that an entry does not exist or is not visible to this account.
func IsGone(err error) bool {
	return Status(err) == http.StatusNotFound || Status(err) == http.StatusGone
}

func drivePath(id string) string {
	if id == "" {
		return "drive"
	}
	return "drive/" + url.PathEscape(id)
}

// Lookup returns the entry at path, relative to folder, with one page of its children. after is the paging cursor, or
// "" for the first page.
func (c *Client) Lookup(ctx context.Context, folder, path, after string) (api.Listing, error) {
	return c.lookup(ctx, folder, url.Values{"path": {path}, "after": {after}})
}

// Stat returns the entry at path, relative to folder.
func (c *Client) Stat(ctx context.Context, folder, path string) (api.DriveEntry, error) {
	found, err := c.lookup(ctx, folder, url.Values{"path": {path}, "limit": {"1"}})
	return found.Entry, err
}

func (c *Client) lookup(ctx context.Context, folder string, q url.Values) (result api.Listing, err error) {
	q.Set("at", formatTime(c.At))
	if c.Outsiders {
		q.Set("outsiders", "1")
	}
	if c.Fresh {
		q.Set("fresh", "1")
	}
	dropEmptyValues(q)
	err = c.Call(ctx, Request{Method: http.MethodGet, Path: drivePath(folder), Query: q}, nil, &result)
	return result, err
}

func dropEmptyValues(q url.Values) {
	maps.DeleteFunc(q, func(_ string, values []string) bool { return values[0] == "" })
}

// BatchUpdate applies the steps atomically.
func (c *Client) BatchUpdate(ctx context.Context, steps ...api.DriveStep) (result api.BatchResult, err error) {
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: "drive"}, map[string]any{"steps": steps}, &result)
	return result, err
}

// KeepBoth can be passed to Store in place of the CID of the version to replace. The upload then never replaces a file:
// if the name is taken, the server picks the next free one.
const KeepBoth = "beside"

// Store uploads content as a file in folder. size is 0 if unknown. baseCID is the version to replace, "" for a new
// file, or KeepBoth.
func (c *Client) Store(
	ctx context.Context, folder, name, baseCID string, content io.Reader, size int64,
) (result api.DriveEntry, err error) {
	request := storeRequest(folder, name, baseCID)
	request.Body = content
	request.Size = size
	err = c.Call(ctx, request, nil, &result)
	return result, err
}

func storeRequest(folder, name, baseCID string) Request {
	q := url.Values{"path": {name}}
	if baseCID == KeepBoth {
		q.Set("beside", "1")
	}
	return Request{Method: http.MethodPut, Path: drivePath(folder), Query: q, Header: preconditionFor(baseCID)}
}

// preconditionFor returns headers that make an upload succeed only if baseCID is the newest version or, for "", if the
// file does not exist.
func preconditionFor(baseCID string) map[string]string {
	if baseCID == KeepBoth {
		return map[string]string{}
	}
	if baseCID != "" {
		return map[string]string{"If-Match": `"` + baseCID + `"`}
	}
	return map[string]string{"If-None-Match": "*"}
}

// Open reads a file starting at offset. Version 0 is the newest. If cid is set, the version must have that CID.
func (c *Client) Open(ctx context.Context, file string, version uint32, offset int64, cid string) (io.ReadCloser, error) {
	body, _, err := c.openRange(ctx, api.DriveEntry{ID: file, Version: version, CID: cid}, offset, 0)
	return body, err
}

// OpenPart reads the bytes [from, end) of a version, and returns the version's CID.
func (c *Client) OpenPart(
	ctx context.Context, file string, version uint32, from, end int64,
) (body io.ReadCloser, cid string, err error) {
	header := map[string]string{"Range": fmt.Sprintf("bytes=%d-%d", from, end-1)}
	resp, err := c.get(ctx, versionPath(file, version), header, from)
	if err != nil {
		return nil, "", err
	}
	cid = entitytag.Value(resp.Header.Get("ETag"))
	if cid == "" {
		resp.Body.Close()
		return nil, "", errors.New("a proxy has removed the ETag of the response, so its version cannot be verified")
	}
	return resp.Body, cid, nil
}

// get requests a file's content. The body starts at offset, even if a proxy has ignored the Range header.
func (c *Client) get(ctx context.Context, path string, header map[string]string, offset int64) (*http.Response, error) {
	resp, err := c.Send(ctx, Request{Method: http.MethodGet, Path: path, Header: header, receivesContent: true})
	if err == nil && resp.StatusCode != http.StatusPartialContent {
		if resp.Header.Get("Content-Disposition") == "" { // a login page must not become a file's content
			resp.Body.Close()
			return nil, connection.Foreign(resp)
		}
		if _, err = io.CopyN(io.Discard, resp.Body, offset); err != nil {
			resp.Body.Close()
		}
	}
	return resp, err
}

// openRange is like Open for a caller that stops reading at end, and also requests the digest of that range. If end is
// 0, it reads to the end of the file and requests no digest.
func (c *Client) openRange(
	ctx context.Context, e api.DriveEntry, offset, end int64,
) (io.ReadCloser, httpdigest.Sum, error) {
	path := "files/" + url.PathEscape(e.ID)
	if e.Version > 0 {
		path = versionPath(e.ID, e.Version)
	}

	header := map[string]string{}
	if end > 0 {
		header["Range"] = fmt.Sprintf("bytes=%d-%d", offset, end-1)
		header["Want-Content-Digest"] = "sha-256=1"
	} else if offset > 0 {
		header["Range"] = fmt.Sprintf("bytes=%d-", offset)
	}
	if e.CID != "" {
		header["If-Match"] = `"` + e.CID + `"`
	}

	resp, err := c.get(ctx, path, header, offset)
	if err != nil {
		return nil, "", err
	}

	// If the Range header was ignored, the digest is that of the whole file and cannot verify a part.
	wantWholeFile := offset == 0 && end == e.Size
	if resp.StatusCode != http.StatusPartialContent && !wantWholeFile {
		return resp.Body, "", nil
	}
	sum, err := httpdigest.OfBody(resp.Header)
	if err != nil {
		return nil, "", errors.Join(err, resp.Body.Close())
	}
	return resp.Body, sum, nil
}

// Changes returns the changes after the cursor since. If there are none, it long-polls for up to wait.
func (c *Client) Changes(
	ctx context.Context, since string, wait time.Duration,
) (result api.DriveChanges, err error) {
	return c.changes(ctx, since, wait, url.Values{})
}

// Extras selects what ChangesWith returns beside the changes. The wait also ends when any of it has changed.
type Extras struct {
	Content      bool // that of small files, and the account's running uploads
	KnownUploads []api.RunningUpload
	Locks        *uint64 // as in api.ChangesRequest
}

// ChangesWith is like Changes, with extras.
func (c *Client) ChangesWith(ctx context.Context, since string, wait time.Duration, extras Extras) (api.DriveChanges, error) {
	q := url.Values{}
	if extras.Content {
		q = url.Values{"uploads": {api.UploadIDs(extras.KnownUploads)}, "content": {"1"}}
	}
	if extras.Locks != nil {
		q.Set("locks", strconv.FormatUint(*extras.Locks, 10))
	}
	return c.changes(ctx, since, wait, q)
}

func (c *Client) changes(
	ctx context.Context, since string, wait time.Duration, q url.Values,
) (result api.DriveChanges, err error) {
	if since != "" {
		q.Set("since", since)
	}
	if c.Fresh {
		q.Set("fresh", "1")
	}
	if wait > 0 {
		q.Set("wait", strconv.Itoa(int(wait/time.Second)))
	}
	err = c.Call(ctx, Request{Method: http.MethodGet, Path: "changes", Query: q}, nil, &result)
	return result, err
}

// History yields the retained changes since a time, and possibly some earlier ones, oldest first. It ends early if
// the server is restored meanwhile.
func (c *Client) History(ctx context.Context, from time.Time) iter.Seq2[api.DriveChange, error] {
	return func(yield func(api.DriveChange, error) bool) {
		q := url.Values{"from": {formatTime(from)}}
		if c.Fresh {
			q.Set("fresh", "1")
		}
		for more := true; more; {
			var page api.DriveChanges
			err := c.Call(ctx, Request{Method: http.MethodGet, Path: "changes", Query: q}, nil, &page)
			if err != nil {
				yield(api.DriveChange{}, err)
				return
			}
			for _, change := range page.Changes {
				if !yield(change, nil) {
					return
				}
			}
			q.Set("since", page.Cursor)
			more = page.More
		}
	}
}

// Search returns the entries that match the words and filters in r.
func (c *Client) Search(ctx context.Context, r api.SearchRequest) (result api.SearchResult, err error) {
	q := url.Values{
		"q":      {r.Words},
		"kind":   {r.Kind},
		"with":   {r.With},
		"person": {r.Person},
		"since":  {formatTime(r.Since)},
		"until":  {formatTime(r.Until)},
	}
	dropEmptyValues(q)
	if r.Limit != 0 {
		q.Set("limit", strconv.Itoa(r.Limit))
	}
	if c.Outsiders {
		q.Set("outsiders", "1")
	}
	if r.Shared {
		q.Set("shared", "1")
	}
	if r.Unread {
		q.Set("unread", "1")
	}
	if r.Content {
		q.Set("content", "1")
	}
	err = c.Call(ctx, Request{Method: http.MethodGet, Path: "search", Query: q}, nil, &result)
	return result, err
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// Versions lists a file's versions, newest first.
func (c *Client) Versions(ctx context.Context, file string) (result api.FileVersions, err error) {
	request := Request{Method: http.MethodGet, Path: "files/" + url.PathEscape(file) + "/versions"}
	err = c.Call(ctx, request, nil, &result)
	return result, err
}

// Restore makes an older version the newest.
func (c *Client) Restore(ctx context.Context, file string, version uint32) (result api.DriveEntry, err error) {
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: versionPath(file, version) + "/newest"}, nil, &result)
	return result, err
}

// NameVersion names a version, which protects it from pruning.
func (c *Client) NameVersion(ctx context.Context, file string, version uint32, name string) error {
	var result struct{}
	return c.Call(ctx, Request{Method: http.MethodPatch, Path: versionPath(file, version)},
		map[string]string{"name": name}, &result)
}

// DeleteVersion permanently deletes an older version.
func (c *Client) DeleteVersion(ctx context.Context, file string, version uint32) error {
	var result struct{}
	return c.Call(ctx, Request{Method: http.MethodDelete, Path: versionPath(file, version)}, nil, &result)
}

func versionPath(file string, version uint32) string {
	return fmt.Sprintf("files/%s/versions/%d", url.PathEscape(file), version)
}

// Rewind restores a folder to its state at the given time.
func (c *Client) Rewind(ctx context.Context, folder string, at time.Time) (result api.RewindResult, err error) {
	body := map[string]string{"at": at.UTC().Format(time.RFC3339)}
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: drivePath(folder) + "/rewind"}, body, &result)
	return result, err
}

// Purge permanently deletes an entry in the trash, or the whole trash if id is api.DriveTrash.
func (c *Client) Purge(ctx context.Context, id string) error {
	var result struct{}
	return c.Call(ctx, Request{Method: http.MethodDelete, Path: drivePath(id)}, nil, &result)
}

// Shared lists the account's shared folders.
func (c *Client) Shared(ctx context.Context) (result api.MyShared, err error) {
	err = c.Call(ctx, Request{Method: http.MethodGet, Path: "shared"}, nil, &result)
	return result, err
}

// Copy copies a file or folder on the server.
func (c *Client) Copy(ctx context.Context, id string, r api.CopyRequest) (result api.BatchResult, err error) {
	err = c.Call(ctx, Request{Method: http.MethodPost, Path: drivePath(id) + "/copy"}, r, &result)
	return result, err
}

// Sent returns up to limit links that the account has sent, newest first. If to is set, it returns only those for that
// address.
func (c *Client) Sent(ctx context.Context, to string, limit int) ([]api.LinkStatus, error) {
	links, q := []api.LinkStatus{}, url.Values{"all": {"1"}, "to": {to}}
	for more := true; more && len(links) < limit; {
		var page api.LinksResponse
		if err := c.Call(ctx, Request{Method: http.MethodGet, Path: "links", Query: q}, nil, &page); err != nil {
			return nil, err
		}
		for _, link := range page.Links {
			if link.Writer == "" { // only an incoming message has one
				links = append(links, link)
			}
		}
		more = page.More
		q.Set("before", page.Next)
	}
	return links[:min(limit, len(links))], nil
}

// A LinkVersion is the version that a link is to serve. The zero value is the newest, and keeps a live link live.
type LinkVersion struct {
	Live   bool // follow later changes
	Pinned bool // do not
	Number int  // keep this one
}

// UpdateMessage gives the message that has a link another version of a file. If cid is set, the newest version must have it.
func (c *Client) UpdateMessage(ctx context.Context, file, link, cid string, v LinkVersion) (done api.PutDone, err error) {
	r := Request{Method: http.MethodPost, Path: "files/" + url.PathEscape(file) + "/links/" + url.PathEscape(link) + "/newest", Query: url.Values{}}
	if v.Live {
		r.Query.Set("live", "1")
	}
	if v.Pinned {
		r.Query.Set("pinned", "1")
	}
	if v.Number != 0 {
		r.Query.Set("version", strconv.Itoa(v.Number))
	}
	if cid != "" {
		r.Header = map[string]string{"If-Match": `"` + cid + `"`}
	}
	err = c.Call(ctx, r, nil, &done)
	return done, err
}
