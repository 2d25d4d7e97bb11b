package journal

import (
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/replication"
)

const scimUserDeleted = "deleted"

// scimUserState returns the digest of a user's externalId, scimUserDeleted, or "" if the user was never provisioned. An ID
// from LDAP is random, and is returned as it is.
func scimUserState(tx authz.Reader, account authz.Account) (string, error) {
	if !account.Provisioned {
		return "", nil
	}
	user, err := provisioning.LoadUser(tx, account.ID)
	if errors.Is(err, authz.ErrNotFound) {
		return scimUserDeleted, nil
	}
	if provisioning.IsFromLDAP(user.ExternalID) {
		return user.ExternalID, err
	}
	return digest(user.ExternalID), err
}

// restoreSCIMUser repeats the deletion of a provisioned user. It also clears an outdated externalId, because the current
// one would otherwise be rejected as that of another person.
func (r *replay) restoreSCIMUser(tx *replication.Tx, id authz.AccountID, state string) error {
	if state == "" || !r.isUnchangedSinceRestore(tx, provisioning.UserKey(id)) {
		return nil
	}
	if state == scimUserDeleted {
		return provisioning.DeleteUser(tx, id)
	}
	user, err := provisioning.LoadUser(tx, id)
	if provisioning.IsFromLDAP(state) {
		return restoreLDAPUser(tx, id, user, state)
	}
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	if err != nil || digest(user.ExternalID) == state {
		return err
	}
	user.ExternalID = ""
	return provisioning.PutUser(tx, id, user)
}

// restoreLDAPUser repeats an adoption, so that the account does not pass to another entry with its address.
func restoreLDAPUser(tx *replication.Tx, id authz.AccountID, user provisioning.User, externalID string) error {
	account, err := authz.LoadAccount(tx, id)
	if err != nil || user.ExternalID == externalID {
		return err
	}
	for box, err := range authz.Mailboxes(tx, id) {
		account.Provisioned = true
		user.UserName, user.ExternalID = externalID, externalID
		user.Address, user.Email = box.Address, string(box.Address)
		return errors.Join(err, authz.PutAccount(tx, account), provisioning.PutUser(tx, id, user))
	}
	return nil
}
