package foldersync

import (
	"cmp"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path"
	"runtime"
	"strings"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// trees combines the stored sync state with the local folder that it describes. The state records each item (a file or
// folder) in three trees: as it is on the disk (local), as it is in the drive (remote), and as it was when both last
// agreed (synced).
type trees struct {
	*state
	rootDir              *localfs.Dir
	diskTraits           localfs.Traits
	rules                ignore.Rules
	onMove, onRemoteMove func(from, to string) // lets the rules follow a folder; see exclusions.go

	dirtyDirs       map[localfs.Identity]*localfs.Dir // directories that we have modified, and that need an fsync
	hasUnsavedSplit bool                              // see saveBeforeConflict

	// nextPage holds the position in each partly listed folder. It must be reset if the remote tree may lack entries of
	// the earlier pages.
	nextPage map[itemID]string
}

// open opens a folder of the local tree.
func (t *trees) open(id itemID) (*localfs.Dir, error) {
	dirPath := t.path(local, id)
	if dirPath == "" {
		return nil, localfs.ErrChanged
	}
	return t.rootDir.Folder(dirPath, t.Get(id).Disk.Identity)
}

// closeAfterFsync takes over a modified directory, and closes it after a later fsync.
func (t *trees) closeAfterFsync(dir *localfs.Dir) {
	if t.dirtyDirs[dir.Info.Identity] != nil {
		dir.Close()
		return
	}
	const maxOpenDirs = 100
	t.dirtyDirs[dir.Info.Identity] = dir
	if len(t.dirtyDirs) > maxOpenDirs {
		t.fsyncDirtyDirs()
	}
}

// dirtyDir returns a folder that is open until its fsync, if it is still at its path, and otherwise nil. The caller must
// not close it, or use it after a call of save or closeAfterFsync.
func (t *trees) dirtyDir(id itemID) *localfs.Dir {
	dir := t.dirtyDirs[t.Get(id).Disk.Identity]
	if dir == nil {
		return nil
	}
	if info, err := t.rootDir.Lookup(t.path(local, id)); err != nil || info.Identity != dir.Info.Identity {
		return nil
	}
	return dir
}

// releaseBeforeRemoval closes a folder that is open until its fsync. Windows may keep a removed folder visible until its
// last handle is closed, and a scan would take it for a new one.
func (t *trees) releaseBeforeRemoval(folder syncItem) {
	if dir := t.dirtyDirs[folder.Disk.Identity]; dir != nil && runtime.GOOS == "windows" {
		t.setError(dir.Sync())
		dir.Close()
		delete(t.dirtyDirs, folder.Disk.Identity)
	}
}

// fsyncDirtyDirs fsyncs and closes the modified directories.
func (t *trees) fsyncDirtyDirs() {
	for _, dir := range t.dirtyDirs {
		t.setError(dir.Sync())
		dir.Close()
	}
	clear(t.dirtyDirs)
}

// save flushes the directories before it commits the state. Otherwise, after a power failure, a file that is in the
// state but not on the disk would count as deleted.
func (t *trees) save() error {
	t.fsyncDirtyDirs()
	t.hasUnsavedSplit = false
	return t.state.save()
}

// checkpoint saves the state if the transaction has grown large. Call it only when the trees are consistent.
func (t *trees) checkpoint() {
	if t.unsaved > maxUnsaved {
		t.setError(t.save())
	}
}

// record calls reconcile.Record. Steps that affect a whole subtree work bottom-up, so they can be checkpointed along
// the way.
func (t *trees) record(step reconcile.Step) {
	t.hasUnsavedSplit = t.hasUnsavedSplit || step.Kind == reconcile.Split
	item := t.Get(step.Item)
	if step.Kind == reconcile.Delete || step.Kind == reconcile.KeepAll {
		reconcile.Record(checkpointingStore{t}, step)
	} else {
		reconcile.Record(t, step)
	}
	if item.Disk.IsSuccessor && step.Kind >= reconcile.Keep { // Keep, KeepAll, Join or Split
		t.followSuccessor(item)
	}
}

// followSuccessor keeps MovedOnto pointing at a local file after a step has given that another ID. If the file was
// deleted and is downloaded again, it has someone else's content, and must not get the links.
func (t *trees) followSuccessor(before syncItem) {
	var successor itemID
	if before.Has(local) {
		successor = t.localAt(before.On[local].Place).ID
	}
	if successor != before.ID {
		t.replaceSuccessor(before.ID, successor)
	}
}

func (t *trees) replaceSuccessor(old, successor itemID) {
	for _, id := range t.listAll(missingFiles) {
		if item := t.Get(id); item.Disk.MovedOnto == old {
			item.Disk.MovedOnto = successor
			t.Put(item)
		}
	}
}

type checkpointingStore struct{ *trees }

// Put writes an item, and saves the state if the transaction has grown large.
func (t checkpointingStore) Put(item syncItem) {
	t.trees.Put(item)
	t.checkpoint()
}

// changeSubtree applies fn to an item and its descendants on one side, children first.
func (t *trees) changeSubtree(side reconcile.Side, id itemID, fn func(*syncItem)) {
	if t.Get(id).Folder {
		for _, child := range t.allChildren(side, id) {
			t.changeSubtree(side, child, fn)
		}
	}
	t.change(id, fn)
	t.checkpoint()
}

// all yields every item except the root. Items may be written meanwhile.
func (t *trees) all() iter.Seq[syncItem] {
	return func(yield func(syncItem) bool) {
		ids := t.list(itemBucket, reconcile.Root, planBatchSize)
		for len(ids) > 0 {
			for _, id := range ids {
				if !yield(t.Get(id)) {
					return
				}
			}
			ids = t.list(itemBucket, ids[len(ids)-1], planBatchSize)
		}
	}
}

// changeAll applies fn to every item except the root.
func (t *trees) changeAll(fn func(*syncItem)) {
	for item := range t.all() {
		t.change(item.ID, fn)
		t.checkpoint()
	}
}

// applyRules removes newly ignored items below a folder from the trees, and schedules listings to find entries that are
// no longer ignored. It deletes no files, and returns the path of one item that was synced until now.
func (t *trees) applyRules(folder itemID) (example string) {
	if t.Get(folder).Drive.HasIgnored {
		t.relistFolder(folder)
	}
	dir := t.displayPath(folder)
	for _, side := range []reconcile.Side{local, remote} {
		for _, id := range t.allChildren(side, folder) {
			item := t.Get(id)
			isIgnored := t.rules.Match(dir, item.On[side].Name, item.Folder)
			isMoving := item.Has(local) && item.Has(remote) && item.WasSynced() && item.On[local].Place != item.Synced.Place
			switch {
			case side == remote && item.Has(local): // it is judged by its local name
			case isIgnored && item.Folder && isMoving: // the next scan finds that it was moved to an ignored path
			case isIgnored:
				if item.WasSynced() {
					example = path.Join(dir, item.On[side].Name)
				}
				t.forgetIgnored(item)
			case item.Folder:
				example = cmp.Or(t.applyRules(id), example)
			}
		}
	}
	return example
}

func (t *trees) relistFolder(folder itemID) {
	t.change(folder, func(item *syncItem) { item.Drive.Unlisted = true })
	delete(t.nextPage, folder)
}

// forgetIgnored removes an ignored item and its descendants from all three trees.
func (t *trees) forgetIgnored(ignored syncItem) {
	t.noteOrigin(ignored)
	if ignored.Has(remote) {
		// If a move is pending, a new listing lets the rule follow it, or else finds the entry again.
		where := cmp.Or(ignored.On[local].Place, ignored.On[remote].Place)
		t.addIgnoredRemote(ignored.Drive.ID, where)
		if where != ignored.On[remote].Place {
			t.relistFolder(ignored.On[remote].Parent)
		}
	}
	t.keepMovedOnto(ignored.ID)
	t.changeSubtree(local, ignored.ID, func(item *syncItem) {
		item.On[local] = reconcile.State{}
		item.Synced = reconcile.State{}
	})
	// A file that someone has just moved there is still elsewhere on the disk, and counts as deleted in the drive.
	t.changeSubtree(remote, ignored.ID, func(item *syncItem) { item.On[remote].Place = place{} })
}

// errorReason returns the text of err without its operation and path, for display next to a path.
func errorReason(err error) string {
	if localfs.IsLocked(err) {
		return "another program has locked it; close that program, or wait for a virus scan to end"
	}
	return strings.TrimSuffix(withoutPath(err), ".") // Windows ends its errors with a full stop
}

func withoutPath(err error) string {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err.Error()
	}
	if linkErr, ok := errors.AsType[*os.LinkError](err); ok {
		return linkErr.Err.Error()
	}
	return err.Error()
}
