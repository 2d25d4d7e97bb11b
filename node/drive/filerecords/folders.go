package filerecords

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A file is described in two places. Its record in this package holds its name, container and versions, and its entry
// in package drivetree places it in the folder tree. The functions in this file change both together.
//
// A container is a class of files: Attachments, Folders or Uploads. The tree shows the Attachments container as the
// special folder drivetree.Attachments. A drive is all the files of one owner, and has that owner's id.

// Folders is the container of the files in an account's folders and trash. Mail clients cannot see it.
const Folders = "Folders"

// newestSummary returns the fields of the newest version that the file's tree entry repeats.
func newestSummary(f *fileRecord, c Content) drivetree.Newest {
	return drivetree.Newest{Version: f.Newest, Size: c.Size, Root: c.Root.Bytes(), Attributes: c.Attributes}
}

// inTrash reports whether a file or one of its ancestors is in the trash. It is false for a file that has no tree
// entry, such as an old attachment that has not been migrated yet.
func inTrash(tx authz.Reader, id authz.FileID) bool {
	live, err := drivetree.IsLive(tx, id)
	return err == nil && !live
}

// Add creates a file in a folder of a drive.
func Add(
	tx Tx, owner authz.AccountID, id, folder authz.FileID, name string, c Content, actor drivetree.Actor,
) (drivetree.Entry, error) {
	now := actor.At
	c.Recreated = false
	f := fileRecord{
		Account:   string(owner),
		Container: containerOf(folder),
		Name:      name,
		Created:   now,
		Newest:    1,
		Changed:   now,
	}
	e, err := drivetree.Add(tx, drivetree.Entry{
		ID:      id,
		Drive:   owner,
		Parent:  folder,
		Name:    name,
		Newest:  newestSummary(&f, c),
		Created: now,
		Changed: now,
	}, actor)
	if err != nil {
		return drivetree.Entry{}, err
	}

	f.Newest = 0 // addVersion increments it
	if f.Container == Attachments {
		save(tx, listKey(owner, Attachments, name, id), listRecord{Created: now})
	}
	addVersion(tx, id, &f, c.withAuthor(owner, actor), now)
	if c.restored == nil {
		return e, nil
	}
	return e, Withhold(tx, id, c.restored.offeredBy, now)
}

func containerOf(folder authz.FileID) string {
	if folder == drivetree.Attachments {
		return Attachments
	}
	return Folders
}

// Move moves or renames an entry within its drive. An empty destination or name is left unchanged. Links keep working.
func Move(
	tx authz.ReadWriter, owner authz.AccountID, id, to authz.FileID, name string, actor drivetree.Actor,
) (drivetree.Entry, error) {
	if err := EnsureTreeEntry(tx, id, actor.At); err != nil {
		return drivetree.Entry{}, err
	}
	if to != "" {
		if err := noteOffersBeforeMove(tx, id, actor.At); err != nil {
			return drivetree.Entry{}, err
		}
	}
	return moveAndUpdateFile(tx, name, func() (drivetree.Entry, error) {
		return drivetree.Move(tx, owner, id, to, name, actor)
	})
}

// Trash moves an entry to its drive's trash. Links to it and its contents stop working until it is restored.
func Trash(tx authz.ReadWriter, owner authz.AccountID, id authz.FileID, actor drivetree.Actor) (drivetree.Entry, error) {
	if err := EnsureTreeEntry(tx, id, actor.At); err != nil {
		return drivetree.Entry{}, err
	}
	if err := noteOffers(tx, id, actor.At); err != nil {
		return drivetree.Entry{}, err
	}
	return moveAndUpdateFile(tx, "", func() (drivetree.Entry, error) { return drivetree.Delete(tx, owner, id, actor) })
}

// Untrash restores an entry from the trash.
func Untrash(tx authz.ReadWriter, owner authz.AccountID, id authz.FileID, actor drivetree.Actor) (drivetree.Entry, error) {
	return BringBack(tx, id, actor.At, func() (drivetree.Entry, error) {
		return moveAndUpdateFile(tx, "", func() (drivetree.Entry, error) { return drivetree.Undelete(tx, owner, id, actor) })
	})
}

// PutBack moves an entry into a folder from any location, including the trash.
func PutBack(
	tx authz.ReadWriter, owner authz.AccountID, id, folder authz.FileID, name string, actor drivetree.Actor,
) (drivetree.Entry, error) {
	return BringBack(tx, id, actor.At, func() (drivetree.Entry, error) {
		return moveAndUpdateFile(tx, "", func() (drivetree.Entry, error) { return drivetree.PutBack(tx, owner, id, folder, name, actor) })
	})
}

// Copy creates a file from a version of another file, which may be in a different drive. Version 0 selects the newest,
// and requires that the source is not in the trash. Both files share the stored content.
func Copy(
	tx Tx,
	sourceID authz.FileID,
	version uint32,
	owner authz.AccountID,
	newID, folder authz.FileID,
	name string,
	actor drivetree.Actor,
) (drivetree.Entry, error) {
	f, v, err := loadCopySource(tx, sourceID, version)
	if err != nil {
		return drivetree.Entry{}, err
	}
	c, err := versionContent(tx, sourceID, v, actor.At)
	if err != nil {
		return drivetree.Entry{}, err
	}
	return Add(tx, owner, newID, folder, cmp.Or(name, f.Name), c, actor)
}

// loadCopySource returns the file and version that Copy reads.
func loadCopySource(tx authz.Reader, id authz.FileID, version uint32) (File, Version, error) {
	f, v, err := Newest(tx, id)
	if version == 0 {
		return f, v, err
	}

	// A specific version may also be copied out of the trash.
	f, _, err = NewestIncludingTrash(tx, id)
	if err != nil {
		return File{}, Version{}, err
	}
	v, err = loadVersion(tx, id, version)
	return f, v, err
}

// CopyOver adds a version of any file as the newest version of the owner's file id.
func CopyOver(tx Tx, sourceID authz.FileID, v Version, owner authz.AccountID, id authz.FileID, actor drivetree.Actor) error {
	c, err := versionContent(tx, sourceID, v, actor.At)
	if err != nil {
		return err
	}
	_, err = ReplaceBy(tx, owner, id, c, actor)
	return err
}

// moveAndUpdateFile calls move to change a tree entry, and then updates the file's record and indexes to match.
//
// If newName is empty, the record takes the name of the tree entry, except in Attachments and in the trash. There the
// tree may append a number to make a name unique, but the record keeps the name that recipients know.
func moveAndUpdateFile(tx authz.ReadWriter, newName string, move func() (drivetree.Entry, error)) (drivetree.Entry, error) {
	e, err := move()
	if err != nil || e.Folder {
		return e, err
	}

	f, err := loadFile(tx, e.ID)
	if err != nil {
		return e, err
	}
	before := f
	f.Account = string(e.Drive)
	f.Container = containerOf(e.Parent)
	switch {
	case newName != "":
		f.Name = newName
	case e.Parent != drivetree.Attachments && e.Parent != drivetree.Trash:
		f.Name = e.Name
	}
	if f.Container == before.Container && f.Name == before.Name && f.Account == before.Account {
		return e, nil
	}

	// Only attachments are indexed by name and content.
	root, err := cid.Cast(e.Root)
	if err != nil {
		return e, fmt.Errorf("file %s: %w", e.ID, err)
	}
	if before.Container == Attachments {
		deleteContentIndex(tx, e.ID, before, root)
		tx.Delete(listKey(authz.AccountID(before.Account), Attachments, before.Name, e.ID))
	}
	if f.Container == Attachments {
		save(tx, listKey(e.Drive, Attachments, f.Name, e.ID), listRecord{Created: f.Created})
		if key := fileByContentKey(e.Drive, Attachments, root, f.Name); !hasKey(tx, key) {
			tx.Put(key, []byte(e.ID))
		}
	}

	save(tx, fileKey(e.ID), f)
	if before.Container == Attachments && e.OriginalParent() != drivetree.Attachments { // it is now a working document
		return e, pinLinks(tx, f.file(e.ID), nil)
	}
	return e, nil
}

func hasKey(tx authz.Reader, key []byte) bool {
	_, ok := tx.Get(key)
	return ok
}

// Files yields all files of an account: attachments, files in folders, and files in the trash.
func Files(tx authz.Reader, account authz.AccountID) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		for f, err := range List(tx, account, Attachments) {
			if !yield(f, err) {
				return
			}
		}

		for e, err := range drivetree.AllEntries(tx, account) {
			if err == nil && (e.Folder || e.Parent == drivetree.Attachments) {
				continue // not a file, or already yielded above
			}
			f, _, loadErr := NewestIncludingTrash(tx, e.ID)
			if err == nil {
				err = loadErr
			}
			if !yield(f, err) {
				return
			}
		}
	}
}

// AttachmentsWithoutEntry returns up to limit attachments that have no tree entry because they predate folders.
// The scan resumes after cursor, or starts at the beginning if that is nil. nextCursor is nil if the scan
// is complete.
func AttachmentsWithoutEntry(tx authz.Reader, cursor []byte, limit int) (files []authz.FileID, nextCursor []byte, err error) {
	from := listKeys
	if cursor != nil {
		from = append(cursor, 0) // the next possible key
	}
	for k := range tx.Scan(from, replication.PrefixEnd(listKeys)) {
		if len(files) == limit {
			return files, nextCursor, nil
		}
		nextCursor = k
		id := fileIDOfListKey(k)
		// IsLive is called only to find out whether the entry exists.
		if _, err := drivetree.IsLive(tx, id); errors.Is(err, drivetree.ErrNotFound) {
			files = append(files, id)
		} else if err != nil {
			return nil, nil, err
		}
	}
	return files, nil, nil
}

// EnsureTreeEntry creates an attachment's tree entry, if it has none yet.
func EnsureTreeEntry(tx authz.ReadWriter, id authz.FileID, now time.Time) error {
	// Attach queues new attachments to get their tree entries later. This one no longer needs to wait.
	drivetree.DequeueAttachment(tx, id)
	if _, err := drivetree.IsLive(tx, id); !errors.Is(err, drivetree.ErrNotFound) {
		return err // nil if the entry exists
	}

	f, newest, err := NewestIncludingTrash(tx, id)
	if errors.Is(err, ErrNoFile) {
		return nil
	}
	if err != nil {
		return err
	}
	if f.Container != Attachments {
		return nil
	}

	return drivetree.AddAttachment(tx, drivetree.Entry{
		ID:      id,
		Drive:   f.Account,
		Name:    f.Name,
		Newest:  drivetree.Newest{Version: f.Newest, Size: newest.Size, Root: newest.Root.Bytes(), Attributes: newest.Attributes},
		Created: f.Created,
		Changed: f.Changed,
	}, drivetree.Actor{Account: f.Account, At: now})
}
