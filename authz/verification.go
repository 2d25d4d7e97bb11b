package authz

import (
	"errors"
	"time"
)

// SentToCurrentOwner reports whether something sent to an address at the given time was meant for its current owner. It
// is false if the address has been reassigned since.
func SentToCurrentOwner(r Reader, a Address, sent time.Time) bool {
	if lost, err := LoadReassignment(r, a); err != nil || sent.Before(lost) {
		return false
	}
	m, err := FindMailbox(r, a)
	if errors.Is(err, ErrNotFound) {
		return true // an external address
	}
	if err != nil {
		return false
	}
	reassignedAt := m.TakenOver
	return !sent.Before(reassignedAt)
}

// VerificationValid reports whether an email verification made at the given time still counts. It stops counting when
// the address gets a new owner, or when RevokeVerifications is called for its account.
func VerificationValid(r Reader, a Address, at time.Time) bool {
	m, err := FindMailbox(r, a)
	if errors.Is(err, ErrNotFound) {
		return true // an external address
	}
	if err != nil {
		return false
	}
	owner, err := LoadAccount(r, m.Account)
	if err != nil {
		return false
	}

	ownedSince := m.ProvenAt
	revokedUpTo := owner.ProveAnew // set by RevokeVerifications
	return !at.Before(ownedSince) && at.UnixMilli() > revokedUpTo
}

// RevokeVerifications invalidates all email verifications that browsers hold for an account's addresses.
func RevokeVerifications(rw ReadWriter, id AccountID, now time.Time) error {
	a, err := LoadAccount(rw, id)
	if err != nil {
		return err
	}
	if a.Status == Leaving || a.Status == Gone {
		return nil // the account is being deleted, or has been
	}
	a.ProveAnew = now.UnixMilli()
	return save(rw, AccountKey(id), &a)
}
