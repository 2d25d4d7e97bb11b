package accounts

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/replication"
)

// ReleaseAddress takes an address from holder, for a successor who inherits nothing. As with AddAccount, an account that loses
// its last address is closed, and keeps its files. The holder must be disabled or offboarded, unless isSpare is set because
// a directory has given them another primary address.
func ReleaseAddress(ctx context.Context, a Admin, holder authz.AccountID, address authz.Address, isSpare bool) error {
	check := func(tx authz.Reader, address authz.Address) error {
		if _, err := authz.MailboxOf(tx, holder, address); err != nil || isSpare {
			return err
		}
		if err := authz.CheckMayReshare(tx, address); err != nil {
			return fmt.Errorf("%w; offboard or disable that user first", err)
		}
		return nil
	}
	if err := a.Cluster.Ledger.View(func(tx *replication.Tx) error { return check(tx, address) }); err != nil {
		return err
	}
	if err := a.beforeReassign(ctx, address, check); err != nil {
		return err
	}

	now := a.Cluster.Now()
	event := a.NewEvent(adminlog.MailboxChanged).Of(holder).WithDetail("reassigned to a new user")
	err := a.Update(ctx, func(tx *replication.Tx) error {
		box, err := authz.MailboxOf(tx, holder, address)
		if err != nil {
			return err
		}
		if err := check(tx, address); err != nil {
			return err
		}
		if err := moveAliases(tx, box, address); err != nil {
			return err
		}
		if _, err := authz.ReassignAddress(tx, address); err != nil {
			return err
		}
		adminlog.Record(tx, event)
		return authz.RecordReassignment(tx, address, now)
	})
	if err != nil {
		return err
	}
	return a.afterReassign(ctx, holder)
}

// moveAliases moves the aliases of a mailbox that is lost with its address to another mailbox of the account, if there is one.
func moveAliases(tx *replication.Tx, box authz.Mailbox, lost authz.Address) error {
	if box.Address != lost || len(box.Aliases) == 0 {
		return nil
	}
	for other, err := range authz.Mailboxes(tx, box.Account) {
		if err != nil {
			return err
		}
		if other.Address != lost {
			other.Aliases = slices.Concat(other.Aliases, box.Aliases)
			box.Aliases = nil
			return errors.Join(authz.ReplaceMailbox(tx, box), authz.ReplaceMailbox(tx, other))
		}
	}
	return nil
}
