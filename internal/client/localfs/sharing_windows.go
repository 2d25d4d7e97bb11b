package localfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/windows"
)

// On Windows, no program can open a file exclusively while another has it open for reading, whatever that one's share
// mode. A transfer can take hours, so it holds a handle without access to the content, which conflicts with nothing, and
// opens the file for each block that it reads.

const readAhead = 1 << 20

var reOpenFile = windows.NewLazySystemDLL("kernel32.dll").NewProc("ReOpenFile")

// reopen returns a new handle of the same file.
func reopen(f *os.File, access uint32) (reopened *os.File, err error) {
	conn, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	controlErr := conn.Control(func(handle uintptr) {
		h, _, callErr := reOpenFile.Call(handle, uintptr(access), shareAll, 0)
		if windows.Handle(h) == windows.InvalidHandle {
			err = &fs.PathError{Op: "open", Path: f.Name(), Err: callErr}
			return
		}
		reopened = os.NewFile(h, f.Name())
	})
	return reopened, errors.Join(controlErr, err)
}

// Yield closes f, and returns a handle of the same file that lets other programs open it exclusively. It can be read only
// through Content.
func Yield(f *os.File) (*os.File, error) {
	defer f.Close()
	return reopen(f, windows.FILE_READ_ATTRIBUTES)
}

// Content returns a reader of f that has the file open only while it reads. It is safe for concurrent use.
func Content(f *os.File) io.ReaderAt { return &briefReader{file: f} }

type briefReader struct {
	file *os.File

	mu     sync.Mutex
	block  []byte // the content at offset
	offset int64
}

func (r *briefReader) ReadAt(p []byte, offset int64) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if offset >= r.offset && offset+int64(len(p)) <= r.offset+int64(len(r.block)) {
		return copy(p, r.block[offset-r.offset:]), nil
	}

	f, err := reopen(r.file, windows.GENERIC_READ)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if offset == 0 || len(p) > readAhead/2 { // a small file needs no block
		return f.ReadAt(p, offset)
	}

	if r.block == nil {
		r.block = make([]byte, readAhead)
	}
	n, err := f.ReadAt(r.block[:readAhead], offset)
	r.block = r.block[:n]
	r.offset = offset
	if n >= len(p) {
		err = nil
	}
	return copy(p, r.block), err
}

// IsLocked reports whether err means that another program has a file open, and does not share it.
func IsLocked(err error) bool {
	return errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_LOCK_VIOLATION)
}

// IsDiskFull reports whether err means that a disk is full.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}
