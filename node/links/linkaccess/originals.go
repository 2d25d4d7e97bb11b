package linkaccess

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// ServesAttachments reports whether a user who has verified their addresses could download all of the given contents
// through a link, without a password or a download limit.
func (l *Library) ServesAttachments(account authz.AccountID, link links.FoundLink, roots [][]byte) (bool, error) {
	var addresses []authz.Address
	err := l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for box, err := range authz.Mailboxes(tx, account) {
			if err != nil {
				return err
			}
			addresses = append(append(addresses, box.Address), box.Aliases...)
		}
		return nil
	})
	if err != nil {
		return false, err
	}
	r := linktypes.Request{Token: authz.Token(link.Token()), Version: linktypes.AsSent}
	r.Verification, err = l.IssueVerification(r, addresses...)
	if err != nil {
		return false, err
	}

	served := map[string]bool{}
	err = l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := l.Core.GrantOf(tx, r.Token)
		if err != nil {
			return err
		}
		for _, f := range g.Files {
			root, err := cid.Cast(f.Root)
			if err != nil {
				continue // not an attachment
			}
			r.CID = root.String()
			r.Name = f.Name
			if opened, err := l.resolve(tx, r); err == nil && !opened.Limited && opened.Root == r.CID {
				served[string(f.Root)] = true
			}
		}
		return nil
	})
	isDenied := func(root []byte) bool { return !served[string(root)] }
	return err == nil && !slices.ContainsFunc(roots, isDenied), err
}

var errNoOriginal = fmt.Errorf("%w: this link does not give access to the message", authz.ErrInvalidAccess)

// checkOriginal returns errNoOriginal unless a link gives access to the original message. That requires it to serve all
// of the message's files as sent. A link that a recipient derived from theirs by resharing, or one with a download
// limit, gives access only to files.
func checkOriginal(tx *replication.Tx, t authz.Token, g *authz.Grant) error {
	isDerived := sha256.Sum256([]byte(t)) != g.TokenHash
	if isDerived || g.MaxDownloads > 0 {
		return errNoOriginal
	}
	var r blobs.MessageRecord
	ok, err := records.Get(tx, blobs.MessageKey(g.Account, g.SentMessage), &r)
	// Private hides the original from recipients. Rest refers to the stored message without its attachments.
	if err != nil || !ok || r.Private || len(r.Rest) == 0 {
		return cmp.Or(err, errNoOriginal)
	}

	for i, id := range r.Files {
		isSame := func(f authz.GrantFile) bool { return string(f.File) == id && bytes.Equal(f.Root, r.Roots[i]) }
		if !slices.ContainsFunc(g.Files, isSame) {
			return errNoOriginal
		}
	}
	err = linkstate.Check(tx, g, linkstate.Original)
	if errors.Is(err, linktypes.ErrWithdrawn) {
		return fmt.Errorf("%w: %w", errNoOriginal, linktypes.ErrWithdrawn)
	}
	return err
}

// offersOriginal reports whether a link's page offers the original message. A restricted link knows its visitor, who may be
// the owner or a colleague instead of a recipient.
func (l *Library) offersOriginal(tx *replication.Tx, r linktypes.Request, g *authz.Grant) (bool, error) {
	err := checkOriginal(tx, r.Token, g)
	if errors.Is(err, errNoOriginal) {
		return false, nil
	}
	if err != nil || len(g.Recipients) == 0 {
		return err == nil, err
	}
	verified, _ := l.verifiedAddresses(r)
	return slices.ContainsFunc(verified, func(a authz.Address) bool { return wasRecipient(tx, g, a) }), nil
}

// decideMessage is like decide, for the original message. People forward links to share a file, but the message's text
// and recipient list are only for its recipients. The request must therefore have verified one of their addresses,
// which decideMessage returns.
func (l *Library) decideMessage(tx *replication.Tx, r linktypes.Request) (d authz.Landing, to authz.Address, err error) {
	d, err = l.decideLanding(tx, r)
	if err != nil {
		return d, "", err
	}
	if err := checkOriginal(tx, r.Token, &d.Grant); err != nil {
		return d, "", err
	}

	verified, _ := l.verifiedAddresses(r)
	for _, a := range verified {
		if wasRecipient(tx, &d.Grant, a) {
			return d, a, nil
		}
	}
	return d, "", fmt.Errorf("%w: only the message's recipients may download it", linktypes.ErrVerificationRequired)
}

// wasRecipient reports whether a grant's message was addressed to the current owner of address a.
func wasRecipient(tx *replication.Tx, g *authz.Grant, a authz.Address) bool {
	if g.Archived {
		return g.Names(a) && links.OwnerOfAddress(tx, a) == g.Account
	}
	sent, err := authz.LoadSentMessage(tx, g.SentMessage)
	if err != nil {
		return false
	}
	pseudonyms := auditlog.PersonOf(tx, a) // the record lists its recipients by pseudonym
	if len(pseudonyms) == 0 || !authz.SentToCurrentOwner(tx, a, g.Created) {
		return false
	}
	return slices.ContainsFunc(sent.To, func(id []byte) bool { return bytes.Equal(id, pseudonyms[0]) })
}

// resolveMessage is like resolve, for the original message.
func (l *Library) resolveMessage(tx *replication.Tx, r linktypes.Request) (*linktypes.Opened, error) {
	d, _, err := l.decideMessage(tx, r)
	if err != nil {
		return nil, err
	}
	if err := l.requireSentPassed(tx, r, &d.Grant); err != nil {
		return nil, err
	}
	m, err := l.Core.Original(tx, d.Grant.Account, d.Grant.SentMessage)
	if errors.Is(err, keyring.ErrNoKey) {
		return nil, fmt.Errorf("%w: %w", errkind.ErrUnavailable, err)
	}
	if err != nil {
		return nil, err
	}

	opened := l.Core.ForRecipient(m)
	opened.Sent = d.Sent
	opened.Modified = d.Sent
	return opened, nil
}
