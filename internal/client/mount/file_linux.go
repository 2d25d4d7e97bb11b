package mount

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
)

// This file implements the FUSE operations on open files. Each is passed through to a backing file in a local folder,
// which the sync engine keeps in sync with the drive. A backing file may be a placeholder: a sparse file whose extended
// attribute names a version in the drive. A placeholder is read through the cache, and is hydrated (filled with its
// content) before the first write.

// An inode's content changes only through this mount, so the kernel may keep it cached. A write has reached the backing
// folder when it returns, so close has nothing to flush.
const openFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH

// A handle is an open file. It keeps the backing file open in the same mode, so that the sync engine can detect
// writers.
type handle struct {
	node     *node
	file     *os.File
	fd       int
	writable bool
	ahead    readAhead
}

func (n *node) newHandle(fd int, writable bool) *handle {
	n.addOpenFD(fd)
	return &handle{node: n, file: os.NewFile(uintptr(fd), ""), fd: fd, writable: writable}
}

// Open opens the backing file. It downloads nothing. A reader does not wait for a backing file that is still to be created.
func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, unix.Errno) {
	n.virtual.WarnIfLocked(n.identity())
	if flags&(unix.O_ACCMODE|unix.O_TRUNC) == unix.O_RDONLY && n.isOnlyIndexed() {
		n.earlyReaders.Add(1)
		return &indexedHandle{early: handle{node: n}}, openFlags, 0
	}
	if errno := n.awaitBacking(ctx); errno != 0 {
		return nil, 0, errno
	}
	if flags&unix.O_ACCMODE != unix.O_RDONLY {
		if errno := n.checkWritable(); errno != 0 {
			return nil, 0, errno
		}
		if n.mayUseOldName(ctx) {
			return nil, 0, unix.ESTALE
		}
		n.showRealTimes()
	}
	isReopened := n.isDeletedAndOpen()
	h, errno := n.openHandle(int(flags) & unix.O_ACCMODE)
	if errno != 0 {
		return nil, 0, errno
	}
	if h.writable && !isReopened {
		// The file may have been replaced or deleted since it was pinned. From now on, the sync engine sees the writer.
		if errno := withPinned(n.pinNamed, func(int) error { return nil }); errno != 0 {
			h.Release(ctx)
			return nil, 0, errno
		}
	}
	return h, openFlags, 0
}

// openHandle opens the node with an access mode such as O_RDONLY. It first pins the node, which means getting a
// descriptor of its backing file: pin looks it up by path, and pinOpen can use a handle that is already open. That
// descriptor is then reopened through /proc.
func (n *node) openHandle(access int) (h *handle, errno unix.Errno) {
	pin := n.pin
	if n.path() == "" { // a deleted file, reopened through /proc
		pin = n.pinOpen
	}
	errno = withPinned(pin, func(pathFD int) error {
		fd, err := unix.Open(procPath(pathFD), access|unix.O_CLOEXEC, 0)
		for err == unix.EINTR { // interrupted while the sync engine briefly held a file lease; see fcntl(2)
			fd, err = unix.Open(procPath(pathFD), access|unix.O_CLOEXEC, 0)
		}
		if err != nil {
			return err
		}
		h = n.newHandle(fd, access != unix.O_RDONLY)
		if err = h.detectPlaceholder(); err != nil {
			h.Release(context.Background())
		}
		return err
	})
	return h, errno
}

// detectPlaceholder records in the node whether the file is a placeholder.
func (h *handle) detectPlaceholder() error {
	if !h.node.hydrateMu.TryLock() {
		if h.node.placeholder.Load() != nil { // do not wait for a hydration, which can be slow
			return nil
		}
		h.node.hydrateMu.Lock()
	}
	defer h.node.hydrateMu.Unlock()

	v, err := placeholder.Read(h.file)
	h.node.placeholder.Store(v)
	if err == nil && v == nil && h.writable {
		// Remove an attribute left by a crash. It would become valid again if the file returned to that size.
		err = placeholder.Clear(h.file)
	}
	return err
}

// withHandle calls fn with a temporary handle.
func (n *node) withHandle(access int, fn func(*handle) error) unix.Errno {
	h, errno := n.openHandle(access)
	if errno != 0 {
		return errno
	}
	defer h.Release(context.Background())
	return errnoOf(fn(h))
}

// Release closes the backing file.
func (h *handle) Release(context.Context) unix.Errno {
	h.node.removeOpenFD(h.fd)
	return errnoOf(h.file.Close())
}

// Read reads from the backing file or, for a placeholder, from the cache.
func (h *handle) Read(ctx context.Context, dest []byte, offset int64) (fuse.ReadResult, unix.Errno) {
	v := h.node.placeholder.Load()
	if v == nil {
		return fuse.ReadResultFd(uintptr(h.fd), offset, len(dest)), 0
	}
	return h.readVersion(ctx, *v, dest, offset)
}

func (h *handle) readVersion(ctx context.Context, v placeholder.Version, dest []byte, offset int64) (fuse.ReadResult, unix.Errno) {
	dest = dest[:max(0, min(int64(len(dest)), v.Size-offset))]
	return fuse.ReadResultData(dest), errnoOf(h.readCache(ctx, v, dest, offset))
}

// readCache reads a placeholder's content, downloading it if necessary. A failed download becomes EIO.
func (h *handle) readCache(ctx context.Context, v placeholder.Version, dest []byte, offset int64) error {
	ctx, stop := untilKilled(ctx)
	defer stop()
	err := h.node.cache.read(ctx, v, &h.ahead, dest, offset)
	if ctx.Err() == nil {
		h.node.virtual.NoteRead(h.node.path, offset, len(dest), err)
	}
	if err != nil && ctx.Err() == nil {
		h.node.cache.warnf("%s is not in the cache, and cannot be downloaded: %v.", h.node.path(), err)
		return unix.EIO
	}
	return err
}

// hydrate turns a placeholder into a regular file by downloading its content. It must precede any modification.
func (h *handle) hydrate(ctx context.Context) error {
	return h.hydratePrefix(ctx, math.MaxInt64, func() error { return nil })
}

// hydratePrefix writes the first end bytes of a placeholder's content, calls finish, and removes the attribute. The
// data is ignored while the attribute is valid, so a crash leaves either the old version or the new one.
func (h *handle) hydratePrefix(ctx context.Context, end int64, finish func() error) error {
	n := h.node
	if n.placeholder.Load() == nil {
		return finish()
	}

	n.hydrateMu.Lock()
	defer n.hydrateMu.Unlock()
	v := n.placeholder.Load()
	if v == nil {
		return finish()
	}

	if err := h.fillPlaceholder(ctx, *v, min(end, v.Size)); err != nil {
		return err
	}
	if err := finish(); err != nil {
		return err
	}
	if err := placeholder.Clear(h.file); err != nil {
		return err
	}
	n.placeholder.Store(nil)
	return nil
}

// fillPlaceholder downloads the first end bytes of a version into the backing file, and preserves the file's times.
func (h *handle) fillPlaceholder(ctx context.Context, v placeholder.Version, end int64) error {
	var before unix.Stat_t
	err := unix.Fstat(h.fd, &before)
	if before.Mode&unix.S_IWUSR == 0 && os.Geteuid() != 0 { // removing the attribute would fail
		return unix.EACCES
	}
	if err != nil || end <= 0 {
		return err
	}

	if err := h.node.evictOnENOSPC(func() error { return localfs.CheckSpace(h.node.Store, end) }); err != nil {
		return err
	}
	written, err := h.writeContent(ctx, v, end)
	if !written {
		return err
	}
	if err != nil {
		_ = unix.Fallocate(h.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, v.Size) // free the space
	}
	_ = unix.UtimesNano(procPath(h.fd), []unix.Timespec{before.Atim, before.Mtim}) // hydration is not an edit
	return err
}

// writeContent durably writes the first end bytes of a version into the backing file. written reports whether the file
// may have been modified.
func (h *handle) writeContent(ctx context.Context, v placeholder.Version, end int64) (written bool, err error) {
	buffer := make([]byte, min(pieceSize, end))
	for offset := int64(0); offset < end; offset += pieceSize {
		part := buffer[:min(pieceSize, end-offset)]
		if err := h.readCache(ctx, v, part, offset); err != nil {
			return offset > 0, err
		}
		if err := h.writeAt(part, offset); err != nil {
			return true, err
		}
	}
	return true, h.file.Sync()
}

func (h *handle) writeAt(data []byte, offset int64) error {
	return h.node.evictOnENOSPC(func() error {
		_, err := h.file.WriteAt(data, offset)
		return err
	})
}

// Write hydrates the file, and writes to it.
func (h *handle) Write(ctx context.Context, data []byte, offset int64) (uint32, unix.Errno) {
	if err := h.hydrate(ctx); err != nil {
		return 0, errnoOf(err)
	}
	return uint32(len(data)), errnoOf(h.writeAt(data, offset))
}

// truncate sets the file's size. Of a placeholder, it downloads only the part that remains.
func (n *node) truncate(ctx context.Context, f fs.FileHandle, size int64) unix.Errno {
	truncate := func(h *handle) error {
		return h.hydratePrefix(ctx, size, func() error { return h.file.Truncate(size) })
	}
	if h, ok := f.(*handle); ok && h.writable {
		return errnoOf(truncate(h))
	}
	return n.withHandle(unix.O_WRONLY, truncate)
}

// Allocate hydrates the file, and calls fallocate(2).
func (h *handle) Allocate(ctx context.Context, offset, size uint64, mode uint32) unix.Errno {
	if err := h.hydrate(ctx); err != nil {
		return errnoOf(err)
	}
	return errnoOf(h.node.evictOnENOSPC(func() error { return unix.Fallocate(h.fd, mode, int64(offset), int64(size)) }))
}

// Fsync flushes the backing file. It never uses fdatasync, because the removal of the placeholder attribute must be
// durable too.
func (h *handle) Fsync(context.Context, uint32) unix.Errno { return errnoOf(h.file.Sync()) }

func errnoOf(err error) unix.Errno {
	errno, ok := errors.AsType[unix.Errno](err)
	switch {
	case err == nil || ok:
		return errno
	case errors.Is(err, context.Canceled):
		return unix.EINTR
	}
	return unix.EIO
}

// untilKilled returns a context that is cancelled when the calling process receives a fatal signal. FUSE reports every
// signal as an interrupt, but programs do not expect EINTR from disk I/O.
func untilKilled(request context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	caller, ok := request.(*fuse.Context)
	if !ok {
		return ctx, cancel
	}

	// Only slow requests are watched. After the first signal, poll until a fatal one is pending.
	thread, signalled := caller.Pid, caller.Cancel
	watchTimer := time.AfterFunc(100*time.Millisecond, func() {
		select {
		case <-signalled:
		case <-ctx.Done():
		}
		for ctx.Err() == nil && !isKilled(thread) {
			lifecycle.Sleep(ctx, 100*time.Millisecond)
		}
		cancel()
	})
	return ctx, func() {
		watchTimer.Stop()
		cancel()
	}
}

// isKilled reports whether SIGKILL is pending for a thread. The kernel sets it for any fatal signal; see
// proc_pid_status(5).
func isKilled(thread uint32) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return false
	}
	_, field, _ := strings.Cut(string(status), "\nSigPnd:")
	var pending uint64
	if _, err := fmt.Sscanf(field, "%x", &pending); err != nil {
		return false
	}
	const sigkillBit = 1 << (unix.SIGKILL - 1)
	return pending&sigkillBit != 0
}
