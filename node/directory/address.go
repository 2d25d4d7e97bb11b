package directory

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/replication"
)

// addressOf returns the address that a user's account should have.
func addressOf(u provisioning.User) (authz.Address, error) {
	text := cmp.Or(u.Email, u.UserName)
	address, err := authz.ParseTypedAddress(text)
	if err != nil {
		return "", errkind.Errorf(authz.ErrInvalid, "%.100q is not an email address; send one in emails or as userName", text)
	}
	return address, nil
}

// updateAddress makes a renamed user's new address the account's first one.
func updateAddress(tx *replication.Tx, id authz.AccountID, u *provisioning.User, now time.Time) error {
	address, err := addressOf(*u)
	if err != nil {
		return err
	}
	box, err := authz.MailboxOf(tx, id, address)
	if isAlias := err == nil && box.Address != address; address == u.Address && !isAlias {
		return nil
	}
	u.Address = address

	if err := detachAlias(tx, "", id, address, now); err != nil {
		return err
	}
	if err := reclaimAddresses(tx, id, address); err != nil {
		return err
	}
	err = makePrimary(tx, "", id, address, now)
	if errors.Is(err, authz.ErrAddressTaken) {
		return renameConflict(tx, id, address)
	}
	return err
}

// SetPrimaryAddress changes the first address of a user whom the directory does not manage. As with aliases, the audit
// event names the address, and administrators cannot change their own.
func (a Admin) SetPrimaryAddress(ctx context.Context, r api.PrimaryAddressRequest) error {
	address, err := authz.ParseTypedAddress(r.Address)
	if err != nil {
		return err
	}
	id, err := a.Account(ctx, r.Account)
	if err != nil {
		return err
	}
	if id == a.By {
		return api.ErrOwnAccount
	}

	now := a.Cluster.Clock()
	template := a.NewEvent(adminlog.MailboxChanged).Of(id).WithDetail("primary address")
	return records.WithHint(a.Update(ctx, func(tx *replication.Tx) error {
		account, accountErr := authz.LoadAccount(tx, id)
		left, leftErr := authz.HasLeft(tx, id)
		switch err := cmp.Or(accountErr, leftErr); {
		case err != nil:
			return err
		case left || account.Status != authz.Active:
			return authz.ErrDisabled
		case provisioning.HasUser(tx, id):
			return errkind.Errorf(errkind.Forbidden, "the directory manages this user's address, so change it there")
		}
		if err := detachAlias(tx, a.By, id, address, now); err != nil {
			return err
		}
		event := template
		event.Persons = [][]byte{auditlog.RecordPerson(tx, string(address), now)}
		adminlog.Record(tx, event)
		return makePrimary(tx, a.By, id, address, now)
	}))
}

// detachAlias gives address its own mailbox if it is one of the account's aliases.
func detachAlias(tx *replication.Tx, by, id authz.AccountID, address authz.Address, now time.Time) error {
	box, err := authz.MailboxOf(tx, id, address)
	if errors.Is(err, authz.ErrNotYours) || box.Address == address {
		return nil
	}
	if err != nil {
		return err
	}
	box.Aliases = slices.DeleteFunc(box.Aliases, func(alias authz.Address) bool { return alias == address })
	if err := authz.ReplaceMailbox(tx, box); err != nil {
		return err
	}
	return authz.AddMailbox(tx, authz.Mailbox{
		Address: address, Account: id, VerifiedBy: "administrator", VerifiedAt: now, TakenOver: box.TakenOver, AssignedBy: by,
	})
}

// makePrimary puts the mailbox of address first, and adds it if necessary. The account keeps the previous mailbox.
func makePrimary(tx *replication.Tx, by, id authz.AccountID, address authz.Address, now time.Time) error {
	mailbox, err := authz.MailboxOf(tx, id, address)
	if errors.Is(err, authz.ErrNotYours) {
		mailbox = authz.Mailbox{Address: address, Account: id, VerifiedBy: "administrator", VerifiedAt: now, AssignedBy: by}
		err = authz.AddMailbox(tx, mailbox)
	}
	if err != nil {
		return err
	}

	// Mailboxes are ordered by their verification times, which have a resolution of one second.
	for other, err := range authz.Mailboxes(tx, id) {
		if err != nil {
			return err
		}
		if other.Address != mailbox.Address && other.VerifiedAt.Unix() <= mailbox.VerifiedAt.Unix() {
			mailbox.VerifiedAt = other.VerifiedAt.Add(-time.Second)
		}
	}
	if err := authz.ReplaceMailbox(tx, mailbox); err != nil {
		return err
	}
	// Otherwise an administrator or the SCIM token could redirect a password reset to any mailbox.
	return errors.Join(authz.BlockPasswordReset(tx, id), authz.RevokeVerifications(tx, id, now))
}
