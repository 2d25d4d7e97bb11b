package linkaccess

import (
	"errors"
	"fmt"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/links/lostlinks"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file applies linkstate.Check to the decisions of package authz, and explains to visitors why a file is missing.

// checkTakenBack refines a denial by package authz. It marks a revoked file as withdrawn, and does not ask for a password
// or a code if the link serves nothing.
func (l *Library) checkTakenBack(tx authz.Reader, token authz.Token, denial error) error {
	asksVisitor := errors.Is(denial, authz.ErrNotVerified) || errors.Is(denial, authz.ErrPasswordRequired)
	if !asksVisitor && !errors.Is(denial, authz.ErrRevoked) {
		return denial
	}
	g, err := l.Core.GrantOf(tx, token)
	if err != nil {
		return err
	}
	if asksVisitor {
		if err := linkstate.Check(tx, &g, linkstate.Anything); err != nil {
			return err
		}
		return markVerificationRequired(denial)
	}
	hasFiles := len(linkstate.RemainingFiles(&g)) > 0
	if g.UploadOnly || hasFiles && linkstate.IsRevoked(&g) { // the link was revoked as a whole
		return denial
	}
	return fmt.Errorf("%w: %w", denial, linktypes.ErrWithdrawn)
}

// checkLanding completes a decision of package authz about a link as a whole.
func (l *Library) checkLanding(tx authz.Reader, token authz.Token, d *authz.Landing, denial error) error {
	if denial != nil {
		return l.checkTakenBack(tx, token, denial)
	}
	return linkstate.Check(tx, &d.Grant, linkstate.Anything)
}

// sentFileCount returns the number of files that a link had at first. Permanent deletion removes a file from the grant,
// but not from the record of the original message.
func sentFileCount(tx *replication.Tx, g *authz.Grant) (int, error) {
	var message blobs.MessageRecord
	_, err := records.Get(tx, blobs.MessageKey(g.Account, g.SentMessage), &message)
	return max(len(linkstate.CurrentFiles(g)), len(message.Files)), err
}

// isOwner reports whether the visitor has verified an address of the link's owner.
func (l *Library) isOwner(tx authz.Reader, r linktypes.Request, g *authz.Grant) bool {
	verified, _ := l.verifiedAddresses(r)
	return slices.ContainsFunc(verified, func(a authz.Address) bool { return links.OwnerOfAddress(tx, a) == g.Account })
}

// requestsTrash reports whether the link's owner can find one of the requested files in the trash.
func requestsTrash(tx authz.Reader, r linktypes.Request, g *authz.Grant) bool {
	root := RootOf(r.CID)
	return slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool {
		_, isNamed := f.Opens(root, r.Name)
		return (isNamed || r.CID == "" || r.Version == linktypes.Message) && linkstate.InTrash(tx, g, f)
	})
}

// markInTrash adds ErrInTrash to the denial of a file in the trash, if the visitor owns the link. loggedIn is the
// visitor's account, if it is known.
func (l *Library) markInTrash(r linktypes.Request, loggedIn authz.AccountID, denial error) error {
	if !errors.Is(denial, linktypes.ErrWithdrawn) {
		return denial
	}
	return records.ViewOr(l.Core.Cluster.Ledger, denial, func(tx *replication.Tx) (error, error) {
		g, err := l.Core.GrantOf(tx, r.Token)
		if err == nil && (loggedIn == g.Account || l.isOwner(tx, r, &g)) && requestsTrash(tx, r, &g) {
			return fmt.Errorf("%w: %w", denial, linktypes.ErrInTrash), nil
		}
		return denial, err
	})
}

// denyLogin returns the error for a user whose login does not open a link: ErrInTrash if that applies, and otherwise
// ErrVerificationRequired.
func (l *Library) denyLogin(r linktypes.Request, account authz.AccountID) error {
	denial := l.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		if r.CID == "" && r.Version != linktypes.Message {
			_, err = l.decideHolder(tx, r)
			return err
		}
		return l.recheck(tx, r)
	})
	if err := l.markInTrash(r, account, denial); errors.Is(err, linktypes.ErrInTrash) {
		return err
	}
	return linktypes.ErrVerificationRequired
}

// explainDenial adds ErrLinkLost to the denial of a link that a restore has lost, and otherwise calls markInactive and
// markInTrash.
func (l *Library) explainDenial(r linktypes.Request, denial error) error {
	// After a key rotation, a missing grant is reported as a distrusted key.
	if !errors.Is(denial, authz.ErrUnknownGrant) && !errors.Is(denial, authz.ErrDistrustedKey) {
		return l.markInTrash(r, "", markInactive(denial))
	}
	c := l.Core.Cluster
	var lost, isRecoverable bool
	err := c.Ledger.View(func(tx *replication.Tx) error {
		claims, err := authz.VerifySignature(r.Token, c.SigningKeys)
		if err != nil {
			return err
		}
		restored, err := links.LoadRestored(tx)
		if err != nil {
			return err
		}
		isRecoverable = linkstate.CreatedAt(claims.Grant).Before(restored.RecoverableBefore(c.Now()))
		lost, err = lostlinks.IsLost(tx, claims.Grant, c.Now())
		return err
	})
	if err != nil || !lost {
		return markInactive(denial)
	}
	if isRecoverable {
		return linktypes.ErrRestoring
	}
	return fmt.Errorf("%w: %w", linktypes.ErrLinkLost, denial)
}
