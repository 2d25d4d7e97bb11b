package backupformat

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
)

// Folder returns the target for a directory, which need not exist yet.
func Folder(fs vfs.FS, dir string) *Target { return &Target{storage: folder{fs, dir}, name: dir} }

// Device returns the device of the file system that the target is on. It is zero if there is none, as for a bucket.
func (t *Target) Device() (vfs.DeviceID, error) {
	f, isFolder := t.storage.(folder)
	if !isFolder {
		return vfs.DeviceID{}, nil
	}
	info, err := f.fs.Stat(f.dir)
	if err != nil {
		return vfs.DeviceID{}, err
	}
	return info.DeviceID(), nil
}

// A folder implements storage in a directory.
type folder struct {
	fs  vfs.FS
	dir string
}

const unfinishedSuffix = ".new"

func memorySpool() folder { return folder{vfs.NewMem(), "/"} }

func (f folder) path(name string) string { return f.fs.PathJoin(f.dir, name) }

func (f folder) list(prefix string) (files []fileInfo, err error) {
	dir, start := path.Split(prefix)
	names, err := f.fs.List(f.path(dir))
	if err != nil {
		return nil, ignoreNotExist(err)
	}
	for _, name := range names {
		if !strings.HasPrefix(name, start) {
			continue
		}
		info, err := f.fs.Stat(f.path(dir + name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		files = append(files, fileInfo{name: dir + name, size: info.Size(), modified: info.ModTime()})
	}
	return files, nil
}

func (folder) listHidden(string) ([]string, error) { return nil, nil }

func (folder) disconnect() {}

func (f folder) open(name string) (io.ReadCloser, error) { return f.fs.Open(f.path(name)) }

func (f folder) openRandom(name string) (randomReader, error) { return f.fs.Open(f.path(name)) }

func (f folder) remove(name string) error {
	if err := ignoreNotExist(f.fs.Remove(f.path(name))); err != nil {
		return err
	}
	return atomicfile.SyncDir(f.fs, f.path(path.Dir(name)))
}

func (f folder) lock() (io.Closer, error) {
	lock, err := f.fs.Lock(f.path("lock"))
	if err != nil {
		return nil, fmt.Errorf("lock %s: is another backup writing to it? %w", f.dir, err)
	}
	isOfRun := func(name string) bool { return !isUnfinishedFollowerCAR(name) } // change sets are written without the lock
	for _, prefix := range []string{statePrefix, blocksDir + "/", repairsDir + "/"} {
		if err := f.cleanUp(prefix, isOfRun); err != nil {
			return nil, errors.Join(err, lock.Close())
		}
	}
	return lock, nil
}

// cleanUp removes the selected unfinished files of a writer that was killed, and makes its last renames and removals durable.
func (f folder) cleanUp(prefix string, selected func(name string) bool) error {
	files, err := f.list(prefix)
	if err != nil {
		return err
	}
	for _, file := range files {
		if strings.HasSuffix(file.name, unfinishedSuffix) && selected(file.name) {
			if err := f.fs.Remove(f.path(file.name)); err != nil {
				return err
			}
		}
	}
	return ignoreNotExist(atomicfile.SyncDir(f.fs, f.path(path.Dir(prefix))))
}

func (f folder) makeDir(name string) error {
	dir := f.path(name)
	var parents []string // directories that gain an entry
	for d := dir; ; {
		if _, err := f.fs.Stat(d); err == nil {
			break
		}
		up := f.fs.PathDir(d)
		parents = append(parents, up)
		if up == d {
			break
		}
		d = up
	}

	if err := f.fs.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create %s: %w", dir, err)
	}
	for _, d := range parents {
		if err := atomicfile.SyncDir(f.fs, d); err != nil {
			return fmt.Errorf("sync %s: %w", d, err)
		}
	}
	return nil
}

func (f folder) create(name string, _ folder) (pendingFile, error) {
	file, err := f.createTemp(name)
	if err == nil && isContent(name) {
		return &contentFile{tempFile: file, dir: f.dir, window: minSyncWindow}, nil
	}
	return file, err
}

func (f folder) createTemp(name string) (*tempFile, error) {
	temp := f.path(name) + "." + rand.Text() + unfinishedSuffix // the journal is written without the lock
	file, err := f.fs.Create(temp, diskWrites)
	if err != nil {
		return nil, err
	}
	f.giveToOwner(file, name)
	return &tempFile{File: file, fs: f.fs, temp: temp, path: f.path(name)}, nil
}

// A tempFile is written under a temporary name.
type tempFile struct {
	vfs.File
	fs     vfs.FS
	path   string // the final name
	temp   string
	closed bool
}

func (t *tempFile) publish() (err error) {
	t.closed = true
	defer func() {
		if err != nil {
			t.fs.Remove(t.temp)
		}
	}()
	if err := errors.Join(t.Sync(), t.Close()); err != nil {
		return err
	}
	if _, err := t.fs.Stat(t.path); err == nil {
		return fmt.Errorf("%s already exists: %w", t.path, ErrConcurrent)
	}
	if err := t.fs.Rename(t.temp, t.path); err != nil {
		return err
	}
	return atomicfile.SyncDir(t.fs, t.fs.PathDir(t.path))
}

func (t *tempFile) discard() {
	if !t.closed {
		t.closed = true
		t.Close()
		t.fs.Remove(t.temp)
	}
}

func ignoreNotExist(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
