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
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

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
	root  *localfs.Dir
	syncs *localfs.SyncGroup

	mu       sync.RWMutex            // guards the maps; the open directories are used under its read lock
	openDirs map[string]*localfs.Dir // resolving a path costs as much as writing a small file
	unsynced map[string]bool         // the directories for Sync to flush
}

const maxOpenDirs = 64

// partialPrefix starts the temporary names of the files being written. A file is renamed only once it is complete and
// synced, so a resumed export can skip it.
const partialPrefix = ".partial"

// OpenFolder opens an existing directory as a Target, and deletes the temporary files of an interrupted run.
func OpenFolder(dir string) (*Folder, error) {
	root, err := localfs.Open(dir)
	if err != nil {
		return nil, err
	}
	leftovers, _ := fs.Glob(root.FS(), partialPrefix+"*")
	for _, name := range leftovers {
		if isOurs := name == partialPrefix || strings.HasPrefix(name, partialPrefix+"-"); isOurs {
			_ = root.Remove(name)
		}
	}
	return &Folder{root: root, syncs: localfs.NewSyncGroup(), openDirs: map[string]*localfs.Dir{}, unsynced: map[string]bool{}}, nil
}

// Close closes the directories.
func (d *Folder) Close() {
	d.closeDirs()
	d.root.Close()
}

// Sync makes a finished export durable. It flushes the directories, because their files are flushed already.
func (d *Folder) Sync() error {
	var flushes errgroup.Group
	flushes.SetLimit(concurrentFiles)
	for name := range d.unsynced {
		flushes.Go(func() error { return d.flush(name) })
	}
	return flushes.Wait()
}

func (d *Folder) flush(name string) error {
	f, err := d.root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	err = d.syncs.Sync(f, 0)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) { // the file system cannot flush a directory
		return nil
	}
	return err
}

func (d *Folder) closeDirs() {
	for _, dir := range d.openDirs {
		dir.Close()
	}
	clear(d.openDirs)
}

// inDir calls fn with an open directory. It creates the directory and its parents if they are missing.
func (d *Folder) inDir(name string, fn func(*localfs.Dir) error) error {
	d.mu.RLock()
	if dir := d.openDirs[name]; dir != nil {
		defer d.mu.RUnlock()
		return fn(dir)
	}
	d.mu.RUnlock()

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.openDirs[name] == nil {
		if err := d.root.MkdirAll(name, 0o700); err != nil {
			return err
		}
		dir, err := d.root.OpenDir(name)
		if err != nil {
			return err
		}
		if len(d.openDirs) == maxOpenDirs {
			d.closeDirs()
		}
		d.openDirs[name] = dir
		for above := name; !d.unsynced[above]; above = path.Dir(above) {
			d.unsynced[above] = true
		}
	}
	return fn(d.openDirs[name])
}

// modTime returns the file's time, with the microseconds replaced by a checksum of f.ContentID. This lets Has notice
// changed content without reading the file.
func (f File) modTime() time.Time {
	checksum := crc32.ChecksumIEEE(f.ContentID) % 1e6
	return f.Time.Truncate(time.Second).Add(time.Duration(checksum) * time.Microsecond)
}

// Folder creates a directory and its parents.
func (d *Folder) Folder(name string) error {
	return d.inDir(name, func(*localfs.Dir) error { return nil })
}

// Has reports whether the file exists with the expected size and time. On a file system without microsecond timestamps,
// it does not recognise any file.
func (d *Folder) Has(f File) bool {
	var info fs.FileInfo
	err := d.inDir(path.Dir(f.Path), func(dir *localfs.Dir) (err error) {
		info, err = dir.Lstat(path.Base(f.Path))
		return err
	})
	return err == nil && info.Size() == f.Size && info.ModTime().Equal(f.modTime())
}

// Write creates or replaces a file atomically.
func (d *Folder) Write(f File, content io.Reader) error {
	mode := os.FileMode(0o600)
	if f.Executable {
		mode = 0o700
	}
	partialName := partialPrefix + "-" + rand.Text()
	out, err := d.root.OpenFile(partialName, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	if err := d.fillAndRename(out, partialName, f, content); err != nil {
		_ = d.root.Remove(partialName)
		return err
	}
	return nil
}

// fillAndRename writes content to the temporary file out, closes it and moves it to f.Path.
func (d *Folder) fillAndRename(out *os.File, partialName string, f File, content io.Reader) error {
	_, copyErr := io.Copy(out, content)
	timeErr := d.root.Chtimes(partialName, f.modTime(), f.modTime())
	syncErr := d.syncs.Sync(out, f.Size)
	closeErr := out.Close()
	if err := cmp.Or(copyErr, timeErr, syncErr, closeErr); err != nil {
		return err
	}
	return d.inDir(path.Dir(f.Path), func(dir *localfs.Dir) error {
		if d.root.MoveExclusive(partialName, dir, path.Base(f.Path)) == nil {
			return nil
		}
		return d.root.Rename(partialName, f.Path) // slower, and replaces an outdated file
	})
}

// Index creates or truncates an index file.
func (d *Folder) Index(name string) (io.WriteCloser, error) {
	if err := d.Folder(path.Dir(name)); err != nil {
		return nil, err
	}
	f, err := d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	return syncingFile{f}, err
}

// A syncingFile is flushed when it is closed.
type syncingFile struct{ *os.File }

func (f syncingFile) Close() error {
	syncErr := f.Sync()
	return cmp.Or(syncErr, f.File.Close())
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
