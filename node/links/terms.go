package links

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// Terms are the options of new links. The zero value creates one link that anyone can use and that never expires.
type Terms struct {
	authz.LinkSettings // the options that can be edited later

	To           []authz.Address // the recipients
	Each         bool            // create a separate link for each recipient
	Verification bool            // require email verification
	ViaLogin     bool            // recipients can log in, so the link works even if codes cannot be sent
	Reshare      bool            // holders may derive more restricted links
	followNewest bool            // the owner has chosen a live link
	forMessage   bool            // the sender's mail client puts the link into a message
	ofDraft      bool            // To lists the recipients that a message has so far, while it is being written
	hasList      bool            // the message also goes to a list whose addresses are unknown

	Origin   origin
	noExpiry bool   // the default expiry does not apply
	password string // as it was entered; prepare stores its hash in Password
	pageNote string

	internal    []string // see authz.Grant.Internal
	ForwardedBy authz.AccountID
	Renewal     bool // see authz.Grant.Renewal

	fileRequest bool
	title       string // of a file request

	uploadsToFolder bool // see authz.Grant.UploadsToFolder
}

// An origin is the way in which a link is created.
type origin int

const (
	userRequest  origin = iota
	OutgoingMail        // by the mail gateway
	IncomingMail        // for the organisation's own user, so the sharing policy does not apply
	archivedMail        // likewise, for a message from an existing mailbox
)

var errAlreadyExpired = errhint.Add(errkind.Invalidf("the link would already have expired"), "choose an expiry in the future")

// newGrant returns a grant without files, recipients or a token.
func (t Terms) newGrant(id authz.GrantID, created time.Time) authz.Grant {
	g := authz.Grant{ID: id, LinkSettings: t.LinkSettings, Created: created, UploadOnly: t.fileRequest}
	g.Archived = t.Origin == archivedMail
	g.Internal = t.internal
	g.ForwardedBy = t.ForwardedBy
	g.Renewal = t.Renewal
	g.UploadsToFolder = t.uploadsToFolder
	// Keep the expiry out of the token, so that the link can be extended. A reshareable token needs it, because links are
	// derived from it offline, and the expiry of mail is the operator's decision.
	if !t.Expires.IsZero() && !t.Reshare && t.Origin == userRequest {
		g.Revision = 1
	}
	return g
}

// Issued is a new link: its grant (the record that authorises it), its token, and the URLs of its landing page and
// files.
type Issued struct {
	Grant   authz.GrantID
	to      authz.Address // empty if the link is for all recipients
	Token   authz.Token
	Landing string
	Files   []string
	Expires time.Time // zero: never

	RequiresVerification bool
	forColleagues        bool // any of them can open it
}

// grants creates the grants and tokens that the terms call for. The caller adds the files.
func (t Terms) grants(s authz.SentMessage, signer authz.Signer, now time.Time) ([]authz.Grant, []Issued, error) {
	audiences := []authz.Address{""} // one link for all
	if t.Each && len(t.To) > 0 {
		audiences = t.To
	}

	var grants []authz.Grant
	var links []Issued
	for _, to := range audiences {
		g := t.newGrant(linkstate.NewGrantID(now), s.Created)
		recipients := t.To
		if to != "" {
			g.Given = authz.RecipientHash(g.ID, to) // whose personal link this is
			recipients = []authz.Address{to}
		}
		g.Recipients = t.recipientHashes(g.ID, recipients, s.From)

		token, err := authz.Issue(signer, authz.Claims{
			Grant:   g.ID,
			Role:    authz.Receiver,
			Expires: g.TokenExpiry(),
			Reshare: t.Reshare,
		})
		if err != nil {
			return nil, nil, fmt.Errorf("issue token: %w", err)
		}
		g.TokenHash = token.Hash()
		grants = append(grants, g)
		links = append(links, Issued{
			Grant: g.ID, to: to, Token: token, Expires: g.Expires, RequiresVerification: t.Verification, forColleagues: len(t.internal) > 0,
		})
	}
	return grants, links, nil
}

// recipientHashes returns authz.Grant.Recipients.
func (t Terms) recipientHashes(link authz.GrantID, recipients []authz.Address, sender authz.Address) (hashes [][32]byte) {
	if !t.Verification {
		return nil
	}
	if len(recipients) == 0 { // a link for all colleagues must name someone
		recipients = []authz.Address{sender}
	}
	for _, a := range recipients {
		hashes = append(hashes, authz.RecipientHash(link, a))
	}
	return hashes
}

// prepare applies the sharing policy, checks the result, and hashes the password. It is idempotent.
func (t *Terms) prepare(ctx context.Context, l *Links, s authz.SentMessage) error {
	wantedVerification := t.Verification
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		policy, err := PolicyFor(tx, s.Account)
		if err != nil || t.Origin == IncomingMail || t.Origin == archivedMail {
			return err
		}
		if err := CheckSharingPolicyKnown(tx); err != nil {
			return err
		}
		if err := t.protectInternal(tx, l, s); err != nil {
			return err
		}
		return t.applyPolicy(policy, s.Created)
	})
	if err != nil {
		return err
	}
	if err := t.check(ctx, l, s); err != nil {
		if t.Origin == OutgoingMail && !wantedVerification && t.Verification && !errors.Is(err, errkind.ErrTryLater) {
			// The cause is not wrapped, so that the message is deferred until an operator fixes it, instead of bounced.
			return fmt.Errorf("%w: %w: %s", mailgw.ErrNotGranted, mailgw.ErrNoCodeSender, err.Error())
		}
		return err
	}
	if t.Password == authz.LockedPassword {
		t.Password, err = l.Passwords.HashLinkPassword(ctx, t.password)
	}
	return err
}

// check rejects terms under which nobody could open the link.
func (t Terms) check(ctx context.Context, l *Links, s authz.SentMessage) error {
	if t.Verification && len(t.To) == 0 && len(t.internal) == 0 {
		return errhint.Add(errkind.Invalidf("email verification requires at least one recipient"),
			"name the recipients with --to")
	}
	if t.Verification && t.Reshare {
		return errhint.Add(errkind.Invalidf("a link that requires email verification cannot be reshared"),
			"omit --allow-reshare, or pass --verify-email=false for an open link")
	}
	if !t.Expires.IsZero() && !t.Expires.After(s.Created) {
		return errAlreadyExpired
	}
	if err := linksettings.Check(t.LinkSettings, linksettings.Kind{IsFileRequest: t.fileRequest}); err != nil {
		return err
	}
	if t.Notify {
		if err := l.checkCanNotify(ctx, s.Account, s.From); err != nil {
			return err
		}
	}
	if t.Verification && !t.ViaLogin {
		return l.Mailboxes.CheckCanSend(ctx, s.Account, s.From, t.To...)
	}
	return nil
}

// checkCanNotify fails unless a mailbox can send notices to the owner of a link.
func (l *Links) checkCanNotify(ctx context.Context, account authz.AccountID, sender authz.Address) error {
	if err := l.Mailboxes.CheckCanSend(ctx, account, sender); err != nil {
		return &errhint.Summary{Text: "you cannot be notified, because no mail server is set up for your address", Err: err}
	}
	return nil
}

// checkForFolder rejects terms that apply only to files.
func (t Terms) checkForFolder(mode authz.Mode) error {
	err := linksettings.Check(t.LinkSettings, linksettings.Kind{HasFolder: true, IsFileRequest: t.fileRequest})
	if mode == authz.Pinned || errors.Is(err, linksettings.ErrFolder) {
		return errhint.Add(linksettings.ErrFolder, "omit --pinned and --downloads")
	}
	return err
}

// setURLs fills in the URLs of the landing page and of the files. roots are the content hashes of the files.
func (link *Issued) setURLs(links *Links, roots, names []string) {
	origin := links.Origin()
	link.Landing = linktypes.LandingURL(origin, link.Token)
	for i, root := range roots {
		link.Files = append(link.Files, linktypes.FileURL(origin, root, link.Token, names[i]))
	}
}
