package accounts

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// A reassignFunc returns a mailbox as it is stored for another account. Its server password is encrypted for one account.
type reassignFunc func(box authz.Mailbox, to authz.AccountID) (authz.Mailbox, error)

// beginMerge records a merge, disables the second account and moves its addresses. New mail belongs to the main account
// from then on. The second account's links keep working until they move, because their addresses are its former ones.
func beginMerge(tx authz.ReadWriter, m drivetree.Merge, reassign reassignFunc) error {
	from, into, err := loadBoth(tx, m)
	if err != nil {
		return err
	}
	if err := m.Begin(tx); err != nil {
		return err
	}
	moved, err := moveMailboxes(tx, m, reassign)
	if err != nil {
		return err
	}

	into.Name = cmp.Or(into.Name, from.Name)
	into.ChosenLanguage = cmp.Or(into.ChosenLanguage, from.ChosenLanguage)
	into.AttachFor = strings.Join(slices.Compact(slices.Sorted(strings.FieldsSeq(into.AttachFor+"\n"+from.AttachFor))), "\n")
	into.AddressUntrusted = into.AddressUntrusted || from.AddressUntrusted
	into.VerificationsRevokedAt = max(into.VerificationsRevokedAt, from.VerificationsRevokedAt)
	into.Former = append(into.Former, from.Former...)
	from.Former = append(from.Former, moved...)
	from.Status = authz.Disabled
	from.KeepLinks = into.Status == authz.Active || into.KeepLinks
	if m.Primary { // a password reset goes to the first address
		if err := authz.BlockPasswordReset(tx, m.Into); err != nil {
			return err
		}
	}
	return errors.Join(authz.PutAccount(tx, from), authz.PutAccount(tx, into), extendHold(tx, m),
		authz.InheritSecondFactor(tx, m.From, m.Into))
}

// loadBoth returns the accounts of a merge, or authz.ErrGone if the deletion of one has begun.
func loadBoth(tx authz.Reader, m drivetree.Merge) (from, into authz.Account, err error) {
	from, fromErr := authz.LoadAccount(tx, m.From)
	into, intoErr := authz.LoadAccount(tx, m.Into)
	for _, a := range []authz.Account{from, into} {
		if !a.Deleted.IsZero() {
			return from, into, fmt.Errorf("account %s: %w", a.ID, authz.ErrGone)
		}
	}
	return from, into, errors.Join(fromErr, intoErr)
}

// moveMailboxes gives the main account all mailboxes, and returns the addresses that it gained.
func moveMailboxes(tx authz.ReadWriter, m drivetree.Merge, reassign reassignFunc) (gained []authz.Address, err error) {
	kept, keptErr := takeMailboxes(tx, m.Into)
	moved, movedErr := takeMailboxes(tx, m.From)
	if err := errors.Join(keptErr, movedErr); err != nil {
		return nil, err
	}
	for i, box := range moved {
		gained = append(append(gained, box.Address), box.Aliases...)
		moved[i], err = reassign(box, m.Into)
		if err != nil {
			return nil, err
		}
	}

	// Mailboxes are ordered by their verification times, which have a resolution of one second.
	all := slices.Concat(kept, moved)
	if m.Primary && len(kept) > 0 {
		all = slices.Concat(moved, kept)
		all[0].VerifiedAt = kept[0].VerifiedAt
	}
	for i, box := range all {
		if i > 0 && !box.VerifiedAt.After(all[0].VerifiedAt) {
			box.VerifiedAt = all[0].VerifiedAt.Add(time.Second)
		}
		if err := authz.AddMailbox(tx, box); err != nil {
			return nil, err
		}
	}
	return gained, nil
}

// takeMailboxes removes an account's mailboxes and returns them in order.
func takeMailboxes(tx authz.ReadWriter, id authz.AccountID) (boxes []authz.Mailbox, err error) {
	for box, err := range authz.Mailboxes(tx, id) {
		if err != nil {
			return nil, err
		}
		if err := authz.RemoveMailbox(tx, box.Key()); err != nil {
			return nil, err
		}
		boxes = append(boxes, box)
	}
	return boxes, nil
}

// extendHold places the second account's legal hold on the main one, unless that has an older hold.
func extendHold(tx authz.ReadWriter, m drivetree.Merge) error {
	hold, held, err := filerecords.LoadHold(tx, m.From)
	if err != nil || !held {
		return err
	}
	existing, held, err := filerecords.LoadHold(tx, m.Into)
	if err != nil || held && !existing.Since.After(hold.Since) {
		return err
	}
	filerecords.PutHold(tx, filerecords.Hold{Drive: m.Into, Since: hold.Since, Why: cmp.Or(existing.Why, hold.Why), Origin: m.Into})
	return nil
}

// CloseUnmergedLinks closes the links that an unfinished merge has yet to move to an account. Call it in the transaction
// that closes the account's own links.
func CloseUnmergedLinks(tx authz.ReadWriter, id authz.AccountID) error {
	if !drivetree.IsMerging(tx, id) {
		return nil
	}
	merges, err := drivetree.UnfinishedMerges(tx)
	for _, m := range merges {
		if m.Into != id {
			continue
		}
		if err := authz.SetStatus(tx, m.From, authz.Disabled); !errors.Is(err, authz.ErrGone) {
			return err
		}
	}
	return err
}
