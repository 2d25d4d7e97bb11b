package accounts

import (
	"context"
	"errors"
	"fmt"
	"net/mail"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// AddPassword creates an app password for an existing account. The response is the only place where it is revealed.
func (a Admin) AddPassword(ctx context.Context, r api.PasswordRequest) (api.AccountAdded, error) {
	account, err := a.Account(ctx, r.Account)
	if err != nil {
		return api.AccountAdded{}, err
	}
	address, err := a.FirstAddress(account, r.Account)
	if err != nil {
		return api.AccountAdded{}, err
	}

	password := authz.NewAppPassword()
	now := a.Service.Cluster.Now()
	event := a.NewEvent(adminlog.PasswordAdded).Of(account)
	err = a.Update(ctx, func(tx *replication.Tx) error {
		if err := checkCanLogIn(tx, account, r.Account); err != nil {
			return err
		}
		adminlog.Record(tx, event)
		return authz.PutAppPassword(tx, authz.AppPassword{
			Hash:    password.Hash(),
			Account: account,
			Label:   r.Label,
			Created: now,
		})
	})
	if err != nil {
		return api.AccountAdded{}, records.WithHint(err)
	}
	return api.AccountAdded{Account: string(account), Address: string(address), AppPassword: password.Reveal()}, nil
}

// AddAccount creates an account with one mailbox and a first app password.
func (a Admin) AddAccount(ctx context.Context, r api.AccountRequest) (api.AccountAdded, error) {
	id := authz.AccountID(authz.NewID())
	password := authz.NewAppPassword()
	now := a.Service.Cluster.Now()
	added, err := a.addAccountWith(ctx, a.NewEvent(adminlog.AccountAdded).Of(id), r, func(tx *replication.Tx) error {
		return authz.PutAppPassword(tx, authz.AppPassword{Hash: password.Hash(), Account: id, Label: "first", Created: now})
	})
	if err != nil {
		return added, err
	}
	added.AppPassword = password.Reveal()
	return added, nil
}

// AddInvitedAccount creates an account and its invitation in one transaction.
func (a Admin) AddInvitedAccount(ctx context.Context, r api.AccountRequest) (api.AccountInvited, error) {
	id := authz.AccountID(authz.NewID())
	invitation, resp := a.Invitation(id)
	added := a.NewEvent(adminlog.AccountAdded).Of(id)
	invited := a.NewEvent(adminlog.AccountInvited).Of(id)
	if address, err := authz.ParseTypedAddress(r.Address); err == nil && r.Successor {
		resp.Slimmed = records.ViewOr(a.Service.Cluster.Ledger, 0, func(tx *replication.Tx) (int, error) {
			return blobs.UnrestoredAt(tx, address)
		})
	}
	_, err := a.addAccountWith(ctx, added, r, func(tx *replication.Tx) error {
		adminlog.Record(tx, invited)
		return authz.PutInvitation(tx, invitation)
	})
	if err != nil {
		return api.AccountInvited{}, err
	}
	return resp, nil
}

// addAccountWith creates the account whose ID is in the given audit event. It calls addCredential in the same
// transaction to store the first credential.
func (a Admin) addAccountWith(
	ctx context.Context, event adminlog.Event, r api.AccountRequest, addCredential func(*replication.Tx) error,
) (api.AccountAdded, error) {
	address, err := authz.ParseTypedAddress(r.Address)
	if err != nil {
		return api.AccountAdded{}, errhint.Add(err,
			`"valise account add" takes an email address, such as user@example.org`)
	}
	// Take the name from an address of the form "Ann <ann@example.org>".
	if pasted, err := mail.ParseAddress(r.Address); err == nil && r.Name == "" {
		r.Name = pasted.Name
	}

	now := a.Service.Cluster.Now()
	account := authz.Account{ID: authz.AccountID(event.Account), Name: r.Name, Status: authz.Active, Created: now}
	// A successor takes the address over from its current account, the predecessor, and inherits nothing else.
	if r.Successor {
		if err := a.checkLeftDirectory(address); err != nil {
			return api.AccountAdded{}, err
		}
		if err := a.beforeReassign(ctx, address, checkPredecessorLeft); err != nil {
			return api.AccountAdded{}, err
		}
	}

	reassignEvent := a.NewEvent(adminlog.MailboxChanged).WithDetail("reassigned to a new user")
	var predecessor authz.AccountID
	err = a.Update(ctx, func(tx *replication.Tx) error {
		predecessor = "" // reset, because Update may retry this function
		adminlog.Record(tx, event)
		if err := authz.PutAccount(tx, account); err != nil {
			return err
		}

		mailbox := authz.Mailbox{Address: address, Account: account.ID, VerifiedBy: "administrator", VerifiedAt: now, AssignedBy: a.By}
		if r.Successor {
			if err := checkPredecessorLeft(tx, address); err != nil {
				return err
			}
			old, err := authz.ReassignAddress(tx, address)
			switch {
			case errors.Is(err, authz.ErrNotFound): // no account has the address now, but one may have had it
				mailbox.TakenOver = now
			case err != nil:
				return err
			default:
				predecessor = old
				mailbox.TakenOver = now
				adminlog.Record(tx, reassignEvent.Of(old))
				// A restore needs this even if the successor's account is lost.
				if err := authz.RecordReassignment(tx, address, now); err != nil {
					return err
				}
			}
		}
		if err := authz.AddMailbox(tx, mailbox); err != nil {
			return err
		}
		if err := provisioning.MarkAdded(tx, account.ID); err != nil {
			return err
		}

		// Revoke the email verifications that browsers hold for this address, because they may belong to a previous
		// owner.
		if err := authz.RevokeVerifications(tx, account.ID, a.Service.Cluster.Clock()); err != nil {
			return err
		}
		return addCredential(tx)
	})
	if errors.Is(err, authz.ErrAddressTaken) {
		return api.AccountAdded{}, errhint.Add(err,
			`the address already belongs to an account; run "valise account password" to add an app password to it, `+
				`or, if its user has left, pass --successor to give the address to a new user`)
	}
	if err != nil {
		return api.AccountAdded{}, records.WithHint(err)
	}

	if predecessor != "" {
		// The new account exists and its password must be shown, so a failure here is only logged. The cluster's leader
		// retries the removal later.
		if err := a.afterReassign(ctx, predecessor); err != nil {
			a.Service.Cluster.Log.WarnContext(ctx,
				"the predecessor is still in groups or shared folders; the leader will retry",
				"account", string(predecessor), "err", err)
		}
	}
	return api.AccountAdded{Account: string(account.ID), Address: string(address)}, nil
}

// afterReassign removes an account that has lost its last address from its groups and shared folders.
func (a Admin) afterReassign(ctx context.Context, id authz.AccountID) error {
	mustRemove, err := records.Load(a.Service.Cluster.Ledger, departureDue, id)
	if err != nil || !mustRemove {
		return err
	}
	// A departure does the cleanup for a user who leaves, and records its changes with the given audit event.
	departure := a.Service.departure(id, a.NewEvent(adminlog.FolderShared), reasonLeft)
	return departure.removeMemberships(ctx, drivetree.RemoveLeaver)
}

// beforeReassign revokes the logins of an account that is about to lose its only address, which may take several
// transactions. It also cancels the address's pending invitations to shared folders. It changes nothing if check fails.
func (a Admin) beforeReassign(ctx context.Context, address authz.Address, check func(authz.Reader, authz.Address) error) error {
	var predecessor authz.AccountID
	err := paging.UpdateUntilDone(ctx, a.Update, func(tx *replication.Tx) (more bool, err error) {
		var done bool
		predecessor, done, err = a.revokePredecessorLogins(tx, address)
		if err != nil {
			return !done, err
		}
		return !done, check(tx, address)
	})
	if err != nil {
		return records.WithHint(err)
	}

	if predecessor == "" {
		return nil
	}
	departure := a.Service.departure(predecessor, a.NewEvent(adminlog.FolderShared), "the address passed to a successor")
	return records.WithHint(departure.cancelInvitations(ctx, address))
}

// revokePredecessorLogins revokes one batch of logins if address is the only one of its account. It returns the
// account that has the address, if any, and whether nothing is left to revoke.
func (a Admin) revokePredecessorLogins(
	tx *replication.Tx, address authz.Address,
) (predecessor authz.AccountID, done bool, err error) {
	mailbox, err := authz.FindMailbox(tx, address)
	if mailbox.Address == address || slices.Contains(mailbox.Aliases, address) {
		predecessor = mailbox.Account
	}
	switch {
	case errors.Is(err, authz.ErrNotFound):
		return predecessor, true, nil
	case err != nil:
		return predecessor, true, err
	case mailbox.Address != address: // losing an alias does not close the account
		return predecessor, true, nil
	case mailbox.Account == a.By: // the acting administrator must not give away their own address
		return predecessor, true, api.ErrOwnAccount
	}

	// An account that has other mailboxes keeps its logins.
	mailboxCount, err := operator.Count(authz.Mailboxes(tx, mailbox.Account), nil)
	if err != nil || mailboxCount > 1 {
		return predecessor, true, err
	}
	done, err = authz.RevokeSecrets(tx, mailbox.Account, blobs.DeleteBatchSize)
	return predecessor, done, err
}

// checkPredecessorLeft refuses a successor to a user who can still work.
func checkPredecessorLeft(tx authz.Reader, address authz.Address) error {
	err := authz.CheckMayReshare(tx, address)
	if errors.Is(err, authz.ErrStillActive) {
		return errhint.Add(err, fmt.Sprintf(`if that user has left, run "valise account offboard --to COLLEAGUE %s" first; `+
			`otherwise remove the address with "valise mailbox alias" or "valise mailbox remove"`, shelltext.Argument(address)))
	}
	return err
}

// checkLeftDirectory refuses a successor to a user whom the LDAP directory still lists as active with this address.
func (a Admin) checkLeftDirectory(address authz.Address) error {
	return a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if current, err := authz.AccountByFirstAddress(tx, address); err == nil && current.CanLogIn() && provisioning.HasLDAPPassword(tx, current.ID) {
			return errkind.Invalidf("%s belongs to an active user of the directory; disable or rename that user there first", address)
		}
		return nil
	})
}
