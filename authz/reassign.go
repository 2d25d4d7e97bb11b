package authz

import (
	"fmt"
	"slices"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// ErrStillActive means that an address cannot pass to a successor, because its account is neither disabled nor offboarded.
var ErrStillActive = errkind.Errorf(errkind.Conflict, "the address belongs to an active user")

// CheckMayReshare returns ErrStillActive if a is an address of an active account.
func CheckMayReshare(r Reader, a Address) error {
	m, err := FindMailbox(r, a)
	if isNotFound(err) || err == nil && !slices.Contains(m.allAddresses(), a) {
		return nil
	}
	if err != nil {
		return err
	}
	holder, err := LoadAccount(r, m.Account)
	if err == nil && holder.Status == Active {
		return fmt.Errorf("%s: %w", a, ErrStillActive)
	}
	return err
}

// ReassignAddress takes an address from its account, so that it can be given to a successor who inherits nothing. The
// old account keeps its files, and its links keep working. If a is an alias, only the alias is removed. An address that
// only matches as a +tag yields ErrNotFound.
//
// If this was the account's last address, all its credentials and roles are removed too. The caller should first call
// RevokeSecrets until it is done; ReassignAddress returns ErrTooMany if too many secrets remain for one transaction.
func ReassignAddress(rw ReadWriter, a Address) (from AccountID, err error) {
	m, err := FindMailbox(rw, a)
	if err != nil {
		return "", err
	}
	aliasIndex := slices.Index(m.Aliases, a)
	if m.Address != a && aliasIndex < 0 {
		return "", fmt.Errorf("mailbox %s: %w", a, ErrNotFound)
	}
	owner, err := loadUndeleted(rw, m.Account)
	if err != nil {
		return "", err
	}

	// For an alias, the mailbox stays with its owner.
	if m.Address != a {
		owner.Former = append(owner.Former, a)
		m.Aliases = slices.Delete(slices.Clone(m.Aliases), aliasIndex, aliasIndex+1)
		if err := PutAccount(rw, owner); err != nil {
			return "", err
		}
		return owner.ID, ReplaceMailbox(rw, m)
	}

	// For a primary address, the whole mailbox is removed.
	owner.Former = append(owner.Former, m.allAddresses()...)
	if err := PutAccount(rw, owner); err != nil {
		return "", err
	}
	if err := RemoveMailbox(rw, m.Key()); err != nil {
		return "", err
	}

	// The account stays open if it has at least one other mailbox.
	if hasMailbox(rw, owner.ID) {
		return owner.ID, nil
	}
	return owner.ID, closeAccount(rw, owner.ID)
}

// closeAccount removes all credentials and roles of an account.
func closeAccount(rw ReadWriter, id AccountID) error {
	const maxSecretsPerTransaction = 100
	done, err := RevokeSecrets(rw, id, maxSecretsPerTransaction)
	if err != nil {
		return err
	}
	if !done {
		return errkind.Errorf(ErrTooMany, "account %s has too many logins", id)
	}

	if err := SetRoles(rw, id, 0); err != nil {
		return err
	}

	keys, err := collect(Passkeys(rw, id))
	if err != nil {
		return err
	}
	for _, k := range keys {
		if err := RemovePasskey(rw, id, k.ID); err != nil {
			return err
		}
	}

	identities, err := collect(Identities(rw, id))
	if err != nil {
		return err
	}
	for _, i := range identities {
		if err := RemoveIdentity(rw, id, i.Hash()); err != nil {
			return err
		}
	}

	rw.Delete(idKey(passwordPrefix, id))
	RemoveSecondFactor(rw, id)
	return nil
}
