package drivetree

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/replication"
)

// lockKeys is the key prefix of locks. It is followed by the resource (see Resource.key), a NUL and the lock
// token. A value is an 8-byte expiry followed by the encoded Lock.
var lockKeys = []byte("tl")

// A Resource identifies a file or folder in the same way for all users. A shared folder is identified by its root, not
// by a member's entry for it.
type Resource struct {
	Drive authz.AccountID
	ID    authz.FileID
}

// Resource returns the resource that holds the entry's locks and properties.
func (e Entry) Resource() Resource {
	if e.Shared != "" {
		return Resource{e.Shared, SharedTop(e.Shared)}
	}
	return Resource{e.Drive, e.ID}
}

// key returns the prefix kind followed by the resource's id. Only for built-in folders, whose ids are the same in every
// drive, does it add "/" and the drive. Other keys therefore stay valid when a resource moves to another drive.
func (r Resource) key(kind []byte) []byte {
	key := append(slices.Clone(kind), r.ID...)
	if _, ok := builtinFolder(r.Drive, r.ID); ok {
		key = append(append(key, '/'), r.Drive...)
	}
	return key
}

// Ancestors returns the folders above r in its drive, nearest first.
func (r Resource) Ancestors(tx authz.Reader) (ancestors []Resource) {
	for {
		if r.ID == SharedTop(r.Drive) {
			folder, isNested := Nested(tx, r.Drive)
			if !isNested {
				break
			}
			r = Resource{folder.Parent, folder.Entry}
		}
		e, err := Find(tx, r.Drive, r.ID)
		if err != nil || e.Parent == "" {
			break
		}
		r.ID = e.Parent
		ancestors = append(ancestors, r)
	}
	return ancestors
}

// A Lock is a write lock. An exclusive one on a file binds every interface (see filelock.go), and the others only WebDAV
// (RFC 4918). It becomes invalid when its account loses write access, or the login or the lease that it names.
type Lock struct {
	On    Resource  `cbor:"-"` // the locked resource
	Until time.Time `cbor:"-"` // the expiry; zero if it has a Holder
	Up    int       `cbor:"-"` // set by LocksOver: levels between the queried resource and the locked one

	Token   string          `cbor:"1,keyasint"`
	Account authz.AccountID `cbor:"2,keyasint"`
	LogIn   [32]byte        `cbor:"3,keyasint"` // identifies the holder's login
	Shared  bool            `cbor:"4,keyasint,omitempty"`
	Deep    bool            `cbor:"5,keyasint,omitempty"` // also covers all descendants
	Owner   string          `cbor:"6,keyasint,omitempty"` // the client's DAV:owner element
	CID     string          `cbor:"7,keyasint,omitempty"` // the last version that the holder has seen
	ByEdit  bool            `cbor:"8,keyasint,omitempty"` // held by an office editing session

	Since time.Time `cbor:"9,keyasint,omitzero"`
	// Holder is ByHand, the name of a sync client, or empty for a WebDAV client. Only a sync client's lock has a Lease.
	Holder string `cbor:"10,keyasint,omitempty"`
	Lease  int64  `cbor:"11,keyasint,omitempty"`
	// Carried means that the lock has outlasted a MOVE or DELETE during a save, so its WebDAV client may think that it has ended.
	Carried bool `cbor:"12,keyasint,omitempty"`
	replication.Unknown
}

// LockToken formats random bytes as a lock token URI.
func LockToken(b [16]byte) string {
	return fmt.Sprintf("opaquelocktoken:%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

func (r Resource) lockPrefix() []byte { return append(r.key(lockKeys), 0) }

const maxLocks = 100 // on one resource

// ErrManyLocks means that a resource has the maximum number of shared locks.
var ErrManyLocks = errkind.Errorf(errkind.Locked, "the resource already has %d locks", maxLocks)

// PutLock creates or renews a lock, and deletes the resource's invalid ones.
func PutLock(tx authz.ReadWriter, l Lock, now time.Time) error {
	prefix := l.On.lockPrefix()
	if e, err := FindAny(tx, l.On.ID); err == nil {
		l.On = e.Resource()
	}
	others, isNew := 0, true
	ownKey := append(slices.Clone(prefix), l.Token...)
	for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		switch existing, isValid := decodeLock(tx, l.On, value, now); {
		case !isValid:
			tx.Delete(key)
			if err := tellIfTakenAway(tx, existing, now); err != nil {
				return err
			}
		case bytes.Equal(key, ownKey):
			l.Since, isNew = cmp.Or(existing.Since, l.Since), existing.Lease != l.Lease
		default:
			others++
		}
	}
	if others >= maxLocks {
		return ErrManyLocks
	}

	if isNew && !l.Shared {
		indexLocks(tx, l.On.ID, true /* isLocked */, now)
	}
	tx.Put(ownKey, append(encodeExpiry(l.Until), encode(l)...))
	return nil
}

// Unlock deletes a lock.
func Unlock(tx authz.ReadWriter, l Lock, now time.Time) {
	key := append(l.On.lockPrefix(), l.Token...)
	if _, exists := tx.Get(key); !exists {
		return
	}
	tx.Delete(key)
	if e, err := FindAny(tx, l.On.ID); err == nil && !e.Folder && !l.Shared {
		putLockedFile(tx, e.Resource(), len(FileLocks(tx, e.Resource(), now)) > 0, now)
	}
}

// decodeLock decodes a lock and reports whether it is still valid.
func decodeLock(tx authz.Reader, on Resource, value []byte, now time.Time) (l Lock, valid bool) {
	if !unexpired(value, now) || replication.Unmarshal(value[8:], &l) != nil {
		return l, false
	}
	l.On = on
	if !isLasting(value) {
		l.Until = time.Unix(int64(binary.BigEndian.Uint64(value)), 0)
	}
	return l, l.isHeld(tx, now) && ContentRight(tx, l.Account, on) >= Write
}

// isHeld reports whether the account, the login and the lease of an unexpired lock are still in force.
func (l Lock) isHeld(tx authz.Reader, now time.Time) bool {
	account, err := authz.LoadAccount(tx, l.Account)
	hasLogIn := l.Holder == ByHand || authz.HasLogIn(tx, l.Account, l.LogIn)
	hasLease := l.Lease == 0 || l.Lease == LeaseOf(tx, l.LogIn, now)
	return err == nil && account.CanLogIn() && hasLogIn && hasLease
}

// IsByPath reports whether the holder's program knows the file only by its path, as a WebDAV client does.
func (l Lock) IsByPath() bool { return l.Holder == "" && !l.ByEdit }

// LocksOn returns the valid locks on a resource itself.
func LocksOn(tx authz.Reader, r Resource, now time.Time) (locks []Lock) {
	for _, value := range tx.Scan(r.lockPrefix(), replication.PrefixEnd(r.lockPrefix())) {
		if l, valid := decodeLock(tx, r, value, now); valid {
			locks = append(locks, l)
		}
	}
	return locks
}

// LocksOver returns the locks on a resource, and the deep locks on its ancestors.
func LocksOver(tx authz.Reader, r Resource, now time.Time) []Lock {
	locks := LocksOn(tx, r, now)
	for i, folder := range r.Ancestors(tx) {
		for _, l := range LocksOn(tx, folder, now) {
			l.Up = i + 1
			if l.Deep {
				locks = append(locks, l)
			}
		}
	}
	return locks
}

// LockByToken finds an account's lock on a file or folder, wherever that is now. It needs a read-only transaction.
func LockByToken(tx authz.Reader, account authz.AccountID, token string, now time.Time) (_ Lock, found bool) {
	for key, value := range tx.Scan(lockKeys, replication.PrefixEnd(lockKeys)) {
		id, keyToken, _ := bytes.Cut(key[len(lockKeys):], []byte{0})
		if string(keyToken) != token {
			continue
		}
		e, err := FindAny(tx, authz.FileID(id))
		if err != nil {
			continue
		}
		if l, isValid := decodeLock(tx, e.Resource(), value, now); isValid && l.Account == account {
			return l, true
		}
	}
	return Lock{}, false
}

// LocksBelow returns the locks on a folder's descendants. It scans all locks in the ledger. A failed read fails the transaction.
func LocksBelow(tx authz.Reader, folder Resource, now time.Time) []Lock {
	locks, _ := ReadAll(tx, func(tx authz.Reader) (locks []Lock, _ error) {
		for key, value := range tx.Scan(lockKeys, replication.PrefixEnd(lockKeys)) {
			id := key[len(lockKeys):bytes.IndexAny(key, "/\x00")]
			on := Resource{folder.Drive, authz.FileID(id)}
			isOtherDrives := !bytes.HasPrefix(key, on.lockPrefix()) // its built-in folder
			if !unexpired(value, now) || isOtherDrives || !isBelow(tx, on, folder) {
				continue
			}
			if l, valid := decodeLock(tx, on, value, now); valid {
				locks = append(locks, l)
			}
		}
		return locks, nil
	})
	return locks
}

// isBelow reports whether a resource is inside a folder. It adds only one key to a transaction, however often it is called.
func isBelow(tx authz.Reader, r, folder Resource) bool {
	ConflictWithMoves(tx, folder.Drive)
	ancestors, _ := ReadUnchecked(tx, func(tx authz.Reader) ([]Resource, error) { return r.Ancestors(tx), nil })
	return slices.Contains(ancestors, folder)
}
