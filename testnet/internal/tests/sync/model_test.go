//go:build long || external

package sync

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
)

// A saveLog is the model for the randomised tests, in which workers change one folder concurrently while faults are
// injected. Every save has unique content. The log records each one, and whether a worker that had read it has since
// deleted or replaced it. Any other content that disappears was lost by the sync.
type saveLog struct {
	mu         sync.Mutex
	saved      map[string]bool
	discarded  map[string]bool
	operations int

	// With filesOnly, workers do not change folders, and all saves have different sizes. Nextcloud's client takes files
	// of one size that were saved in the same second to be equal.
	filesOnly bool
	padding   atomic.Int64

	nests bool // the worker with a team shares and restricts subfolders
}

// record counts an operation, with the content that it saved ("" for none) and the contents that it discarded.
func (s *saveLog) record(saved string, discarded ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.operations++
	if saved != "" {
		s.saved[saved] = true
	}
	for _, content := range discarded {
		s.discarded[content] = true
	}
}

// A worker performs random operations in a client's folder, through the API or over WebDAV. It uses few names, to cause
// many conflicts.
type worker struct {
	*rand.Rand
	*syncClient
	saves         *saveLog
	hasSmallDisk  bool // the client's disk can be filled
	diskFull      bool
	roams         bool     // the client changes networks
	team          *team    // if set, the worker changes its own access and the quota
	nested        []string // the subfolders that it has shared
	davOperations int      // number of successful WebDAV operations
}

func (w *worker) randomName() string { return string(rune('a' + w.IntN(5))) }

func (w *worker) randomContent() string {
	content := fmt.Sprintf("<%016x>", w.Uint64())
	if w.saves.filesOnly {
		content += strings.Repeat(" ", int(w.saves.padding.Add(1)))
	}
	return content
}

// The values of randomPath's argument.
const (
	preferExisting = true
	anyName        = false
)

// randomPath returns a path in an existing folder. If existing is set, it prefers existing entries.
func (w *worker) randomPath(existing bool) string {
	current := w.dir
	for {
		name := w.randomName()
		if entries, _ := os.ReadDir(current); existing && len(entries) > 0 {
			chosen := entries[w.IntN(len(entries))].Name()
			if !strings.HasPrefix(chosen, ".") { // never touch the client's own files
				name = chosen
			}
		}
		current = filepath.Join(current, name)

		// Usually descend into a folder.
		info, err := os.Stat(current)
		if err != nil || !info.IsDir() || !w.saves.filesOnly && w.IntN(6) == 0 {
			return current
		}
	}
}

// tryRename calls renameat2(2) and reports whether it succeeded.
func tryRename(from, to string, flags uint) bool {
	return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, flags) == nil
}

// localOperation makes one random change in the client's folder. It deletes or replaces an entry by atomically moving
// it out of the folder, so that it knows exactly which content it has discarded.
func (w *worker) localOperation() {
	outside := filepath.Join(w.dir, "../outside/entry")
	_ = os.Mkdir(filepath.Dir(outside), 0o700) // it may exist
	defer os.RemoveAll(outside)
	content := w.randomContent()

	// If the chosen deletion, move or mkdir fails, the next kind of operation is tried.
	choice := w.IntN(20)
	if choice < 2 && tryRename(w.randomPath(preferExisting), outside, 0) {
		w.saves.record("", removeAndCollect(outside, outside+"-")...)
		return
	}
	if choice < 7 && tryRename(w.randomPath(preferExisting), w.randomPath(anyName), unix.RENAME_NOREPLACE) {
		w.saves.record("")
		return
	}
	if choice < 9 && !w.saves.filesOnly && os.Mkdir(w.randomPath(anyName), 0o700) == nil {
		w.saves.record("")
		return
	}

	if w.diskFull {
		return
	}
	switch {
	case choice == 9 && !w.saves.filesOnly:
		w.saveAndUndo(outside, content)
	case choice < 13:
		w.saveAtomically(outside, content)
	case choice < 16:
		w.overwriteInPlace(w.randomPath(preferExisting), content)
	default:
		w.overwriteInPlace(w.randomPath(anyName), content)
	}
}

// saveAtomically writes content to tempPath with a random modification time, and renames it to a random path. An entry
// that is already there is swapped out and discarded.
func (w *worker) saveAtomically(tempPath, content string) {
	modTime := time.Unix(w.Int64N(4e9), 1+w.Int64N(1e8))
	target := w.randomPath(anyName)
	must.OK(w.t, os.WriteFile(tempPath, []byte(content), 0o600))
	must.OK(w.t, os.Chtimes(tempPath, modTime, modTime))
	if tryRename(tempPath, target, unix.RENAME_NOREPLACE) || tryRename(tempPath, target, unix.RENAME_EXCHANGE) {
		w.saves.record(content, removeAndCollect(tempPath, tempPath+"-")...)
	}
}

// saveAndUndo replaces an entry, and puts it back after a random pause. The pause waits for nothing: it spreads the undo
// over all stages of the upload, and the result must be correct for each.
func (w *worker) saveAndUndo(tempPath, content string) {
	target := w.randomPath(preferExisting)
	must.OK(w.t, os.WriteFile(tempPath, []byte(content), 0o600))
	if tryRename(tempPath, target, unix.RENAME_EXCHANGE) {
		time.Sleep(time.Duration(w.IntN(40)) * time.Millisecond)
		tryRename(tempPath, target, unix.RENAME_EXCHANGE)
		w.saves.record(content, removeAndCollect(tempPath, tempPath+"-")...)
	}
}

// overwriteInPlace writes content to a file in two halves, sometimes with a pause between them.
func (w *worker) overwriteInPlace(name, content string) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	oldContent, err := io.ReadAll(f)
	if err != nil { // a mount that cannot reach the node
		f.Close()
		return
	}

	content += strings.Repeat(" ", max(0, len(oldContent)-len(content)))
	half := len(content) / 2
	_, firstErr := f.WriteAt([]byte(content[:half]), 0)
	if w.IntN(30) == 0 {
		time.Sleep(40 * time.Millisecond)
	}
	_, secondErr := f.WriteAt([]byte(content[half:]), int64(half))
	closeErr := f.Close()
	must.OK(w.t, errors.Join(firstErr, secondErr, closeErr))
	w.saves.record(content, string(oldContent))
}

// removeAndCollect removes a file or folder, and returns the contents of the removed files. The client may still have
// the folder open and rename entries in it, so each entry is moved aside first.
func removeAndCollect(name, aside string) (contents []string) {
	if os.Rename(name, aside) != nil {
		return nil
	}
	content, err := os.ReadFile(aside)
	for try := 0; errors.Is(err, syscall.EIO) && try < 20; try++ { // a mount whose requests are being dropped
		content, err = os.ReadFile(aside)
	}
	if err == nil {
		contents = []string{string(content)}
	}

	for errors.Is(os.Remove(aside), syscall.ENOTEMPTY) {
		entries, _ := os.ReadDir(aside)
		for _, e := range entries {
			contents = append(contents, removeAndCollect(filepath.Join(aside, e.Name()), aside+"-")...)
		}
	}
	return contents
}

// randomEntry returns a random file or folder in the drive, possibly the synced folder itself.
func (w *worker) randomEntry() api.DriveEntry {
	entry := w.folder
	for entry.Folder && w.IntN(4) > 0 {
		found, _ := w.drive.Lookup(w.t.Context(), entry.ID, "", "")
		if len(found.Entries) == 0 {
			break
		}
		entry = found.Entries[w.IntN(len(found.Entries))]
	}
	return entry
}

// contents returns the content of a file, or of all files below a folder.
func (w *worker) contents(e api.DriveEntry) (texts []string) {
	if !e.Folder {
		var content strings.Builder
		must.OK(w.t, w.drive.Get(w.t.Context(), e, &content))
		return []string{content.String()}
	}
	for inner, err := range w.drive.List(w.t.Context(), e.ID) {
		if w.expects(driveapi.Status(err)) { // the folder is being shared, and then cannot be deleted either
			break
		}
		must.OK(w.t, err)
		texts = append(texts, w.contents(inner)...)
	}
	return texts
}

// apiOperation deletes, moves, creates or overwrites a random entry through the HTTP API. The preconditions If and
// Since ensure that it discards only content that it has read. A 4xx response means that the operation was rejected,
// which is expected.
func (w *worker) apiOperation() {
	ctx := w.t.Context()
	changes, err := w.drive.Changes(ctx, "", 0)
	must.OK(w.t, err)

	var content string
	var oldContent []string
	entry, choice := w.randomEntry(), w.IntN(10)
	isFixed := entry.ID == w.folder.ID || entry.Folder && w.saves.filesOnly
	switch {
	case choice == 0 && !isFixed:
		oldContent = w.contents(entry)
		_, err = w.drive.BatchUpdate(ctx, api.DriveStep{Delete: entry.ID, If: entry.CID, Since: changes.Cursor})
	case choice < 5 && !isFixed:
		_, err = w.drive.BatchUpdate(ctx, api.DriveStep{Move: entry.ID, In: w.randomEntry().ID, Name: w.randomName()})
	case entry.Folder:
		content = w.randomContent()
		_, err = w.drive.Store(ctx, entry.ID, w.randomName(), "", strings.NewReader(content), 0)
	default:
		content, oldContent = w.randomContent(), w.contents(entry)
		_, err = w.drive.Store(ctx, entry.ID, "", entry.CID, strings.NewReader(content), 0)
	}

	if err == nil {
		w.saves.record(content, oldContent...)
	} else if status := driveapi.Status(err); status/100 != 4 && !w.expects(status) {
		w.t.Error(err)
	}
}

// expects reports whether a server error is part of the workload.
func (w *worker) expects(status int) bool {
	return status == http.StatusInsufficientStorage || w.saves.nests && status == http.StatusServiceUnavailable
}

// randomDAVPath returns a path with one to three components below the synced folder.
func (w *worker) randomDAVPath() string {
	names := []string{w.randomName(), w.randomName(), w.randomName()}
	depth := 1 + w.IntN(3)
	return w.folder.Name + "/" + path.Join(names[:depth]...)
}

// davRequest sends a WebDAV request, and returns the response and its body. header holds pairs of name and value.
func (w *worker) davRequest(method, relPath, body string, header ...string) (*http.Response, string) {
	r, err := http.NewRequestWithContext(w.t.Context(), method, w.drive.Site+"/dav/"+relPath, strings.NewReader(body))
	must.OK(w.t, err)
	r.SetBasicAuth("you@example.org", w.drive.Token)
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}

	resp, err := w.drive.HTTP.Do(r)
	must.OK(w.t, err)
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	must.OK(w.t, err)
	if resp.StatusCode >= 500 && !w.expects(resp.StatusCode) {
		w.t.Errorf("%s %s: %s", method, relPath, resp.Status)
	}
	return resp, string(got)
}

// davOperation makes one random change over WebDAV. Preconditions ensure that it discards only content that it has
// read.
func (w *worker) davOperation() {
	relPath := w.randomDAVPath()
	content := w.randomContent()
	found, oldContent := w.davRequest(http.MethodGet, relPath, "")
	isMissing := found.StatusCode == http.StatusNotFound
	isFile := found.StatusCode == http.StatusOK && strings.HasPrefix(oldContent, "<")
	etag := found.Header.Get("ETag")

	// A case clears content if it saves nothing, and a move also clears oldContent because it discards nothing.
	var resp *http.Response
	choice := w.IntN(8)
	switch {
	case w.saves.filesOnly && !isMissing && !isFile:
		return
	case isMissing && choice < 2 && !w.saves.filesOnly:
		content = ""
		resp, _ = w.davRequest("MKCOL", relPath, "")
	case isMissing:
		resp, _ = w.davRequest(http.MethodPut, relPath, content, "If-None-Match", "*")
	case !isFile || choice < 3:
		content, oldContent = "", ""
		resp, _ = w.davRequest("MOVE", relPath, "", "Destination", "/dav/"+w.randomDAVPath(), "Overwrite", "F")
	case choice == 3:
		content = ""
		resp, _ = w.davRequest(http.MethodDelete, relPath, "", "If-Match", etag)
	default:
		resp, _ = w.davRequest(http.MethodPut, relPath, content, "If-Match", etag)
	}

	if resp.StatusCode/100 == 2 {
		w.saves.record(content, oldContent)
		w.davOperations++
	}
}

// injectRandomFault crashes the client, makes its network unreliable or fills its disk. More often, it ends all faults.
func (w *worker) injectRandomFault() {
	choice := w.IntN(8)
	switch {
	case choice == 0:
		w.stop(os.Kill)
		w.start()
	case choice == 1:
		w.Intercept(dropRandomly)
	case choice == 2 && w.hasSmallDisk:
		err := os.WriteFile(w.fillerPath(), make([]byte, smallDiskSize), 0o600)
		w.diskFull = errors.Is(err, syscall.ENOSPC)
	case choice == 3 && w.roams:
		w.Intercept(answerRandomly)
	default:
		w.endFaults()
	}
}

// changeCircumstances sometimes changes the client's address, its access or the quota.
func (w *worker) changeCircumstances() {
	switch choice := w.IntN(900); {
	case choice == 0 && w.roams:
		w.ChangeAddress()
	case choice < 12 && w.team != nil:
		w.team.letBob("read")
	case choice < 18 && w.team != nil:
		w.team.setQuota("1B")
	case choice < 40 && w.team != nil && w.saves.nests:
		w.nestRandomFolder()
	}
}

// nestRandomFolder gives one of the worker's folders members of its own. It may hide it from the worker until endFaults.
func (w *worker) nestRandomFolder() {
	relPath, _ := filepath.Rel(w.dir, filepath.Dir(w.randomPath(preferExisting)))
	folder, err := w.team.ann.drive.Stat(w.t.Context(), w.team.id, relPath)
	if err != nil || !folder.Folder || folder.ID == w.team.id {
		return
	}
	restricted := w.IntN(2) == 0
	if w.team.tryNest(folder.ID, restricted) == nil { // it may have been deleted meanwhile
		w.nested = append(w.nested, folder.ID)
	}
}

// answerRandomly is a proxy hook that answers a third of the requests itself, some of them after the node has executed them.
func answerRandomly(_ *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
	switch rand.IntN(6) {
	case 0:
		if resp, err := pass(); err == nil {
			resp.Body.Close()
		}
	case 1:
	default:
		return pass()
	}
	statuses := []int{200, 302, 400, 401, 403, 404, 407, 409, 410, 412, 507, 511}
	return faultproxy.Foreign(statuses[rand.IntN(len(statuses))], []string{portalPage, "{}"}[rand.IntN(2)]), nil
}

// endFaults repairs the client's network and frees its disk.
func (w *worker) endFaults() {
	// Restore removes the proxy's interceptor.
	w.Restore()
	if w.team != nil {
		w.team.letBob("write")
		w.team.setQuota("none")
	}
	for _, id := range w.nested {
		must.OK(w.t, w.team.tryNest(id, false))
	}
	w.diskFull = false
	must.OK(w.t, os.RemoveAll(w.fillerPath()))
}

// fillerPath returns the path of the file that fills the client's disk.
func (w *worker) fillerPath() string { return filepath.Join(w.root, "../filler") }

// dropRandomly is a proxy hook that drops a quarter of the requests, and the responses to a third of the others.
func dropRandomly(_ *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
	if rand.IntN(4) == 0 {
		panic(http.ErrAbortHandler)
	}
	resp, err := pass()
	if err == nil && rand.IntN(3) == 0 {
		resp.Body.Close()
		panic(http.ErrAbortHandler)
	}
	return resp, err
}

const smallDiskSize = 16 << 20

// mountSmallDisk mounts a tmpfs at dir that a fault can fill, and reports whether that worked. In CI, it must.
func mountSmallDisk(t *testing.T, dir string) bool {
	if err := unix.Mount("none", dir, "tmpfs", 0, fmt.Sprint("size=", smallDiskSize)); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("cannot mount a tmpfs to simulate a full disk")
		}
		return false
	}
	t.Cleanup(func() { must.OK(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return true
}

func repeatWithPauses(n int, operation func()) {
	for range n {
		operation()
		time.Sleep(10 * time.Millisecond)
	}
}

// runLocalRound performs local operations with occasional faults.
func (w *worker) runLocalRound() {
	for range 300 {
		w.localOperation()
		if w.IntN(60) == 0 {
			w.injectRandomFault()
		}
		w.changeCircumstances()
		if w.IntN(100) == 0 { // deletions are synced only after a quiet period
			time.Sleep(250 * time.Millisecond)
		}
		time.Sleep(time.Duration(w.IntN(4)) * time.Millisecond)
	}

	w.endFaults()
	w.waitFor("the client to be in sync", func() bool {
		_ = foldersync.ResolveDeletions(w.t.Context(), w.root, true) // confirm a mass deletion, if one is pending
		// Same means that the folder is in sync.
		return w.status().Same
	})
}

// check verifies that everything present was saved, and that every save is present unless it was discarded. It
// returns the lost saves.
func (s *saveLog) check(t *testing.T, present []string) (lost []string) {
	for _, content := range present {
		if !s.saved[content] {
			t.Errorf("%q was never saved", content)
		}
	}
	for content := range s.saved {
		if _, kept := slices.BinarySearch(present, content); !kept {
			if !s.discarded[content] {
				t.Errorf("%.18s is lost", content)
				lost = append(lost, content)
			}
			delete(s.saved, content) // it must not come back either
		}
	}
	clear(s.discarded)
	return lost
}
