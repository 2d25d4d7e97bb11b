package driveview

import (
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// This file decides which changes a lock stops: nobody can take a file away from its holder. To go ahead, they break the lock.

const maxReportedLocks = 100

// RequireUnlocked fails if someone else has locked a file. It accepts any folder.
func (v View) RequireUnlocked(e drivetree.Entry, now time.Time) error {
	if e.Folder {
		return nil
	}
	return v.LockedError(v.othersLocks(drivetree.FileLocks(v.Tx, e.Resource(), now)))
}

// RequireDeletable fails if someone else has locked a file, or a file at any depth in a folder.
func (v View) RequireDeletable(e drivetree.Entry, now time.Time) error {
	locks, err := drivetree.FileLocksWithin(v.Tx, e, now)
	if err != nil {
		return err
	}
	return v.LockedError(v.othersLocks(locks))
}

// RequireMovable fails if there are LocksAgainstMove.
func (v View) RequireMovable(e drivetree.Entry, to authz.AccountID, now time.Time) error {
	locks, err := v.LocksAgainstMove(e, to, now)
	if err != nil {
		return err
	}
	return v.LockedError(locks)
}

// LocksAgainstMove returns locks that keep an entry from being renamed, or moved within or to a drive. Those are other users'
// locks on a file itself and, in a folder, the ones whose holders could no longer save.
func (v View) LocksAgainstMove(e drivetree.Entry, to authz.AccountID, now time.Time) ([]drivetree.Lock, error) {
	locks, err := drivetree.FileLocksWithin(v.Tx, e, now)
	locks = v.othersLocks(locks)
	if err != nil || !e.Folder {
		return locks, err
	}

	var against []drivetree.Lock
	for _, l := range locks {
		isStranded, err := losesPath(v.Tx, l, e, to)
		if err != nil {
			return nil, err
		}
		if isStranded || losesRight(v.Tx, l, e, to) {
			against = append(against, l)
		}
		if len(against) == maxReportedLocks {
			break
		}
	}
	return against, nil
}

func (v View) othersLocks(locks []drivetree.Lock) []drivetree.Lock {
	return slices.DeleteFunc(locks, func(l drivetree.Lock) bool { return l.Account == v.Account })
}

// losesPath reports whether a folder's move changes the path by which a lock's holder has the file open. Sync and the mount
// know files by their IDs.
func losesPath(tx authz.Reader, l drivetree.Lock, folder drivetree.Entry, to authz.AccountID) (bool, error) {
	if !l.IsByPath() {
		return false, nil
	}
	if to != folder.Drive { // even a shared folder inside may then appear elsewhere
		return true, nil
	}
	holder := View{Tx: tx, Account: l.Account, Scope: folder.ID}
	file, err := holder.ByID(l.On.ID)
	if err != nil {
		return false, err
	}
	return holder.InScope(file.Entry)
}

// losesRight reports whether a lock's holder may be unable to edit the file once a folder above it has moved to a drive.
func losesRight(tx authz.Reader, l drivetree.Lock, folder drivetree.Entry, to authz.AccountID) bool {
	if to == folder.Drive {
		return false
	}
	for _, drive := range append([]authz.AccountID{l.On.Drive}, drivetree.InheritedFrom(tx, l.On.Drive)...) {
		if drive == folder.Drive {
			break
		}
		if member, _ := drivetree.MemberOf(tx, drive, l.Account); member.Permission >= drivetree.Write {
			return false // that shared folder moves with its members
		}
	}
	return drivetree.RightOf(tx, l.Account, to) < drivetree.Write
}

// LockedError returns the refusal because of some locks, or nil if there are none.
func (v View) LockedError(locks []drivetree.Lock) error {
	if len(locks) == 0 {
		return nil
	}
	// This only words the refusal.
	described, err := drivetree.ReadUnchecked(v.Tx, func(tx authz.Reader) ([]api.FileLock, error) {
		v.Tx = tx
		return v.DescribeLocks(locks)
	})
	if err != nil {
		return err
	}
	return errhint.Add(api.WithCode(api.CodeLocked, &api.LockedError{Locks: described}), "wait until it is unlocked, or break the lock")
}

// DescribeLocks returns one FileLock with a path for each of the first files that the account can see. A view without an account
// is an operator's, and gets only the files' names.
func (v View) DescribeLocks(locks []drivetree.Lock) (described []api.FileLock, _ error) {
	for _, l := range locks {
		if slices.ContainsFunc(described, func(d api.FileLock) bool { return d.File == string(l.On.ID) }) {
			continue
		}
		path, err := v.pathOfLocked(l.On.ID)
		if errors.Is(err, drivetree.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		described = append(described, api.FileLock{File: string(l.On.ID), Path: path, By: DisplayName(v.Tx, l.Account), Since: l.Since})
		if len(described) == maxReportedLocks {
			break
		}
	}
	return described, nil
}

func (v View) pathOfLocked(id authz.FileID) (string, error) {
	if v.Account == "" {
		file, err := drivetree.FindAny(v.Tx, id)
		return file.Name, err
	}
	file, err := v.Find(id)
	if err != nil {
		return "", err
	}
	placed, err := v.EntryWithPath(file.Entry)
	return placed.Path, err
}

// LockOf describes who has locked a file. A file that the account cannot see counts as unlocked.
func (v View) LockOf(id authz.FileID, now time.Time) (api.FileLock, error) {
	result := api.FileLock{File: string(id)}
	e, err := v.Find(id)
	if errors.Is(err, drivetree.ErrHandover) { // the lock stays while its folder moves
		e, err = v.ByID(id)
	}
	if errors.Is(err, drivetree.ErrNotFound) {
		return result, nil
	}
	locks := drivetree.FileLocks(v.Tx, e.Resource(), now)
	if err != nil || len(locks) == 0 {
		return result, err
	}
	result.By, result.Since, result.Own = DisplayName(v.Tx, locks[0].Account), locks[0].Since, locks[0].Account == v.Account
	for _, l := range locks {
		if result.Own && l.Lease != 0 {
			result.Holders = append(result.Holders, api.LockHolder{Name: l.Holder, Lease: l.Lease})
		}
	}
	return result, nil
}
