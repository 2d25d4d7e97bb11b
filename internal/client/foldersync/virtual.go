package foldersync

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
	"github.com/valise-mail/valise/internal/format/delta"
)

// Virtual connects a FUSE mount to the sync of its backing folder, the local directory that holds its files. Files are
// downloaded as placeholders: sparse files that only name a version in the drive. Everything else works as in any
// synced folder.
//
// Paths are relative to the backing folder. The sync engine calls the functions, so they must not wait for it.
type Virtual struct {
	MountPoint string                // the path that users see
	Moved      func(from, to string) // a remote move was applied locally
	Uploaded   func(size int64)      // a file other than a placeholder was uploaded

	AlreadyListed bool   // an earlier run has finished the first listing (firstlisting.go)
	Listed        func() // this run has finished it

	// CopyCached writes a version's content from the cache, and returns false if any of it is missing there.
	// Transfers call it concurrently.
	CopyCached func(to io.Writer, v placeholder.Version) (bool, error)

	folder       *folder // the backing folder
	rules        atomic.Pointer[ignore.Rules]
	toEvict      atomic.Pointer[[]string] // not yet passed to the engine
	control      atomic.Pointer[controlServer]
	offlinePaths atomic.Pointer[[]string]
	listing      firstListing
	failedReads  failedReads
	access       atomic.Pointer[mountAccess]
	locked       atomic.Pointer[map[localfs.Identity]func()] // the files that are read-only because of a lock, with their warnings
}

// MetaDirName is the directory in which other commands look for the ControlFiles.
const MetaDirName = metaDirName

// ControlFiles returns, by name, the content of the files through which other commands find the sync process.
func ControlFiles(dir string) map[string][]byte {
	files := map[string][]byte{}
	for _, name := range []string{markerName, controlName} {
		files[name], _ = os.ReadFile(filepath.Join(dir, metaDirName, name)) // the commands report an empty file
	}
	return files
}

// Ignores reports whether a path or one of its ancestors is ignored.
func (v *Virtual) Ignores(relPath string, folder bool) bool {
	return v.currentRules().MatchPath(relPath, folder)
}

// KeepsFolderAt reports whether a folder stays in the drive if it is moved to an ignored path (ignoredmoves.go).
func (v *Virtual) KeepsFolderAt(relPath string) bool {
	rules := v.currentRules()
	top := relPath
	for rules.MatchPath(path.Dir(top), true /* folder */) {
		top = path.Dir(top)
	}
	return top == relPath || rules.Mention(top)
}

// currentRules reads the ignore file, because the engine may be paused.
func (v *Virtual) currentRules() ignore.Rules {
	if text, _, err := readIgnoreFile(v.folder.Dir); err == nil {
		if current, err := ignore.Parse(text); err == nil {
			return current
		}
	}
	if known := v.rules.Load(); known != nil {
		return *known
	}
	return nil
}

// Evict asynchronously replaces files with placeholders. It skips files that are not in sync.
func (v *Virtual) Evict(paths []string) {
	if isQueued := v.toEvict.Swap(new(slices.Clone(paths))) != nil; isQueued {
		return
	}
	setPaths := func(e *engine) { e.toEvict = *v.toEvict.Swap(nil) }
	v.control.Load().enqueue([]queuedRequest{{serve: setPaths}})
}

// evictSome starts replacing the files in toEvict with placeholders. It leaves half of the queue for other transfers.
func (e *engine) evictSome(ctx context.Context) {
	for len(e.toEvict) > 0 && e.smallQueue.free > maxSmallQueued/2 {
		item := e.localByPath(e.toEvict[0])
		e.toEvict = e.toEvict[1:]
		if item.Has(local) && !item.Folder && item.Settled() && e.inFlight[item.ID] == nil && !e.keepsOffline(item) {
			// On a mount, downloading a file again writes a placeholder.
			e.startTransfer(ctx, reconcile.Step{Kind: reconcile.Update, Item: item.ID, Side: local})
		}
	}
}

// displayDir returns the folder's path for messages.
func (f *folder) displayDir() string {
	if f.Virtual != nil {
		return f.Virtual.MountPoint
	}
	return f.Dir
}

// remoteVersion returns the version that a placeholder for the item would refer to.
func remoteVersion(item syncItem) placeholder.Version {
	return placeholder.Version{
		File:   item.Drive.ID,
		Number: item.Drive.Version,
		Size:   item.On[remote].Size,
		CID:    placeholder.DigestOf(item.Drive.CID),
	}
}

// createsPlaceholder reports whether a step writes a placeholder instead of downloading content.
func (e *engine) createsPlaceholder(step reconcile.Step, item syncItem) bool {
	isDownload := step.Kind >= reconcile.Create && step.Side == local // the earlier kinds only read
	// The first listing must not wait for content. The files that are kept offline are downloaded afterwards.
	nameFirst := step.Kind == reconcile.Create && e.Virtual.inFirstListing()
	return e.Virtual != nil && isDownload && item.On[remote].Size > 0 && (nameFirst || !e.keepsOffline(item))
}

var errContentLost = errors.New("the drive no longer has its content, and the cache does not have all of it: " +
	"upload it from another computer, or delete it")

// sourceOf returns the version that the server must copy to "upload" a placeholder. That is needed when a placeholder
// is hard-linked, replaces another file, or changes its mode.
func (t *transfer) sourceOf(ctx context.Context, v placeholder.Version) (delta.Source, error) {
	source := delta.Source{File: v.File, Version: v.Number}

	// Request the first byte, to check that the version exists and still has the same content hash (CID).
	body, cid, err := t.client.OpenPart(ctx, v.File, v.Number, 0, 1)
	if driveapi.IsGone(err) {
		return source, errContentLost
	}
	if err != nil {
		return source, err
	}
	body.Close()
	if placeholder.DigestOf(cid) != v.CID {
		return source, errContentLost
	}
	return source, nil
}

// rescueFromCache handles a placeholder whose version the server has lost. The mount's cache may hold the last copy, so
// the content is written from there to a temporary file. installRescued puts that file in the placeholder's place
// before the upload, because the cache could drop the content while the upload waits.
func (t *transfer) rescueFromCache(f *os.File) error {
	v := *t.placeholder
	if cached, err := t.Virtual.CopyCached(io.Discard, v); !cached { // a dry run
		if err != nil {
			return err
		}
		return errContentLost
	}

	info, err := localfs.Describe(f)
	if err != nil {
		return err
	}
	err = t.writePartial([]*os.File{f}, info.Mode, info.Modified, func(out *sparseWriter) error {
		cached, err := t.Virtual.CopyCached(out, v)
		if !cached && err == nil {
			return errContentLost
		}
		return err
	})
	t.rescued = err == nil
	return err
}

// installRescued replaces a placeholder by the result of rescueFromCache. The sync then treats that as a local edit.
func (e *engine) installRescued(item syncItem, t *transfer) error {
	if !item.Has(local) || item.Disk.Stamp != t.item.Disk.Stamp {
		return localfs.ErrChanged
	}
	where := item.On[local].Place
	dir, err := e.openParent(where)
	if err != nil {
		return err
	}
	defer e.closeAfterFsync(dir)
	if err := checkUntouched(dir, item); err != nil {
		return err
	}
	if _, err := e.replace(dir, item, t); err != nil {
		return err
	}

	item.Disk = reconcile.Disk{Stamp: t.stamp}
	item.On[local].Hash = reconcile.Hash{}
	restamp(dir, where.Name, &item)
	e.Put(item)
	return nil
}

// redirect points an uploaded placeholder at its new version, because the old one may be pruned. It skips a placeholder
// with several hard links, which cannot refer to a different file for each.
func (t *transfer) redirect(f *os.File) {
	v := placeholder.Version{
		File:   t.entry.ID,
		Number: t.entry.Version,
		Size:   t.entry.Size,
		CID:    placeholder.DigestOf(t.entry.CID),
	}
	info, err := localfs.Describe(f)
	if err != nil || info.Links > 1 {
		t.placeholderOutdated = true
		return
	}
	if err := placeholder.Redirect(f, v); err != nil {
		t.placeholderOutdated = true
		return
	}
	t.hash = reconcile.Hash(v.Hash())
}
