package links

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file replaces a wrong attachment. That is a withdrawal which also adds the right file to the message's links.

// UsageFlushInterval is how long a node keeps the counts of views and downloads in memory.
const UsageFlushInterval = 2 * time.Second

// A linkedFile is one file of one link.
type linkedFile struct {
	link authz.GrantID
	file authz.FileID
}

type replacement struct {
	api.Replacement
	grant   authz.Grant // of the link that the request names
	wrong   authz.GrantFile
	right   authz.GrantFile
	isDone  bool                   // the request repeats one whose response was lost
	links   []linkedFile           // grant comes last, so that repeating an interrupted request completes it
	others  []linkedFile           // forwards and revoked links, which do not get the right file
	working map[authz.GrantID]bool // the forwards that had the wrong file until now
}

// ReplaceAttachment changes all links of the message that has the given link.
func (s UserService) ReplaceAttachment(
	ctx context.Context, caller authtypes.Caller, link string, r api.Replacement,
) (result api.ReplacementResult, err error) {
	a, c := s.adminFor(caller), s.Core.Cluster
	id, err := a.GrantNamed(link)
	if err != nil {
		return result, err
	}
	if err := c.CatchUp(ctx); err != nil {
		return result, records.WithHint(err)
	}
	plan := replacement{Replacement: r, working: map[authz.GrantID]bool{}}
	err = c.Ledger.View(func(tx *replication.Tx) error { return plan.findLinks(tx, caller.Account, id, c.LinkTime()) })
	if err != nil {
		return result, err
	}

	if !plan.isDone {
		if err := s.Core.checkReplacement(ctx, &plan); err != nil {
			return result, err
		}
		for batch := range slices.Chunk(plan.links, moveBatch) {
			plan.right, err = a.replaceIn(ctx, &plan, batch)
			if err != nil {
				return result, records.WithHint(err)
			}
		}
	}

	result = api.ReplacementResult{
		OldName: plan.wrong.Name, Name: plan.right.Name, File: string(plan.right.File), Links: len(plan.links),
		Uses: []api.LinkUse{}, Unconfirmed: c.Unapplied(ctx),
	}
	if !s.Core.Config.ShortIntervals { // a download of a moment ago has not been counted yet
		lifecycle.Sleep(ctx, UsageFlushInterval+time.Second)
	}
	err = c.Ledger.View(func(tx *replication.Tx) error { return plan.describe(tx, &result, c.LinkTime()) })
	return result, err
}

// findLinks finds the wrong file in the links of the message, and in their forwards.
func (p *replacement) findLinks(tx *replication.Tx, account authz.AccountID, id authz.GrantID, now time.Time) (err error) {
	p.grant, err = authz.LoadGrant(tx, id)
	if err != nil || p.grant.Account != account {
		return cmp.Or(err, fmt.Errorf("grant %s: %w", id, authz.ErrNotFound))
	}
	if !p.findDone(tx) {
		p.wrong, err = fileToReplace(tx, &p.grant, p.File)
		if err != nil {
			return err
		}
	}
	w := withdrawal{grant: p.grant, affected: map[authz.FileID][]authz.GrantID{}, includeRevoked: true}
	if err := w.addLinksOfMessage(tx, p.wrong); err != nil {
		return err
	}

	named := linkedFile{id, p.wrong.File}
	for file, ids := range w.affected {
		for _, id := range ids {
			g, err := authz.LoadGrant(tx, id)
			if err != nil {
				return err
			}
			switch link := (linkedFile{id, file}); {
			case linkstate.IsRevoked(&g):
				p.others = append(p.others, link)
			case link != named:
				p.links = append(p.links, link)
			}
			p.addForwards(tx, &g, file, now)
		}
	}
	p.links = append(p.links, named)
	return nil
}

// findDone reports whether the link already serves the requested content in place of the requested file. It compares
// content, because a client that repeats its request may have uploaded the file again.
func (p *replacement) findDone(tx *replication.Tx) bool {
	file, with, err := filerecords.Newest(tx, authz.FileID(p.With))
	if err != nil || drivetree.RightTo(tx, p.grant.Account, file.Resource()) == 0 || linkstate.IsRevoked(&p.grant) {
		return false
	}
	isNamed := func(f authz.GrantFile) bool { return p.File == string(f.File) || p.File == f.Name }
	for _, wrong := range slices.Backward(p.grant.Files) {
		right, isReplaced := p.grant.ReplacementOf(wrong.Root, wrong.Name)
		isServed := isReplaced && linkstate.IsRemoved(wrong) && !linkstate.IsRemoved(right)
		isRequested := bytes.Equal(right.Root, with.Root.Bytes()) && (p.Name == "" || right.Name == p.rightName(""))
		if isServed && isRequested && (p.File == "" || isNamed(wrong)) {
			p.wrong = wrong
			p.right = right
			p.isDone = true
			break
		}
	}
	return p.isDone
}

func (p *replacement) rightName(inDrive string) string {
	return authz.CleanName(cmp.Or(strings.TrimSpace(p.Name), inDrive))
}

func (p *replacement) addForwards(tx authz.Reader, g *authz.Grant, file authz.FileID, now time.Time) {
	for _, forward := range ForwardsOf(tx, g) {
		if _, seen := p.working[forward.ID]; seen {
			continue
		}
		p.others = append(p.others, linkedFile{forward.ID, file})
		p.working[forward.ID] = linkstate.Shares(&forward, file, now) || linkstate.RemovedWith(&forward, p.wrong)
		p.addForwards(tx, &forward, file, now)
	}
}

func fileToReplace(tx *replication.Tx, g *authz.Grant, idOrName string) (none authz.GrantFile, err error) {
	switch {
	case linkstate.IsRevoked(g):
		return none, errhint.Add(errkind.Invalidf("the link has been revoked"), "send the right file in a new message")
	case g.ForwardedBy != "":
		return none, errhint.Add(errkind.Invalidf("the link was passed on from another one"), "replace the file in that link")
	case g.Archived || IsIncoming(tx, g):
		return none, errkind.Invalidf("the attachments of incoming and slimmed mail cannot be replaced")
	}
	files, err := selectFiles(g, idOrName)
	switch {
	case err != nil:
		return none, err
	case slices.ContainsFunc(files, func(f authz.GrantFile) bool { return f.File != files[0].File }):
		return none, errhint.Add(errkind.Invalidf("the message has several files"), "name the wrong one with --file")
	case linkstate.IsFolder(files[0]):
		return none, errhint.Add(errkind.Invalidf("a folder cannot be replaced"), "withdraw it, and send a new message")
	}
	return files[0], nil
}

// replaceIn changes some links in one transaction.
func (a Admin) replaceIn(ctx context.Context, p *replacement, links []linkedFile) (right authz.GrantFile, err error) {
	now := a.Core.Cluster.Now()
	withdrawn := a.NewEvent(adminlog.LinkRevoked).OfGrant(p.grant).Of(p.grant.Account, p.wrong.File).WithDetail("replaced")
	withdrawn.Outcome = "one file"
	shared := a.NewEvent(adminlog.FileShared).OfGrant(p.grant).WithDetail("replacement")
	err = a.Update(ctx, func(tx *replication.Tx) (err error) {
		right, err = p.rightFile(tx, now)
		if err != nil {
			return err
		}
		adminlog.Record(tx, withdrawn)
		adminlog.Record(tx, shared.Of(p.grant.Account, right.File))
		for _, l := range links {
			if err := authz.ReplaceGrantFile(tx, l.link, l.file, right, now); err != nil {
				return err
			}
			if err := checkPermitted(tx, l.link, right); err != nil {
				return err
			}
		}
		return nil
	})
	return right, err
}

// rightFile checks that the replacement is still possible, and returns the entry to add. That starts like the link
// of a new message.
func (p *replacement) rightFile(tx *replication.Tx, now time.Time) (none authz.GrantFile, err error) {
	g, err := authz.LoadGrant(tx, p.grant.ID)
	if err != nil {
		return none, err
	}
	if _, err := fileToReplace(tx, &g, string(p.wrong.File)); err != nil {
		return none, err
	}
	sent, err := authz.LoadSentMessage(tx, g.SentMessage)
	if err != nil {
		return none, err
	}
	file, _, err := filerecords.Newest(tx, authz.FileID(p.With))
	if err != nil {
		return none, err
	}
	const fromDrive = true
	sharing := Sharing{SentMessage: sent, Mode: authz.Following}
	sharing.SentMessage.Account = g.Account
	entry, err := sharing.grantEntry(tx, file.ID, fromDrive)
	if err != nil {
		return none, err
	}
	right := entry.file
	right.Name = p.rightName(right.Name)

	for _, f := range append(linkstate.RemainingFiles(&g), p.wrong) {
		if bytes.Equal(f.Root, right.Root) {
			err := errkind.Invalidf("%q has the same content as %q in the message", right.Name, f.Name)
			return none, errhint.Add(api.WithCode(api.CodeSameContent, err), "choose another file")
		}
	}
	if !slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool { return f.File == right.File }) {
		return filerecords.NewLink(tx, right, sharing.SentMessage)
	}

	// A file is revoked by its ID, so a corrected version of the wrong file needs another one.
	if file.Account != g.Account {
		return none, errhint.Add(errkind.Invalidf("the message has an earlier version of this file from a shared folder"),
			"download the file, and upload it as the replacement")
	}
	right.File = splitFileID(file.ID, "replaces", string(p.wrong.File), entry.root.String(), g.ID.String())
	if _, _, err := filerecords.NewestIncludingTrash(tx, right.File); err != nil {
		if err := filerecords.ForkVersions(tx, file.ID, right.File, sent.ID, now, []cid.Cid{entry.root}); err != nil {
			return none, err
		}
	}
	return filerecords.NewLink(tx, right, sharing.SentMessage)
}

// describe adds the uses of the wrong file, and the forwards that have lost it.
func (p *replacement) describe(tx *replication.Tx, result *api.ReplacementResult, now time.Time) error {
	for _, l := range slices.Concat(p.links, p.others) {
		g, err := authz.LoadGrant(tx, l.link)
		if err != nil {
			return err
		}
		status, err := StatusOf(tx, &g, now)
		if err != nil {
			return err
		}
		if p.working[g.ID] {
			result.Reshared = append(result.Reshared,
				api.PassedOnLink{Link: status.Link, To: status.To, Ended: status.State == linkstate.Revoked})
		}
		i := slices.IndexFunc(status.Files, func(f api.LinkFile) bool { return f.File == string(l.file) })
		if i < 0 {
			continue
		}
		for _, use := range status.Files[i].Uses {
			if isPersonal := g.Given != [32]byte{}; isPersonal && len(status.To) == 1 {
				use.Visitor = cmp.Or(use.Visitor, status.To[0])
			}
			result.Uses = append(result.Uses, use)
		}
	}
	return nil
}
