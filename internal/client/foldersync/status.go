package foldersync

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/node/api"
)

// This file implements both ends of the requests that commands such as "valise status" send to the running sync
// process. The exported functions run in the command, and the engine's methods run in the sync process.

const maxListed = 100 // entries in each list of a Status

// A Status describes the sync state of a folder.
type Status struct {
	Dir     string `json:"dir"`
	Drive   string `json:"drive"` // the drive path when the sync was set up
	Running bool   `json:"running"`
	// Same is true if the folder is in sync.
	Same    bool   `json:"same"`
	Problem string `json:"problem,omitempty"` // why syncing is paused

	Items     int      `json:"items"`               // local files and folders
	Pending   int      `json:"pending"`             // items that are not in sync
	Waiting   []Note   `json:"waiting,omitempty"`   // some of the pending items
	Deletions int      `json:"deletions,omitempty"` // deleted files that await confirmation
	Conflicts []string `json:"conflicts,omitempty"`
	LeftOut   []Note   `json:"left_out,omitempty"` // entries that cannot be synced, such as symbolic links
	Ignored   []Note   `json:"ignored,omitempty"`  // some local entries whose names are ignored
	Hidden    []Note   `json:"hidden,omitempty"`   // some entries of the drive whose names are ignored
	Polling   string   `json:"polling,omitempty"`  // why some folders are polled instead of watched

	Unreadable []Note `json:"unreadable,omitempty"` // on a mount: files whose content could not be downloaded for a program

	Locked []api.FileLock `json:"locked,omitempty"` // some files that other users have locked

	Upload   Progress `json:"upload,omitzero"`
	Download Progress `json:"download,omitzero"`
	Offline  []string `json:"offline,omitempty"` // on a mount: the paths that are kept offline

	Listing     bool `json:"listing,omitempty"`      // on a mount: the first listing of the drive is unfinished
	OnlyListing bool `json:"only_listing,omitempty"` // and no other work is pending
}

// NothingToUpload reports whether the drive is known to have all local changes.
func (s Status) NothingToUpload() bool { return s.Same || s.OnlyListing }

// HasLocalOnly reports whether the folder has entries that are never uploaded. Same does not cover those.
func (s Status) HasLocalOnly() bool {
	return len(s.Ignored) > 0 || slices.ContainsFunc(s.LeftOut, func(n Note) bool { return n.Path != ignore.FileName })
}

// A Note explains the state of one file or folder.
type Note struct {
	Path string `json:"path"`
	Why  string `json:"why"`
}

// A request is a message to the sync process. When many files are deleted locally, the process waits for the user, who
// either confirms that mass deletion (Delete) or undoes it (Restore). Locate is a path whose drive ID is wanted.
type request struct {
	Dir             string
	Delete, Restore bool
	Locate          string
	Reload          bool // the settings have changed
	Stamps          stampCheck
}

type reply struct {
	Status
	Reloaded bool   // the new settings are in force
	Answered bool   // a pending mass deletion was resolved
	ID       string // for Locate: the drive ID, once the item is in sync
	Why      string // for Locate: why the item is stuck
	Stamps   stampCheck
}

// StatusOf queries the process that syncs dir. It reports Same only after every file has been compared.
func StatusOf(ctx context.Context, dir string) Status {
	q := request{Dir: dir, Stamps: stampCheck{Pending: true}}
	for {
		r := sendRequest(ctx, q)
		if !r.Same || !r.Stamps.Pending {
			return r.Status
		}
		q.Stamps = r.Stamps
	}
}

// ResolveDeletions confirms a pending mass deletion or, if delete is false, restores the files.
func ResolveDeletions(ctx context.Context, dir string, delete bool) error {
	if r := sendRequest(ctx, request{Dir: dir, Delete: delete, Restore: !delete}); !r.Answered {
		err := fmt.Errorf("%s: %s", r.Dir, cmp.Or(r.Problem, "no deletions are waiting for confirmation"))
		return errhint.Add(err,
			`to restore files that were deleted in the drive, run "valise trash restore" or "valise rewind"`)
	}
	return nil
}

// Locate returns the drive ID of a path in a synced folder. It waits until the latest save has been uploaded.
func Locate(ctx context.Context, path string) (string, error) {
	dir := FindRoot(path)
	rel, err := filepath.Rel(dir, RealPath(path))
	if err != nil {
		return "", errhint.Add(fmt.Errorf("%s is not in a synced folder", path),
			`run "valise cp" to upload it to your drive`)
	}

	for {
		r := sendRequest(ctx, request{Dir: dir, Locate: filepath.ToSlash(rel)})
		if r.Problem != "" {
			return "", fmt.Errorf("%s: %s", path, r.Problem)
		}
		if r.Why != "" {
			return "", fmt.Errorf("%s has not been uploaded: %s", path, r.Why)
		}
		if r.ID != "" || !lifecycle.Sleep(ctx, 50*time.Millisecond) {
			return r.ID, ctx.Err()
		}
	}
}

// handleRequest executes a control request. The reply always includes the status.
func (e *engine) handleRequest(q request) (r reply) {
	r.Answered = e.needsConfirmation() && (q.Delete || q.Restore)
	if r.Answered {
		if q.Restore {
			e.restoreMissing()
		}
		// The deletions that are still pending now count as confirmed.
		e.Approved = e.Count[missingFiles]
		e.deletions.recentCount = 0
	}

	r.Status = e.status()
	r.Stamps = q.Stamps
	if q.Locate != "" {
		r.ID, r.Why = e.locate(q.Locate)
	}
	return r
}

// locate returns the drive ID of a local path if that is in sync, or the reason why it is stuck. Both are empty
// while it is being synced normally.
func (e *engine) locate(relPath string) (driveID, reason string) {
	// Walk down the path. A stuck ancestor also explains why the item is not uploaded.
	item := e.Get(reconcile.Root)
	for name := range strings.SplitSeq(relPath, "/") {
		if name != "." {
			item = e.localAt(place{Parent: item.ID, Name: name})
		}
		blocked := reconcile.Next(e, item.ID).Reason != ""
		keepsFailing := e.delays[item.ID].length > time.Second
		if f, hasFailed := e.failureAround(item.ID); hasFailed {
			keepsFailing = f.length > time.Second
		}
		if !item.Settled() && (blocked || keepsFailing) {
			reason = e.pendingReason(item.ID)
		}
	}

	switch {
	case item.ID == 0:
		return "", cmp.Or(reason, "it is ignored")
	case item.Settled():
		if !item.Folder && e.Virtual == nil && !e.scanner.checkStamp(item) {
			return "", ""
		}
		return item.Drive.ID, ""
	}
	return "", reason
}

// isInSync reports whether both sides are fully known, and no work remains.
func (e *engine) isInSync() bool {
	// Unmatched means that a new state has not paired the two sides yet. Count holds the numbers of drive folders that
	// must still be listed (unlisted) and of items that are not in sync (unsettled).
	observing := e.Unmatched || len(e.scanner.pendingScans) > 0 || e.Count[unlisted] > 0 || len(e.Postponed) > 0
	working := e.Count[unsettled] > 0 || len(e.inFlight) > 0 || !e.hasAllOfflineFiles()
	return e.isOnline() && !observing && !working && !e.Virtual.inFirstListing() && !e.hasModifiedRetired()
}

// hasModifiedRetired reports whether a file that was saved while it was being replaced has yet to become a conflict
// copy.
func (e *engine) hasModifiedRetired() bool {
	for name := range e.toSweep {
		if !isDisposable(e.retired, name) {
			return true
		}
	}
	return false
}

// status returns the engine's part of the Status. sendRequest adds Dir, Drive and Running.
func (e *engine) status() Status {
	s := Status{
		Same:    e.isInSync(),
		Problem: e.offline.reason,
		Items:   e.Count[localNames] - e.Count[skipped],
		Pending: e.countPending(),
		Offline: e.offlinePaths(),
		Locked:  e.locks.shown,
	}
	s.Upload, s.Download = e.progress()
	s.Unreadable = e.listFailedReads()
	s.Listing = e.Virtual.inFirstListing()
	s.OnlyListing = e.onlyLacksNames()

	if e.needsConfirmation() {
		s.Deletions = e.Count[missingFiles]
	}
	if e.scanner.watchErr != nil && len(e.scanner.polled) > 0 {
		s.Polling = e.scanner.watchErr.Error()
	}

	for _, id := range e.listPending() {
		s.Waiting = append(s.Waiting, Note{e.displayPath(id), e.pendingReason(id)})
	}
	if e.rulesMissing {
		s.LeftOut = append(s.LeftOut, Note{
			ignore.FileName,
			"it is missing; its rules still apply until you create a new one, which may be empty",
		})
	}
	for _, id := range e.list(skipped, 0, maxListed) {
		s.LeftOut = append(s.LeftOut, Note{e.displayPath(id), e.pendingReason(id)})
	}
	s.Ignored = e.scanner.listIgnoredLocal()
	s.Hidden = e.listIgnoredRemote()
	for _, id := range e.list(conflicts, 0, maxListed) {
		s.Conflicts = append(s.Conflicts, e.displayPath(id))
	}
	return s
}

// countPending returns the number of items that are not in sync.
func (e *engine) countPending() int {
	count := e.Count[unsettled]
	for _, id := range e.failedItems() {
		if item := e.Get(id); item.Settled() {
			count++
		}
	}
	return count
}

// listPending returns some of those items. The ones that have failed come first, so that many others cannot hide them.
func (e *engine) listPending() (ids []itemID) {
	var delayed []itemID
	for id, d := range e.delays {
		if item := e.Get(id); d.reason != "" && !item.Settled() && (item.Has(local) || item.Has(remote)) {
			delayed = append(delayed, id)
		}
	}
	slices.Sort(delayed)
	for _, id := range slices.Concat(e.failedItems(), delayed, e.list(unsettled, 0, maxListed)) {
		if len(ids) < maxListed && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// pendingReason explains to the user why an item is not in sync.
func (e *engine) pendingReason(id itemID) string {
	item := e.Get(id)
	if !e.isOnline() { // the remote tree may be inconsistent
		return cmp.Or(item.Disk.Problem, "waiting for the server")
	}
	if f, hasFailed := e.failureOf(id); hasFailed {
		return f.reason
	}
	if e.onDemand.partial {
		return cmp.Or(item.Disk.Problem, "waiting for the list of your files")
	}
	step := reconcile.Next(e, id)
	_, isInFailed := e.failureAround(id)
	_, containsFailed := e.failureBelow(step)
	switch {
	case isInFailed:
		return "its folder cannot be listed at present"
	case containsFailed:
		return "a folder in it cannot be listed at present"
	case step.Reason != "" || e.delays[id].reason != "":
		return cmp.Or(step.Reason, e.delays[id].reason)
	case item.DeletedLocally():
		return "deleted locally, but not yet deleted in the drive"
	case step.Kind == reconcile.Wait || step.Item != id:
		return "waiting for its parent folder, or for its name to become available"
	case step.Kind < reconcile.Create || step.Kind > reconcile.Delete: // the step changes neither side
		return "it is being compared"
	case step.Side == remote:
		return "it is being uploaded"
	}
	return "it is being downloaded"
}

func deletionPrompt(dir string, files int) string {
	shellQuoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	return fmt.Sprintf("%s deleted here. The drive keeps them until you run one of these commands:\n"+
		"  valise sync --delete %[2]s\n  valise sync --restore %[2]s",
		errhint.Plural(files, "file was", "files were"), shellQuoted)
}

// String formats the status as a summary line followed by details.
func (s Status) String() string {
	var b strings.Builder
	s.Drive = Marker{Path: s.Drive}.String()
	switch {
	case s.Same:
		fmt.Fprintf(&b, "%s is in sync with %s (%s).\n", s.Dir, s.Drive,
			errhint.Plural(s.Items, "file or folder", "files and folders"))
	case s.Problem != "":
		fmt.Fprintf(&b, "%s may differ from %s: %s.\n", s.Dir, s.Drive, s.Problem)
	case s.Listing:
		fmt.Fprintf(&b, "%s is still downloading the list of your files (%s so far).\n", s.Dir,
			errhint.Plural(s.Items, "name", "names"))
	case s.Pending == 0 && len(s.Offline) > 0:
		fmt.Fprintf(&b, "%s may not have all of its offline files yet.\n", s.Dir)
	default:
		fmt.Fprintf(&b, "%s differs from %s in %s.\n", s.Dir, s.Drive,
			errhint.Plural(s.Pending, "file or folder", "files and folders"))
	}
	if s.Deletions > 0 {
		fmt.Fprintln(&b, deletionPrompt(s.Dir, s.Deletions))
	}

	if s.Upload.Total > 0 {
		fmt.Fprintf(&b, "Uploading: %s\n", s.Upload)
	}
	if s.Download.Total > 0 {
		fmt.Fprintf(&b, "Downloading: %s\n", s.Download)
	}
	for _, path := range s.Offline {
		fmt.Fprintf(&b, "  %q is kept offline\n", path)
	}

	const maxShown = 10
	for _, n := range s.Waiting[:min(len(s.Waiting), maxShown)] {
		fmt.Fprintf(&b, "  %q: %s\n", n.Path, n.Why)
	}
	if s.Pending > maxShown {
		fmt.Fprintf(&b, "  and %d more\n", s.Pending-maxShown)
	}
	for _, n := range s.Unreadable[:min(len(s.Unreadable), maxShown)] {
		fmt.Fprintf(&b, "  %q could not be read: %s\n", n.Path, n.Why)
	}
	onlyInDrive := slices.DeleteFunc(slices.Clone(s.Hidden), func(n Note) bool {
		return slices.Contains(s.Ignored, Note{n.Path, reasonIgnoredLocal})
	})
	for _, notes := range [][]Note{s.LeftOut, s.Ignored, onlyInDrive} {
		for _, n := range notes[:min(len(notes), maxShown)] {
			fmt.Fprintf(&b, "  %q is left out: %s\n", n.Path, n.Why)
		}
		if len(notes) > maxShown {
			fmt.Fprintln(&b, "  and more")
		}
	}

	for _, lock := range s.Locked {
		fmt.Fprintf(&b, "  %q has been locked by %s since %s\n", lock.Path, lock.By, lock.Since.Local().Format("2006-01-02 15:04"))
	}
	for _, path := range s.Conflicts {
		fmt.Fprintf(&b, "  %q is a conflict copy: it has changes that the original file lacks\n", path)
	}
	if s.Polling != "" {
		fmt.Fprintf(&b, "Some folders are not watched, so changes there take ten seconds or more: %s.\n", s.Polling)
	}
	return b.String()
}
