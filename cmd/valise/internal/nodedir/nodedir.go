//go:build unix

package nodedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
)

// OwnerWarning returns a warning if uid is root and dir belongs to another user, and "" otherwise.
func OwnerWarning(dir string, uid int) string {
	info, err := os.Stat(dir)
	if err != nil || uid != 0 || ownerOf(info) == 0 {
		return ""
	}
	return fmt.Sprintf(
		"%s belongs to %s, who cannot open files that root creates there. "+
			"Run the node as that user, after: chown -R %[2]s %[1]s", dir, userName(ownerOf(info)))
}

// SwitchToOwner permanently switches a root process to the owner of dir, so that it creates no files that the owner cannot
// open. It does nothing for other users.
func SwitchToOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 || ownerOf(info) == 0 {
		return nil
	}
	gid := int(info.Sys().(*syscall.Stat_t).Gid)
	groupsErr := syscall.Setgroups(nil)
	gidErr := syscall.Setgid(gid)
	uidErr := syscall.Setuid(ownerOf(info)) // last, because the other calls need root
	return errors.Join(groupsErr, gidErr, uidErr)
}

// GiveToOwner passes the files that root has written in a data directory since a time to the directory's owner. The
// store is included in any case, since a restore resumes with it. It does nothing for other users.
func GiveToOwner(dir string, since time.Time) error {
	top, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 || ownerOf(top) == 0 {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, "valise.toml")); err != nil {
		return nil
	}
	root, err := os.OpenRoot(dir) // the owner must not be able to redirect this with a link
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node has removed it
			return nil
		}
		if err != nil || ownerOf(info) != 0 || !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink > 1 {
			return err
		}
		if first, _, _ := strings.Cut(name, "/"); first != "store" && info.ModTime().Before(since.Add(-time.Second)) {
			return nil
		}
		return root.Lchown(name, ownerOf(top), int(top.Sys().(*syscall.Stat_t).Gid))
	})
}

// Owner returns the user name of dir's owner, or "" if dir does not exist.
func Owner(dir string) string {
	info, err := os.Stat(dir)
	if err != nil {
		return ""
	}
	return userName(ownerOf(info))
}

// Explain adds a hint to a permission or read-only error that the user uid encountered in dir.
func Explain(err error, dir string, uid int) error {
	if errors.Is(err, syscall.EROFS) {
		return errhint.Add(err,
			"the directory is on a read-only file system; "+
				"remount it read-write, or add it to ReadWritePaths in the systemd unit")
	}
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}

	if hint := permissionHint(dir, uid); hint != "" {
		return errhint.Add(err, hint)
	}
	return err
}

// permissionHint finds the first entry in dir with the wrong owner or mode, and returns a hint for fixing it.
// It returns "" if there is none.
func permissionHint(dir string, uid int) (hint string) {
	_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
		info, statErr := os.Lstat(name)
		switch {
		case statErr != nil || filepath.Base(name) == "lost+found":
			return nil
		case ownerOf(info) != uid:
			hint = fmt.Sprintf(
				"%s belongs to %s, probably because a command was run as that user. "+
					"To fix it, run as root: chown -R %s %s", name, userName(ownerOf(info)), userName(uid), dir)
		case info.Mode()&0o600 != 0o600:
			hint = fmt.Sprintf("%s is read-only: chmod -R u+rwX %s", name, dir)
		default:
			return nil
		}
		return fs.SkipAll
	})
	return hint
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
