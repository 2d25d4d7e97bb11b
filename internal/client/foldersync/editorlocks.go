package foldersync

import (
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/localfs"
)

// maxLockAge is the age from which a lock file counts only while a program has it or its document open for writing.
// The same goes for one from before the computer was started.
const maxLockAge = 24 * time.Hour

// lockNames returns the names that LibreOffice, Microsoft Office, Vim and Emacs give to a document's lock file.
func lockNames(name string) []string {
	locks := []string{".~lock." + name + "#", "~$" + name, "." + name + ".swp", ".#" + name}
	if runes := []rune(name); len(runes) > 10 { // Word replaces the first characters of a long name
		locks = append(locks, "~$"+string(runes[1:]), "~$"+string(runes[2:]))
	}
	return locks
}

func isOfficeLock(name string) bool {
	return strings.HasPrefix(name, "~$") || strings.HasPrefix(name, ".~lock.") && strings.HasSuffix(name, "#")
}

func isEditorLock(name string) bool {
	return isOfficeLock(name) || strings.HasPrefix(name, ".#") || strings.HasPrefix(name, ".") && strings.HasSuffix(name, ".swp")
}

// isOld reports whether a lock file may be left from a crash.
func isOld(lock localfs.Info) bool {
	return time.Since(time.Unix(0, lock.Modified)).Abs() > min(maxLockAge, localfs.Uptime()+time.Minute)
}

// findEditorLock returns the name of the lock file of an editor that has a document open, or "" if there is none.
func findEditorLock(dir *localfs.Dir, document string) string {
	for _, lock := range lockNames(document) {
		if isLiveLock(dir, lock, document) {
			return lock
		}
	}
	return ""
}

func isLiveLock(dir *localfs.Dir, lock, document string) bool {
	info, err := dir.Lookup(lock)
	return err == nil && (!isOld(info) || hasWriter(dir, document) || hasWriter(dir, lock))
}

// isLeftoverLock reports whether a file is an office program's lock from a crash, which holds no work.
func isLeftoverLock(name string, info localfs.Info) bool {
	const maxLockSize = 1024
	return isOfficeLock(name) && info.Mode.IsRegular() && info.Size <= maxLockSize && isOld(info)
}

func hasWriter(dir *localfs.Dir, name string) bool {
	info, err := dir.Lookup(name)
	return err == nil && info.Mode.IsRegular() && isBeingWritten(dir, name, info.Stamp)
}
