package filerecords

import (
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A shared folder is a drive of its own. When a user shares a folder, or leaves the organisation, a handover moves
// their files to that drive. It works in small steps, so that it can span many transactions.

// HandOver performs up to limit steps of a handover, and reports whether more may remain. Each step moves one tree
// entry or file version, and scans at most a dozen keys.
func HandOver(tx Tx, h drivetree.Handover, limit int, actor drivetree.Actor) (more bool, err error) {
	if running := drivetree.Transfers(tx, h.From); len(running) > 0 { // it would miss the entries that are still arriving
		_, err := ContinueTransfer(tx.(*replication.Tx), running[0])
		return true, err
	}
	// Sharing a folder must not evade a legal hold. A nested folder is covered by that of its parent.
	if hold, held := tx.Get(holdKey(h.From)); held && !hasKey(tx, holdKey(h.To)) && !h.IsNested(tx) {
		tx.Put(holdKey(h.To), hold)
	}

	for range limit {
		entry, nextVersion, err := h.Next(tx)
		if errors.Is(err, drivetree.ErrNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if entry.ID == "" { // this step only finished a folder
			continue
		}

		if entry.Version > 0 { // a file, whose newest version has this number: move its versions before its entry
			movedVersion, err := handOverVersion(tx, h, entry.ID, nextVersion)
			if err != nil {
				return false, err
			}
			if movedVersion < entry.Version { // newer versions remain
				h.SetProgress(tx, entry.Parent, movedVersion+1)
				continue
			}
		}
		if err := h.Move(tx, entry, actor); err != nil {
			return false, err
		}
	}
	return true, nil
}

// handOverVersion moves one version of a file to the shared folder, and returns its number. It picks the oldest version
// numbered minVersion or higher. The first call for a file also changes the file's owner.
func handOverVersion(tx Tx, h drivetree.Handover, id authz.FileID, minVersion uint32) (uint32, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return 0, err
	}

	if f.Account != string(h.To) {
		if h.WholeDrive { // the whole drive of an offboarded account
			if err := markInherited(tx, id, &f); err != nil {
				return 0, err
			}
		}
		if h.Merge && f.Container == Attachments {
			if err := relistAttachment(tx, id, f, h.To); err != nil {
				return 0, err
			}
		}
		f.Account = string(h.To)
		minVersion = 0
		save(tx, fileKey(id), f)
	}

	record, err := nextVersion(tx, id, &minVersion)
	if errors.Is(err, ErrNoVersion) {
		return f.Newest, nil
	}
	if err != nil {
		return 0, err
	}
	if record.By == "" && !h.Merge && !h.IsNested(tx) { // an empty author means the owner, which is about to change
		record.By = string(h.From)
	}
	if minVersion == f.Inherited {
		record.Passing = false // not prunable, because the offboarded user's links serve this version
	}
	return minVersion, transferVersion(tx, id, minVersion, f.Newest, record, h.From, h.To)
}

// relistAttachment moves an attachment from its owner's indexes to those of another account.
func relistAttachment(tx Tx, id authz.FileID, f fileRecord, to authz.AccountID) error {
	newest, err := loadVersion(tx, id, f.Newest)
	if err != nil {
		return err
	}
	deleteContentIndex(tx, id, f, newest.Root)
	tx.Delete(listKey(authz.AccountID(f.Account), Attachments, f.Name, id))
	save(tx, listKey(to, Attachments, f.Name, id), listRecord{Created: f.Created})
	if key := fileByContentKey(to, Attachments, newest.Root, f.Name); !hasKey(tx, key) {
		tx.Put(key, []byte(id))
	}
	return nil
}

// markInherited prepares a file of an offboarded account for a shared folder. It notes the user's last version, and turns
// an attachment into an ordinary file, because a shared folder has no attachments container.
func markInherited(tx Tx, id authz.FileID, f *fileRecord) error {
	f.Inherited = f.Newest
	if f.Container != Attachments {
		return nil
	}
	newest, err := loadVersion(tx, id, f.Newest)
	if err != nil {
		return err
	}
	deleteContentIndex(tx, id, *f, newest.Root)
	tx.Delete(listKey(authz.AccountID(f.Account), Attachments, f.Name, id))
	f.Container = Folders
	return nil
}

// InheritedVersion returns the version that was the newest when the file's owner was offboarded. It returns
// ErrNoVersion if the file was not handed over that way, or if that version was deleted.
func InheritedVersion(tx authz.Reader, id authz.FileID) (Version, error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return Version{}, err
	}
	return loadVersion(tx, id, f.Inherited)
}
