package drivetree

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// A file is locked while it has a valid exclusive Lock, which makes it read-only for everyone but that lock's account. One
// person can have several on a file: by hand, from each of their computers, and through WebDAV.
//
// Each drive has an index of its locked files. An entry is rewritten whenever the file's locks change, and outlasts them
// for a while, so that clients can ask what has changed since a ledger index.
var (
	lockedFileKeys = []byte("tK")
	leaseKeys      = []byte("tL")
)

const (
	// LeaseTTL is how long a computer's locks last after its lease was last written.
	LeaseTTL = 10 * time.Minute
	// leaseWriteInterval limits 2,000 computers to seven ledger changes a second.
	leaseWriteInterval = 5 * time.Minute

	// ByHand is the Lock.Holder of a lock that its user has asked for.
	ByHand = "user"
)

func lockedFileKey(r Resource) []byte { return append(drivePrefix(lockedFileKeys, r.Drive), r.ID...) }

// LockedFilePrefix returns the key prefix of the index, for watching it. ChangedDrive also reads these keys.
func LockedFilePrefix() []byte { return slices.Clone(lockedFileKeys) }

// FileLocks returns the locks that make a file read-only for others, the oldest first.
func FileLocks(tx authz.Reader, file Resource, now time.Time) []Lock {
	if value, _ := tx.Get(lockedFileKey(file)); !isLasting(value) {
		return nil
	}
	if isLive, _ := IsLive(tx, file.ID); !isLive {
		return nil
	}
	locks := slices.DeleteFunc(LocksOn(tx, file, now), func(l Lock) bool { return l.Shared })
	slices.SortStableFunc(locks, func(a, b Lock) int { return a.Since.Compare(b.Since) })
	return locks
}

// indexLocks rewrites a file's entry in the index. It does nothing for a folder.
func indexLocks(tx authz.ReadWriter, id authz.FileID, isLocked bool, now time.Time) {
	if e, err := FindAny(tx, id); err == nil && !e.Folder {
		putLockedFile(tx, e.Resource(), isLocked, now)
	}
}

func putLockedFile(tx authz.Writer, file Resource, isLocked bool, now time.Time) {
	if isLocked {
		now = time.Time{}
	}
	tx.Put(lockedFileKey(file), encodeExpiry(now))
}

// moveLocks must be called for each file that changes drives. SweepLocks ends the entry in the old one.
func moveLocks(tx authz.ReadWriter, id authz.FileID, from, to authz.AccountID) {
	if from == to {
		return
	}
	if value, _ := tx.Get(lockedFileKey(Resource{from, id})); isLasting(value) {
		tx.Put(lockedFileKey(Resource{to, id}), value)
	}
}

// An IndexedLock is an entry of the index.
type IndexedLock struct {
	File     Resource
	IsLocked bool // unless the lock has just become invalid
}

// IndexedLocks returns the index of a drive, or of all drives for "".
func IndexedLocks(tx authz.Reader, drive authz.AccountID) (index []IndexedLock) {
	prefix := lockedFileKeys
	if drive != "" {
		prefix = drivePrefix(lockedFileKeys, drive)
	}
	for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		drive := ChangedDrive(key)
		id := authz.FileID(key[len(lockedFileKeys)+len(drive)+1:])
		index = append(index, IndexedLock{Resource{drive, id}, isLasting(value)})
	}
	return index
}

// ChangeIndex returns the ledger index at which the entry was last written.
func (l IndexedLock) ChangeIndex(tx *replication.Tx) uint64 {
	return tx.ChangeIndex(lockedFileKey(l.File))
}

// Mark returns a number that changes with the file's locks, and is 0 while it has none.
func (l IndexedLock) Mark(tx *replication.Tx) uint64 {
	if !l.IsLocked {
		return 0
	}
	hash := sha256.Sum256(fmt.Append(nil, l.File.ID, " ", l.ChangeIndex(tx)))
	return binary.BigEndian.Uint64(hash[:])
}

// HasEnded reports whether the entry still counts a file as locked that has lost its locks, or has left the drive.
func (l IndexedLock) HasEnded(tx authz.Reader, now time.Time) bool {
	if !l.IsLocked {
		return false
	}
	loc, err := loadLocation(tx, l.File.ID)
	return err != nil || loc.Drive != string(l.File.Drive) || len(FileLocks(tx, l.File, now)) == 0
}

// SweepLocks records that an entry has ended, if it has, and tells the holder. The file's locks then do not return with a right,
// or from the trash.
func SweepLocks(tx authz.ReadWriter, l IndexedLock, now time.Time) error {
	if !l.HasEnded(tx, now) {
		return nil
	}
	putLockedFile(tx, l.File, false /* isLocked */, now)
	if loc, err := loadLocation(tx, l.File.ID); err == nil && loc.Drive != string(l.File.Drive) {
		return nil
	}
	for key, value := range tx.Scan(l.File.lockPrefix(), replication.PrefixEnd(l.File.lockPrefix())) {
		lock, _ := decodeLock(tx, l.File, value, now)
		if lock.Shared {
			continue
		}
		tx.Delete(key)
		if err := tellIfTakenAway(tx, lock, now); err != nil {
			return err
		}
	}
	return nil
}

// tellIfTakenAway is called for a lock that is no longer valid. It tells the holder, unless the lock has lapsed or they have
// deleted the file themselves.
func tellIfTakenAway(tx authz.ReadWriter, l Lock, now time.Time) error {
	hasExpired := l.Account == "" // decodeLock has not decoded it
	if hasExpired || l.Shared || !l.isHeld(tx, now) {
		return nil
	}
	file, err := FindAny(tx, l.On.ID)
	if errors.Is(err, ErrNotFound) { // a permanent deletion has told the holder
		return nil
	}
	if err != nil || file.Folder {
		return err
	}
	if trashed := TrashedAncestor(tx, file.ID); trashed != "" {
		deleted, err := FindAny(tx, trashed)
		if err != nil || cmp.Or(deleted.DeletedBy, deleted.Drive) == l.Account {
			return err
		}
	}
	return TellLockEnded(tx, l.Account, file, now)
}

// TellLockEnded queues an email for the holder of a lock on a file.
func TellLockEnded(tx authz.ReadWriter, holder authz.AccountID, file Entry, now time.Time) error {
	for mailbox, err := range authz.Mailboxes(tx, holder) {
		if err == nil {
			QueueNotice(tx, Notice{Drive: authz.AccountID(file.ID), To: mailbox.Address, At: now, Topic: TopicLockEnded, Name: file.Name})
		}
		return err
	}
	return nil
}

// OverrideLocks ends the locks on a file that an operator replaces, and tells their holder.
func OverrideLocks(tx authz.ReadWriter, id authz.FileID, now time.Time) error {
	file, err := FindAny(tx, id)
	if errors.Is(err, ErrNotFound) { // a new attachment has no entry, and so no locks
		return nil
	}
	if err != nil {
		return err
	}
	for _, l := range FileLocks(tx, file.Resource(), now) {
		Unlock(tx, l, now)
		if err := TellLockEnded(tx, l.Account, file, now); err != nil {
			return err
		}
	}
	return nil
}

// FileLocksWithin returns the FileLocks of a file, or of all files that move with a folder. Its transaction conflicts with a new
// lock, and with a locked file that is moved into the folder.
func FileLocksWithin(tx authz.Reader, e Entry, now time.Time) ([]Lock, error) {
	top := e.Resource()
	if !e.Folder {
		return FileLocks(tx, top, now), nil
	}
	index, err := ReadAll(tx, func(tx authz.Reader) (index []IndexedLock, _ error) {
		if e.Shared == "" {
			index = IndexedLocks(tx, e.Drive)
		}
		for _, drive := range SharedWithin(tx, e) {
			index = append(index, IndexedLocks(tx, drive)...)
		}
		return index, nil
	})
	if err != nil || len(index) == 0 {
		return nil, err
	}

	// The folders above thousands of locks do not fit into a transaction. A transfer changes the index, as a new lock does.
	ConflictWithMoves(tx, top.Drive)
	return ReadUnchecked(tx, func(tx authz.Reader) (locks []Lock, _ error) {
		for _, l := range index {
			if !l.IsLocked {
				continue
			}
			above := l.File.Ancestors(tx) // none if the file has left the drive
			if slices.Contains(above, top) || l.File.Drive != e.Drive && len(above) > 0 {
				locks = append(locks, FileLocks(tx, l.File, now)...)
			}
		}
		return locks, nil
	})
}

// A lease shows that a computer is still running. Its value is the expiry and the start, both in 8 bytes.
func leaseKey(login [32]byte) []byte { return append(slices.Clone(leaseKeys), login[:]...) }

// LeaseOf returns the start of a login's lease in Unix seconds, which identifies it, or 0 if it has none.
func LeaseOf(tx authz.Reader, login [32]byte, now time.Time) int64 {
	value, _ := tx.Get(leaseKey(login))
	if len(value) < 16 || !unexpired(value, now) {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value[8:]))
}

// RenewLease extends a login's lease, or starts one, and returns LeaseOf. It writes nothing if the lease is recent.
func RenewLease(tx authz.ReadWriter, login [32]byte, now time.Time) int64 {
	start := LeaseOf(tx, login, now)
	if start != 0 && LeaseOf(tx, login, now.Add(LeaseTTL-leaseWriteInterval)) != 0 {
		return start
	}
	if start == 0 {
		start = now.Unix()
	}
	tx.Put(leaseKey(login), binary.BigEndian.AppendUint64(encodeExpiry(now.Add(LeaseTTL)), uint64(start)))
	return start
}
