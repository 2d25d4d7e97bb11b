package foldersync

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/node/api"
)

// This file has what a colleague does in the shared folders of a simDrive, and the faults of single items. What the colleague
// hides is hidden from all computers.

// The operations. Like a user's, one that does not fit is skipped.
const (
	simAddFolder = "colleague adds" // with a subfolder and two files
	simMove      = "colleague moves"
	simTakeAway  = "colleague takes away" // to a private drive
	simRestrict  = "colleague restricts"
	simReveal    = "colleague reveals" // undoes both
	simAddMember = "colleague adds a member"
	simLock      = "colleague locks"
	simUnlock    = "colleague unlocks"
	simBreak     = "break" // requests for an item get the status in Style
	simRepair    = "repair"

	simColleague = "cat"
	simArchive   = "archive" // the ID of the colleague's drive
)

var simFaultStatuses = []string{"403", "404", "423", "500", "503"}

func (d *simDrive) byPath(relPath string) *simEntry {
	if found := d.find(func(e *simEntry) bool { return d.isLive(e) && d.describe(e).Path == relPath }); len(found) > 0 {
		return found[0]
	}
	return nil
}

// isHidden reports whether an entry or a folder above it is out of the users' reach.
func (d *simDrive) isHidden(e *simEntry) bool {
	for ; e != nil; e = d.entries[e.Parent] {
		if e.isRestricted || e.ID == simArchive {
			return true
		}
	}
	return false
}

// play executes one of the operations above. It returns the contents that it has saved.
func (d *simDrive) play(do, relPath, to, style string, n int) (saved []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r := &http.Request{Header: http.Header{"Authorization": {"Bearer " + simColleague}}}
	e := d.byPath(relPath)
	isInShare := e != nil && d.shareOf(e.Parent) != ""
	switch {
	case do == simReveal:
		d.reveal(r)
	case do == simUnlock:
		clear(d.locks)
		d.notifyOfLocks()
	case do == simRepair:
		clear(d.faults)
	case do == simAddFolder:
		return d.addFolder(r, relPath, style, n)
	case e == nil || e.Parent == "":
	case do == simBreak && len(d.faults) < 2:
		d.faults[e.ID], _ = strconv.Atoi(style)
	case do == simAddMember && e.Shared: // the server announces it like this
		d.record(r, e, api.DriveLocation{})
		d.changes[len(d.changes)-1].What = "gone"
		d.record(r, e, api.DriveLocation{})
	case !isInShare:
	case do == simLock && !e.Folder:
		d.locks[e.ID] = time.Now()
		d.notifyOfLocks()
	case do == simRestrict && e.Folder:
		e.Shared = true
		e.isRestricted = true
		d.record(r, e, api.DriveLocation{})
	case do == simTakeAway:
		e.takenFrom = e.Parent
		d.relocate(r, e, simArchive, e.Name)
	case do == simMove:
		folder := d.byPath(path.Dir(to))
		if folder != nil && folder.Folder && d.shareOf(folder.ID) != "" && !d.isBelow(folder.ID, e.ID) && d.checkFree("", folder.ID, path.Base(to)) == 0 {
			d.relocate(r, e, folder.ID, path.Base(to))
		}
	}
	return nil
}

func (d *simDrive) relocate(r *http.Request, e *simEntry, folder, name string) {
	was := api.DriveLocation{Parent: e.Parent, Name: e.Name}
	e.Parent = folder
	e.Name = name
	d.record(r, e, was)
}

// addFolder records only the top folder, as the server does for one that arrives from another drive.
func (d *simDrive) addFolder(r *http.Request, relPath, faultStatus string, n int) (saved []string) {
	parent := d.byPath(path.Dir(relPath))
	if parent == nil || !parent.Folder || d.shareOf(parent.ID) == "" || d.checkFree("", parent.ID, path.Base(relPath)) != 0 {
		return nil
	}
	top := d.add(parent.ID, path.Base(relPath), true /* isFolder */)
	for i, folder := range []*simEntry{top, d.add(top.ID, "Old", true /* isFolder */)} {
		content := fmt.Sprintf("doc%05d-%d version %05[1]d", n, i)
		d.addVersion(d.add(folder.ID, "notes", false /* isFolder */), content, time.Now().Add(time.Duration(i)*time.Millisecond))
		saved = append(saved, content)
	}
	if faultStatus != "" && len(d.faults) < 2 {
		d.faults[top.ID], _ = strconv.Atoi(faultStatus)
	}
	d.record(r, top, api.DriveLocation{})
	return saved
}

func (d *simDrive) addVersion(file *simEntry, content string, modified time.Time) {
	file.Version++
	file.CID = fmt.Sprintf("%.8x", sha256.Sum256([]byte(content)))
	file.Size = int64(len(content))
	file.Changed = time.Now()
	file.Modified = modified
	file.contents = append(file.contents, content)
	file.versions = append(file.versions, api.FileVersion{
		Version: file.Version, CID: file.CID, Size: file.Size, Created: file.Changed, Modified: file.Modified,
	})
}

// reveal ends all restrictions, and brings back what was taken away.
func (d *simDrive) reveal(r *http.Request) {
	for _, e := range d.find(func(e *simEntry) bool { return e.isRestricted }) {
		e.isRestricted = false
		if d.isLive(e) {
			d.record(r, e, api.DriveLocation{})
		}
	}
	for _, e := range d.find(func(e *simEntry) bool { return e.Parent == simArchive }) {
		folder, name := e.takenFrom, e.Name
		if !d.isLive(d.entries[folder]) {
			folder = api.DriveTop
		}
		if d.checkFree("", folder, name) != 0 {
			name = e.ID + " " + name
		}
		d.relocate(r, e, folder, name)
	}
}

// asSeenNow returns changes without the names of the entries that are hidden by now.
func (d *simDrive) asSeenNow(changes []api.DriveChange, isHistory bool) (seen []api.DriveChange) {
	for _, c := range changes {
		e := d.entries[c.ID]
		switch {
		case e != nil && !d.isHidden(e) && c.Parent != simArchive:
			seen = append(seen, c)
		case !isHistory:
			seen = append(seen, api.DriveChange{DriveEntry: api.DriveEntry{ID: c.ID, Folder: c.Folder, Shared: e != nil && e.Shared}, What: "gone"})
		}
	}
	return seen
}

func (d *simDrive) notifyOfLocks() {
	d.lockPosition++
	d.notify()
}

// lockChanges lists all files that were ever locked, if any lock has changed after a position.
func (d *simDrive) lockChanges(after uint64) *api.LockChanges {
	result := &api.LockChanges{Position: d.lockPosition}
	for id := range d.locks {
		if !slices.Contains(d.everLocked, id) {
			d.everLocked = append(d.everLocked, id)
		}
	}
	for _, id := range d.everLocked {
		lock := api.FileLock{File: id}
		if since, isLocked := d.locks[id]; isLocked && !d.isHidden(d.entries[id]) {
			lock.By, lock.Since = simColleague, since
		}
		if after < d.lockPosition {
			result.Locks = append(result.Locks, lock)
		}
	}
	return result
}

// checkColleague returns the status with which a lock or a restriction refuses a move or deletion, or 0.
func (d *simDrive) checkColleague(s api.DriveStep, e *simEntry) int {
	if _, isLocked := d.locks[e.ID]; isLocked {
		return http.StatusLocked
	}
	isRename := s.Move != "" && s.In == e.Parent
	if !isRename && d.find(func(inner *simEntry) bool { return inner.isRestricted && d.isBelow(inner.ID, e.ID) }) != nil {
		return http.StatusForbidden
	}
	return 0
}

// faultOf returns the status with which a request for an item fails, or 0. A server error fails any request. The other statuses
// have a meaning for a change or a lookup, so they fail only listings and downloads.
func (d *simDrive) faultOf(r *http.Request, id string) int {
	status := d.faults[id]
	isListing := strings.HasSuffix(r.URL.Path, "drive/"+id) && r.Method == http.MethodGet && r.URL.Query().Get("limit") != "1"
	if status >= http.StatusInternalServerError || isListing || r.PathValue("version") != "" {
		return status
	}
	return 0
}

func (d *simDrive) hasFaults() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.faults) > 0
}

// hiddenContents returns the contents of the live files that are hidden.
func (d *simDrive) hiddenContents() simTree {
	d.mu.Lock()
	defer d.mu.Unlock()
	tree := simTree{}
	for _, e := range d.find(func(e *simEntry) bool { return !e.Folder && d.isHidden(e) && d.describe(e).Deleted == nil }) {
		tree[e.ID] = e.content()
	}
	return tree
}
