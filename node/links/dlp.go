package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file asks the scanner for data loss prevention (DLP) when files are shared, so that their sender learns of a block at
// once. No leak depends on that, because package linkaccess requires the verdict for every request.

// newLinkWait is how long the creation of a link waits for verdicts. After that, its sender learns of a block by email.
const newLinkWait = 10 * time.Second

const maxBlockedShown = 100

// checkNewLink fails if the link is for outsiders, and the scanner blocks one of its files or is unavailable. The files in
// a folder are checked when they are requested.
func (l *Links) checkNewLink(ctx context.Context, s *Sharing) error {
	t := s.Terms
	if t.Origin == IncomingMail || t.Origin == archivedMail {
		return nil
	}
	return l.checkShared(ctx, s.SentMessage, s.Files, func(tx authz.Reader) (bool, error) {
		isOutsider := func(a authz.Address) bool { return !linkstate.IsInsider(tx, s.SentMessage.From, a) }
		return !t.Verification || len(t.internal) == 0 && slices.ContainsFunc(t.To, isOutsider), nil
	})
}

// checkReplacement is checkNewLink for a file that is about to replace another, which the recipients would lose.
func (l *Links) checkReplacement(ctx context.Context, p *replacement) error {
	sent := authz.SentMessage{ID: p.grant.SentMessage, Account: p.grant.Account, From: p.grant.Sender}
	files := []File{{ExistingID: authz.FileID(p.With), Name: p.Name}}
	return l.checkShared(ctx, sent, files, func(tx authz.Reader) (isForOutsiders bool, err error) {
		for _, link := range p.links {
			g, err := authz.LoadGrant(tx, link.link)
			if err == nil {
				isForOutsiders, err = linkstate.AdmitsOutsiders(tx, &g)
			}
			if err != nil || isForOutsiders {
				return isForOutsiders, err
			}
		}
		return false, nil
	})
}

func (l *Links) checkShared(ctx context.Context, sent authz.SentMessage, files []File, isForOutsiders func(authz.Reader) (bool, error)) error {
	var versions []dlp.Version
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		settings, err := dlp.Settings(tx)
		if err != nil || !settings.IsOn() {
			return err
		}
		if mustPass, err := isForOutsiders(tx); err != nil || !mustPass {
			return err
		}
		for _, f := range files {
			if v, ok := l.versionToShare(tx, sent, f); ok {
				versions = append(versions, v)
			}
		}
		return nil
	})
	if err != nil || len(versions) == 0 {
		return err
	}

	wait, cancel := context.WithTimeout(ctx, newLinkWait)
	defer cancel()
	about := auditchain.Event{SentMessage: string(sent.ID), Message: auditchain.MessageDigest(sent.MessageID)}
	err = l.DLP.CheckForSender(wait, about, versions...)
	if errors.Is(err, linktypes.ErrBeingChecked) {
		return context.Cause(ctx)
	}
	return err
}

// versionToShare returns false for a folder, and for a file that the sender cannot read and must learn nothing about.
func (l *Links) versionToShare(tx authz.Reader, sent authz.SentMessage, f File) (dlp.Version, bool) {
	if f.ExistingID == "" {
		return dlp.Version{
			Account: sent.Account, Sender: sent.From, Name: f.Name, Root: f.Content.Root, Size: f.Content.Size,
			Key: func() ([32]byte, error) { return f.Content.RootKey(l.Cluster.Keys) },
		}, true
	}
	var root []byte
	if f.ExistingRoot.Defined() {
		root = f.ExistingRoot.Bytes()
	}
	a, err := l.attachment(tx, sent.Account, f.ExistingID, root)
	a.Name = cmp.Or(f.Name, a.Name)
	return a.versionFrom(sent.Account, sent.From), err == nil
}

func (a Attachment) versionFrom(account authz.AccountID, sender authz.Address) dlp.Version {
	return dlp.Version{
		Account: account, Sender: sender, Name: a.Name, File: a.ID, Root: a.content.root, Size: a.Size,
		Key: func() ([32]byte, error) { return a.content.key, nil },
	}
}

// blockedIn lists what a link would serve of one of its files or folders, had the scanner not blocked it.
func (d *describer) blockedIn(g *authz.Grant, name string, f linkstate.File) (blocked []api.BlockedFile, err error) {
	blocks, isLoaded := d.blocks[g.Account]
	if !isLoaded {
		blocks, err = dlp.Blocks(d.tx, g.Account)
		d.blocks[g.Account] = blocks
	}
	if len(blocks) == 0 || f.Revoked || f.Unavailable != "" {
		return nil, err
	}
	if isForOutsiders, err := linkstate.AdmitsOutsiders(d.tx, g); err != nil || !isForOutsiders {
		return nil, err
	}
	for _, b := range blocks {
		var names []string
		if f.Folder.ID != "" {
			names, err = f.NamesWithRoot(d.tx, b.Root)
		} else if b.Root.Equals(f.Default().Root) {
			names = []string{name}
		}
		for _, name := range names {
			blocked = append(blocked, api.BlockedFile{Name: name, Reason: b.Reason})
		}
		if err != nil || len(blocked) >= maxBlockedShown {
			break
		}
	}
	return blocked[:min(len(blocked), maxBlockedShown)], err
}

// NeedsDLP reports whether files that are attached to a message must pass the scanner. Without recipients, or after an
// error, it assumes that one is an outsider.
func (l *Links) NeedsDLP(from string, recipients []string) bool {
	return records.ViewOr(l.Cluster.Ledger, true, func(tx *replication.Tx) (bool, error) {
		settings, err := dlp.Settings(tx)
		if err != nil || !settings.IsOn() {
			return err != nil, nil
		}
		domains := l.InternalDomains()
		return len(recipients) == 0 || slices.ContainsFunc(recipients, func(text string) bool {
			a, err := authz.ParseAddress(text)
			return err != nil || !linkstate.IsInsider(tx, authz.Address(from), a) && !authz.IsColleague(tx, domains, a)
		}), nil
	})
}

// CheckAttachments fails unless stored files may be sent as attachments. Those cannot be revoked, so it waits for every
// verdict. about identifies the sender and the message.
func (l *Links) CheckAttachments(ctx context.Context, about auditchain.Event, from string, to []string, files []Attachment) error {
	if !l.NeedsDLP(from, to) {
		return nil
	}
	var versions []dlp.Version
	for _, f := range files {
		versions = append(versions, f.versionFrom(authz.AccountID(about.Account), authz.Address(from)))
	}
	err := l.DLP.CheckForSender(ctx, about, versions...)
	if errors.Is(err, linktypes.ErrBeingChecked) {
		return fmt.Errorf("%w: the scan has not finished", errkind.ErrNotChecked)
	}
	return err
}
