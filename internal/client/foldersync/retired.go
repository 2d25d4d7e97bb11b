package foldersync

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/i18n"
)

// Local files are never deleted or overwritten directly, because the user may save one between the last check and the
// operation. Instead, the file is retired: it is moved to .valise/retired, under a name that records its expected stamp
// (inode, size and times). After retireDelay, or at the next start, a sweep deletes it if it still has that stamp.
// Otherwise it is restored as a conflict copy.

const retireDelay = 2 * time.Second

// retiredName returns DIGEST-DIGEST-FOLDER-NAME. The first digest is of the old file's stamp. The second is of the new
// file's, which has this name just before the two are exchanged.
func retiredName(item syncItem, newStamp localfs.Stamp) string {
	name := item.On[local].Name
	const maxNameBytes = 200 // leaves space for the prefix
	name = strings.ToValidUTF8(name[max(0, len(name)-maxNameBytes):], "")
	return fmt.Sprintf("%x-%x-%x-%s", digestOf(item.Disk.WithoutCtime()), digestOf(newStamp.WithoutCtime()),
		item.On[local].Parent, name)
}

// scheduleSweep schedules the check of a retired file.
func (e *engine) scheduleSweep(name string) {
	e.toSweep[name] = time.Now().Add(e.scaled(retireDelay))
}

// retire moves a file from dir to .valise/retired.
func (e *engine) retire(dir *localfs.Dir, item syncItem) error {
	retiredAs := retiredName(item, localfs.Stamp{})
	e.scheduleSweep(retiredAs)
	return dir.Move(item.On[local].Name, e.retired, retiredAs)
}

// replace puts a download in place of a local file, atomically if the system supports that. It returns the old file's
// name in .valise/retired.
func (e *engine) replace(dir *localfs.Dir, item syncItem, t *transfer) (string, error) {
	name := item.On[local].Name
	retiredAs := retiredName(item, t.stamp)
	e.scheduleSweep(retiredAs)
	if err := e.incoming.Move(t.partialName(), e.retired, retiredAs); err != nil {
		return "", err
	}

	err := dir.Exchange(name, e.retired, retiredAs)
	if !errors.Is(err, errors.ErrUnsupported) {
		return retiredAs, err
	}

	// Without an atomic exchange, use two renames.
	if err := e.retire(dir, item); err != nil {
		return "", err
	}
	oldFile := retiredName(item, localfs.Stamp{})
	if err := e.retired.Move(retiredAs, dir, name); err != nil {
		return oldFile, err
	}
	dir.InheritFlags(name, e.retired, oldFile)
	return oldFile, nil
}

// sweepRetired deletes or restores the retired files that are due.
func (e *engine) sweepRetired() {
	for name, due := range e.toSweep {
		if time.Now().After(due) {
			if err := e.sweepOne(name); err == nil {
				delete(e.toSweep, name)
				continue
			}
			e.scheduleSweep(name)
		}
	}
}

// sweepOne deletes a retired file if it is unchanged, and restores it otherwise.
func (e *engine) sweepOne(name string) error {
	info, err := e.retired.Lookup(name)
	parts := strings.SplitN(name, "-", 4) // see retiredName
	switch {
	case errors.Is(err, fs.ErrNotExist) || len(parts) < 4:
		return nil
	case err != nil:
		return err
	case info.Mode.IsRegular() && isBeingWritten(e.retired, name, info.Stamp):
		return errOpenForWriting
	case isDisposable(e.retired, name):
		return e.retired.Remove(name)
	}

	folder, _ := strconv.ParseUint(parts[2], 16, 64)
	return e.restoreAsConflict(name, place{Parent: itemID(folder), Name: parts[3]})
}

// restoreAsConflict moves a retired file back to its original folder, or to the root if that is gone, under the
// name of a conflict copy.
func (e *engine) restoreAsConflict(retiredAs string, original place) error {
	var item syncItem
	item.On[local].Place = original
	if !e.scanner.reachable(original.Parent) {
		item.On[local].Parent = reconcile.Root
	}
	target := e.freeName(item, local, e.conflictMark())
	dir, err := e.openParent(target)
	if err != nil {
		return err
	}
	defer e.closeAfterFsync(dir)

	if err := e.retired.Move(retiredAs, dir, target.Name); err != nil {
		return err
	}
	e.reportConflict(original.Name, target)
	return nil
}

func (e *engine) reportConflict(name string, copy place) {
	e.noteOwnConflict(copy)
	e.report(newNotice(i18n.Key("desktop.notice.conflict"), "name", path.Join(e.displayPath(copy.Parent), name), "copy", copy.Name))
}

// isDisposable reports whether a retired file still has one of the stamps recorded in its name.
func isDisposable(retired *localfs.Dir, name string) bool {
	info, err := retired.Lookup(name)
	if err != nil {
		return false
	}
	digest := fmt.Sprintf("%x", digestOf(info.WithoutCtime()))
	return slices.Contains(strings.SplitN(name, "-", 3), digest)
}
