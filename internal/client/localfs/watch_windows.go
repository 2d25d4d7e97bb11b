package localfs

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/windows"
)

const (
	watchMask = windows.FILE_NOTIFY_CHANGE_FILE_NAME | windows.FILE_NOTIFY_CHANGE_DIR_NAME |
		windows.FILE_NOTIFY_CHANGE_SIZE | windows.FILE_NOTIFY_CHANGE_LAST_WRITE
	maxEvents = 100_000 // more than this count as an overflow

	// rescanInterval bounds the delay for changes that Windows does not report, such as writes to a mapped file.
	rescanInterval = 10 * time.Minute
)

// A Watcher reports changes with ReadDirectoryChangesW. It has one recursive watch, on the first folder that was added,
// because an open handle in a subfolder would stop the user from renaming the folders above it.
type Watcher struct {
	Ready chan struct{} // signalled when Take has events

	root         *Dir
	handle, stop windows.Handle
	overlapped   *windows.Overlapped
	buffer       []byte
	reading      sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	err      error      // why nothing can be watched
	watched  map[Identity]bool
	events   map[Event]bool
	renames  []Rename
	oldName  Event // of a rename whose new name comes next
	overflow bool
}

// Watch returns a new Watcher.
func Watch() *Watcher {
	return &Watcher{Ready: make(chan struct{}, 1), watched: map[Identity]bool{}, events: map[Event]bool{}}
}

// Add watches a folder. All folders must be inside the first one.
func (w *Watcher) Add(d *Dir) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.root == nil && w.err == nil {
		w.err = w.start(filepath.Clean(d.Name()))
	}
	w.watched[d.Info.Identity] = w.err == nil
	return w.err
}

func (w *Watcher) start(path string) (err error) {
	volume, _ := windows.UTF16PtrFromString(filepath.VolumeName(path) + `\`)
	if windows.GetDriveType(volume) == windows.DRIVE_REMOTE {
		return errors.New("this file system does not report changes")
	}
	w.root, err = Open(path)
	if err != nil {
		return err
	}

	const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var stopErr, doneErr error
	w.overlapped = &windows.Overlapped{}
	w.buffer = make([]byte, 64<<10)
	w.stop, stopErr = windows.CreateEvent(nil, 1, 0, nil)
	w.overlapped.HEvent, doneErr = windows.CreateEvent(nil, 1, 0, nil)
	w.handle, err = windows.CreateFile(widePath(path), windows.FILE_LIST_DIRECTORY, shareAll, nil, windows.OPEN_EXISTING,
		windows.FILE_FLAG_BACKUP_SEMANTICS|windows.FILE_FLAG_OVERLAPPED, 0)
	if err := errors.Join(err, stopErr, doneErr); err != nil {
		return err
	}
	// Windows collects changes from the first request on, so it must precede the caller's scan.
	if err := w.request(); err != nil {
		return err
	}
	w.reading.Go(func() { w.reportOverflow(w.read()) })
	return nil
}

func (w *Watcher) request() error {
	return windows.ReadDirectoryChanges(w.handle, &w.buffer[0], uint32(len(w.buffer)), true, watchMask, nil, w.overlapped, 0)
}

// read handles changes until the Watcher is closed or fails.
func (w *Watcher) read() error {
	nextRescan := time.Now().Add(rescanInterval)
	for {
		if !time.Now().Before(nextRescan) {
			nextRescan = time.Now().Add(rescanInterval)
			w.reportOverflow(nil)
		}
		timeout := uint32(max(time.Until(nextRescan).Milliseconds(), 1))
		signalled, err := windows.WaitForMultipleObjects([]windows.Handle{w.stop, w.overlapped.HEvent}, false, timeout)
		if signalled == uint32(windows.WAIT_TIMEOUT) {
			continue
		}

		var size uint32
		if err != nil || signalled == windows.WAIT_OBJECT_0 {
			_ = windows.CancelIoEx(w.handle, w.overlapped)
			_ = windows.GetOverlappedResult(w.handle, w.overlapped, &size, true) // Windows uses the buffer until then
			return err
		}
		err = windows.GetOverlappedResult(w.handle, w.overlapped, &size, true)
		if err != nil && err != windows.ERROR_NOTIFY_ENUM_DIR {
			return err
		}
		if size == 0 || !w.record(parseChanges(w.buffer[:size])) {
			w.reportOverflow(nil)
		}
		if err := w.request(); err != nil {
			return err
		}
	}
}

type change struct {
	action uint32
	path   string
}

// parseChanges reads FILE_NOTIFY_INFORMATION structures: the offset of the next, an action, a length and a path.
func parseChanges(data []byte) (changes []change) {
	for {
		next := binary.LittleEndian.Uint32(data)
		path := make([]uint16, binary.LittleEndian.Uint32(data[8:])/2)
		_, _ = binary.Decode(data[12:], binary.LittleEndian, path) // Windows guarantees a valid length
		changes = append(changes, change{binary.LittleEndian.Uint32(data[4:]), windows.UTF16ToString(path)})
		if next == 0 {
			return changes
		}
		data = data[next:]
	}
}

// record adds an event for each change. It returns false if there are too many, or if a path's folder has since been moved.
func (w *Watcher) record(changes []change) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range changes {
		folder, err := w.root.Lookup(filepath.Dir(c.path))
		if err != nil || max(len(w.events), len(w.renames)) == maxEvents {
			return false
		}
		oldName := w.oldName
		w.oldName = Event{}
		// Windows reports the client's own writes to its state as changes to this folder.
		if !w.watched[folder.Identity] || c.path == ".valise" {
			continue
		}

		e := Event{folder.Identity, filepath.Base(c.path)}
		w.events[e] = c.action != windows.FILE_ACTION_MODIFIED
		switch {
		case c.action == windows.FILE_ACTION_RENAMED_OLD_NAME:
			w.oldName = e
		case c.action == windows.FILE_ACTION_RENAMED_NEW_NAME && oldName.Name != "":
			w.renames = append(w.renames, Rename{oldName, e})
		case c.action == windows.FILE_ACTION_ADDED:
			if added, err := w.root.Lookup(c.path); err == nil { // a new folder may have the index of a watched one
				delete(w.watched, added.Identity)
			}
		}
		wake(w.Ready)
	}
	return true
}

// reportOverflow makes the caller scan everything. After an error, Add fails, so the caller then polls.
func (w *Watcher) reportOverflow(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err = err
	w.overflow = true
	wake(w.Ready)
}

// Has reports whether a folder is watched, with no events lost since it was added.
func (w *Watcher) Has(folder Identity) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.watched[folder]
}

// Remove stops reporting changes in a folder.
func (w *Watcher) Remove(folder Identity) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.watched, folder)
}

// Take returns and clears the pending events. An event's value is false if the file was written. After an overflow, the
// caller must add and scan all folders again.
func (w *Watcher) Take() (events map[Event]bool, renames []Rename, overflow bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, w.events = w.events, map[Event]bool{}
	renames, w.renames = w.renames, nil
	overflow, w.overflow = w.overflow, false
	if overflow {
		clear(w.watched)
	}
	return events, renames, overflow
}

// Quiet returns false, because an event may still be on its way.
func (*Watcher) Quiet(Event) bool { return false }

// Close ends the watch.
func (w *Watcher) Close() {
	if w.root == nil {
		return
	}
	_ = windows.SetEvent(w.stop)
	w.reading.Wait()
	for _, h := range []windows.Handle{w.handle, w.stop, w.overlapped.HEvent} {
		_ = windows.CloseHandle(h)
	}
	w.root.Close()
}
