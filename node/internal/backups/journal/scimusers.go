package journal

import (
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/replication"
)

const scimUserDeleted = "deleted"

// scimUserState returns the digest of a user's externalId, scimUserDeleted, or "" if the user was never provisioned.
func scimUserState(tx authz.Reader, account authz.Account) (string, error) {
	if !account.Provisioned {
		return "", nil
	}
	user, err := provisioning.LoadUser(tx, account.ID)
	if errors.Is(err, authz.ErrNotFound) {
		return scimUserDeleted, nil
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
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	if err != nil || digest(user.ExternalID) == state {
		return err
	}
	user.ExternalID = ""
	return provisioning.PutUser(tx, id, user)
}
