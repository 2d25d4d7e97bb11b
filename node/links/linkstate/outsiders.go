package linkstate

import (
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// This file tells links for colleagues from those for outsiders, which a shared folder can forbid, and which are
// subject to data loss prevention.

const forbiddenByFolder = "its folder allows only managers to create links for outsiders"

// IsForbidden reports whether the rule of a shared folder stops a link to one of a drive's entries.
func IsForbidden(tx authz.Reader, g *authz.Grant, drive authz.AccountID) (bool, error) {
	if drivetree.MayLinkOutsiders(tx, g.Account, drive) {
		return false, nil
	}
	return AdmitsOutsiders(tx, g)
}

// AdmitsOutsiders reports whether a link lets anyone read who is neither a user nor, for a link for all colleagues, one of those.
func AdmitsOutsiders(tx authz.Reader, g *authz.Grant) (bool, error) {
	onlyUsers, err := AdmitsOnlyColleagues(g, func() ([]authz.Address, error) {
		to, err := Addressees(tx, g.SentMessage)
		return append(slices.DeleteFunc(to, func(a authz.Address) bool { return !IsInsider(tx, g.Sender, a) }), g.Sender), err
	})
	return !onlyUsers && !g.UploadOnly, err
}

// IsInsider reports whether a recipient is the sender or another user. An address outside the connected domains does not
// count if its user has added it, because anyone can add a private one.
func IsInsider(tx authz.Reader, sender, recipient authz.Address) bool {
	box, err := authz.FindMailbox(tx, recipient)
	if err != nil {
		return recipient == sender
	}
	return box.VerifiedBy != authz.ByCode || authz.IsColleague(tx, nil, recipient)
}

// AdmitsOnlyColleagues reports whether a link requires verification, and accepts no outsider's address. If necessary, it asks for the
// colleagues among the recipients of the link's message.
func AdmitsOnlyColleagues(g *authz.Grant, colleagues func() ([]authz.Address, error)) (bool, error) {
	if g.Archived || len(g.Internal) > 0 {
		return true, nil
	}
	if len(g.Recipients) == 0 {
		return false, nil
	}
	addresses, err := colleagues()
	isColleague := map[[32]byte]bool{}
	for _, a := range addresses {
		isColleague[authz.RecipientHash(g.ID, a)] = true
	}
	return !slices.ContainsFunc(g.Recipients, func(hash [32]byte) bool { return !isColleague[hash] }), err
}

// Addressees returns the recipients of a message, except for those that were erased.
func Addressees(tx authz.Reader, id authz.SentMessageID) (to []authz.Address, err error) {
	sent, err := authz.LoadSentMessage(tx, id)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return nil, err
	}
	for _, pseudonym := range sent.To {
		var person auditlog.PersonRecord
		found, err := records.Get(tx, auditlog.PersonKey(pseudonym), &person)
		if err != nil {
			return nil, err
		}
		if found {
			to = append(to, authz.Address(person.Address))
		}
	}
	return to, nil
}
