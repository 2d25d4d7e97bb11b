package export

import (
	"cmp"
	"crypto/rand"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/valise-mail/valise/internal/client/localfs"
)

// A File describes one exported file.
type File struct {
	Path       string // with slashes
	Size       int64
	Time       time.Time
	ContentID  []byte // distinguishes files with the same size and time
	Executable bool
}

// A Target is the destination of an export.
type Target interface {
	// Folder creates a directory and its parents.
	Folder(name string) error
	// Has reports whether an earlier export already wrote the file.
	Has(File) bool
	// Write stores a file. It is called concurrently, with itself and with the other methods.
	Write(File, io.Reader) error
	// Index creates the index file of a drive.
	Index(name string) (io.WriteCloser, error)
}

// A Folder is a Target on disk. No name or symbolic link can make it write outside its root.
type Folder struct {
	*os.Root
	syncs *localfs.SyncGroup
}

// partialPrefix starts the temporary names of the files being written. A file is renamed only once it is complete and
// synced, so a resumed export can skip it.
const partialPrefix = ".partial"

// NewFolder returns a Target, and deletes the temporary files of an interrupted run.
func NewFolder(root *os.Root) Folder {
	leftovers, _ := fs.Glob(root.FS(), partialPrefix+"*")
	for _, name := range leftovers {
		if isOurs := name == partialPrefix || strings.HasPrefix(name, partialPrefix+"-"); isOurs {
			_ = root.Remove(name)
		}
	}
	return Folder{root, localfs.NewSyncGroup()}
}

// modTime returns the file's time, with the microseconds replaced by a checksum of f.ContentID. This lets Has notice
// changed content without reading the file.
func (f File) modTime() time.Time {
	checksum := crc32.ChecksumIEEE(f.ContentID) % 1e6
	return f.Time.Truncate(time.Second).Add(time.Duration(checksum) * time.Microsecond)
}

// Folder creates a directory and its parents.
func (d Folder) Folder(name string) error { return d.MkdirAll(name, 0o700) }

// Has reports whether the file exists with the expected size and time. On a file system without microsecond timestamps,
// it does not recognise any file.
func (d Folder) Has(f File) bool {
	info, err := d.Lstat(f.Path)
	return err == nil && info.Size() == f.Size && info.ModTime().Equal(f.modTime())
}

// Write creates or replaces a file atomically.
func (d Folder) Write(f File, content io.Reader) error {
	mode := os.FileMode(0o600)
	if f.Executable {
		mode = 0o700
	}
	partialName := partialPrefix + "-" + rand.Text()
	out, err := d.OpenFile(partialName, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	if err := d.fillAndRename(out, partialName, f, content); err != nil {
		_ = d.Remove(partialName)
		return err
	}
	return nil
}

// fillAndRename writes content to the temporary file out, closes it and moves it to f.Path.
func (d Folder) fillAndRename(out *os.File, partialName string, f File, content io.Reader) error {
	_, copyErr := io.Copy(out, content)
	syncErr := d.syncs.Sync(out, f.Size)
	closeErr := out.Close()
	timeErr := d.Chtimes(partialName, f.modTime(), f.modTime())
	if err := cmp.Or(copyErr, syncErr, closeErr, timeErr); err != nil {
		return err
	}
	if d.Rename(partialName, f.Path) == nil { // most files have their folder already
		return nil
	}
	if err := d.Folder(path.Dir(f.Path)); err != nil {
		return err
	}
	return d.Rename(partialName, f.Path)
}

// Index creates or truncates an index file.
func (d Folder) Index(name string) (io.WriteCloser, error) {
	if err := d.Folder(path.Dir(name)); err != nil {
		return nil, err
	}
	return d.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Discard is a Target that reads all content and stores nothing.
type Discard struct{}

// Folder does nothing.
func (Discard) Folder(string) error { return nil }

// Has always returns false, so that every file is read.
func (Discard) Has(File) bool { return false }

// Write reads the content to its end.
func (Discard) Write(_ File, content io.Reader) error {
	_, err := io.Copy(io.Discard, content)
	return err
}

// Index returns a writer to the null device.
func (Discard) Index(string) (io.WriteCloser, error) { return os.OpenFile(os.DevNull, os.O_WRONLY, 0) }
