package compare

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// restrictLinks repeats revocations, withdrawals, removals of recipients, stricter settings and used downloads.
func (c *comparison) restrictLinks(ctx context.Context) error {
	var changed []authz.Grant
	isListed := map[authz.GrantID]bool{}
	for _, prefix := range [][]byte{authz.GrantPrefix(), authz.DownloadCounterPrefix(), authz.UploadCounterPrefix()} {
		for key := range c.later.Changed(prefix) {
			var id authz.GrantID
			copy(id[:], key[len(prefix):])
			g, err := authz.LoadGrant(c.before, id)
			if err := ignore(err, authz.ErrNotFound); err != nil {
				return err
			}
			if err == nil && !linkstate.IsRevoked(&g) && !isListed[id] {
				isListed[id] = true
				changed = append(changed, g)
			}
		}
	}
	if err := applyEach(ctx, c, changed, c.restrictLink); err != nil {
		return err
	}

	return c.ledger.View(func(tx *replication.Tx) error {
		for _, before := range changed {
			g, err := authz.LoadGrant(tx, before.ID)
			if err != nil {
				return err
			}
			c.noteRestricted(&before, &g)
		}
		return nil
	})
}

func (c *comparison) noteRestricted(before, g *authz.Grant) {
	link := api.RevokedLink{Link: g.ID.String(), Sender: string(g.Sender)}
	isWithdrawn := false
	for i, f := range before.Files {
		if !linkstate.IsRemoved(f) && !linkstate.Includes(g, f.File) {
			link.Files = append(link.Files, f.Name)
		}
		isWithdrawn = isWithdrawn || !g.Files[i].Withdrawn.Equal(before.Files[i].Withdrawn)
	}
	switch {
	case g.Archived: // offboarding revokes a link for each slimmed message, which was sent to nobody
	case len(link.Files) > 0:
		c.result.Revoked = append(c.result.Revoked, link)
	case isWithdrawn || g.Revision != before.Revision || len(g.Recipients) < len(before.Recipients):
		for _, f := range linkstate.RemainingFiles(g) {
			link.Files = append(link.Files, f.Name)
		}
		c.result.Restricted = append(c.result.Restricted, link)
	}
}

// laterFile returns the file of a grant in the later state that has the same URL as f. Its ID differs if the link was moved.
func laterFile(later *authz.Grant, f authz.GrantFile) (match authz.GrantFile, exists bool) {
	for _, other := range later.Files {
		if other.Name == f.Name && bytes.Equal(other.Root, f.Root) && (!exists || linkstate.IsRemoved(match)) {
			match, exists = other, true
		}
	}
	return match, exists
}

func (c *comparison) restrictLink(tx *replication.Tx, g authz.Grant) error {
	later, err := authz.LoadGrant(c.later, g.ID)
	exists := err == nil
	if err := ignore(err, authz.ErrNotFound); err != nil {
		return err
	}
	// Deleting the last of its files revokes a link.
	if linkstate.IsRevoked(&later) && (!c.isAfterAttack() || later.RevokedWhy != authz.RevokedByDeletion) {
		return authz.RevokeGrant(tx, g.ID, later.RevokedAt, later.RevokedWhy)
	}

	for _, f := range linkstate.RemainingFiles(&g) {
		if err := c.restrictFile(tx, &g, f, &later); err != nil {
			return err
		}
	}
	if !exists {
		return nil
	}
	authz.RaiseUploadUsage(tx, g.ID, authz.LoadUploadUsage(c.later, g.ID))

	if err := c.restrictRecipients(tx, &g, &later); err != nil {
		return err
	}
	settings := linksettings.OnlyRestrictions(g.LinkSettings, linksettings.WithAccessOf(g.LinkSettings, later.LinkSettings))
	if settings == g.LinkSettings {
		return nil
	}
	if g.Password != "" && settings.Password != g.Password && settings.Password != authz.LockedPassword {
		// Those who know the new password could not open the link before.
		if err := c.close(tx, closure.Closure{Subject: closure.Link, ID: g.ID.String(), Reason: closure.OtherTerms}); err != nil {
			return err
		}
	}
	return authz.EditGrant(tx, g.ID, settings, max(g.NextRevision(), later.Revision))
}

// restrictRecipients removes those that a link has lost. Only the link of a draft can change in other ways.
func (c *comparison) restrictRecipients(tx *replication.Tx, g, later *authz.Grant) error {
	switch {
	case len(later.Recipients) == 0:
		return nil
	case len(g.Internal) > 0 && len(later.Internal) == 0 && c.isAfterAttack(): // the later recipients may be outsiders
		return authz.RevokeGrant(tx, g.ID, c.Now, cause)
	case len(g.Recipients) == 0, len(g.Internal) > 0 && len(later.Internal) == 0:
		sent, err := authz.LoadSentMessage(tx, g.SentMessage)
		if err != nil {
			return err
		}
		return authz.SetRecipients(tx, g.ID, later.Recipients, later.Internal, sent.To)
	}
	isKept := func(recipient [32]byte) bool { return slices.Contains(later.Recipients, recipient) }
	return authz.KeepRecipients(tx, g.ID, isKept, c.Now, cause)
}

func (c *comparison) restrictFile(tx *replication.Tx, g *authz.Grant, f authz.GrantFile, later *authz.Grant) error {
	latest, exists := laterFile(later, f)
	_, hadWorked := authz.TermsAtDeletion(c.later, g.ID, f.File)
	switch {
	case !exists && (c.later.IsOtherBranch || c.isAfterAttack() && hadWorked): // closeLinks decides
		return nil
	case !exists || linkstate.IsRemoved(latest):
		return authz.RevokeGrantFile(tx, g.ID, f.File, cmp.Or(latest.RevokedAt, c.Now), cause)
	}

	if used := int64(authz.DownloadsUsed(c.later, g.ID, latest.File)) - int64(authz.DownloadsUsed(tx, g.ID, f.File)); used > 0 {
		authz.AddDownloads(tx, g.ID, f.File, used)
	}
	if linkstate.IsSentWithdrawn(latest) && !linkstate.IsSentWithdrawn(f) {
		_, newest, err := filerecords.NewestIncludingTrash(tx, f.File)
		if err := errors.Join(ignore(err, filerecords.ErrNoFile), authz.WithdrawSent(tx, g.ID, f.File, latest.Withdrawn)); err != nil {
			return err
		}
		if bytes.Equal(newest.Root.Bytes(), f.Root) { // its replacement is lost, so it would be served as the newest version
			return authz.RevokeGrantFile(tx, g.ID, f.File, c.Now, cause)
		}
	}
	return c.repeatPin(tx, g, f, later, latest)
}

// repeatPin pins a live link that is pinned in the later state. closeLinks then compares the versions.
func (c *comparison) repeatPin(tx *replication.Tx, g *authz.Grant, f authz.GrantFile, later *authz.Grant, latest authz.GrantFile) error {
	latest, err := filerecords.Decided(c.later, later, latest)
	isUndone := latest.Moves > 0 && c.isAfterAttack()
	if err != nil || !linkstate.IsPinned(latest) || linkstate.IsPinned(f) || isUndone {
		return ignore(err, filerecords.ErrNoFile)
	}
	if !linkstate.HasSnapshot(latest) {
		if err := authz.PinGrantFile(tx, g.ID, f.File, c.Now, cause); err != nil {
			return err
		}
	}
	return authz.ChangeGrantFile(tx, g.ID, f.File, func(g *authz.Grant, f *authz.GrantFile) (err error) {
		*f, err = filerecords.Decided(tx, g, *f)
		f.Cause = latest.Cause
		if err == nil && !linkstate.IsPinned(*f) {
			err = filerecords.PinToNewest(tx, g, f)
		}
		return ignore(err, filerecords.ErrNoFile)
	})
}

// pinLinks keeps links from serving the older version that is about to replace a file's deleted newest one. It may never have been
// meant for their recipients. A link to a folder around the file is revoked.
func (c *comparison) pinLinks(ctx context.Context, file filerecords.File, older cid.Cid) error {
	_, newest, err := filerecords.NewestIncludingTrash(c.before, file.ID)
	if err != nil {
		return err
	}
	for _, r := range append(file.Resource().Ancestors(c.before), file.Resource()) {
		for g, err := range authz.GrantsOfFile(c.before, r.ID) {
			if err == nil && !g.UploadOnly && c.follows(&g, r.ID, newest.Root, older) {
				err = c.ledger.Update(ctx, func(tx *replication.Tx) error {
					return ignore(authz.PinGrantFile(tx, g.ID, r.ID, c.Now, cause), authz.ErrNotFound)
				})
				link := api.RevokedLink{Link: g.ID.String(), Sender: string(g.Sender), Files: []string{file.Name}}
				c.result.Restricted = append(c.result.Restricted, link)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// follows reports whether a link to a file or folder serves the newest content and its changes, but was not sent with the older one.
func (c *comparison) follows(g *authz.Grant, id authz.FileID, newest, older cid.Cid) bool {
	return slices.ContainsFunc(linkstate.RemainingFiles(g), func(granted authz.GrantFile) bool {
		f, err := linkstate.FileOf(c.before, g, granted)
		if granted.File != id || linkstate.IsRevoked(g) || linkstate.IsPinned(granted) || f.Folder.Folder && !f.Live || f.Sent.Root == older {
			return false
		}
		for v, versionErr := range f.Contents(c.before) {
			if cmp.Or(err, versionErr) != nil || v.Root == newest {
				return true
			}
		}
		return false
	})
}
