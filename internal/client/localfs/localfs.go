// Package localfs provides the file system operations that folder sync needs: file identities that survive a move,
// change detection, and renames that never overwrite.
//
// A [Stamp] consists of the inode, birth time, size, mtime and ctime. Callers read a file only once its stamp is one
// clock tick old, so that any later write changes the stamp. Folders are opened by path and then checked by identity;
// all other operations use a name in an open folder. Times outside the years 1678 to 2261 are clamped.
//
// macOS is untested, and Windows is tested only under Wine. The platforms differ as follows:
//
//	                       Linux                 macOS                 Windows
//	change events          inotify               none (poll)           ReadDirectoryChangesW
//	old name of a rename   inotify cookies       unknown               within a folder
//	detecting a writer     brief read lease      mtime within 2 s      share modes
//	replacing a file       atomic exchange       two renames           two renames
//	Valise's attribute     user.valise           none                  none
//	CopyMetadata copies    owner, group,         owner, group,         nothing
//	                       xattrs, ACL           xattrs
//	Yield, Content         no effect             no effect             open only while reading
//	InheritFlags copies    nothing               nothing               hidden, read-only
//
// A program that opens a file with O_NONBLOCK during the microseconds of the lease gets EAGAIN.
package localfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// An Identity identifies a file or folder across moves.
type Identity struct {
	Inode uint64
	Born  int64 // birth time, to detect inode reuse; 0 if the file system has none
}

// A Stamp changes whenever a file does. Modified and Changed are the mtime and ctime in Unix nanoseconds. A folder's
// Stamp has only the Identity.
type Stamp struct {
	Identity
	Size, Modified, Changed int64
}

// The first and last second of the years 1678 to 2261, which Unix nanoseconds and the drive can represent.
const (
	minSeconds = -9214560000
	maxSeconds = 9214646399
)

// nanos converts a file time to Unix nanoseconds. A time out of range becomes the nearest one in range.
func nanos(seconds, fraction int64) int64 {
	return min(max(seconds, minSeconds), maxSeconds)*1e9 + fraction
}

// WithoutCtime returns the part of a Stamp that a rename preserves.
func (s Stamp) WithoutCtime() Stamp {
	s.Changed = 0
	return s
}

// HasCoarseTimes reports whether the file system appears to store times in whole seconds.
func (s Stamp) HasCoarseTimes() bool {
	return s.Modified%int64(time.Second) == 0 && s.Changed%int64(10*time.Millisecond) == 0
}

// UntilStable returns how much longer a write could leave the Stamp unchanged, because it would fall within the same
// tick of the file system's clock. The result may be negative.
func (s Stamp) UntilStable() time.Duration {
	tick := clockTick
	if s.HasCoarseTimes() {
		tick = 2 * time.Second
	}
	return min(tick, tick-time.Since(time.Unix(0, s.Changed)))
}

// Info describes a directory entry. Symbolic links are not followed.
type Info struct {
	Stamp
	Mode          fs.FileMode // permissions, and one of ModeDir, ModeSymlink and ModeIrregular
	Device, Links uint64
}

// withMode returns i with Mode set from a Unix mode.
func (i Info) withMode(mode uint32) Info {
	i.Mode = fs.FileMode(mode).Perm()
	switch mode & syscall.S_IFMT {
	case syscall.S_IFREG:
	case syscall.S_IFDIR:
		i.Mode |= fs.ModeDir
		i.Stamp = Stamp{Identity: i.Identity}
	case syscall.S_IFLNK:
		i.Mode |= fs.ModeSymlink
	default:
		i.Mode |= fs.ModeIrregular
	}
	return i
}

// ErrChanged means that a file or folder has changed since it was scanned.
var ErrChanged = errors.New("it has just changed")

// A Dir is an open folder. The name arguments of its methods are single path elements.
type Dir struct {
	*os.Root
	Info Info
	file *os.File
}

// Open opens a folder.
func Open(path string) (*Dir, error) { return dirOf(os.OpenRoot(path)) }

func dirOf(root *os.Root, err error) (*Dir, error) {
	if err != nil {
		return nil, err
	}
	d := &Dir{Root: root}
	d.file, err = root.Open(".")
	if err == nil {
		d.Info, err = Describe(d.file)
	}
	if err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// Close closes the folder.
func (d *Dir) Close() {
	d.file.Close()
	d.Root.Close()
}

// OpenDir opens the folder at a path below d.
func (d *Dir) OpenDir(path string) (*Dir, error) {
	return dirOf(d.OpenRoot(path + "/.")) // the "/." prevents opening a FIFO
}

// Folder opens a subfolder. It returns ErrChanged unless that has the identity want, so that a symbolic link cannot
// redirect it.
func (d *Dir) Folder(path string, want Identity) (*Dir, error) {
	sub, err := d.OpenDir(path)
	if err == nil && (sub.Info.Identity != want || sub.Info.Device != d.Info.Device) {
		sub.Close()
		return nil, ErrChanged
	}
	return sub, missingIsChanged(err)
}

// File opens a file for reading. It returns ErrChanged unless the file has the stamp want.
func (d *Dir) File(path string, want Stamp) (*os.File, error) {
	f, err := d.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, missingIsChanged(err)
	}
	if !Unchanged(f, want) {
		f.Close()
		return nil, ErrChanged
	}
	keepAccessTime(f)
	return f, nil
}

func missingIsChanged(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return ErrChanged
	}
	return err
}

// Unchanged reports whether an open file still has the stamp want.
func Unchanged(f *os.File, want Stamp) bool {
	conn, err := f.SyscallConn()
	if err != nil {
		return false
	}
	unchanged := false
	err = conn.Control(func(uintptr) { // keeps the descriptor valid if another goroutine closes f
		info, err := Describe(f)
		unchanged = err == nil && info.Stamp == want
	})
	return err == nil && unchanged
}

// Names returns the names of the folder's entries.
func (d *Dir) Names() ([]string, error) {
	if _, err := d.file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return d.file.Readdirnames(-1)
}

// Attribute returns Valise's extended attribute of the folder; nil if it has none.
func (d *Dir) Attribute() ([]byte, error) { return Attribute(d.file) }

// SetAttribute sets Valise's extended attribute of the folder.
func (d *Dir) SetAttribute(data []byte) error { return SetAttribute(d.file, data) }

// Sync flushes the directory to disk. It reports only EIO and ENOSPC, because not all systems support the operation.
func (d *Dir) Sync() error {
	if err := d.file.Sync(); errors.Is(err, syscall.EIO) || IsDiskFull(err) {
		return err
	}
	return nil
}

// Move renames an entry. It fails with fs.ErrExist if the new name is taken.
func (d *Dir) Move(name string, to *Dir, newName string) error {
	err := d.MoveExclusive(name, to, newName)
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}

	// The system has no exclusive rename, so check the name first.
	_, err = to.Lookup(newName)
	if err == nil {
		return fs.ErrExist
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Rename(filepath.Join(d.Name(), name), filepath.Join(to.Name(), newName))
}

// MoveExclusive is like Move, but fails with errors.ErrUnsupported if the file system cannot check the name atomically.
func (d *Dir) MoveExclusive(name string, to *Dir, newName string) error {
	return d.rename(name, to, newName, false /* exchange */)
}

// Exchange swaps two files atomically, or fails with errors.ErrUnsupported.
func (d *Dir) Exchange(name string, otherDir *Dir, otherName string) error {
	return d.rename(name, otherDir, otherName, true /* exchange */)
}

// Traits describes how a file system treats names and modes.
type Traits struct {
	NameRules
	FoldsNames bool // names are case-insensitive
	KeepsModes bool

	// WeakIdentities means that a new file may get the Identity of a deleted one, and that a rename may change it.
	WeakIdentities bool
	// HidesEdits means that a write may leave the Stamp unchanged, if the program restores the modification time.
	HidesEdits bool
}

// Probe detects the traits of d's file system. name must be an existing file with mode 0600.
func (d *Dir) Probe(name string) Traits {
	info, _ := d.Lookup(name)
	_, err := d.Lookup(strings.ToUpper(name))
	t := Traits{NameRules: SystemNameRules(), FoldsNames: err == nil, KeepsModes: info.Mode == 0o600}
	t.WeakIdentities = !d.hasStrongIdentities(info)
	t.HidesEdits = !d.hasOwnChangeTime(name, info)

	// FAT and exFAT reject the name "?" with one of these errors.
	if err := d.WriteFile("?", nil, 0o600); errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrNotExist) {
		t.InvalidChars = windowsInvalidChars
	}
	_ = d.Remove("?")
	return t
}

// hasOwnChangeTime reports whether programs cannot set a file's ctime. On FAT, it is a copy of the mtime.
func (d *Dir) hasOwnChangeTime(name string, before Info) bool {
	past := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	if runtime.GOOS == "windows" || d.Chtimes(name, time.Time{}, past) != nil { // on Windows, they can set all times
		return false
	}
	after, err := d.Lookup(name)
	_ = d.Chtimes(name, time.Time{}, time.Unix(0, before.Modified)) // only backup programs read it
	return err == nil && after.Changed > after.Modified
}

// An Event names a directory entry that may have changed.
type Event struct {
	Folder Identity
	Name   string
}

// A Rename is the event of an entry that was moved between watched folders, or within one.
type Rename struct{ From, To Event }
