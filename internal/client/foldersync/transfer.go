package foldersync

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/blake3"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
	"github.com/valise-mail/valise/node/api"
)

// A transfer hashes, uploads or downloads one file on a worker goroutine. It does not access the sync state, and does
// not create, rename or delete the user's files: a download goes to a temporary partial file, which the engine moves
// into place. A change to the local file is detected by its stamp (inode, size and times).
//
// In a mount, a local file may be a placeholder, which refers to a version in the drive instead of holding its content.
type transfer struct {
	*folder
	client        *driveapi.Client
	step          reconcile.Step
	item          syncItem         // snapshot at planning time
	dir           string           // local path of the item's folder
	dirID         localfs.Identity // identity of that folder
	parentDriveID string           // the destination folder of a new file
	started       time.Time
	cancel        context.CancelFunc
	queue         *queue
	syncs         *localfs.SyncGroup
	skipContent   bool // a download writes only a placeholder
	transferred   byteCounter
	quota         *quotaGate
	share         string // the drive ID of the enclosing shared folder, or of the root
	reservedDisk  int64
	prefetch      *prefetch // may have the beginning of a download
	prefetched    int64     // its verified bytes
	knownContent  []byte    // of the remote version, if the change feed has included it

	placeholder         *placeholder.Version // set if the local file is a placeholder
	placeholderOutdated bool                 // the placeholder could not be redirected to the uploaded version

	// The remaining fields are the results.
	hash        reconcile.Hash
	hashedLocal bool           // hash is valid for the local file, even if err is set
	entry       api.DriveEntry // of an upload
	stamp       localfs.Stamp  // of a download
	verdict     verdict        // of a Verify step
	rescued     bool           // the partial file holds the placeholder's content, taken from the cache
	err         error
}

// run executes the transfer's step. It fails with ErrChanged if the local file changes meanwhile.
func (t *transfer) run(ctx context.Context) error {
	// localFiles holds the local file, if there is one. It is a slice because downloads take a list of files from which
	// to reuse chunks.
	var localFiles []*os.File
	if t.item.Has(local) {
		f, err := t.openCompleteFile()
		if err == nil {
			f, err = localfs.Yield(f)
		}
		if err != nil {
			return err
		}
		defer f.Close()
		localFiles = append(localFiles, f)
		if t.Virtual != nil {
			t.placeholder, err = placeholder.Read(f)
			if err != nil {
				return err
			}
		}
	}

	// A Read step computes the hash on step.Side. Create and Update steps write to step.Side.
	var err error
	t.hash = t.item.On[local].Hash
	switch {
	case t.step.Kind == reconcile.Read && t.step.Side == local:
		err = t.hashLocalFile(ctx, localFiles[0])
		t.hashedLocal = err == nil
	case t.step.Kind == reconcile.Verify:
		err = t.verify(ctx, localFiles[0])
	case t.step.Kind == reconcile.Read && t.placeholder != nil:
		t.hash = reconcile.Hash(remoteVersion(t.item).Hash())
	case t.step.Kind == reconcile.Read:
		err = t.fetchRemote(ctx, io.Discard, localFiles)
	case t.step.Side == remote:
		return t.upload(ctx, localFiles[0])
	default:
		err = t.download(ctx, localFiles)
		if err == nil && len(localFiles) > 0 && t.traits.HidesEdits {
			err = t.checkUnedited(ctx, localFiles[0])
		}
	}

	if len(localFiles) > 0 && !localfs.Unchanged(localFiles[0], t.item.Disk.Stamp) { // chunks may have been read from it
		return localfs.ErrChanged
	}
	return err
}

// openCompleteFile opens the local file unless it is still being written. It first waits long enough that any later
// write will change the file's stamp.
func (t *transfer) openCompleteFile() (*os.File, error) {
	disk, name := t.item.Disk, t.item.On[local].Name
	t.root.AwaitStable(disk.Stamp, 2*time.Second-time.Since(t.started))
	isReplaced := t.step.Kind == reconcile.Update && t.step.Side == local
	if !isReplaced { // most files need no check of their folder, which costs as much as reading them
		f, err := t.root.File(path.Join(t.dir, name), disk.Stamp)
		if err != nil || !localfs.HasWriter(f) {
			return f, err
		}
		f.Close()
	}

	dir, err := t.root.Folder(t.dir, t.dirID)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if isReplaced {
		if err := checkUntouched(dir, t.item); err != nil {
			return nil, err
		}
	}

	f, err := dir.File(name, disk.Stamp)
	if err != nil || !localfs.HasWriter(f) {
		return f, err
	}
	// A file that was renamed into place is complete, even if its writer still has it open. Office programs also keep a
	// file open after saving it.
	if disk.Renamed || findEditorLock(dir, name) != "" && time.Since(time.Unix(0, disk.Changed)).Abs() > 2*time.Second {
		// A write through a memory mapping changes the stamp only if its page is clean.
		_ = f.Sync() // not every system can flush a file that is open for reading
		return f, nil
	}
	f.Close()
	return nil, &inUseError{errOpenForWriting, eventOf(dir, name)}
}

var hashers = sync.Pool{New: func() any { return blake3.New() }}

// copyAndHash passes the output of fill to dst, and stores its hash in t.hash.
func (t *transfer) copyAndHash(dst io.Writer, fill func(io.Writer) error) error {
	h := hashers.Get().(*blake3.Hasher)
	defer hashers.Put(h)
	h.Reset()
	return t.copyAndHashWith(h, dst, fill)
}

// copyAndHashWith is like copyAndHash, and continues the hash h.
func (t *transfer) copyAndHashWith(h *blake3.Hasher, dst io.Writer, fill func(io.Writer) error) error {
	if isSmall(t.item) { // hundreds of these wait for their batch, so they get no buffer
		err := fill(io.MultiWriter(h, dst))
		t.hash = reconcile.Hash(h.Sum(nil))
		return err
	}

	w := newWriteBehind(io.MultiWriter(h, dst))
	fillErr := fill(w)
	flushErr := w.Close() // even after an error, so that the next attempt can reuse the data
	t.hash = reconcile.Hash(h.Sum(nil))
	if fillErr != nil {
		return fillErr
	}
	return flushErr
}

// hashLocalFile sets t.hash to the hash of the local file.
func (t *transfer) hashLocalFile(ctx context.Context, f *os.File) (err error) {
	stop := context.AfterFunc(ctx, func() { f.Close() }) // interrupts the read
	defer stop()
	if t.placeholder != nil {
		t.hash = reconcile.Hash(t.placeholder.Hash())
	} else {
		err = t.copyAndHash(io.Discard, func(w io.Writer) error {
			buffer := bufpool.Get(32 << 10)
			defer bufpool.Put(buffer)
			_, err := io.CopyBuffer(w, io.NewSectionReader(localfs.Content(f), 0, t.item.Disk.Size), buffer)
			return err
		})
	}
	if !localfs.Unchanged(f, t.item.Disk.Stamp) {
		return localfs.ErrChanged
	}
	return err
}

// checkUnedited reads the file that a download is about to replace. If that was edited without a change of its stamp, it
// returns ErrChanged and the new hash.
func (t *transfer) checkUnedited(ctx context.Context, f *os.File) error {
	downloaded := t.hash
	if err := t.hashLocalFile(ctx, f); err != nil {
		return err
	}
	if t.hash != t.item.On[local].Hash {
		t.hashedLocal = true
		return localfs.ErrChanged
	}
	t.hash = downloaded
	return nil
}

// upload stores the local file in the drive. For a placeholder, the server copies the version that it refers to.
func (t *transfer) upload(ctx context.Context, f *os.File) (err error) {
	finish, err := t.reserveQuota(ctx)
	if err != nil {
		return err
	}
	defer func() { finish(err) }()

	item := t.item
	if !item.On[local].HasHash() { // hash first, because the file may change right after the upload
		if err := t.hashLocalFile(ctx, f); err != nil {
			return err
		}
	}
	t.hashedLocal = true

	// Flush a recently written file. Otherwise a power failure could leave it empty, which would look like a new edit.
	if time.Since(time.Unix(0, item.Disk.Changed)) < time.Minute {
		var syncing sync.WaitGroup
		syncing.Go(func() { _ = t.syncs.Sync(f, item.Disk.Size) })
		defer syncing.Wait()
	}

	file := driveapi.File{File: f, Stamp: item.Disk.Stamp, In: t.parentDriveID, Name: t.step.To.Name, Progress: &t.transferred}
	file.Marker = uploadMarker(t.Dir, item.ID)
	file.Modified = time.Unix(0, item.Disk.Modified)
	file.Executable = item.On[local].Executable
	if !t.traits.KeepsModes && item.Drive.Executable { // this file system cannot store the bit
		file.Executable = true
	}
	if t.step.Kind == reconcile.Update {
		file.In = item.Drive.ID
		file.Replaces = item.Drive.CID
		file.Recreated = item.Disk.Recreated
	}

	if t.placeholder != nil {
		file.Copy, err = t.sourceOf(ctx, *t.placeholder)
		if errors.Is(err, errContentLost) {
			return t.rescueFromCache(f)
		}
		if err != nil {
			return err
		}
	}

	if t.replacesRemote() {
		t.flushUnconfirmed(t.syncs)
	}
	t.entry, err = t.client.Put(ctx, file)
	if err == nil && t.placeholder != nil {
		// Point the placeholder at the new version.
		t.redirect(f)
	}
	return err
}

// fetchRemote downloads and hashes the remote version. Chunks that occur in the similar files are read locally.
func (t *transfer) fetchRemote(ctx context.Context, dst io.Writer, similar []*os.File) error {
	return t.copyAndHash(dst, func(w io.Writer) error {
		if t.knownContent != nil {
			_, err := io.MultiWriter(w, &t.transferred).Write(t.knownContent)
			return err
		}
		return t.client.Get(ctx, t.remoteEntry(), io.MultiWriter(w, &t.transferred), similar...)
	})
}

func (t *transfer) remoteEntry() api.DriveEntry {
	d := t.item.Drive
	return api.DriveEntry{ID: d.ID, Version: d.Version, CID: d.CID, Size: t.item.On[remote].Size}
}

// partialName returns the name of the download's file in .valise/incoming.
func (t *transfer) partialName() string { return fmt.Sprint(t.item.ID) }

// download writes the remote version to the partial file. replaced holds the local file that it will replace, if there
// is one. Matching chunks of that file and of an earlier attempt are reused.
func (t *transfer) download(ctx context.Context, replaced []*os.File) error {
	if err := t.traits.CheckName(cmp.Or(t.step.To.Name, t.item.On[local].Name)); err != nil {
		return err
	}
	if t.skipContent {
		return t.writePartial(replaced, t.mode(replaced), t.item.Drive.Modified, t.fillPlaceholder)
	}

	if t.prefetch != nil {
		hash := blake3.New()
		if err := t.verifyPrefetch(ctx, hash); err != nil {
			return err
		}
		if t.prefetched > 0 {
			fill := func(out *sparseWriter) error { return t.fetchRest(ctx, hash, out) }
			return t.writePartial(replaced, t.mode(replaced), t.item.Drive.Modified, fill)
		}
	}

	similar := slices.Clone(replaced)
	if earlier, err := t.incoming.Open(t.partialName()); err == nil {
		defer earlier.Close()
		similar = append(similar, earlier)
	}

	return t.writePartial(replaced, t.mode(replaced), t.item.Drive.Modified, func(out *sparseWriter) error {
		return t.fetchRemote(ctx, out, similar)
	})
}

func (t *transfer) fillPlaceholder(out *sparseWriter) error {
	v := remoteVersion(t.item)
	t.hash = reconcile.Hash(v.Hash())
	return placeholder.Make(out.file, v)
}

// createPartial creates the file that writePartial fills. It has a temporary name, so that an earlier attempt survives
// a failure. A placeholder's first attempt needs none: the engine installs a file only after its transfer has succeeded.
func (t *transfer) createPartial() (f *os.File, name string, err error) {
	name = t.partialName()
	if t.skipContent {
		f, err = t.incoming.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if !errors.Is(err, fs.ErrExist) {
			return f, name, err
		}
	}
	name += ".new"
	if t.prefetched > 0 {
		f, err = t.adoptPrefetch(name)
		return f, name, err
	}
	f, err = t.incoming.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	return f, name, err
}

// writePartial writes the partial file with fill, and makes it durable. It gets the owner and the extended attributes
// of the file that it is to replace, if there is one.
func (t *transfer) writePartial(replaced []*os.File, mode fs.FileMode, modified int64, fill func(*sparseWriter) error) error {
	f, name, err := t.createPartial()
	if err != nil {
		return err
	}

	out := &sparseWriter{file: f}
	err = fill(out)
	if err == nil {
		for _, old := range replaced {
			localfs.CopyMetadata(f, old)
		}
		_ = f.Chmod(mode) // not all file systems support modes
		truncateErr := out.finish()
		if t.item.Drive.FromOutside {
			localfs.MarkFromInternet(f)
		}
		timeErr := t.incoming.Chtimes(name, time.Time{}, time.Unix(0, modified))
		syncErr := t.syncs.Sync(f, out.written)
		err = cmp.Or(truncateErr, timeErr, syncErr)
	}
	info, statErr := localfs.Describe(f)
	t.stamp = info.Stamp
	closeErr := f.Close()

	if firstErr := cmp.Or(err, statErr, closeErr); firstErr != nil {
		t.keepOrRemovePartial(name, out.size, firstErr)
		return firstErr
	}
	if name == t.partialName() {
		return nil
	}
	return t.incoming.Rename(name, t.partialName())
}

// keepOrRemovePartial keeps a failed download for the next attempt, unless the disk is full or an earlier attempt
// got at least as far.
func (t *transfer) keepOrRemovePartial(name string, size int64, cause error) {
	earlier, _ := t.incoming.Lookup(t.partialName())
	if localfs.IsDiskFull(cause) || size <= earlier.Size {
		_ = t.incoming.Remove(name)
	} else {
		_ = t.incoming.Rename(name, t.partialName())
	}
}

// mode returns the permissions of the replaced file, or the default ones, with the executable bit from the drive.
func (t *transfer) mode(replaced []*os.File) fs.FileMode {
	mode := 0o666 &^ t.Umask
	for _, f := range replaced {
		if info, err := localfs.Describe(f); err == nil {
			mode = info.Mode &^ 0o111
		}
	}
	return withExecutable(mode, t.item.Drive.Executable)
}

// withExecutable grants execute permission to everyone who has read permission, if executable is set.
func withExecutable(mode fs.FileMode, executable bool) fs.FileMode {
	if executable {
		mode |= (mode & 0o444) >> 2
	}
	return mode
}

// A sparseWriter leaves a hole for a write that is all zeros.
type sparseWriter struct {
	file          *os.File
	size, flushed int64
	written       int64 // without holes
}

// finish sets the size of a file that may end with a hole.
func (w *sparseWriter) finish() error {
	if w.written == w.size {
		return nil
	}
	return w.file.Truncate(w.size)
}

// allZeros reports whether the first byte of p is zero, and each other byte equals its predecessor.
func allZeros(p []byte) bool {
	return len(p) == 0 || (p[0] == 0 && bytes.Equal(p[1:], p[:len(p)-1]))
}

// Write appends p, and starts write-back every 2 MiB.
func (w *sparseWriter) Write(p []byte) (n int, err error) {
	n = len(p)
	if !allZeros(p) {
		n, err = w.file.WriteAt(p, w.size)
		w.written += int64(n)
	}

	w.size += int64(n)
	if w.size-w.flushed >= 2<<20 {
		localfs.BeginSync(w.file, w.flushed, w.size-w.flushed)
		w.flushed = w.size
	}
	return n, err
}
