package drivetree

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/replication"
)

// This file adds, moves and deletes the entries (files and folders) of a drive, and appends each change to the drive's
// change feed.
//   - A drive is the file tree of an account or of a shared folder. An authz.AccountID identifies both kinds.
//   - Top is the root folder of a personal drive, and SharedTop that of a shared one.
//   - An entry is live if neither it nor any ancestor is in the trash.
//   - Enabled reports whether every node of the cluster supports folders.

// Actor identifies who makes a change, and when.
type Actor struct {
	Account authz.AccountID
	At      time.Time
	With    string // label of the device

	// PromotesNobody is for a restore, which repeats each change by itself. A folder can then lose its last manager, and a member
	// keeps the single files inside.
	PromotesNobody bool

	changesAccess bool            // see Change.OnlyAccess
	otherDrive    authz.AccountID // see Change.OtherDrive
}

// checkFolder checks that folder can become the parent of the entry movedID: it must be a live folder of the drive, and
// must not be that entry or one of its descendants.
func checkFolder(tx authz.Reader, drive authz.AccountID, folder, movedID authz.FileID) error {
	for depth := 0; folder != Top && folder != Attachments && folder != SharedTop(drive); depth++ {
		switch {
		case folder == movedID:
			return ErrCycle
		case depth == MaxDepth:
			return ErrDeep
		case folder == Trash:
			return fmt.Errorf("that folder is in the trash: %w", ErrNotFound)
		}
		loc, rec, err := loadEntry(tx, folder)
		if err != nil {
			return fmt.Errorf("folder %w", err)
		}
		if loc.Drive != string(drive) || !rec.Folder || rec.Shared != "" { // a shared folder's contents are in another drive
			return fmt.Errorf("folder %s: %w", folder, ErrNotFound)
		}
		folder = authz.FileID(loc.Parent)
	}
	if nested, isNested := Nested(tx, drive); isNested && !isLiveFolder(tx, nested) && !IsReceivingEntries(tx, drive) {
		return fmt.Errorf("that folder is in the trash: %w", ErrNotFound)
	}
	return nil
}

// putEntry writes an entry under a name that must be free, and records the change. before is empty for a new entry.
func putEntry(
	tx authz.ReadWriter, drive authz.AccountID, folder authz.FileID, rec record, actor Actor, before prevState,
) (Entry, error) {
	if rec.Folder && folder == Attachments {
		return Entry{}, ErrFilesOnly
	}
	if err := filename.Check(rec.Name); err != nil {
		return Entry{}, err
	}
	if _, err := Child(tx, drive, folder, rec.Name); !errors.Is(err, ErrNotFound) {
		return Entry{}, errors.Join(fmt.Errorf("%q: %w", rec.Name, ErrNameTaken), err)
	}

	entry := writeEntry(tx, drive, folder, filename.Fold(rec.Name), rec)
	appendChange(tx, entry, Changed, actor, &before)
	return entry, nil
}

// writeEntry stores an entry under its folded (normalised) name, and the location record that finds it by ID.
func writeEntry(tx authz.ReadWriter, drive authz.AccountID, folder authz.FileID, folded string, rec record) Entry {
	if folder != Trash {
		rec.DeletedBy, rec.HadBy = "", nil
	}
	loc := locationRecord{Drive: string(drive), Parent: string(folder), Folded: folded}
	tx.Put(loc.key(), encode(rec))
	tx.Put(locationKey(authz.FileID(rec.ID)), encode(loc))
	return rec.entry(drive, folder)
}

// MakeFolders creates the missing folders of a path such as "2026/June", and returns the last one. It takes the ids of
// new folders from ids.
func MakeFolders(
	tx authz.ReadWriter, drive authz.AccountID, folder authz.FileID, path string, ids []authz.FileID, actor Actor,
) (Entry, error) {
	current := Entry{ID: folder, Drive: drive, Folder: true}
	if folder != SharedTop(drive) {
		var err error
		current, err = Find(tx, drive, folder)
		if err != nil {
			return Entry{}, err
		}
	}

	for name := range strings.SplitSeq(path, "/") {
		if name == "" {
			continue
		}
		next, err := Child(tx, drive, current.ID, name)
		switch {
		case errors.Is(err, ErrNotFound):
			next, err = Add(tx, Entry{
				ID:      ids[0],
				Drive:   drive,
				Parent:  current.ID,
				Name:    name,
				Folder:  true,
				Created: actor.At,
				Changed: actor.At,
			}, actor)
			ids = ids[1:]
		case err == nil && !next.Folder:
			err = fmt.Errorf("%q: %w (a file)", name, ErrNameTaken)
		case err == nil && !IsShownTo(tx, next, actor.Account):
			err = fmt.Errorf("%q: %w", name, ErrNameTaken)
		}
		if err != nil {
			return Entry{}, err
		}
		current = next
	}
	return current, nil
}

// Add puts a new file or folder into a folder.
func Add(tx authz.ReadWriter, entry Entry, actor Actor) (Entry, error) {
	if err := checkFolder(tx, entry.Drive, entry.Parent, entry.ID); err != nil {
		return Entry{}, err
	}
	if entry.Folder && entry.Parent != SharedTop(entry.Drive) {
		depth, err := Depth(tx, entry.Parent)
		if err != nil {
			return Entry{}, err
		}
		if depth >= MaxDepth {
			return Entry{}, ErrDeep
		}
	}
	return putEntry(tx, entry.Drive, entry.Parent, recordOf(entry), actor, prevState{})
}

// QueueAttachment records that a sent file needs an entry in Attachments. The message's transaction does not create the
// entry itself: a message can have hundreds of files, and finding a free name for each would conflict with concurrent
// messages.
func QueueAttachment(tx authz.ReadWriter, id authz.FileID) {
	tx.Put(queuedKey(id), []byte{1})
}

func queuedKey(id authz.FileID) []byte { return append(slices.Clone(queuedKeys), id...) }

// QueuePrefix returns the key prefix of queued attachments, for watching them.
func QueuePrefix() []byte { return slices.Clone(queuedKeys) }

// QueuedAttachments returns up to limit files that are waiting for an entry.
func QueuedAttachments(tx authz.Reader, limit int) (files []authz.FileID) {
	for k := range tx.Scan(queuedKeys, replication.PrefixEnd(queuedKeys)) {
		files = append(files, authz.FileID(k[len(queuedKeys):]))
		if len(files) == limit {
			break
		}
	}
	return files
}

// DequeueAttachment removes a file from the queue, because it has an entry or no longer needs one.
func DequeueAttachment(tx authz.ReadWriter, id authz.FileID) {
	if _, ok := tx.Get(queuedKey(id)); ok {
		tx.Delete(queuedKey(id))
	}
}

// AddAttachment creates a file's entry in Attachments, under the first free variant of its name. It is a no-op if the
// file has an entry.
func AddAttachment(tx authz.ReadWriter, entry Entry, actor Actor) error {
	if _, placed := tx.Get(locationKey(entry.ID)); placed {
		return nil
	}
	if filename.Check(entry.Name) != nil {
		entry.Name = authz.CleanName(entry.Name)
	}
	entry.Name = FreeName(tx, entry.Drive, Attachments, entry.Name)
	_, err := putEntry(tx, entry.Drive, Attachments, recordOf(entry), actor, prevState{})
	return err
}

func recordOf(entry Entry) record {
	return record{
		ID:         string(entry.ID),
		Name:       entry.Name,
		Folder:     entry.Folder,
		Shared:     string(entry.Shared),
		Version:    entry.Version,
		Size:       entry.Size,
		Root:       entry.Root,
		Attributes: entry.Attributes,
		Created:    entry.Created,
		Changed:    entry.Changed,
	}
}

// FreeName returns name if it is free in the folder, and otherwise a free numbered variant. Thousands of files may be
// called "invoice.pdf", so it finds the number by exponential and then binary search.
func FreeName(tx authz.Reader, drive authz.AccountID, folder authz.FileID, name string) string {
	taken := func(n int) bool {
		_, err := Child(tx, drive, folder, filename.Numbered(name, n))
		return !errors.Is(err, ErrNotFound)
	}
	if !taken(1) {
		return name
	}

	low, high := 1, 2
	for taken(high) {
		low, high = high, 2*high
	}
	for high-low > 1 {
		if middle := (low + high) / 2; taken(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return filename.Numbered(name, high)
}

// loadMovable loads an entry of the drive that is not a built-in folder.
func loadMovable(tx authz.Reader, drive authz.AccountID, id authz.FileID) (loc locationRecord, rec record, err error) {
	if _, ok := builtinFolder(drive, id); ok {
		return loc, rec, ErrBuiltinFolder
	}
	loc, rec, err = loadEntry(tx, id)
	if err == nil && loc.Drive != string(drive) {
		err = fmt.Errorf("%s: %w", id, ErrNotFound)
	}
	return loc, rec, err
}

// Move moves or renames an entry, with its descendants. An empty destination or name is left unchanged. The caller
// checks the depth of a moved folder with CheckNesting.
func Move(tx authz.ReadWriter, drive authz.AccountID, id, to authz.FileID, name string, actor Actor) (Entry, error) {
	loc, rec, err := loadMovable(tx, drive, id)
	if err != nil {
		return Entry{}, err
	}
	if to == "" {
		to = authz.FileID(loc.Parent)
	}
	if name == "" {
		name = rec.Name
	}

	if live, err := IsLive(tx, id); err != nil || !live {
		return Entry{}, errors.Join(fmt.Errorf("%q is in the trash: %w", rec.Name, ErrNotFound), err)
	}
	if err := checkFolder(tx, drive, to, id); err != nil {
		return Entry{}, err
	}
	if loc.Parent == string(to) && rec.Name == name {
		return rec.entry(drive, to), nil
	}

	tx.Delete(loc.key()) // before putEntry, because the new name may differ only in case and so have the same key
	before := prevState{Parent: loc.Parent, Name: rec.Name, Version: rec.Version}
	if rec.Folder && rec.Name != name {
		rec.Changed = actor.At
	}
	if !rec.Folder && rec.Name != name {
		if err := renameFileShare(tx, id, name); err != nil {
			return Entry{}, err
		}
	}
	rec.rename(name)
	return putEntry(tx, drive, to, rec, actor, before)
}

// Delete moves an entry and its descendants to the trash. Deleting it again is a no-op.
func Delete(tx authz.ReadWriter, drive authz.AccountID, id authz.FileID, actor Actor) (Entry, error) {
	loc, rec, err := loadMovable(tx, drive, id)
	if err != nil {
		return Entry{}, err
	}
	if loc.Parent == string(Trash) {
		return rec.entry(drive, Trash), nil
	}
	if rec.Shared != "" && !isShared(tx, drive) { // a nested folder is deleted like any subfolder
		return Entry{}, ErrShared
	}
	if live, err := IsLive(tx, id); err != nil || !live {
		return Entry{}, errors.Join(fmt.Errorf("%s: its folder is in the trash: %w", id, ErrNotFound), err)
	}

	e := rec.entry(drive, authz.FileID(loc.Parent))
	if err := keepClosed(tx, e); err != nil {
		return Entry{}, err
	}
	appendChange(tx, e, Gone, actor, nil)
	tx.Delete(loc.key())
	rec.Deleted = actor.At
	rec.From = loc.Parent
	rec.DeletedBy = string(actor.Account)
	rec.Hidden = nil
	rec.HadBy = TeamsOf(tx, drive)
	return writeEntry(tx, drive, Trash, trashName(actor.At, id), rec), nil
}

// trashName returns an entry's key in the trash, which sorts the most recently deleted first.
func trashName(at time.Time, id authz.FileID) string {
	return fmt.Sprintf("%016x %s", math.MaxInt64-at.Unix(), id)
}

// Undelete restores an entry from the trash to its previous parent, or to the root if that is gone or too deep. It uses
// the first free variant of the name.
func Undelete(tx authz.ReadWriter, drive authz.AccountID, id authz.FileID, actor Actor) (Entry, error) {
	loc, rec, err := loadMovable(tx, drive, id)
	if err != nil {
		return Entry{}, err
	}
	if live, err := IsLive(tx, id); err != nil || live {
		return rec.entry(drive, authz.FileID(loc.Parent)), err // already restored
	}
	if loc.Parent != string(Trash) {
		return Entry{}, fmt.Errorf("%q is in a deleted folder; restore that folder instead: %w", rec.Name, ErrNotFound)
	}

	to := authz.FileID(rec.From)
	err = checkFolder(tx, drive, to, id)
	switch {
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrDeep):
		to = Top
		if isShared(tx, drive) {
			to = SharedTop(drive)
		}
	case err != nil:
		return Entry{}, err
	}

	tx.Delete(loc.key())
	rec.Deleted = time.Time{}
	rec.From = ""
	rec.Name = FreeName(tx, drive, to, rec.Name)
	return putEntry(tx, drive, to, rec, actor, prevState{Parent: string(Trash)})
}

// SetNewest updates a file's entry for a new version. It is a no-op if the file has no entry yet.
func SetNewest(tx authz.ReadWriter, id authz.FileID, newest Newest, actor Actor) error {
	loc, rec, err := loadEntry(tx, id)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	before := prevState{Parent: loc.Parent, Name: rec.Name, Version: rec.Version}
	if rec.Version != newest.Version {
		rec.OfferedBy = nil
	}
	rec.Version = newest.Version
	rec.Size = newest.Size
	rec.Root = newest.Root
	rec.Attributes = newest.Attributes
	rec.Changed = actor.At
	tx.Put(loc.key(), encode(rec))
	appendChange(tx, rec.entry(authz.AccountID(loc.Drive), authz.FileID(loc.Parent)), Changed, actor, &before)
	return nil
}

// Remove permanently deletes an entry, in the trash or not. A folder must be empty. Removing a missing entry is a
// no-op.
func Remove(tx authz.ReadWriter, id authz.FileID, actor Actor) error {
	loc, rec, err := loadEntry(tx, id)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	live, err := IsLive(tx, id)
	if err != nil {
		return err
	}
	if live {
		appendChange(tx, rec.entry(authz.AccountID(loc.Drive), authz.FileID(loc.Parent)), Gone, actor, nil)
	}

	tx.Delete(loc.key())
	tx.Delete(locationKey(id))
	tx.Delete(Resource{ID: id}.key(propertyKeys))
	dropFileShare(tx, id)
	return nil
}

// Erase deletes up to limit entries and changes of a drive whose files have been deleted, and reports whether more may
// remain. It also returns the folders that it has deleted.
func Erase(tx authz.ReadWriter, drive authz.AccountID, limit int) (folders []authz.FileID, more bool) {
	for _, kind := range [][]byte{entryKeys, changeKeys} {
		prefix := drivePrefix(kind, drive)
		for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			limit--
			if limit < 0 {
				return folders, true
			}
			var rec record
			if bytes.HasPrefix(k, entryKeys) && replication.Unmarshal(data, &rec) == nil {
				tx.Delete(locationKey(authz.FileID(rec.ID)))
				tx.Delete(Resource{ID: authz.FileID(rec.ID)}.key(propertyKeys))
				dropFileShare(tx, authz.FileID(rec.ID))
				if rec.Folder {
					folders = append(folders, authz.FileID(rec.ID))
				}
			}
			tx.Delete(k)
		}
	}

	for _, id := range []authz.FileID{Top, Attachments, SharedTop(drive)} {
		tx.Delete(Resource{drive, id}.key(propertyKeys))
	}
	tx.Delete(lastPrunedKey(drive))
	tx.Delete(lastMoveKey(drive))
	return folders, false
}
