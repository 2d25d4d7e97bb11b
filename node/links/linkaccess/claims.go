package linkaccess

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file reserves and counts downloads, and reads the encrypted tokens that stand in for a recipient's session. It
// uses these terms:
//   - A grant is the record behind a link.
//   - An authz.Decision names the grant and the file that a request may read.
//   - A claim is a token for one reserved download.
//   - A verification is a token that lists the email addresses that a browser has verified.
//   - An authz.Use holds a link's statistics. Opened counts presses of the download button, Downloads counts completed
//     downloads with a claim, and Fetched those without one.

// Purposes of the sealed tokens (see node/cluster/keyring) that a recipient's browser holds.
const (
	ClaimPurpose        = "claim" // a reserved download of one file, in the download URL
	VerificationPurpose = "proof" // verified email addresses, in a cookie
	LogInPurpose        = "login" // an account, in the URL that returns from a login
)

const (
	ClaimTTL                  = linkstate.ResumeTime
	rememberedVerificationTTL = 30 * 24 * time.Hour // if the user asks to be remembered
	SessionVerificationTTL    = 24 * time.Hour      // otherwise; the cookie also ends when the browser closes
	maxVerifications          = 5                   // verified addresses per browser
	reserveTimeout            = 5 * time.Second
)

// ClaimPayload is the content of a claim, which records that a recipient pressed the download button for a file. With
// the claim, the file can be fetched as often as needed to complete the download, even by a download manager that has
// the URL but not the cookies. Anyone who sees the URL has the claim, so it is valid for that one file only.
type ClaimPayload struct {
	Grant    []byte           `cbor:"1,keyasint"`
	File     string           `cbor:"2,keyasint"`
	Address  string           `cbor:"3,keyasint,omitempty"` // the verified address, if any
	Password authz.PasswordID `cbor:"4,keyasint,omitzero"`  // the password that was entered, if any
	Content  contentID        `cbor:"5,keyasint,omitzero"`
	Entry    contentID        `cbor:"6,keyasint,omitzero"` // the name and content as sent; unlike File, a move keeps them
	replication.Unknown
}

// VerificationPayload is the content of a verification, which lists the email addresses that a browser has verified.
type VerificationPayload struct {
	Addresses []string `cbor:"1,keyasint"`
	At        []int64  `cbor:"2,keyasint,omitempty"` // when each was verified, in Unix milliseconds
	// Owners has the account of each address, or "" for an external one.
	Owners []authz.AccountID `cbor:"3,keyasint,omitempty"`
	replication.Unknown
}

// LoginPayload tells the files server which account the user is logged in to on the app server.
type LoginPayload struct {
	Account string   `cbor:"1,keyasint"`
	Session [32]byte `cbor:"2,keyasint,omitzero"` // the ID of the login
	replication.Unknown
}

// verifiedAddresses returns the addresses in the request's verification and those that a partner vouches for, and when their
// verification expires. Package authz decides whether they give access.
func (l *Library) verifiedAddresses(r linktypes.Request) (addresses []authz.Address, until time.Time) {
	p, until := l.readVerification(r)
	for _, a := range p.Addresses {
		addresses = append(addresses, authz.Address(a))
	}
	if r.Through != nil {
		if len(addresses) == 0 {
			until = l.Core.Cluster.Clock().Add(SessionVerificationTTL)
		}
		addresses = append(addresses, r.Through.Vouched...)
	}
	return addresses, until
}

// readVerification decodes the request's verification. It omits addresses that were reassigned after they were verified.
func (l *Library) readVerification(r linktypes.Request) (valid VerificationPayload, until time.Time) {
	var p VerificationPayload
	if r.Verification == "" {
		return valid, until
	}
	until, err := l.Core.Cluster.Sealer().ReadUntil(purposeFor(VerificationPurpose, r), r.Verification, &p)
	if err != nil {
		return valid, until
	}
	err = l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for i, a := range p.Addresses {
			verifiedAt := until.Add(-rememberedVerificationTTL).UnixMilli() // an old cookie lacks the time
			if i < len(p.At) {
				verifiedAt = p.At[i]
			}
			verification := Verification{Address: authz.Address(a), Millis: verifiedAt}
			if i < len(p.Owners) {
				verification.Owner = p.Owners[i]
			}
			if verification.Valid(tx) {
				valid.Addresses = append(valid.Addresses, a)
				valid.At = append(valid.At, verifiedAt)
			}
		}
		return nil
	})
	if err != nil {
		return VerificationPayload{}, until
	}
	return valid, until
}

// readClaim decodes the request's claim and returns its expiry.
func (l *Library) readClaim(r linktypes.Request) (c ClaimPayload, until time.Time, ok bool) {
	if r.Claim == "" {
		return c, until, false
	}
	until, err := l.Core.Cluster.Sealer().ReadUntil(purposeFor(ClaimPurpose, r), r.Claim, &c)
	return c, until, err == nil
}

// covers reports whether the claim is for the grant and file of a decision.
func (c *ClaimPayload) covers(d *authz.Decision) bool {
	isSameFile := c.File == string(d.File.File) || c.Entry == contentIDOf(d.File.Name, d.File.Root)
	return string(c.Grant) == string(d.Grant.ID[:]) && isSameFile
}

// verifiedRecipient returns the grant's recipient whose address the request has verified, if any, and when that verification
// expires.
func (l *Library) verifiedRecipient(r linktypes.Request, d *authz.Decision) (authz.Address, time.Time) {
	verified, until := l.verifiedAddresses(r)
	for _, a := range verified {
		if d.Grant.Names(a) {
			return a, until
		}
	}
	if len(verified) > 0 && len(d.Grant.Recipients) > 0 { // the owner, or a colleague
		i := records.ViewOr(l.Core.Cluster.Ledger, -1, func(tx *replication.Tx) (int, error) {
			return slices.IndexFunc(verified, func(a authz.Address) bool { return d.Grant.Admits(tx, a) }), nil
		})
		if i >= 0 {
			return verified[i], until
		}
	}
	if c, until, ok := l.readClaim(r); ok && c.covers(d) {
		return authz.Address(c.Address), until
	}
	return "", until
}

// Take reserves a download and returns a claim for it.
func (l *Library) Take(ctx context.Context, r linktypes.Request) (string, error) {
	var decision authz.Decision
	var content contentID
	decide := func(tx *replication.Tx) (err error) {
		decision, err = l.decide(tx, r)
		if err == nil {
			content, err = requestedContent(tx, r, &decision)
		}
		if err == nil {
			err = l.requireClaimable(tx, r, &decision)
		}
		return err
	}
	if err := l.viewChecked(ctx, r, decide); err != nil {
		return "", l.explainDenial(r, l.withReplacement(r, err))
	}

	// A download limit is enforced across all nodes, so it needs a write to the replicated ledger.
	if decision.Grant.MaxDownloads > 0 {
		ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
		defer cancel()
		err := l.Core.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			if err := decide(tx); err != nil {
				return err
			}
			authz.ConsumeDownload(tx, &decision.Grant, decision.File.File)
			return nil
		})
		if err := mapLedgerError(err); err != nil {
			return "", err
		}
	}

	until := l.Core.Cluster.Clock().Add(ClaimTTL)
	recipient, verifiedUntil := l.verifiedRecipient(r, &decision)
	if recipient != "" && verifiedUntil.Before(until) {
		until = verifiedUntil // otherwise a claim could be renewed forever
	}

	if decision.Grant.Password != "" && !l.isUnlocked(r, &decision.Grant) {
		_, until, _ = l.readClaim(r)
	}

	use := newUse(r, &decision.Grant, recipient)
	use.Opened = 1
	use.OpenedFirst = l.Core.Cluster.Now()
	use.OpenedLast = use.OpenedFirst
	l.recordUse(&decision.Grant, decision.File.File, use)

	return l.Core.Cluster.Sealer().Write(purposeFor(ClaimPurpose, r), until, ClaimPayload{
		Grant:    decision.Grant.ID[:],
		File:     string(decision.File.File),
		Address:  string(recipient),
		Password: decision.Grant.PasswordID(),
		Content:  content,
		Entry:    contentIDOf(decision.File.Name, decision.File.Root),
	})
}

// mapLedgerError converts the error of a ledger write for the gateway. Downloads need a quorum only if they are
// limited.
func mapLedgerError(err error) error {
	switch {
	case errors.Is(err, replication.ErrBound):
		return fmt.Errorf("%w: %w", linktypes.ErrDownloadLimit, err)
	case errors.Is(err, replication.ErrNoQuorum), errors.Is(err, replication.ErrUnknown),
		errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", linktypes.ErrStale, err)
	}
	return err
}

// recordView counts a request for a link's page, unless it may come from a link scanner.
func (l *Library) recordView(r linktypes.Request, d *authz.Decision) {
	isPerson := r.ByUser || len(d.Grant.Recipients) > 0 || d.Grant.Password != ""
	if !r.ForPage || !isPerson {
		return
	}
	recipient, _ := l.verifiedRecipient(r, d)
	use := newUse(r, &d.Grant, recipient)
	use.Viewed = 1
	use.ViewedLast = l.Core.Cluster.Now()
	l.recordUse(&d.Grant, d.File.File, use)
}

// recordGlimpse notes that a preview or a part of a file was served. It sets only the time, because one view takes many requests.
func (l *Library) recordGlimpse(r linktypes.Request) {
	decision, err := records.Read(l.Core.Cluster.Ledger, func(tx *replication.Tx) (authz.Decision, error) {
		return l.decideRunning(tx, r)
	})
	if err != nil {
		return // just revoked
	}
	recipient, _ := l.verifiedRecipient(r, &decision)
	use := newUse(r, &decision.Grant, recipient)
	use.ViewedLast = l.Core.Cluster.Now()
	l.recordUse(&decision.Grant, decision.File.File, use)
}

// Delivered records a completed download in the link's usage statistics.
func (l *Library) Delivered(r linktypes.Request, o *linktypes.Opened) {
	// This special version requests the original email instead of one of its files.
	if r.Version == linktypes.Message {
		l.deliveredMessage(r)
		return
	}

	decision, err := records.Read(l.Core.Cluster.Ledger, func(tx *replication.Tx) (authz.Decision, error) {
		return l.decideRunning(tx, r)
	})
	if err != nil {
		return // just revoked, so the download is not recorded
	}

	recipient, _ := l.verifiedRecipient(r, &decision)
	use := newUse(r, &decision.Grant, recipient)
	if o.Claimed {
		use.Downloads = 1
		use.DownloadLast = l.Core.Cluster.Now()
	} else { // no button was pressed: a link scanner, or a tool such as curl
		use.Fetched = 1
		use.FetchedLast = l.Core.Cluster.Now()
	}
	l.recordUse(&decision.Grant, decision.File.File, use)
}

// deliveredMessage records the download of an original message as a download of each of its files.
func (l *Library) deliveredMessage(r linktypes.Request) {
	var decision authz.Landing
	var recipient authz.Address
	err := l.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		decision, recipient, err = l.decideMessage(tx, r)
		return err
	})
	if err != nil {
		return
	}

	for _, f := range decision.Files {
		use := newUse(r, &decision.Grant, recipient)
		use.Downloads = 1
		use.DownloadLast = l.Core.Cluster.Now()
		l.recordUse(&decision.Grant, f.File, use)
	}
}

// newUse returns an empty usage record for a recipient of g, or for an anonymous user if recipient is empty.
func newUse(r linktypes.Request, g *authz.Grant, recipient authz.Address) (u authz.Use) {
	if r.Through != nil {
		u.Through = r.Through.Partner
	}
	if recipient != "" {
		u.Recipient = authz.RecipientHash(g.ID, recipient)
	}
	return u
}

// purposeFor ties a claim or a verification to the partnership through which it was obtained. The partner sees the value, and
// must not be able to use it directly or after the partnership has ended.
func purposeFor(purpose string, r linktypes.Request) string {
	if r.Through == nil {
		return purpose
	}
	return purpose + " through " + r.Through.PartnershipID
}
