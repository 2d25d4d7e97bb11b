package compare

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// restrictAccounts removes the credentials, addresses and roles that the later state lacks. It never enables an account.
func (c *comparison) restrictAccounts(ctx context.Context) error {
	var ids []authz.AccountID
	for a, err := range authz.Accounts(c.before) {
		if err != nil {
			return err
		}
		if a.Deleted.IsZero() {
			ids = append(ids, a.ID)
		}
	}
	removed, err := updateEach(ctx, c, ids, c.restrictAccount)
	c.noteRemoved(removed)
	if err != nil {
		return err
	}

	// A successor must not open the links that were sent to the address before, although their account may be lost.
	var takenOver []authz.Mailbox
	for key := range c.later.Changed(authz.MailboxPrefix()) {
		m, err := authz.LoadMailbox(c.later, authz.MailboxKey(key[len(authz.MailboxPrefix()):]))
		if err := ignore(err, authz.ErrNotFound); err != nil {
			return err
		}
		if !m.TakenOver.IsZero() {
			takenOver = append(takenOver, m)
		}
	}
	return applyEach(ctx, c, takenOver, func(tx *replication.Tx, m authz.Mailbox) error {
		return authz.RecordReassignment(tx, m.Address, m.TakenOver)
	})
}

// laterID returns the account that stands for a user in the later state, which differs after a merge.
func (c *comparison) laterID(id authz.AccountID) authz.AccountID {
	return drivetree.CurrentAccount(c.later, id)
}

func (c *comparison) nameOf(drive authz.AccountID) string {
	folder, _ := drivetree.LoadShared(c.before, drive)
	return cmp.Or(folder.Name, auditlog.AddressOf(c.before, string(drive)), string(drive))
}

// restrictAccount describes what it removes.
func (c *comparison) restrictAccount(tx *replication.Tx, id authz.AccountID) (removed []string, err error) {
	account, err := authz.LoadAccount(tx, id)
	if err != nil {
		return nil, err
	}
	note := func(what string) { removed = append(removed, c.nameOf(id)+": "+what) }

	later, err := authz.LoadAccount(c.later, c.laterID(id))
	isUnknown := errors.Is(err, authz.ErrNotFound) // it is from another branch, so nothing shows that its credentials are dead
	if isUnknown {
		later = account
		later.Status, later.KeepLinks, later.Deactivated = authz.Disabled, false, false
	} else if err != nil {
		return nil, err
	}

	restricted, err := restrictedBy(tx, account, later)
	if err != nil {
		return nil, err
	}
	switch {
	case restricted.Status == account.Status:
	case later.Offboarded:
		note(`the account is disabled; run "valise account offboard" again to hand over its files`)
	default:
		note("the account is disabled")
	}
	if lost := account.AdminRoles &^ restricted.AdminRoles; lost != 0 {
		note("the role " + lost.String())
	}
	if !reflect.DeepEqual(restricted, account) {
		if err := authz.PutAccount(tx, restricted); err != nil {
			return nil, err
		}
	}
	if isUnknown {
		return removed, nil
	}

	if err := c.removeCredentials(tx, account, later, note); err != nil {
		return nil, err
	}
	if err := c.restrictSecondFactor(tx, id, later.ID, note); err != nil {
		return nil, err
	}
	if err := c.compareProvisioning(tx, account, later); err != nil || !account.Suspended && !later.Suspended {
		return removed, err
	}
	return removed, suspend(tx, id) // last, because removing an identity lifts the suspension
}

// restrictedBy returns an account with the restrictions that it has in the later state.
func restrictedBy(tx authz.Reader, a, later authz.Account) (authz.Account, error) {
	if later.Status != authz.Active {
		wasActive := a.Status == authz.Active
		a.KeepLinks = later.KeepLinks && later.Status == authz.Disabled && (wasActive || a.KeepLinks)
		a.Deactivated = later.Deactivated && (wasActive || a.Deactivated)
		a.Status = authz.Disabled
	}
	a.AdminRoles &= later.AdminRoles
	a.AddressUntrusted = a.AddressUntrusted || later.AddressUntrusted
	a.VerificationsRevokedAt = max(a.VerificationsRevokedAt, later.VerificationsRevokedAt)

	// The links that were sent from an address which is about to be removed keep working.
	a.Former, a.RemovedAliases = slices.Clone(a.Former), slices.Clone(a.RemovedAliases)
	for mailbox, err := range authz.Mailboxes(tx, a.ID) {
		if err != nil {
			return a, err
		}
		for _, address := range append(mailbox.Aliases, mailbox.Address) {
			if slices.Contains(later.Former, address) && !slices.Contains(a.Former, address) {
				a.Former = append(a.Former, address)
			}
			if slices.Contains(later.RemovedAliases, address) && !slices.Contains(a.RemovedAliases, address) {
				a.RemovedAliases = append(a.RemovedAliases, address)
			}
		}
	}
	return a, nil
}

func suspend(tx *replication.Tx, id authz.AccountID) error {
	account, err := authz.LoadAccount(tx, id)
	if err != nil || account.Suspended {
		return err
	}
	account.Suspended = true
	return authz.PutAccount(tx, account)
}

// removeCredentials removes what the later state lacks. A deleted account keeps its addresses, by which an operator knows it.
func (c *comparison) removeCredentials(tx *replication.Tx, account, later authz.Account, note func(string)) error {
	own, ownErr := authz.Credentials(tx, account.ID)
	latest, err := authz.Credentials(c.later, later.ID)
	if err := errors.Join(ownErr, err); err != nil {
		return err
	}
	var digests []string
	for _, credential := range latest {
		digests = append(digests, credential.Digest)
	}

	isDeleted := !later.Deleted.IsZero()
	if !isDeleted {
		if err := c.removeAddresses(tx, account, later, note); err != nil {
			return err
		}
	}
	hasLostCredential := slices.ContainsFunc(latest, func(l authz.Credential) bool {
		return l.Kind != authz.MailboxCredential && !slices.ContainsFunc(own, func(o authz.Credential) bool { return o.Digest == l.Digest })
	})
	for _, credential := range own {
		if credential.Kind == authz.MailboxCredential || slices.Contains(digests, credential.Digest) {
			continue
		}
		note("one " + credential.Kind)
		if err := credential.End(tx); err != nil {
			return err
		}
	}

	// The lost credential may have been a passkey, which access to the mailbox must not bypass.
	if hasLostCredential {
		if err := authz.BlockPasswordReset(tx, account.ID); err != nil {
			return err
		}
	}
	// A provider must not link a used account by email. A reassigned address ends that too, and the backup may lack the address.
	wasUsed := authz.HasLoggedIn(c.later, later) || authz.HasLoggedIn(c.before, account)
	if wasUsed && !authz.HasLoggedIn(tx, account) || len(later.Former) > len(account.Former) {
		return authz.RecordLostLogin(tx, account.ID, digests)
	}
	return nil
}

func (c *comparison) restrictSecondFactor(tx *replication.Tx, id, laterID authz.AccountID, note func(string)) error {
	later, err := authz.LoadSecondFactor(c.later, laterID)
	if err != nil {
		return err
	}
	isClosed, err := authz.RestrictSecondFactor(tx, id, later)
	if isClosed {
		note(`the second factor; run "valise account invite" to reset it`)
	}
	return err
}

// removeAddresses removes the mailboxes and aliases that no longer belong to the user.
func (c *comparison) removeAddresses(tx *replication.Tx, account, later authz.Account, note func(string)) error {
	isLost := func(address authz.Address) bool {
		box, _ := authz.FindMailbox(c.later, address)
		if c.laterID(box.Account) != later.ID {
			note("the address " + string(address))
			return true
		}
		return false
	}

	var mailboxes []authz.Mailbox
	for mailbox, err := range authz.Mailboxes(tx, account.ID) {
		if err != nil {
			return err
		}
		mailboxes = append(mailboxes, mailbox)
	}
	for i, mailbox := range mailboxes {
		count := len(mailbox.Aliases)
		mailbox.Aliases = slices.DeleteFunc(mailbox.Aliases, isLost)
		mailboxes[i] = mailbox
		var err error
		switch {
		case isLost(mailbox.Address):
			err = authz.RemoveMailbox(tx, mailbox.Key())
		case len(mailbox.Aliases) < count:
			err = authz.ReplaceMailbox(tx, mailbox)
		}
		if err != nil {
			return err
		}
	}
	if len(mailboxes) == 0 {
		return nil
	}
	return c.keepLastMailbox(tx, later, mailboxes[0])
}
