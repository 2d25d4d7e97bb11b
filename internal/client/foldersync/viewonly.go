package foldersync

import (
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// A file that the user cannot save to the drive is read-only on the disk. marks.go applies that rule to locked files, and this
// file to those that the user may only view. A right outlasts the engine and can cover a million files, so these marks stay
// while it is stopped, are recorded in the items (Disk.ViewOnly), and are reviewed only for the items that were written.

// viewOnlyMarks is the access for which all files were last reviewed.
type viewOnlyMarks struct {
	folders  []string // drive IDs
	editable []string // the exceptions in them
	isKnown  bool
}

// reviewViewOnly updates the marks of the files that have changed, or of all files if the user's rights have.
func (e *engine) reviewViewOnly() {
	if e.Virtual != nil || !e.canPlan() || !e.feed.isConsistent() {
		return
	}
	current := viewOnlyMarks{editable: e.Editable, isKnown: true}
	for _, id := range slices.Sorted(maps.Keys(e.ReadOnly)) {
		if e.ReadOnly[id] {
			current.folders = append(current.folders, id)
		}
	}
	if len(current.folders) == 0 && !e.HasViewOnly {
		return
	}
	if !e.HasViewOnly {
		e.HasViewOnly = true
		e.setError(e.save()) // before the first mark
	}
	last := e.viewOnly
	if !last.isKnown || !slices.Equal(last.folders, current.folders) || !slices.Equal(last.editable, current.editable) {
		e.viewOnly = current
		e.written = map[itemID]bool{reconcile.Root: true}
	}

	var busy []itemID
	for _, id := range slices.Collect(maps.Keys(e.written)) {
		busy = e.markSubtree(e.Get(id), e.written[id], busy)
	}
	clear(e.written)
	for _, id := range busy {
		e.written[id] = true
	}
	if len(current.folders) == 0 && len(busy) == 0 {
		e.HasViewOnly = false
		e.unsaved++
		e.viewOnly = viewOnlyMarks{}
		e.written = nil
	}
}

// markSubtree reviews the files at and below an item, and appends those to busy that have to wait. With checksMode, it does not
// rely on a file's recorded mark.
func (e *engine) markSubtree(item syncItem, checksMode bool, busy []itemID) []itemID {
	if !item.Has(local) || item.Disk.Problem != "" {
		return busy
	}
	if item.Folder {
		for _, id := range e.allChildren(local, item.ID) {
			busy = e.markSubtree(e.Get(id), false /* checksMode */, busy)
		}
		return busy
	}

	isViewOnly := item.Has(remote) && e.ReadOnly[e.Get(reconcile.ShareOf(e, remote, item.ID)).Drive.ID] &&
		!slices.Contains(e.Editable, item.Drive.ID)
	switch {
	case !isViewOnly && !item.Disk.ViewOnly, isViewOnly && item.Disk.ViewOnly && !checksMode:
		return busy
	case isViewOnly && (!item.On[local].HasHash() || e.hasUnsentSave(item)): // the user's own work stays as it is
		return busy
	case isViewOnly && e.documents.open[item.Drive.ID] != 0: // its program must be able to save
		return append(busy, item.ID)
	case e.inFlight[item.ID] != nil || !e.setWritable(item, writeBits(e.Umask), !isViewOnly):
		return append(busy, item.ID)
	}
	e.change(item.ID, func(item *syncItem) { item.Disk.ViewOnly = isViewOnly })
	e.checkpoint()
	return busy
}

// writeBits returns the write permissions of a downloaded file.
func writeBits(umask fs.FileMode) fs.FileMode { return 0o200 | 0o022&^umask }

// clearViewOnly makes the files writable that the saved state has marked. No engine may be running. A state that cannot be
// read leaves them as they are.
func clearViewOnly(dir string) error {
	db, err := bbolt.Open(filepath.Join(dir, metaDirName, stateName), 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return nil
	}
	defer db.Close()
	root, err := localfs.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	return db.View(func(tx *bbolt.Tx) error {
		s := &state{db: db, tx: tx}
		if s.bucket[itemBucket] = tx.Bucket([]byte{itemBucket}); s.bucket[itemBucket] == nil {
			return nil
		}
		for item := range (&trees{state: s}).all() {
			if !item.Disk.ViewOnly {
				continue
			}
			name := s.path(local, item.ID)
			if info, err := root.Lstat(name); err == nil && info.Mode().IsRegular() {
				_ = root.Chmod(name, info.Mode()|0o200) // it was possible when the mark was set
			}
		}
		return nil
	})
}
