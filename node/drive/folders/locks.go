package folders

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/replication"
)

// This file locks and unlocks files for users and their computers.

const (
	maxHolderName     = 64
	lockSweepInterval = 5 * time.Second
)

// lockOf returns the record of a request's lock, without the parts that depend on the ledger.
func lockOf(caller authtypes.Caller, r api.LockRequest) (drivetree.Lock, error) {
	l := drivetree.Lock{Account: caller.Account, Holder: cmp.Or(r.Holder, drivetree.ByHand)}
	if len(r.Holder) > maxHolderName || r.Holder == drivetree.ByHand {
		return l, errkind.Invalidf("holder %q is reserved, or longer than %d bytes", r.Holder, maxHolderName)
	}
	if r.Holder != "" {
		l.LogIn = caller.LogIn
	}
	hash := sha256.Sum256(fmt.Append(nil, l.Account, " ", l.Holder))
	l.Token = drivetree.LockToken([16]byte(hash[:]))
	return l, nil
}

// findLockable returns a file that the caller may edit, or could if it were not locked.
func (tx *Tx) findLockable(file string) (drivetree.Entry, error) {
	if err := filerecords.EnsureTreeEntry(tx, authz.FileID(file), tx.Now); err != nil {
		return drivetree.Entry{}, err
	}
	e, err := tx.view.FindLive(authz.FileID(file))
	if err != nil {
		return e.Entry, err
	}
	if e.Folder {
		return e.Entry, errkind.Invalidf("%q is a folder, and only files can be locked", e.Name)
	}
	return e.Entry, tx.view.RequireEditor(e)
}

// Lock makes a file read-only for everyone but the caller. Repeating it changes nothing.
func (f *Folders) Lock(ctx context.Context, caller authtypes.Caller, file string, r api.LockRequest) (result api.FileLock, err error) {
	lock, err := lockOf(caller, r)
	if err != nil {
		return result, err
	}
	err = f.Update(ctx, caller, func(tx *Tx) error {
		e, err := tx.findLockable(file)
		if err != nil {
			return err
		}
		if err := tx.view.RequireUnlocked(e, tx.Now); err != nil {
			return err
		}
		members, err := drivetree.FileGrantees(tx, e.ID)
		if isPrivate := e.Drive == caller.Account && len(members) == 0; err != nil || isPrivate && r.Holder != "" {
			result = api.FileLock{File: file}
			return err
		}

		lock.On, lock.Since = e.Resource(), tx.Now
		if r.Holder != "" {
			lock.Lease = drivetree.RenewLease(tx, caller.LogIn, tx.Now)
		}
		isSame := func(l drivetree.Lock) bool { return l.Token == lock.Token && l.Lease == lock.Lease }
		if !slices.ContainsFunc(drivetree.FileLocks(tx, lock.On, tx.Now), isSame) {
			if err := drivetree.PutLock(tx, lock, tx.Now); err != nil {
				return err
			}
		}
		result, err = tx.view.LockOf(e.ID, tx.Now)
		return err
	})
	if err == nil && r.Holder == "" {
		f.AuditLog.Record(auditchain.Event{Action: adminlog.FileLocked, Account: string(caller.Account), Files: []string{file}})
	}
	return result, err
}

// Unlock ends locks on a file, if it has any.
func (f *Folders) Unlock(ctx context.Context, caller authtypes.Caller, file string, r api.LockRequest) error {
	own, err := lockOf(caller, r)
	if err != nil {
		return err
	}
	var holder authz.AccountID
	f.catchUp(ctx) // a lock that this node lacks would stay
	err = f.Update(ctx, caller, func(tx *Tx) error {
		holder = ""
		e, err := tx.findLockable(file)
		if err == nil && !r.Break && r.Holder == "" {
			err = tx.view.RequireUnlocked(e, tx.Now)
		}
		if err != nil {
			return err
		}
		for _, l := range drivetree.FileLocks(tx, e.Resource(), tx.Now) {
			if r.Holder == "" || l.Token == own.Token {
				drivetree.Unlock(tx, l, tx.Now)
				holder = l.Account
			}
		}
		return tx.tellHolder(holder, e.ID, drivetree.TopicLockBroken)
	})
	if err == nil && holder != "" && r.Holder == "" {
		event := auditchain.Event{Action: adminlog.FileUnlocked, Account: string(holder), Files: []string{file}}
		if holder != caller.Account {
			event.Action, event.By = adminlog.LockBroken, string(caller.Account)
		}
		f.AuditLog.Record(event)
	}
	return err
}

// ReportLockConflict tells a lock's holder that the caller has saved the file, and keeps that save as a conflict copy.
func (f *Folders) ReportLockConflict(ctx context.Context, caller authtypes.Caller, file string) error {
	return f.Update(ctx, caller, func(tx *Tx) error {
		e, err := tx.findLockable(file)
		if locks := drivetree.FileLocks(tx, e.Resource(), tx.Now); err == nil && len(locks) > 0 {
			return tx.tellHolder(locks[0].Account, e.ID, drivetree.TopicLockConflict)
		}
		return err
	})
}

// tellHolder queues an email, unless the holder is "" or the caller.
func (tx *Tx) tellHolder(holder authz.AccountID, file authz.FileID, topic string) error {
	n := drivetree.Notice{Drive: authz.AccountID(file), Topic: topic, By: tx.caller.Account, About: tx.caller.Account, At: tx.Now}
	return membership.QueueAdminNotice(tx, n, []authz.AccountID{holder})
}

// RenewLease keeps the automatic locks of the caller's device. It costs a ledger change only every few minutes.
func (f *Folders) RenewLease(ctx context.Context, caller authtypes.Caller) (lease api.Lease, err error) {
	now := f.Cluster.Now()
	err = drivetx.Update(ctx, f.Cluster, caller, func(tx *replication.Tx) error {
		lease.ID = drivetree.RenewLease(tx, caller.LogIn, now)
		return nil
	})
	return lease, err
}

// Locks lists the locked files in the caller's drive and shared folders, by path.
func (f *Folders) Locks(ctx context.Context, caller authtypes.Caller) (result api.FileLocks, err error) {
	f.catchUp(ctx)
	err = f.View(ctx, caller, func(tx *Tx) error {
		result.Locks = []api.FileLock{}
		for _, drive := range tx.view.Drives() {
			for _, l := range drivetree.IndexedLocks(tx, drive) {
				e, err := tx.view.Find(l.File.ID)
				if err != nil || e.Drive != drive {
					continue
				}
				lock, lockErr := tx.view.LockOf(e.ID, tx.Now)
				placed, err := tx.view.EntryWithPath(e.Entry)
				if err := cmp.Or(lockErr, err); err != nil {
					return err
				}
				if lock.Path = placed.Path; lock.By != "" {
					result.Locks = append(result.Locks, lock)
				}
			}
		}
		return nil
	})
	slices.SortFunc(result.Locks, func(a, b api.FileLock) int { return strings.Compare(a.Path, b.Path) })
	return result, err
}

// OthersLock returns the lock that makes an item read-only for the caller, if there is one.
func (tx *Tx) OthersLock(item Item) (_ drivetree.Lock, isLocked bool) {
	if item.Folder {
		return drivetree.Lock{}, false
	}
	locks := drivetree.FileLocks(tx, item.Resource, tx.Now)
	if len(locks) == 0 || locks[0].Account == tx.caller.Account {
		return drivetree.Lock{}, false
	}
	return locks[0], true
}

// lockMark returns a number that changes with the locks below a folder, within its drive.
func (tx *Tx) lockMark(folder drivetree.Resource) uint64 {
	// Clients poll the root, for which no file needs to be located.
	isRoot := folder.ID == drivetree.Top || folder.ID == drivetree.SharedTop(folder.Drive)
	if marks, isKnown := tx.lockMarks[folder.Drive]; isKnown && !isRoot {
		return marks[folder]
	}
	marks := map[drivetree.Resource]uint64{}
	// A failed read also fails tx. An ETag is compared as of the snapshot, so a concurrent lock need not conflict.
	_ = tx.WithoutConflictDetection(func() error {
		for _, l := range drivetree.IndexedLocks(tx, folder.Drive) {
			if !l.IsLocked {
				continue
			}
			above := []drivetree.Resource{folder}
			if !isRoot {
				above = l.File.Ancestors(tx)
			}
			mark := l.Mark(tx.Tx)
			for _, ancestor := range above {
				marks[ancestor] += mark
			}
		}
		return nil
	})
	if !isRoot {
		if tx.lockMarks == nil {
			tx.lockMarks = map[authz.AccountID]map[drivetree.Resource]uint64{}
		}
		tx.lockMarks[folder.Drive] = marks
	}
	return marks[folder]
}

// requireUnlockedFor fails if anyone but an actor has locked a file. For an operator, that is any holder.
func requireUnlockedFor(tx authz.Reader, actor operator.Operator, id authz.FileID, now time.Time) error {
	file, err := drivetree.FindAny(tx, id)
	if errors.Is(err, drivetree.ErrNotFound) { // a new attachment has no entry, and so no locks
		return nil
	}
	if err != nil {
		return err
	}
	err = driveview.View{Tx: tx, Account: actor.By}.RequireUnlocked(file, now)
	if locked, ok := errors.AsType[*api.LockedError](err); ok && actor.By == "" {
		return errhint.Add(locked, "wait until it is unlocked, or add --force, which ends the lock and tells its holder")
	}
	return err
}

// lockJob lets the leader record the locks that have ended with a lease, a login or a right, so that clients learn of it.
func (f *Folders) lockJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "ended locks", Every: lockSweepInterval, Aligned: true, LeaderOnly: true,
		Failure: "ending locks failed; retrying", Level: slog.LevelInfo,
		Run: f.SweepLocks,
	}
}

// SweepLocks records the locks that have ended.
func (f *Folders) SweepLocks(ctx context.Context) error {
	now := f.Cluster.Now()
	ended, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) ([]drivetree.IndexedLock, error) {
		return slices.DeleteFunc(drivetree.IndexedLocks(tx, ""), func(l drivetree.IndexedLock) bool { return !l.HasEnded(tx, now) }), nil
	})
	if err != nil || len(ended) == 0 {
		return err
	}
	return cmp.Or(f.Cluster.Ledger.UpdateEach(ctx, len(ended), func(tx *replication.Tx, i int) error {
		return drivetree.SweepLocks(tx, ended[i], now)
	})...)
}
