package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// Rewind restores a folder to its state at an earlier time. It keeps the entries that were added since, and does not bring back those
// that were moved into a restricted folder. The result's Back field counts the restored entries. It works top-down in batches;
// repeating an interrupted call resumes it.
func (f *Folders) Rewind(
	ctx context.Context, caller authtypes.Caller, folder string, at time.Time,
) (result api.RewindResult, err error) {
	now := f.Cluster.Now()
	var changed []drivetree.Entry
	f.catchUp(ctx) // the changes to undo may have just been made on another node
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		pv, err := viewOf(tx, caller).at(tx, at, now)
		if err != nil {
			return err
		}
		changed, err = pv.planRewind(driveview.FolderID(folder), now)
		return err
	})
	if err != nil {
		return result, records.WithHint(err)
	}

	result.Back, err = f.applyRewind(ctx, caller, changed)

	if result.Back > 0 {
		f.AuditLog.Record(auditchain.Event{
			Action:  adminlog.FolderRewound,
			Outcome: at.UTC().Format(time.RFC3339),
			Account: string(caller.Account),
			Files:   []string{string(driveview.FolderID(folder))},
		})
	}
	return result, records.WithHint(err)
}

// applyRewind restores entries to the given past states, and returns their number even if it fails halfway. It takes
// two rounds: entries that swapped names block each other in the first, and get their names back in the second.
func (f *Folders) applyRewind(
	ctx context.Context, caller authtypes.Caller, entries []drivetree.Entry,
) (restored int, err error) {
	for round := range 2 {
		isFirstRound := round == 0
		for batch := range slices.Chunk(entries, batchSize) {
			err := f.updateRange(ctx, caller, 0, len(batch), func(tx *Tx, from, to int) error {
				return tx.restoreEntries(batch[from:to], isFirstRound)
			})
			if err != nil {
				return restored, err
			}
			if isFirstRound {
				restored += len(batch)
			}
		}
	}
	return restored, nil
}

// planRewind returns the past state of the entries below a folder that have changed since, parents before children. It
// fails if a lock is in the way, so that a refused rewind changes nothing.
func (pv *pastView) planRewind(folder authz.FileID, now time.Time) (changed []drivetree.Entry, err error) {
	top, err := pv.find(folder)
	if err != nil {
		return nil, err
	}
	if !top.Folder {
		return nil, errhint.As(fmt.Errorf("%q is a file; restore one of its versions instead", top.Name),
			api.ErrInvalidLocation)
	}
	if err := top.Require(drivetree.Write); err != nil {
		return nil, err
	}

	// If the folder itself is in the trash, restore it too. If its parent is gone, it goes to the root of its drive.
	live, err := drivetree.IsLive(pv.Tx, top.ID)
	if err != nil {
		return nil, err
	}
	if !live {
		if parentLive, err := drivetree.IsLive(pv.Tx, top.Parent); err != nil || !parentLive {
			top.Parent = drivetree.Top
			if top.Drive != pv.Account {
				top.Parent = drivetree.SharedTop(top.Drive)
			}
		}
		changed = append(changed, top.Entry)
	}

	// Compare each past entry with its current state, breadth-first.
	var locks []drivetree.Lock
	queue := []driveview.Entry{top}
	if top.ID == drivetree.Top {
		queue = append(queue, driveview.Entry{Entry: drivetree.Entry{ID: drivetree.Attachments, Drive: top.Drive}})
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for e, err := range pv.list(queue[0], "") {
			if err != nil {
				return nil, err
			}
			current, err := drivetree.Find(pv.Tx, e.Drive, e.ID)
			if err != nil {
				return nil, err
			}
			pastDrive, _ := queue[0].ChildLocation()
			if !pv.mayReturn(current, pastDrive) {
				continue
			}
			moved := current.Parent != e.Parent
			modified := !bytes.Equal(current.Root, e.Root) // Root is the hash of the content
			renamed := current.Name != e.Name
			isNested := e.Shared != "" && e.Drive != pv.Account
			isClosed := drivetree.IsClosedBelow(pv.Tx, e.Resource(), "")
			if (isNested || isClosed) && pv.WithRight(e).Require(drivetree.Write) != nil {
				continue
			}
			if moved && checkNestedWithin(pv.ledger, pv.Account, current, drivetree.Write) != nil && current.Parent != drivetree.Trash {
				e.Parent, moved = current.Parent, false // it stays with the folders that the account may not move
				pastDrive = current.Drive
			}
			if moved || modified || (renamed && !pv.nameTakenByNewEntry(e)) {
				changed = append(changed, e)
				against, err := pv.LocksAgainstMove(current, pastDrive, now)
				if err != nil {
					return nil, err
				}
				locks = append(locks, against...)
			}
			if e.Folder && (e.Shared == "" || isNested) {
				queue = append(queue, driveview.Entry{Entry: e})
			}
		}
	}
	return changed, pv.LockedError(locks)
}

// mayReturn reports whether a rewind may take an entry back to a drive. It must not undo a restriction.
func (v view) mayReturn(current drivetree.Entry, drive authz.AccountID) bool {
	return current.Drive == drive ||
		drivetree.RightOf(v.Tx, v.Account, current.Drive) >= drivetree.Write && !drivetree.LeavesRestriction(v.Tx, current.Drive, drive)
}

// nameTakenByNewEntry reports whether an entry's old name now belongs to a newer entry, which keeps it.
func (pv *pastView) nameTakenByNewEntry(e drivetree.Entry) bool {
	existing, err := drivetree.Child(pv.Tx, e.Drive, e.Parent, e.Name)
	if err != nil {
		return false
	}
	_, err = pv.find(existing.ID)
	return err != nil // it did not exist at the time
}

// restoreEntries restores entries to their past locations and, in the first round, versions. If a name is taken, it uses the
// next free one.
func (tx *Tx) restoreEntries(entries []drivetree.Entry, isFirstRound bool) error {
	for _, past := range entries {
		current, err := drivetree.FindAny(tx, past.ID)
		if err == nil {
			err = tx.restoreEntry(current, past, isFirstRound)
		}
		if err != nil && !errors.Is(err, drivetree.ErrNotFound) { // it may have been permanently deleted since the plan was made
			return fmt.Errorf("%q: %w", past.Name, err)
		}
	}
	return nil
}

func (tx *Tx) restoreEntry(current, past drivetree.Entry, isFirstRound bool) error {
	parent, err := tx.view.FindUnscoped(past.Parent)
	if err != nil {
		return err
	}
	if err := drivetree.CheckNotInTransfer(tx, current.Resource().ID); err != nil {
		return err
	}
	past.Drive, _ = parent.ChildLocation()
	if _, err := drivetree.Child(tx, past.Drive, past.Parent, past.Name); !isFirstRound && err == nil {
		return nil // the entry has its old name already, or another entry keeps it
	}
	if !tx.view.mayReturn(current, past.Drive) || drivetree.IsHiddenInTrash(tx, tx.caller.Account, current.ID) {
		return nil // it has been moved since the plan was made
	}
	inside, err := tx.view.InScope(past)
	right := min(drivetree.RightOf(tx, tx.caller.Account, past.Drive), drivetree.RightOf(tx, tx.caller.Account, current.Drive))
	if err != nil || !inside || right < drivetree.Write {
		return cmp.Or(err, driveview.ErrReadOnly)
	}
	if err := tx.view.RequireMovable(current, past.Drive, tx.Now); err != nil {
		return err
	}

	actor := drivetx.ActorOf(tx, tx.caller, tx.Now)
	if current.Drive == past.Drive {
		current, err = filerecords.PutBack(tx, past.Drive, past.ID, past.Parent, past.Name, actor)
	} else if current, err = filerecords.Untrash(tx, current.Drive, current.ID, actor); err == nil {
		name := drivetree.FreeName(tx, past.Drive, past.Parent, past.Name)
		current, err = filerecords.BringBack(tx, current.ID, tx.Now, func() (drivetree.Entry, error) {
			return tx.transfer(current, parent.Resource(), name, filerecords.NewFileID())
		})
	}
	switch {
	case err != nil || !isFirstRound:
		return err
	case current.Folder:
		return tx.folders.checkNesting(tx, current)
	case !bytes.Equal(current.Root, past.Root):
		return filerecords.RestoreVersion(tx, past.Drive, past.ID, past.Version, actor)
	}
	return nil
}
