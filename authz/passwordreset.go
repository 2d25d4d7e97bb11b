package authz

import (
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/timeline"
)

// resetInterval is the least time between two password reset links for one account.
const resetInterval = 15 * time.Minute

// ErrNoReset means that no password reset link is to be sent.
var ErrNoReset = errkind.Invalidf("the password cannot be reset by email")

// checkResettable fails unless a password is the account's only login method or it has had none yet, and to is its first
// address. Otherwise, access to a mailbox would bypass a passkey or an identity provider.
func checkResettable(r Reader, id AccountID, to Address) error {
	a, err := LoadAccount(r, id)
	if err != nil || a.AddressUntrusted {
		return ErrNoReset
	}
	if policy, err := LoadLoginPolicy(r); err != nil || policy.ForbidsPasswords(a) {
		return ErrNoReset
	}
	for range Passkeys(r, id) {
		return ErrNoReset
	}
	for range Identities(r, id) {
		return ErrNoReset
	}
	if awaitsFirstLogin(r, a, to) {
		return nil
	}
	if p, err := LoadPassword(r, id); err != nil || p.NoReset || resetAddress(r, id) != to {
		return ErrNoReset
	}
	return nil
}

// awaitsFirstLogin reports whether the organisation created an account for an address, and nobody has logged in to it. It
// is false after a change of address, which would otherwise give the account to any mailbox.
func awaitsFirstLogin(r Reader, a Account, address Address) bool {
	for m, err := range Mailboxes(r, a.ID) {
		return err == nil && m.Address == address && isPreparedWith(a, m) && len(a.LostAddresses()) == 0 && !HasLoggedIn(r, a)
	}
	return false
}

// resetAddress returns the address that the account was created with, if it still has it. Later ones may be mailboxes
// that a team shares.
func resetAddress(r Reader, id AccountID) Address {
	a, err := LoadAccount(r, id)
	if err != nil {
		return ""
	}
	for m := range Mailboxes(r, id) {
		if timeline.Load(r).Sub(m.VerifiedAt, a.Created) <= time.Minute {
			return m.Address
		}
	}
	return ""
}

// PutPasswordReset stores an invitation that anyone may have requested, and returns the address to send it to. It returns
// ErrNoReset if the account is not eligible, was sent such a link a moment ago, or has an administrator's invitation.
func PutPasswordReset(rw ReadWriter, i Invitation) (Address, error) {
	a, err := LoadAccount(rw, i.Account)
	if err != nil {
		return "", err
	}
	var pending Invitation
	if err := loadIfPresent(rw, idKey(invitationPrefix, a.ID), &pending, "invitation"); err != nil {
		return "", err
	}
	mustKeep := pending.Expires.After(i.Created) && (pending.ResetAddress == "" || i.Created.Sub(pending.Created) < resetInterval)
	mustKeep = mustKeep && !timeline.IsFuture(pending.Created, i.Created) && pending.CheckIssuer(rw) == nil
	i.ResetAddress = resetAddress(rw, a.ID)
	if mustKeep || !a.CanLogIn() || i.ResetAddress == "" || checkResettable(rw, a.ID, i.ResetAddress) != nil {
		return "", ErrNoReset
	}
	return i.ResetAddress, PutInvitation(rw, i)
}

// BlockPasswordReset prevents resets by email until the account's password is next set.
func BlockPasswordReset(rw ReadWriter, id AccountID) error {
	p, err := LoadPassword(rw, id)
	if isNotFound(err) || p.NoReset {
		return nil
	}
	if err != nil {
		return err
	}
	p.NoReset = true
	return save(rw, idKey(passwordPrefix, id), &p)
}

// ResetNeedsCode reports whether an account's invitation works only together with its second factor. That is so if anyone
// could have requested it.
func ResetNeedsCode(r Reader, id AccountID) bool {
	var i Invitation
	err := load(r, idKey(invitationPrefix, id), &i, "invitation")
	return (err != nil || i.ResetAddress != "") && HasSecondFactor(r, id)
}
