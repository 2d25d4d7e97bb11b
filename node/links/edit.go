package links

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file lets the owner of a link copy it again and change its settings.

// Link describes one of the caller's links, with its URL if that can be shown again.
func (s UserService) Link(ctx context.Context, caller authtypes.Caller, link string) (details api.LinkDetails, err error) {
	id, err := s.reader().GrantNamed(link)
	if err != nil {
		return details, errhint.As(err, api.ErrNotFound)
	}
	err = s.Core.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) error {
		g, err := ownGrant(tx, caller.Account, id)
		if err != nil {
			return err
		}
		details.LinkStatus, err = StatusOf(tx, &g, s.Core.Cluster.Now())
		if err != nil {
			return err
		}
		details.Editable = checkEditable(tx, &g) == nil
		if details.Editable {
			details.URL = s.Core.URLOf(&g)
		}
		details.PageNote = s.Core.PageNote(tx, &g)
		others, err := otherLinksOfMessage(tx, &g)
		if err != nil {
			return err
		}
		details.OtherRecipients, err = recipientsOf(newDescriber(tx, s.Core.Cluster.Now()), others)
		return err
	})
	return details, err
}

func ownGrant(tx authz.Reader, account authz.AccountID, id authz.GrantID) (authz.Grant, error) {
	g, err := authz.LoadGrant(tx, id)
	if errors.Is(err, authz.ErrNotFound) || err == nil && g.Account != account {
		return authz.Grant{}, fmt.Errorf("link %s: %w", id, authz.ErrNotFound)
	}
	return g, err
}

// checkEditable fails unless the owner could still share all of a link's files. Otherwise, a former member of a shared
// folder could read its files through their old links, or extend those.
func checkEditable(tx authz.Reader, g *authz.Grant) error {
	if linkstate.IsRevoked(g) {
		return errhint.Add(errkind.Invalidf("the link has been revoked"), "create a new link")
	}
	if g.Archived {
		return errhint.Add(errkind.Invalidf("the link of a slimmed message cannot be changed"), "share the file from the drive")
	}
	for _, f := range linkstate.RemainingFiles(g) {
		if !MayShare(tx, g.Account, f) {
			return errkind.Errorf(api.ErrForbidden, "you can no longer share %q, so you can only revoke this link", f.Name)
		}
	}
	return nil
}

// MayShare reports whether an account may still create a link to a grant's file or folder.
func MayShare(tx authz.Reader, account authz.AccountID, f authz.GrantFile) bool {
	if linkstate.IsFolder(f) {
		_, err := shareableFolder(tx, account, f.File)
		return err == nil
	}
	file, _, err := filerecords.NewestIncludingTrash(tx, f.File)
	return err == nil && drivetree.RightTo(tx, account, file.Resource()) > 0
}

// URLOf returns the URL of a link, or "" if its token cannot be reproduced.
func (l *Links) URLOf(g *authz.Grant) string {
	token, ok := l.TokenOf(g)
	if !ok {
		return ""
	}
	return l.URLWith(g, token)
}

// URLWith returns a grant's URL with the given token.
func (l *Links) URLWith(g *authz.Grant, token authz.Token) string {
	root, err := cid.Cast(g.Files[0].Root)
	switch {
	case err != nil:
		return ""
	case g.UploadOnly:
		return linktypes.UploadURL(l.Origin(), token)
	case len(g.Files) > 1:
		return linktypes.LandingURL(l.Origin(), token)
	}
	return linktypes.FileURL(l.Origin(), root.String(), token, g.Files[0].Name)
}

// TokenOf signs a grant's token again, since only its hash is stored. Signatures are deterministic, so that gives the same
// text. It fails for a reshareable token, which contains a random key.
func (l *Links) TokenOf(g *authz.Grant) (authz.Token, bool) {
	claims := authz.Claims{Grant: g.ID, Role: authz.Receiver, Expires: g.TokenExpiry()}
	_, newest, _ := l.Cluster.Keys.SigningKey()
	for epoch := newest; epoch > 0; epoch-- {
		seed, _, err := l.Cluster.Keys.Secret(keyring.Signing, epoch)
		if err != nil {
			continue
		}
		token, err := authz.Issue(authz.Signer{ID: authz.KeyID(epoch), Key: ed25519.NewKeyFromSeed(seed)}, claims)
		if err == nil && token.Hash() == g.TokenHash {
			return token, true
		}
	}
	return "", false
}

// EditLink changes the settings of one of the caller's links, and of others as LinkChange.AllRecipients describes. Their
// URLs stay the same.
func (s UserService) EditLink(
	ctx context.Context, caller authtypes.Caller, link string, change api.LinkChange,
) (api.LinkDetails, error) {
	alsoChanged, err := s.adminFor(caller).editLink(ctx, caller.Account, link, change)
	if err != nil {
		return api.LinkDetails{}, records.WithHint(err)
	}
	details, err := s.Link(ctx, caller, link)
	details.AlsoChanged = alsoChanged
	details.Unconfirmed = s.Core.Cluster.Unapplied(ctx)
	return details, err
}

// editLink returns the recipients of the other links that it has changed.
func (a Admin) editLink(
	ctx context.Context, account authz.AccountID, link string, change api.LinkChange,
) (alsoChanged []string, err error) {
	id, err := a.GrantNamed(link)
	if err != nil {
		return nil, errhint.As(err, api.ErrNotFound)
	}
	if change.Notify != nil && *change.Notify {
		if err := a.Core.checkNotifyEdit(ctx, account, id); err != nil {
			return nil, err
		}
	}
	edit := linkEdit{Change: linksettings.Change{LinkChange: change}, now: a.Cluster.Now()}
	if change.Password != nil && *change.Password != "" {
		edit.PasswordHash, err = a.Core.Passwords.HashLinkPassword(ctx, *change.Password)
		if err != nil {
			return nil, err
		}
	}

	if err := a.Core.Cluster.CatchUp(ctx); err != nil {
		return nil, err
	}
	var edits []grantEdit
	err = a.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := ownGrant(tx, account, id)
		if err != nil {
			return err
		}
		if err := checkEditable(tx, &g); err != nil {
			return err
		}
		others, editOfOthers, err := othersToEdit(tx, &g, edit)
		if err != nil {
			return err
		}
		for _, other := range others {
			edits = append(edits, grantEdit{editOfOthers, other.ID, a.NewEvent(adminlog.LinkChanged)})
		}
		alsoChanged, err = recipientsOf(newDescriber(tx, edit.now), others)
		return err
	})
	if err != nil {
		return nil, err
	}

	// The named link comes last, so that repeating an interrupted request completes it.
	edits = append(edits, grantEdit{edit, id, a.NewEvent(adminlog.LinkChanged)})
	for batch := range slices.Chunk(edits, moveBatch) {
		err := a.Update(ctx, func(tx *replication.Tx) error {
			for _, e := range batch {
				if err := e.apply(tx, account); err != nil {
					return err
				}
			}
			return nil
		})
		if errors.Is(err, authz.ErrNotExtendable) {
			err = errhint.Add(err, "create a new link instead")
		}
		if err != nil {
			return nil, err
		}
	}
	return alsoChanged, nil
}

// A grantEdit is the edit of one link.
type grantEdit struct {
	linkEdit
	id    authz.GrantID
	event adminlog.Event
}

func (e grantEdit) apply(tx *replication.Tx, account authz.AccountID) error {
	g, err := ownGrant(tx, account, e.id)
	if err != nil {
		return err
	}
	if err := checkEditable(tx, &g); err != nil {
		return err
	}
	settings := e.Apply(g.LinkSettings)
	if settings == g.LinkSettings {
		return nil
	}
	if err := e.check(tx, &g, settings); err != nil {
		return err
	}
	adminlog.Record(tx, e.event.OfGrant(g).WithDetail("%s", linksettings.Describe(g.LinkSettings, settings)))
	return editWithForwards(tx, &g, settings)
}

// checkNotifyEdit fails if an edit would turn on a notification that cannot be sent.
func (l *Links) checkNotifyEdit(ctx context.Context, account authz.AccountID, id authz.GrantID) error {
	var g authz.Grant
	err := l.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) (err error) {
		g, err = ownGrant(tx, account, id)
		return err
	})
	if err != nil || g.Notify {
		return err
	}
	return l.checkCanNotify(ctx, account, g.Sender)
}

type linkEdit struct {
	linksettings.Change
	now time.Time
}

// check validates the new settings of a grant. A link that predates the sharing policy can always be restricted further.
func (e linkEdit) check(tx *replication.Tx, g *authz.Grant, s authz.LinkSettings) error {
	switch {
	case !e.Expires.IsZero() && !s.Expires.After(e.now):
		return errAlreadyExpired
	case !g.Ended(e.now).IsZero() && slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool { return lostSentVersion(tx, g, f) }):
		return errhint.Add(errkind.Invalidf("the link has expired, and the version that it shared has been deleted"), "create a new link")
	}
	kind := linksettings.Kind{HasFolder: linkstate.HasFolder(g), IsFileRequest: g.UploadOnly}
	if err := linksettings.Check(s, kind); err != nil {
		return err
	}
	if !linksettings.Widens(g.LinkSettings, s) {
		return nil
	}

	policy, err := PolicyFor(tx, g.Account)
	if err != nil {
		return err
	}
	if err := CheckSharingPolicyKnown(tx); err != nil {
		return err
	}
	if err := checkGrantPolicy(policy, g, s, e.now); err != nil {
		return err
	}
	return checkWithinSource(tx, g, s)
}

func checkGrantPolicy(p api.LinkPolicy, g *authz.Grant, s authz.LinkSettings, now time.Time) error {
	if err := checkExpiryPolicy(p, s.Expires, now); err != nil {
		return err
	}
	return checkProtectionPolicy(p, len(g.Recipients) > 0, s.Password != "")
}

// lostSentVersion reports whether a link would offer a version that no longer exists. Expired links do not protect theirs.
func lostSentVersion(tx *replication.Tx, g *authz.Grant, f authz.GrantFile) bool {
	root, err := cid.Cast(f.Root)
	if err != nil || !linkstate.OffersSent(g, f) {
		return false
	}
	_, _, err = filerecords.WithRoot(tx, f.File, root)
	return errors.Is(err, filerecords.ErrNoVersion)
}
