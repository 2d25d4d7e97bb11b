package foldersync

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
)

// A simDrive is an in-memory drive with the part of the HTTP API that the engine uses for small files. It answers batch
// requests as a node without them does. Every file has a link. A client's token is its name.
type simDrive struct {
	*http.ServeMux
	// onStore is called before a version is added, and onTrash for each file that is deleted together with its links.
	onStore func(by string, file *simEntry, content string, pinsLinks bool)
	onTrash func(by string, file *simEntry)
	onMove  func(by string, moved *simEntry)

	mu      sync.Mutex
	entries map[string]*simEntry
	changes []api.DriveChange // a cursor is an index
	changed chan struct{}     // closed and replaced after a change

	// See sim_colleague_test.go.
	locks        map[string]time.Time
	everLocked   []string
	lockPosition uint64
	faults       map[string]int
}

var simSharedNames = []string{"Team", "Board"}

type simEntry struct {
	api.DriveEntry // Deleted is set only at the top of a deleted subtree
	firstName      string
	versions       []api.FileVersion // oldest first, like contents
	contents       []string
	isRestricted   bool
	takenFrom      string // the folder from which a colleague has taken it away
}

func (e *simEntry) content() string { return e.contents[len(e.contents)-1] }

// A simHandler runs under the drive's lock. It returns the response, or the status of an error as an int.
type simHandler func(r *http.Request, e *simEntry) any

func newSimDrive() *simDrive {
	top := &simEntry{DriveEntry: api.DriveEntry{ID: api.DriveTop, Folder: true, Created: time.Now()}}
	d := &simDrive{ServeMux: http.NewServeMux(), entries: map[string]*simEntry{top.ID: top}, changed: make(chan struct{})}
	d.entries[simArchive] = &simEntry{DriveEntry: api.DriveEntry{ID: simArchive, Folder: true}}
	d.locks, d.lockPosition, d.faults = map[string]time.Time{}, 1, map[string]int{}
	constant := func(result any) simHandler { return func(*http.Request, *simEntry) any { return result } }
	for pattern, handler := range map[string]simHandler{
		"GET links/0/replace":               constant(http.StatusMethodNotAllowed),
		"GET changes":                       d.readChanges,
		"GET drive/{id}":                    d.list,
		"PUT drive/{id}":                    d.store,
		"POST drive":                        d.applySteps,
		"GET files/{id}/versions":           d.listVersions,
		"GET files/{id}/versions/{version}": d.download,
		"GET drive/{id}/access":             constant(api.Audience{Links: []api.AccessLink{{}}}),
		"POST access/preview":               d.preview,
		"GET shared":                        constant(api.MyShared{Account: "team"}),
		"GET activity":                      constant(struct{}{}),
		"PUT files/{id}/lock":               constant(struct{}{}),
		"DELETE files/{id}/lock":            constant(struct{}{}),
		"POST files/{id}/lock/conflict":     constant(struct{}{}),
		"POST batch/lookup":                 constant(http.StatusNotFound),
		"POST batch/upload":                 constant(http.StatusNotFound),
		"OPTIONS ":                          constant(http.StatusNotFound),
	} {
		d.HandleFunc(strings.Replace(pattern, " ", " /api/v1/", 1), func(w http.ResponseWriter, r *http.Request) {
			d.respond(w, r, handler)
		})
	}
	d.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) { panic("not simulated: " + r.Method + " " + r.URL.Path) })
	return d
}

func (d *simDrive) respond(w http.ResponseWriter, r *http.Request, handler simHandler) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var result any = http.StatusNotFound
	id := r.PathValue("id")
	if status := d.faultOf(r, id); status != 0 {
		result = status
	} else if id == "" || d.entries[id] != nil && !d.isHidden(d.entries[id]) {
		result = handler(r, d.entries[id])
	}
	switch result := result.(type) {
	case int:
		problem := api.Problem{Status: result, Detail: http.StatusText(result)}
		if result == http.StatusForbidden {
			problem.Code = api.CodeSubfolder
		} else if result == http.StatusLocked {
			problem.Code = api.CodeLocked
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(result)
		_ = json.NewEncoder(w).Encode(problem)
	case []byte:
		w.Header().Set("Content-Disposition", "attachment")
		http.ServeContent(w, &http.Request{Header: http.Header{"Range": r.Header["Range"]}}, "", time.Time{}, bytes.NewReader(result))
	default:
		_ = json.NewEncoder(w).Encode(result)
	}
}

func senderOf(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

// describe returns an entry with its path, and with the time at which it or an ancestor was deleted.
func (d *simDrive) describe(e *simEntry) api.DriveEntry {
	entry := e.DriveEntry
	for ; e.Parent != ""; e = d.entries[e.Parent] {
		entry.Path = path.Join(e.Name, entry.Path)
		if entry.Deleted == nil {
			entry.Deleted = e.Deleted
		}
	}
	return entry
}

func (d *simDrive) isLive(e *simEntry) bool {
	return e != nil && d.describe(e).Deleted == nil && !d.isHidden(e)
}

func (d *simDrive) isBelow(id, folder string) bool {
	for id != "" && id != folder {
		id = d.entries[id].Parent
	}
	return id != ""
}

func (d *simDrive) find(matches func(*simEntry) bool) (found []*simEntry) {
	for _, e := range d.entries {
		if matches(e) {
			found = append(found, e)
		}
	}
	slices.SortFunc(found, func(a, b *simEntry) int { return strings.Compare(a.ID, b.ID) })
	return found
}

// checkFree returns the status of an attempt to give an entry a name in a folder, or 0 if that is possible.
func (d *simDrive) checkFree(id, folder, name string) int {
	if !d.isLive(d.entries[folder]) {
		return http.StatusNotFound
	}
	if d.find(func(e *simEntry) bool {
		return e.Parent == folder && e.Deleted == nil && e.ID != id && filename.Same(e.Name, name)
	}) != nil {
		return http.StatusConflict
	}
	return 0
}

func (d *simDrive) add(folder, name string, isFolder bool) *simEntry {
	e := &simEntry{firstName: name}
	e.DriveEntry = api.DriveEntry{ID: fmt.Sprintf("e%04d", len(d.entries)), Parent: folder, Name: name, Folder: isFolder}
	e.Created = time.Now()
	e.Changed = e.Created
	d.entries[e.ID] = e
	return e
}

// share adds the shared folders, which all users can edit.
func (d *simDrive) share() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range simSharedNames {
		if d.checkFree("", api.DriveTop, name) == 0 {
			e := d.add(api.DriveTop, name, true /* isFolder */)
			e.Shared = true
			d.record(&http.Request{}, e, api.DriveLocation{})
		}
	}
}

func (d *simDrive) record(r *http.Request, e *simEntry, was api.DriveLocation) {
	change := api.DriveChange{DriveEntry: d.describe(e), What: "changed", By: senderOf(r), At: time.Now(), Was: was}
	if e.Deleted != nil {
		change.What = "gone"
	}
	d.changes = append(d.changes, change)
	d.notify()
}

func (d *simDrive) notify() {
	close(d.changed)
	d.changed = make(chan struct{})
}

func (d *simDrive) readChanges(r *http.Request, _ *simEntry) any {
	since, err := strconv.Atoi(r.FormValue("since"))
	if err != nil && r.FormValue("from") == "" {
		since = len(d.changes)
	}
	lockPosition, err := strconv.ParseUint(r.FormValue("locks"), 10, 64)
	wantsLocks := err == nil
	hasNewLocks := wantsLocks && lockPosition < d.lockPosition
	if wait, _ := strconv.Atoi(r.FormValue("wait")); wait > 0 && since == len(d.changes) && !hasNewLocks {
		changed := d.changed
		d.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(time.Duration(wait) * time.Second):
		case <-r.Context().Done():
		}
		d.mu.Lock()
	}
	const pageSize = 20 // small, so that the engine sees incomplete series of changes
	end := min(since+pageSize, len(d.changes))
	result := api.DriveChanges{Cursor: strconv.Itoa(end), More: end < len(d.changes)}
	result.Changes = d.asSeenNow(d.changes[since:end], r.FormValue("from") != "")
	if wantsLocks {
		result.Locks = d.lockChanges(lockPosition)
	}
	return result
}

func (d *simDrive) list(r *http.Request, folder *simEntry) any {
	listing := api.Listing{Entry: d.describe(folder)}
	wantsTrash := r.FormValue("trash") != ""
	for _, e := range d.find(func(e *simEntry) bool {
		return wantsTrash == (e.Deleted != nil) && (wantsTrash || e.Parent == folder.ID) && !d.isHidden(e)
	}) {
		listing.Entries = append(listing.Entries, d.describe(e))
	}
	return listing
}

func (d *simDrive) listVersions(_ *http.Request, file *simEntry) any {
	versions := slices.Clone(file.versions)
	slices.Reverse(versions)
	return api.FileVersions{Versions: versions}
}

func (d *simDrive) download(r *http.Request, file *simEntry) any {
	version, _ := strconv.Atoi(r.PathValue("version"))
	return []byte(file.contents[version-1])
}

func (d *simDrive) store(r *http.Request, target *simEntry) any {
	content, err := io.ReadAll(r.Body)
	name := r.URL.Query().Get("path")
	switch {
	case err != nil:
		return http.StatusBadRequest
	case !d.isLive(target):
		return http.StatusNotFound
	case target.Folder && d.checkFree("", target.ID, name) != 0:
		return http.StatusPreconditionFailed
	case target.Folder:
		target = d.add(target.ID, name, false /* isFolder */)
	case !d.locks[target.ID].IsZero():
		return http.StatusLocked
	case r.Header.Get("If-Match") != `"`+target.CID+`"`:
		return http.StatusPreconditionFailed
	}

	d.onStore(senderOf(r), target, string(content), r.URL.Query().Has("recreated"))
	modified, _ := time.Parse(time.RFC3339Nano, r.URL.Query().Get("modified"))
	d.addVersion(target, string(content), modified)
	d.record(r, target, api.DriveLocation{})
	return d.describe(target)
}

// shareOf returns the shared folder that an entry is in, or "".
func (d *simDrive) shareOf(id string) string {
	for id != "" && !d.entries[id].Shared {
		id = d.entries[id].Parent
	}
	return id
}

// refuses reports whether a step takes a subfolder that its sender may not edit out of a shared folder.
func (d *simDrive) refuses(r *http.Request, s api.DriveStep) bool {
	from := d.shareOf(s.Move)
	return senderOf(r) == "bob" && from != "" && from != d.shareOf(s.In) && d.find(func(e *simEntry) bool {
		return e.Folder && strings.HasPrefix(e.firstName, "D") && d.isLive(e) && d.isBelow(e.ID, s.Move)
	}) != nil
}

func (d *simDrive) preview(r *http.Request, _ *simEntry) any {
	var action api.AccessAction
	if json.NewDecoder(r.Body).Decode(&action) != nil {
		return http.StatusBadRequest
	}
	if slices.ContainsFunc(action.Steps, func(s api.DriveStep) bool { return d.refuses(r, s) }) {
		return http.StatusForbidden
	}
	return struct{}{}
}

// applySteps applies all steps of a batch, or none.
func (d *simDrive) applySteps(r *http.Request, _ *simEntry) any {
	var batch struct{ Steps []api.DriveStep }
	if json.NewDecoder(r.Body).Decode(&batch) != nil {
		return http.StatusBadRequest
	}
	for _, s := range batch.Steps {
		if status := max(d.faultOf(r, s.In), d.faultOf(r, s.Move+s.Delete+s.Touch)); status != 0 {
			return status
		}
		if s.Since != "" && d.hasChangedSince(s.Delete, s.Since) {
			return http.StatusPreconditionFailed
		}
	}

	entriesBefore, changesBefore := maps.Clone(d.entries), len(d.changes)
	var result api.BatchResult
	var trashed []*simEntry
	for _, s := range batch.Steps {
		if s.Delete != "" && !d.hasVersionOf(s.Successor, s.Delete) {
			trashed = append(trashed, d.find(func(e *simEntry) bool { return !e.Folder && d.isBelow(e.ID, s.Delete) && d.isLive(e) })...)
		}
		e, status := d.applyStep(r, s)
		if status != 0 {
			d.entries, d.changes = entriesBefore, d.changes[:changesBefore]
			return status
		}
		result.Entries = append(result.Entries, d.describe(e))
	}
	for _, file := range trashed {
		d.onTrash(senderOf(r), file)
	}
	return result
}

// hasVersionOf reports whether a file has had a version of the document that another file holds.
func (d *simDrive) hasVersionOf(id, otherID string) bool {
	return id != "" && slices.ContainsFunc(d.entries[id].contents, func(content string) bool {
		return documentOf(content) == documentOf(d.entries[otherID].content())
	})
}

// documentOf returns the first word of a content, which all versions of a document have in common.
func documentOf(content string) string {
	document, _, _ := strings.Cut(content, " ")
	return document
}

func (d *simDrive) hasChangedSince(folder, cursor string) bool {
	since, _ := strconv.Atoi(cursor)
	return slices.ContainsFunc(d.changes[since:], func(c api.DriveChange) bool { return d.isBelow(c.ID, folder) })
}

// applyStep changes a copy of the entry, so that the batch can be undone.
func (d *simDrive) applyStep(r *http.Request, s api.DriveStep) (e *simEntry, status int) {
	var was api.DriveLocation
	if s.Make != "" {
		if status := d.checkFree("", s.In, s.Make); status != 0 {
			return nil, status
		}
		e = d.add(s.In, s.Make, true /* isFolder */)
		d.record(r, e, was)
		return e, 0
	}

	e = d.entries[s.Move+s.Delete+s.Touch]
	if !d.isLive(e) || s.Successor != "" && !d.isLive(d.entries[s.Successor]) {
		return nil, http.StatusNotFound
	}
	if s.If != e.CID {
		return nil, http.StatusPreconditionFailed
	}
	if status := d.checkColleague(s, e); status != 0 {
		return nil, status
	}
	e = new(*e)
	switch {
	case s.Delete != "":
		e.Deleted = new(time.Now())
	case s.Touch != "":
		e.Modified = s.Modified
		e.versions = slices.Clone(e.versions)
		e.versions[len(e.versions)-1].Modified = s.Modified
	case d.refuses(r, s):
		return nil, http.StatusForbidden
	case d.isBelow(s.In, e.ID):
		return nil, http.StatusBadRequest
	default:
		if status := d.checkFree(e.ID, s.In, s.Name); status != 0 {
			return nil, status
		}
		was = api.DriveLocation{Parent: e.Parent, Name: e.Name}
		e.Parent, e.Name = s.In, s.Name
		d.onMove(senderOf(r), e)
	}
	d.entries[e.ID] = e
	d.record(r, e, was)
	return e, 0
}

// tree returns the live entries.
func (d *simDrive) tree() simTree {
	d.mu.Lock()
	defer d.mu.Unlock()
	tree := simTree{}
	for _, e := range d.entries {
		switch entry := d.describe(e); {
		case entry.Deleted != nil || e.Parent == "" || d.isHidden(e):
		case e.Folder:
			tree[entry.Path] = simFolder
		default:
			tree[entry.Path] = e.content()
		}
	}
	return tree
}

// A simTree holds the content of each file, and simFolder for each folder, by path.
type simTree map[string]string

const simFolder = "(folder)"
