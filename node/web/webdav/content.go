package webdav

import (
	"cmp"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/entitytag"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/web"
)

// This file implements GET and PUT. Headers that start with OC- or X-OC- are ownCloud's extensions. A resource is what
// a URL path resolves to, and may not exist. A CID is the hash of a file's content.

// cameraTypes has the formats of phones, which are missing on a system without a table of media types.
var cameraTypes = map[string]string{".heic": "image/heic", ".heif": "image/heif", ".mov": "video/quicktime", ".mp4": "video/mp4"}

// MediaType returns the media type for a file name.
func MediaType(name string) string {
	mediaType, _, _ := strings.Cut(mime.TypeByExtension(path.Ext(name)), ";") // the character set would be a guess
	return cmp.Or(mediaType, cameraTypes[strings.ToLower(path.Ext(name))], "application/octet-stream")
}

func (r *request) resourceWithProperties() (item resource, props drivetree.Properties, err error) {
	err = r.view(func(tx *folders.Tx, res resource) (err error) {
		item = res
		props, err = drivetree.PropertiesOf(tx, item.Resource)
		return err
	})
	return item, props, err
}

// get handles GET and HEAD.
func (r *request) get() error {
	item, props, err := r.resourceWithProperties()
	if err != nil {
		return err
	}

	h := r.w.Header()
	if item.Folder { // Office requests folders, and users open the URL in a browser
		h.Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(r.w, "This address is for WebDAV clients. In a browser, open /drive.")
		return nil
	}
	if err := r.checkResume(item); err != nil {
		return err
	}
	content, err := r.Folders.Version(r.ctx, r.caller, item.ID, item.Version)
	if err != nil {
		return err
	}
	defer content.Close()

	h.Set("Content-Type", MediaType(item.Name))
	h.Set("Content-Disposition", "attachment")
	h.Set("ETag", etagOfContent(item.CID))
	h.Set("Last-Modified", r.lastModified(item.Item))
	if props.ChecksumsOf == item.CID { // the stored checksums belong to this version
		h.Set("OC-Checksum", strings.Fields(props.Checksums)[0])
	}

	keys := r.givenKeys(item)
	noteRead := func(n int64) { r.given.noteRead(keys, item.CID, n, item.Size) }
	hasCopy := slices.Contains(entitytag.List(r.Header, "If-None-Match"), etagOfContent(item.CID))
	if r.Method == http.MethodGet && (hasCopy || item.Size == 0) { // nothing will be read
		noteRead(item.Size)
	}
	// A client-supplied modification time is not a reliable validator, so ServeContent does not get it.
	request := web.ForServeContent(r.Request, modificationTime(item.Item))
	http.ServeContent(r.w, request, "", time.Time{}, notingReader{content, noteRead})
	return nil
}

var errReadOnly = httpError(http.StatusForbidden, "you have read-only access to this folder")

// storeRequest checks that a file may be written at res, and returns the request for storing it.
func (r *request) storeRequest(tx *folders.Tx, res resource) (storeReq api.StoreRequest, err error) {
	if res.Folder {
		return storeReq, httpError(http.StatusMethodNotAllowed, "the resource is a folder")
	}
	folder, err := res.parent()
	// The empty condition allows any version to be replaced, because this package checks preconditions itself.
	storeReq = api.StoreRequest{In: folder.ID, Path: res.loc.name(), If: &api.Condition{}}
	if err != nil {
		return storeReq, err
	}
	if err := r.checkSpelling(res); err != nil {
		return storeReq, err
	}
	return storeReq, r.checkLocks(tx, res, locksFor(tx, res))
}

// A putGuard is the folders.Guard for storing one file. Package folders calls Before once before it reads the body, and
// then Before and After in the transaction that stores the file.
type putGuard struct {
	*request
	destLocation location
	size         int64 // as declared; negative if unknown
	modified     time.Time
	checksums    func() string // returns the checksums once the body is read; nil if not requested

	// previous is what Before found at the destination.
	previous     resource
	resumed      resource // the document that ResumeSave has brought back there, if any
	quotaChecked bool     // checked only once, because uploaded bytes then count as used
}

func (r *request) newPutGuard(to location, size int64) (*putGuard, error) {
	p := &putGuard{request: r, destLocation: to, size: size}
	text := r.Header.Get("X-OC-Mtime")
	if text == "" {
		return p, nil
	}
	var ok bool
	p.modified, ok = unixTime(text)
	if !ok {
		return nil, httpError(http.StatusBadRequest, "X-OC-Mtime must be a Unix time in seconds")
	}
	return p, nil
}

// put handles PUT.
func (r *request) put() error {
	if err := r.createParents(r.loc); err != nil {
		return err
	}
	guard, body, err := r.checkedBody()
	if err != nil {
		return err
	}
	return guard.respond(r.Folders.StoreGuarded(r.ctx, r.caller, guard, body))
}

// createParents creates the missing folders of a file's path, if one of Nextcloud's apps asks for that.
func (r *request) createParents(file location) error {
	if r.Header.Get("X-NC-WebDAV-Auto-Mkcol") != "1" || !r.caller.May(authz.Change, authz.Drive) {
		return nil
	}
	for levels := len(file.names) - 1; levels > 0; levels-- {
		err := r.Folders.Update(r.ctx, r.caller, func(tx *folders.Tx) error {
			folder, err := find(tx, file.up(levels))
			if err == nil && !folder.exists {
				_, err = r.createFolder(tx, folder)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkedBody returns the guard and the body of a PUT. Reading the body verifies its length and any declared checksums.
func (r *request) checkedBody() (guard *putGuard, body io.Reader, err error) {
	if r.Header.Get("Content-Range") != "" || r.Header.Get("OC-Chunked") != "" { // RFC 9110, 14.5
		return nil, nil, httpError(http.StatusBadRequest, "partial PUT requests are not supported")
	}
	if err := r.checkFileSize(); err != nil {
		return nil, nil, err
	}

	guard, err = r.newPutGuard(r.loc, r.declaredSize())
	if err != nil {
		return nil, nil, err
	}
	bodyDigest, err := httpdigest.OfBody(r.Header)
	if err != nil {
		return nil, nil, err
	}
	ownCloudChecksum, err := ownCloudSum(r.Header.Get("OC-Checksum"))
	if err != nil {
		return nil, nil, err
	}

	body = ownCloudChecksum.Check(bodyDigest.Check(&sizedReader{r.Body, guard.size}))
	if ownCloudChecksum != "" {
		body, guard.checksums = withChecksums(body)
	}
	return guard, body, nil
}

// declaredSize returns the declared size of the body. Finder sends its own header instead of Content-Length.
func (r *request) declaredSize() int64 {
	if size, err := strconv.ParseInt(r.Header.Get("X-Expected-Entity-Length"), 10, 64); err == nil && r.ContentLength <= 0 {
		return size
	}
	return r.ContentLength
}

// checkFileSize refuses a request that declares more than the maximum file size, for its body or for the whole file.
func (r *request) checkFileSize() error {
	if err := api.CheckFileSize(max(r.totalLength(), r.declaredSize())); err != nil {
		return httpError(http.StatusRequestEntityTooLarge, err.Error())
	}
	return nil
}

// isAddOnly reports whether the token can neither detect nor replace existing files.
func (p *putGuard) isAddOnly() bool { return p.caller.Scope == authz.Adding }

// Before checks the preconditions, the locks and the quota, and returns the file's destination.
func (p *putGuard) Before(tx *folders.Tx) (storeReq api.StoreRequest, err error) {
	if p.isAddOnly() {
		return api.StoreRequest{
			Path:       path.Join(p.destLocation.names...),
			Attributes: api.Attributes{Modified: p.modified},
		}, nil
	}

	p.previous, err = find(tx, p.destLocation)
	if err != nil {
		return storeReq, err
	}
	if err := cmp.Or(p.checkConditions(tx, p.previous), p.checkSeenBySync(tx, p.previous)); err != nil {
		return storeReq, err
	}
	storeReq, err = p.storeRequest(tx, p.previous)
	if err != nil {
		return storeReq, err
	}
	if !p.quotaChecked {
		if err := p.checkQuota(tx); err != nil {
			return storeReq, err
		}
		p.quotaChecked = true
	}

	storeReq.Modified = p.modified
	storeReq.Executable = p.previous.Executable
	return storeReq, nil
}

func (p *putGuard) checkQuota(tx *folders.Tx) error {
	folder, _ := p.previous.parent()
	return checkFreeSpace(tx, cmp.Or(p.previous.Resource.Drive, folder.Resource.Drive), p.size)
}

func checkFreeSpace(tx *folders.Tx, drive authz.AccountID, size int64) error {
	stored, quota, err := tx.Space(drive)
	if err == nil && quota > 0 && size > max(quota-stored, 0) {
		err = httpError(http.StatusInsufficientStorage,
			"the file exceeds the remaining quota; files in the trash count too")
	}
	return err
}

// After stores the file's modification time and checksums, and preserves the replaced version if necessary.
func (p *putGuard) After(tx *folders.Tx, file folders.Item) error {
	isUnchanged := p.previous.CID == file.CID || p.resumed.CID == file.CID
	if !p.modified.IsZero() || isUnchanged { // identical content adds no version, so set the time explicitly
		err := tx.SetAttributes(file, api.Attributes{Modified: cmp.Or(p.modified, tx.Now), Executable: file.Executable})
		if err != nil {
			return err
		}
	}

	if p.checksums != nil {
		if err := storeChecksums(tx, file, p.checksums()); err != nil {
			return err
		}
	}

	if p.isAddOnly() || p.resumed.exists {
		return nil
	}
	return p.keepReplaced(tx, p.previous, file)
}

// Stored implements PutGuard.
func (p *putGuard) Stored(file api.DriveEntry) {
	if !p.quotaChecked { // an add-only token, or a repeated request
		return
	}
	p.noteSaved(p.previous, file.ID, given{cid: file.CID})
}

func (p *putGuard) respond(e api.DriveEntry, err error) error {
	if err != nil {
		return err
	}
	p.Stored(e)
	h := p.w.Header()
	h.Set("ETag", etagOfContent(e.CID))
	h.Set("OC-ETag", etagOfContent(e.CID))
	h.Set("OC-FileId", e.ID)
	if !p.modified.IsZero() {
		h.Set("X-OC-Mtime", "accepted")
	}
	return p.writeStatus(statusFor(p.previous), nil)
}

// statusFor returns the success status of a request that created or replaced a resource.
func statusFor(previous resource) int {
	if previous.exists {
		return http.StatusNoContent
	}
	return http.StatusCreated
}

// writeStatus sends a response without a body if err is nil. Otherwise it returns err.
func (r *request) writeStatus(status int, err error) error {
	if err == nil {
		r.w.WriteHeader(status)
	}
	return err
}

// A sizedReader fails unless the body has exactly the expected length. A negative length disables the check.
type sizedReader struct {
	body io.Reader
	left int64
}

var errSize = httpError(http.StatusBadRequest, "the upload is incomplete, and nothing was stored")

// Read implements io.Reader.
func (s *sizedReader) Read(p []byte) (int, error) {
	n, err := s.body.Read(p)
	if s.left >= 0 {
		s.left -= int64(n)
		tooLong := s.left < 0
		tooShort := s.left > 0 && err == io.EOF
		if tooLong || tooShort {
			return 0, errSize
		}
	}
	if err != nil && err != io.EOF {
		err = fmt.Errorf("%w: %v", errSize, err)
	}
	return n, err
}
