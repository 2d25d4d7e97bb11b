package authz

import (
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// This file changes the state of accounts. An account can be taken out of use in three ways:
//   - Disabling it (SetStatus) blocks its logins and links.
//   - Offboarding it (Offboard) disables it because its user has left. Its links can be kept working.
//   - Deleting it takes several transactions. BeginDeletion sets its status to Leaving, which means "being deleted".
//     EraseAccount removes its records in batches, and FinishDeletion sets the status to Gone.

// SetStatus disables or enables an account. It returns ErrGone if the account is being deleted. Disabling an offboarded
// account closes the links that were kept; enabling it makes it an ordinary account.
func SetStatus(rw ReadWriter, id AccountID, s Status) error {
	a, err := loadUndeleted(rw, id)
	if err != nil {
		return err
	}
	// The previous status matters because an old record of an enabled account may still have Offboarded set.
	staysDisabled := a.Status == Disabled && s == Disabled
	if !staysDisabled {
		a.Offboarded = false
	}
	a.Status = s
	a.KeepLinks = false
	a.Deactivated = false
	return PutAccount(rw, a)
}

// Offboard disables the account of a user who has left, and removes its roles. Its links keep opening if keepLinks
// is set. The account keeps its addresses and provider identities, so that neither a mail server nor an identity
// provider can create a new account for the same user. It returns ErrGone if the account is being deleted.
func Offboard(rw ReadWriter, id AccountID, keepLinks bool) error {
	a, err := loadUndeleted(rw, id)
	if err != nil {
		return err
	}

	a.Status = Disabled
	a.Offboarded = true
	a.KeepLinks = keepLinks
	a.Deactivated = false
	if err := PutAccount(rw, a); err != nil {
		return err
	}
	// SetRoles also clears the roles recorded as assigned by an operator, which a provider login would restore.
	const noRoles AdminRoles = 0
	return SetRoles(rw, id, noRoles)
}

// HasLeft reports whether the user of an account has left the organisation: the account is offboarded or deleted, or
// its last address was reassigned to another account and it has no credentials left. An account that is only disabled
// has not left.
func HasLeft(r Reader, id AccountID) (bool, error) {
	a, err := LoadAccount(r, id)
	if err != nil {
		return false, err
	}
	deleted := a.Status == Leaving || a.Status == Gone
	offboarded := a.Status == Disabled && a.Offboarded
	if deleted || offboarded {
		return true, nil
	}

	if len(a.Former) == 0 {
		return false, nil // none of its addresses was reassigned
	}
	credentials, err := Credentials(r, id)
	if err != nil {
		return false, err
	}
	return len(credentials) == 0, nil
}

// FormerOwners returns the accounts that lost an address to a successor. It reads all accounts, so it needs a
// read-only transaction.
func FormerOwners(r Reader, address Address) ([]AccountID, error) {
	var owners []AccountID
	for a, err := range Accounts(r) {
		if err != nil {
			return nil, err
		}
		if slices.Contains(a.Former, address) {
			owners = append(owners, a.ID)
		}
	}
	return owners, nil
}

// RevokeSecrets revokes an account's invitation and up to limit of its logins and app passwords. It reports whether
// none remain. The password and passkeys are kept, so that the owner can log in again.
func RevokeSecrets(rw ReadWriter, id AccountID, limit int) (done bool, err error) {
	if _, err := loadUndeleted(rw, id); err != nil {
		return false, err
	}
	budget := limit
	err = eraseSecrets(rw, id, &budget)
	// If some of the budget is left, there was nothing more to remove.
	return budget > 0, err
}

// SetRoles replaces an account's roles.
func SetRoles(rw ReadWriter, id AccountID, roles AdminRoles) error {
	a, err := loadUndeleted(rw, id)
	if err != nil {
		return err
	}
	if roles&^allRoles != 0 {
		return errkind.Errorf(ErrInvalid, "invalid role %d", roles)
	}
	if err := recordAssignedRoles(rw, id, roles); err != nil {
		return err
	}

	a.AdminRoles = roles
	return PutAccount(rw, a)
}

// SetQuota sets Account.Quota.
func SetQuota(rw ReadWriter, id AccountID, bytes int64) error {
	a, err := loadUndeleted(rw, id)
	if err != nil {
		return err
	}
	if bytes < NoQuota {
		return errkind.Errorf(ErrInvalid, "invalid quota of %d bytes", bytes)
	}
	a.Quota = bytes
	return PutAccount(rw, a)
}

// SetLanguage sets Account.Language. The caller must validate the language.
func SetLanguage(rw ReadWriter, id AccountID, language string) error {
	a, err := loadUndeleted(rw, id)
	if err != nil {
		return err
	}
	a.Language = language
	return PutAccount(rw, a)
}

// BeginDeletion marks an account as being deleted, which immediately disables its logins and links. EraseAccount then
// removes its records in batches. BeginDeletion is idempotent, but returns ErrNotFound once the deletion has finished.
func BeginDeletion(rw ReadWriter, id AccountID, at time.Time) error {
	a, err := LoadAccount(rw, id)
	switch {
	case err != nil:
		return err
	case a.Status == Gone:
		return fmt.Errorf("account %s: %w", id, ErrNotFound)
	case a.Status == Leaving:
		return nil
	}

	a.Status = Leaving
	a.Deleted = at
	return save(rw, AccountKey(id), &a)
}

// EraseAccount removes up to limit records of an account that is being deleted, and reports whether none remain. The
// caller then deletes the account's files from the drive and calls FinishDeletion.
func EraseAccount(rw ReadWriter, id AccountID, limit int) (done bool, err error) {
	if _, err := loadBeingDeleted(rw, id); err != nil {
		return false, err
	}

	budget := limit
	if err := eraseCredentials(rw, id, &budget); err != nil {
		return false, err
	}
	if err := eraseMailboxes(rw, id, &budget); err != nil {
		return false, err
	}
	if err := eraseGrants(rw, id, &budget); err != nil {
		return false, err
	}
	return budget > 0, nil
}

// FinishDeletion replaces an account with a tombstone that has only its ID and timestamps. The ID is random and is kept
// because other records may refer to it.
func FinishDeletion(rw ReadWriter, id AccountID) error {
	a, err := loadBeingDeleted(rw, id)
	if err != nil {
		return err
	}
	rw.Delete(idKey(favouritesPrefix, id))
	rw.Delete(idKey(lastLogInPrefix, id))
	return save(rw, AccountKey(id), &Account{ID: a.ID, Status: Gone, Created: a.Created, Deleted: a.Deleted})
}

// loadBeingDeleted loads an account that is being deleted. It returns ErrNotFound once the deletion has finished.
func loadBeingDeleted(r Reader, id AccountID) (Account, error) {
	a, err := LoadAccount(r, id)
	switch {
	case err != nil:
		return Account{}, err
	case a.Status == Gone:
		return Account{}, fmt.Errorf("account %s: %w", id, ErrNotFound)
	case a.Status != Leaving:
		return Account{}, errkind.Errorf(ErrInvalid, "account %s is %v and not being deleted", id, a.Status)
	}
	return a, nil
}

// eraseCredentials removes up to *budget of an account's credentials and chats, and subtracts their number from
// *budget.
func eraseCredentials(rw ReadWriter, id AccountID, budget *int) error {
	rw.Delete(idKey(passwordPrefix, id))
	RemoveSecondFactor(rw, id)
	if err := eraseSecrets(rw, id, budget); err != nil {
		return err
	}

	passkeys, err := take(Passkeys(rw, id), budget)
	if err != nil {
		return err
	}
	for _, p := range passkeys {
		if err := RemovePasskey(rw, id, p.ID); err != nil {
			return err
		}
	}

	chats, err := take(chatsOf(rw, id), budget)
	if err != nil {
		return err
	}
	for _, c := range chats {
		if err := RemoveChat(rw, id, c.Name); err != nil {
			return err
		}
	}

	identities, err := take(Identities(rw, id), budget)
	if err != nil {
		return err
	}
	for _, i := range identities {
		if err := RemoveIdentity(rw, id, i.Hash()); err != nil {
			return err
		}
	}
	return nil
}

// eraseSecrets removes an account's invitation, and up to *budget of its logins and app passwords.
func eraseSecrets(rw ReadWriter, id AccountID, budget *int) error {
	RemoveInvitation(rw, id)
	logIns, err := take(LogIns(rw, id), budget)
	if err != nil {
		return err
	}
	for _, l := range logIns {
		removeLogIn(rw, l)
	}

	passwords, err := take(AppPasswords(rw, id), budget)
	if err != nil {
		return err
	}
	for _, p := range passwords {
		if err := RemoveAppPassword(rw, p.Hash); err != nil {
			return err
		}
	}
	return nil
}

func eraseMailboxes(rw ReadWriter, id AccountID, budget *int) error {
	mailboxes, err := take(mailboxesByAddress(rw, id), budget)
	if err != nil {
		return err
	}
	for _, m := range mailboxes {
		if err := RemoveMailbox(rw, m.Key()); err != nil {
			return err
		}
	}
	return nil
}

// eraseGrants removes an account's grants (the records behind its links) together with their sent-message records,
// leaving no trace of what was sent.
func eraseGrants(rw ReadWriter, id AccountID, budget *int) error {
	grants, err := take(ListGrants(rw, id), budget)
	if err != nil {
		return err
	}
	for _, g := range grants {
		for _, f := range g.Files {
			recordTerms(rw, &g, f.File)
		}
		removeGrant(rw, &g)
		rw.Delete(idKey(sentMessagePrefix, g.SentMessage))
	}
	return nil
}
