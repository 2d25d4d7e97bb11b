package localfs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	watchMask = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_MOVE_SELF | unix.IN_CLOSE_WRITE |
		unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_EXCL_UNLINK
	maxEvents       = 100_000     // more than this count as an overflow
	writeDelay      = time.Second // before reporting a write to a file that stays open
	maxPendingMoves = 1000        // unpaired IN_MOVED_FROM events; a move out of the tree stays unpaired
)

// A Watcher reports changes in folders, using inotify directly. Package fsnotify does not report closed files, and does
// not identify folders by inode.
type Watcher struct {
	Ready chan struct{} // signalled when Take has events

	fd      int
	file    *os.File
	initErr error // if set, fd is invalid
	reading sync.WaitGroup

	mu           sync.Mutex         // guards the fields below
	folders      map[int32]Identity // by watch descriptor, with the files of WatchOpening
	watches      map[Identity]int32 // the reverse of folders
	events       map[Event]bool     // see Take
	renames      []Rename
	opened       []Identity
	pendingMoves map[uint32]Event // the old names of renames, by cookie
	overflow     bool
	buffer       [64 << 10]byte
}

// Watch returns a new Watcher. If inotify is unavailable, Add reports the error.
func Watch() *Watcher {
	w := WatchManually()
	if w.initErr != nil {
		return w
	}
	conn, _ := w.file.SyscallConn() // cannot fail for an open file
	w.reading.Go(func() {
		_ = conn.Read(func(uintptr) bool { // until Close
			w.Poll()
			time.Sleep(time.Millisecond) // coalesce bursts of events
			return false
		})
	})
	return w
}

// WatchManually returns a Watcher without a goroutine, which learns of events only when it is called. It is for
// simulations, whose clock stands still while a goroutine waits for the kernel.
func WatchManually() *Watcher {
	w := &Watcher{
		Ready:        make(chan struct{}, 1),
		folders:      map[int32]Identity{},
		watches:      map[Identity]int32{},
		events:       map[Event]bool{},
		pendingMoves: map[uint32]Event{},
	}
	w.fd, w.initErr = unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if w.initErr == nil {
		w.file = os.NewFile(uintptr(w.fd), "inotify")
	}
	return w
}

// Poll reads the kernel's events, and signals Ready if there are any.
func (w *Watcher) Poll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drain()
}

// Add watches a folder, but not its subfolders.
func (w *Watcher) Add(d *Dir) error {
	if w.initErr != nil {
		return w.initErr
	}
	if isNetwork(d.file) {
		return errors.New("this file system does not report changes")
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	watch, err := unix.InotifyAddWatch(w.fd, fmt.Sprint("/proc/self/fd/", d.file.Fd()), watchMask)
	if err == unix.ENOSPC {
		return errors.New("the system's limit fs.inotify.max_user_watches is reached")
	}
	if err != nil {
		return err
	}
	w.folders[int32(watch)] = d.Info.Identity
	w.watches[d.Info.Identity] = int32(watch)
	return nil
}

// Has reports whether a folder is watched, with no events lost since it was added.
func (w *Watcher) Has(folder Identity) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watches[folder] != 0
}

// Remove stops watching a folder.
func (w *Watcher) Remove(folder Identity) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if watch := w.watches[folder]; watch != 0 {
		delete(w.watches, folder)
		_, _ = unix.InotifyRmWatch(w.fd, uint32(watch)) // the watch is already gone if the folder was deleted
	}
}

// Take returns and clears the pending events. An event's value is true if a file was renamed to that name and not
// written since. The renames are in order. After an overflow, the caller must add and scan all folders again.
func (w *Watcher) Take() (events map[Event]bool, renames []Rename, overflow bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drain()
	if w.overflow {
		clear(w.watches)
	}
	events = w.events
	renames = w.renames
	overflow = w.overflow

	w.events = map[Event]bool{}
	w.renames = nil
	w.overflow = false
	return events, renames, overflow
}

// Quiet reports whether there has been no event for e since the last Take.
func (w *Watcher) Quiet(e Event) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drain()
	_, happened := w.events[e]
	return !happened && !w.overflow
}

// drain handles the events in the kernel's queue, without blocking. The caller must hold mu.
func (w *Watcher) drain() {
	for range 64 { // enough for the default kernel queue; later events wake the reader again
		n, _ := unix.Read(w.fd, w.buffer[:])
		if n <= 0 {
			return
		}
		w.parseEvents(w.buffer[:n])
	}
	w.wake()
}

// parseEvents handles a sequence of inotify_event structures. Each has four 32-bit fields, followed by a name.
func (w *Watcher) parseEvents(data []byte) {
	for len(data) > 0 {
		watch := int32(binary.NativeEndian.Uint32(data))
		mask := binary.NativeEndian.Uint32(data[4:])
		cookie := binary.NativeEndian.Uint32(data[8:])
		nameLength := binary.NativeEndian.Uint32(data[12:])
		data = data[unix.SizeofInotifyEvent:]

		w.handleEvent(watch, mask, cookie, unix.ByteSliceToString(data[:nameLength]))
		data = data[nameLength:]
	}
}

// handleEvent records one event. Plain writes signal Ready only after writeDelay, since a close usually follows.
func (w *Watcher) handleEvent(watch int32, mask, cookie uint32, name string) {
	e := Event{w.folders[watch], name}
	if mask != unix.IN_MODIFY {
		w.wake()
	} else if len(w.events) == 0 {
		time.AfterFunc(writeDelay, w.wake)
	}

	switch {
	case mask&unix.IN_IGNORED != 0:
		delete(w.folders, watch)
		if w.watches[e.Folder] == watch {
			delete(w.watches, e.Folder)
		}
	case mask&unix.IN_Q_OVERFLOW != 0 || len(w.events) == maxEvents || len(w.renames) == maxEvents:
		w.overflow = true
	case mask == unix.IN_OPEN:
		w.opened = append(w.opened, e.Folder)
	case name != "":
		keepsContent := mask&(unix.IN_ATTRIB|unix.IN_CLOSE_WRITE) != 0
		stillUnwritten := w.events[e] && keepsContent // since an earlier rename into place
		w.events[e] = mask == unix.IN_MOVED_TO || stillUnwritten
		w.noteRename(e, mask&^unix.IN_ISDIR, cookie)
	}
}

// noteRename pairs the two events of a rename by their cookie (inotify(7)).
func (w *Watcher) noteRename(e Event, mask, cookie uint32) {
	if mask == unix.IN_MOVED_FROM {
		if len(w.pendingMoves) == maxPendingMoves {
			clear(w.pendingMoves)
		}
		w.pendingMoves[cookie] = e
	}

	from, paired := w.pendingMoves[cookie]
	if mask != unix.IN_MOVED_TO || !paired {
		return
	}
	delete(w.pendingMoves, cookie)
	w.renames = append(w.renames, Rename{from, e})
}

func (w *Watcher) wake() { wake(w.Ready) }

// Close removes all watches.
func (w *Watcher) Close() {
	w.file.Close()
	w.reading.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fd = -1 // the number may be reused
	clear(w.watches)
}
