package api

import (
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A FileLock says who has locked a file. The file is then read-only for everyone else.
type FileLock struct {
	File  string    `json:"file"`           // its id
	Path  string    `json:"path,omitempty"` // absent in the change feed and for a single file
	By    string    `json:"by,omitempty"`   // the user's address; absent if the file is not locked
	Since time.Time `json:"since,omitzero"`
	Own   bool      `json:"own,omitempty"` // the user is the caller
	// Holders has the caller's own clients that keep the file locked while it is open.
	Holders []LockHolder `json:"holders,omitempty"`
}

// A LockHolder is a synced folder or a mount that holds an automatic lock.
type LockHolder struct {
	Name  string `json:"name"`
	Lease int64  `json:"lease"` // the Lease.ID with which the lock ends
}

// FileLocks lists locked files.
type FileLocks struct {
	Locks []FileLock `json:"locks"`
}

// A LockedError refuses a change because of other users' locks.
type LockedError struct {
	Locks []FileLock // those on files that the caller can see, with their paths
}

func (e *LockedError) Error() string {
	if len(e.Locks) == 0 {
		return "someone else has locked a file in a subfolder that you cannot open"
	}
	text := fmt.Sprintf("%q is locked by %s", e.Locks[0].Path, e.Locks[0].By)
	if len(e.Locks) > 1 {
		text += ", and other files are locked too"
	}
	return text
}

// Unwrap returns the kind of the error.
func (e *LockedError) Unwrap() error { return errkind.Locked }

// A LockRequest locks or unlocks a file.
type LockRequest struct {
	// Holder is a name of the client's choice, of up to 64 bytes. It makes a lock automatic: only a file that others can
	// edit gets one, and it ends with the device's Lease. Without a Holder, unlocking ends all of the caller's locks.
	Holder string
	Break  bool // also end someone else's lock, and tell them
}

// A Lease keeps a device's automatic locks. It ends five to ten minutes after its last renewal.
type Lease struct {
	ID int64 `json:"id"` // changes if the lease had ended
}

// LockChanges is the part of the change feed that concerns locks.
type LockChanges struct {
	Locks []FileLock `json:"locks,omitempty"` // the present state of each file whose lock may have changed
	// Position is for the next request. It is valid for an hour, and while the caller's shared folders stay the same.
	Position uint64 `json:"position"`
}
