//go:build long

package sync

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// Three users save files in synced folders and one over WebDAV, each on another node, while a manager moves, shares, restricts and
// locks what they work in. In the end she gives everything back. All computers must then have the drive's files, and the drive
// every content that was saved. VALISE_CHAOS sets the duration, such as 10m, and VALISE_CHAOS_SEED the seed.
//
//test:norace
//test:chaos
func TestSavesSurviveMovesAndRestrictions(t *testing.T) {
	t.Parallel()
	duration := must.Value[time.Duration](t)(time.ParseDuration(cmp.Or(os.Getenv("VALISE_CHAOS"), "15s")))
	seed := must.Value[uint64](t)(strconv.ParseUint(cmp.Or(os.Getenv("VALISE_CHAOS_SEED"), "1"), 10, 64))
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin", "berlin", "berlin"}})
	w := &teamwork{t: t, drives: map[string][]*driveapi.Client{}, saved: map[string]string{}, deleted: map[string]bool{}, counts: map[string]int{}}
	for _, name := range append([]string{"eva"}, teamworkMembers...) {
		w.drives[name] = clustertest.DriveClients(t, ctx, cluster, clustertest.AddUser(t, ctx, cluster, name+"@example.org"))
	}
	w.createFolders()
	var clients []*syncClient
	for node, name := range teamworkMembers[:3] {
		c := newSyncClient(t, w.drives[name][node], "", t.TempDir())
		c.sh("echo /Attachments >.valiseignore")
		clients = append(clients, c.start())
	}
	waitConverged(clients...)

	end := time.Now().Add(duration)
	var working sync.WaitGroup
	streams := uint64(0)
	repeat := func(maxPause time.Duration, work func(*rand.Rand)) {
		streams++
		r := rand.New(rand.NewPCG(seed, streams))
		working.Go(func() {
			// A slow machine gets more time.
			for !t.Failed() && (time.Now().Before(end) || w.lackingKind() != "" && time.Since(end) < time.Minute) {
				work(r)
				time.Sleep(time.Duration(r.Int64N(int64(maxPause))))
			}
		})
	}
	for i, c := range clients {
		repeat(300*time.Millisecond, func(r *rand.Rand) { w.saveOnDisk(r, teamworkMembers[i], c.dir) })
	}
	repeat(200*time.Millisecond, w.saveOverWebDAV)
	repeat(time.Second, w.reorganise)
	working.Wait()

	w.giveEverythingBack(clients[0])
	for _, c := range clients {
		waitWhileProgressing(c)
	}
	waitConverged(clients...)
	w.check(clients)
	t.Logf("seed %d: %v", seed, w.counts)
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	must.OK(t, cluster.VerifyLedgers(ctx))
}

var teamworkMembers = []string{"ann", "bob", "cat", "dan"} // the last one uses WebDAV

type teamwork struct {
	t      *testing.T
	drives map[string][]*driveapi.Client // by user and node

	// The manager's folders, by ID. The places are two shared folders and a private one.
	places, projects, subfolders []string
	locked                       []string

	mu      sync.Mutex
	serial  int
	saved   map[string]string // where each content was saved that must be found again
	deleted map[string]bool   // the names that the WebDAV editor has deleted or replaced
	counts  map[string]int    // of the successful operations
}

func oneOf[T any](r *rand.Rand, choices []T) T { return choices[r.IntN(len(choices))] }

func (w *teamwork) createFolders() {
	eva := w.drives["eva"][0]
	mkdir := func(parent, name string) string {
		return must.Value[api.BatchResult](w.t)(eva.BatchUpdate(w.t.Context(), api.DriveStep{Make: name, In: parent})).Entries[0].ID
	}
	w.places = []string{mkdir("", "Current"), mkdir("", "Offers"), mkdir("", "Archive")}
	for _, id := range w.places[:2] {
		must.OK(w.t, w.share(eva, api.ShareFolderRequest{Folder: id}, teamworkMembers))
	}
	for i := range 6 {
		w.projects = append(w.projects, mkdir(w.places[i%2], fmt.Sprint("Project", i)))
		w.subfolders = append(w.subfolders, mkdir(w.projects[i], fmt.Sprint("Drafts", i)))
	}
}

func (w *teamwork) share(eva *driveapi.Client, r api.ShareFolderRequest, members []string) error {
	for _, name := range members {
		r.Members = append(r.Members, api.FolderMember{Address: name + "@example.org", Permission: "write"})
	}
	return eva.Call(w.t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, r, &struct{}{})
}

func (w *teamwork) nextSerial() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.serial++
	return w.serial
}

// newContent returns a content that begins with its label. Some are too large for a batch.
func (w *teamwork) newContent(r *rand.Rand, author string) string {
	label := fmt.Sprintf("%s %d\n", author, w.nextSerial())
	if r.IntN(40) == 0 {
		return label + string(clustertest.RandomBytes(300_000))
	}
	return label
}

func labelOf(content string) string {
	label, _, _ := strings.Cut(content, "\n")
	return label
}

func (w *teamwork) noteSave(kind, content, where string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saved[labelOf(content)] = fmt.Sprintf("%s as %s at %s", kind, where, time.Now().Format(time.StampMilli))
	w.counts[kind]++
}

// choosePath descends into a random folder, and returns the path of a document in it, or of a new one. list returns the names in
// a folder, with a slash after those of folders.
func (w *teamwork) choosePath(r *rand.Rand, list func(dir string) []string) (relPath string, isNew bool) {
	var dir string
	var files []string
	for depth := 0; ; depth++ {
		var folders []string
		files = nil
		for _, name := range list(dir) {
			if strings.HasSuffix(name, ".txt") {
				files = append(files, name)
			} else if strings.HasSuffix(name, "/") && !strings.HasPrefix(name, ".") && name != "Attachments/" {
				folders = append(folders, name)
			}
		}
		if len(folders) == 0 || depth >= 2 && r.IntN(2) == 0 {
			break
		}
		dir += oneOf(r, folders)
	}
	if len(files) < 3 || r.IntN(4) == 0 {
		return fmt.Sprintf("%sdoc%d.txt", dir, w.nextSerial()), true
	}
	return dir + oneOf(r, files), false
}

// saveOnDisk saves a file in place or through a temporary one. That fails if the client has just moved or removed its folder.
func (w *teamwork) saveOnDisk(r *rand.Rand, author, root string) {
	relPath, _ := w.choosePath(r, func(dir string) (names []string) {
		entries, _ := os.ReadDir(filepath.Join(root, dir))
		for _, e := range entries {
			names = append(names, e.Name()+map[bool]string{true: "/"}[e.IsDir()])
		}
		return names
	})
	folder, err := os.OpenRoot(filepath.Join(root, path.Dir(relPath)))
	if err != nil {
		return
	}
	defer folder.Close()
	if path.Dir(relPath) == "." { // it would be private
		return
	}

	name, content := path.Base(relPath), w.newContent(r, author)
	old, _ := folder.ReadFile(name)
	if r.IntN(2) == 0 {
		err = folder.WriteFile(name, []byte(content), 0o600)
	} else if err = folder.WriteFile(".goutputstream-1", []byte(content), 0o600); err == nil {
		err = folder.Rename(".goutputstream-1", name)
	}
	if err != nil {
		return
	}
	w.noteSave("saved on a disk", content, relPath)
	if strings.HasPrefix(string(old), author) { // it may not have been uploaded yet
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.saved, labelOf(string(old)))
	}
}

// saveOverWebDAV saves a file in one of the three ways in which programs do. Like them, it sends no preconditions.
func (w *teamwork) saveOverWebDAV(r *rand.Rand) {
	dan := oneOf(r, w.drives["dan"])
	relPath, isNew := w.choosePath(r, func(dir string) (names []string) {
		listing, _ := dan.Lookup(w.t.Context(), "", dir, "")
		for _, e := range listing.Entries {
			names = append(names, e.Name+map[bool]string{true: "/"}[e.Folder])
		}
		return names
	})
	if path.Dir(relPath) == "." {
		return
	}
	request := func(method, relPath, body, destination string) bool {
		return w.dav(oneOf(r, w.drives["dan"]), method, relPath, body, destination)
	}
	content := w.newContent(r, "dan")
	put := func(kind, relPath string) bool {
		isStored := request(http.MethodPut, relPath, content, "")
		if isStored {
			w.noteSave(kind, content, relPath)
		}
		return isStored
	}
	remove := func(relPath string) bool {
		w.mu.Lock()
		w.deleted[path.Base(relPath)] = true
		w.mu.Unlock()
		return request(http.MethodDelete, relPath, "", "")
	}

	switch style := r.IntN(3); {
	case isNew:
		put("new file over WebDAV", relPath)
	case !request(http.MethodGet, relPath, "", ""):
	case style == 0:
		put("PUT", relPath)
	case style == 1:
		if remove(relPath) {
			put("DELETE and PUT", relPath)
		}
	default:
		temporary := path.Join(path.Dir(relPath), fmt.Sprintf("~WRD%04d.tmp", w.nextSerial()))
		backup := strings.Replace(temporary, "~WRD", "~WRL", 1)
		if put("save by renaming", temporary) && request("MOVE", relPath, "", backup) && request("MOVE", temporary, "", relPath) {
			remove(backup)
		}
	}
}

// dav sends a WebDAV request, and reports whether it has succeeded.
func (w *teamwork) dav(drive *driveapi.Client, method, relPath, body, destination string) bool {
	urlOf := func(relPath string) string { return drive.Site + (&url.URL{Path: "/dav/" + relPath}).EscapedPath() }
	r, err := http.NewRequestWithContext(w.t.Context(), method, urlOf(relPath), strings.NewReader(body))
	must.OK(w.t, err)
	r.SetBasicAuth("dan@example.org", drive.Token)
	if destination != "" {
		r.Header.Set("Destination", urlOf(destination))
		r.Header.Set("Overwrite", "F")
	}
	resp, err := drive.HTTP.Do(r)
	if err != nil {
		w.t.Errorf("%s %s: %v", method, relPath, err)
		return false
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusInternalServerError {
		w.t.Errorf("%s %s: %s: %.300s", method, relPath, resp.Status, text)
	}
	return resp.StatusCode < 300
}

// reorganise makes one of the manager's changes. The server may refuse it, for example during another one.
func (w *teamwork) reorganise(r *rand.Rand) {
	eva, ctx := oneOf(r, w.drives["eva"]), w.t.Context()
	folder := oneOf(r, slices.Concat(w.projects, w.subfolders))
	someMembers := slices.DeleteFunc(slices.Clone(teamworkMembers), func(string) bool { return r.IntN(3) > 0 })
	var err error
	kind := oneOf(r, []string{"move", "move", "move", "move", "share", "restrict", "open", "lock", "unlock"})
	switch kind {
	case "move":
		destination := oneOf(r, w.projects)
		if slices.Contains(w.projects, folder) {
			destination = oneOf(r, w.places)
		}
		_, err = eva.BatchUpdate(ctx, api.DriveStep{Move: folder, In: destination, Name: fmt.Sprint("Folder", w.nextSerial())})
	case "share":
		err = w.share(eva, api.ShareFolderRequest{Folder: folder}, someMembers)
	case "restrict", "open":
		err = w.share(eva, api.ShareFolderRequest{Folder: folder, Restricted: new(kind == "restrict")}, someMembers)
	case "lock":
		var listing api.Listing
		if listing, err = eva.Lookup(ctx, folder, "", ""); len(listing.Entries) > 0 {
			file := oneOf(r, listing.Entries).ID
			if _, err = eva.Lock(ctx, file, api.LockRequest{}); err == nil {
				w.locked = append(w.locked, file)
			}
		}
	case "unlock":
		if len(w.locked) > 0 {
			if err = eva.Unlock(ctx, w.locked[0], api.LockRequest{}); err == nil || driveapi.IsGone(err) {
				w.locked = w.locked[1:]
			}
		}
	}

	if status := driveapi.Status(err); err != nil && (status == 0 || status == http.StatusInternalServerError) {
		w.t.Errorf("%s %s: %v", kind, folder, err)
	}
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.counts[kind]++
	}
}

// giveEverythingBack ends the locks, and makes all folders open subfolders of a shared one.
func (w *teamwork) giveEverythingBack(waiter *syncClient) {
	eva, ctx := *w.drives["eva"][0], w.t.Context()
	eva.Fresh = true
	retry := func(request func() error) {
		waiter.waitUntil(func() string {
			if err := request(); err != nil {
				return err.Error()
			}
			return ""
		})
	}
	for _, id := range slices.Concat(w.projects, w.subfolders) {
		retry(func() error {
			folder, err := eva.Stat(ctx, id, "")
			if err == nil && folder.Parent == w.places[2] {
				_, err = eva.BatchUpdate(ctx, api.DriveStep{Move: id, In: w.places[0], Name: fmt.Sprint("Folder", w.nextSerial())})
			}
			if err == nil && folder.Shared {
				err = w.share(&eva, api.ShareFolderRequest{Folder: id, Restricted: new(false)}, nil)
			}
			return err
		})
	}
	for _, file := range w.locked {
		retry(func() error {
			if err := eva.Unlock(ctx, file, api.LockRequest{}); !driveapi.IsGone(err) {
				return err
			}
			return nil
		})
	}
}

// waitWhileProgressing waits until a client is in sync, for as long as the number of its pending items keeps falling.
func waitWhileProgressing(c *syncClient) {
	c.t.Helper()
	for status := c.status(); !status.Same; {
		before := status.Pending
		c.waitFor("progress", func() bool {
			status = c.status()
			return status.Same || status.Pending < before || before == 0 && status.Pending > 0
		})
	}
}

// check compares the first client with the drive, and looks for every saved content.
func (w *teamwork) check(clients []*syncClient) {
	eva, ctx := *w.drives["eva"][0], w.t.Context()
	eva.Fresh = true
	missing := maps.Clone(w.saved)
	onDisk := clients[0].files()
	searchFile := func(e api.DriveEntry) (current string) {
		for _, v := range must.Value[api.FileVersions](w.t)(eva.Versions(ctx, e.ID)).Versions {
			var content strings.Builder
			must.OK(w.t, eva.Get(ctx, api.DriveEntry{ID: e.ID, Version: v.Version, CID: v.CID, Size: v.Size}, &content))
			delete(missing, labelOf(content.String()))
			if v.Version == e.Version {
				current = content.String()
			}
		}
		return current
	}
	var search func(folder api.DriveEntry)
	search = func(folder api.DriveEntry) {
		for e, err := range eva.List(ctx, folder.ID) {
			must.OK(w.t, err)
			relPath := path.Join(folder.Path, e.Name)
			if e.Folder {
				e.Path = relPath
				search(e)
			} else if content := searchFile(e); content != onDisk[relPath] && !strings.HasPrefix(e.Name, "~") {
				w.t.Errorf("%s has %q in the drive, and %q on the disks", relPath, labelOf(content), labelOf(onDisk[relPath]))
			}
			delete(onDisk, relPath)
			delete(onDisk, relPath+"/")
		}
	}
	for _, id := range w.places[:2] {
		top := must.Value[api.DriveEntry](w.t)(eva.Stat(ctx, id, ""))
		search(top)
		delete(onDisk, top.Path+"/")
	}
	for relPath := range onDisk {
		w.t.Errorf("%s is on the disks, but not in the shared folders", relPath)
	}

	// Nobody but the WebDAV editor has deleted anything.
	drives := []string{api.DriveTop}
	for _, folder := range must.Value[api.MyShared](w.t)(eva.Shared(ctx)).Folders {
		drives = append(drives, folder.ID)
	}
	for _, drive := range drives {
		for e, err := range eva.Trash(ctx, drive) {
			must.OK(w.t, err)
			switch {
			case w.deleted[e.Name]:
				searchFile(e)
			case strings.HasPrefix(e.Name, "~WRD"): // its content must have become a version of the document
			default:
				w.t.Errorf("%s is in the trash, deleted by %s", e.Path, e.DeletedBy)
			}
		}
	}

	for _, label := range slices.Sorted(maps.Keys(missing)) {
		w.t.Errorf("%q is lost: %s", label, missing[label])
	}
	for _, c := range clients {
		log := string(must.Value[[]byte](w.t)(os.ReadFile(c.logPath)))
		if strings.Contains(log, "restored") {
			w.t.Errorf("a client believes that the server was restored:\n%s", c.logTail())
		}
	}
	if kind := w.lackingKind(); kind != "" {
		w.t.Errorf("no operation of the kind %q has succeeded", kind)
	}
}

// lackingKind returns one of the main kinds of operation that has not succeeded yet, or "".
func (w *teamwork) lackingKind() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, kind := range []string{"saved on a disk", "PUT", "DELETE and PUT", "save by renaming", "move"} {
		if w.counts[kind] == 0 {
			return kind
		}
	}
	return ""
}
