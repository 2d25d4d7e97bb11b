package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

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
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file lets the links of a message serve another version.

// ShareForMessage creates links that count as one message.
func (s UserService) ShareForMessage(
	ctx context.Context, caller authtypes.Caller, r api.ShareRequest,
) (api.ShareResponse, error) {
	const forMessage = true
	return s.adminFor(caller).share(ctx, r, forMessage)
}

// isUnmailed is the directRule that separates a message from all others, even if they were sent from the drive.
func isUnmailed(f filerecords.File, g *authz.Grant, sent authz.SentMessage) bool {
	return !sent.IsForPeople() && isDirect(f, g, sent)
}

// FileToReplace is like FileToChange. A link that would not serve an ordinary edit selects only its own message.
func (l *Links) FileToReplace(ctx context.Context, account authz.AccountID, text string, everywhere bool) (ChangeTarget, error) {
	id, link, err := l.FileAndLink(ctx, text)
	if err != nil || link == (authz.GrantID{}) {
		return ChangeTarget{File: id}, err
	}
	keeps, err := records.Read(l.Cluster.Ledger, func(tx *replication.Tx) (bool, error) {
		return keepsVersion(tx, account, link, id)
	})
	if err != nil {
		return ChangeTarget{File: id}, err
	}

	rule := isDirect
	if keeps {
		rule = isUnmailed
	}
	target, err := l.findTarget(ctx, account, text, everywhere, rule)
	target.ForMessages = keeps
	return target, err
}

// keepsVersion reports whether Valise has pinned one of the account's links.
func keepsVersion(tx authz.Reader, account authz.AccountID, link authz.GrantID, id authz.FileID) (bool, error) {
	g, granted, err := ownLinkTo(tx, account, link, id)
	if err != nil {
		return false, err
	}
	state, err := linkstate.FileOf(tx, &g, granted)
	return state.Cause != "", err
}

func ownLinkTo(tx authz.Reader, account authz.AccountID, link authz.GrantID, id authz.FileID) (authz.Grant, authz.GrantFile, error) {
	g, err := authz.LoadGrant(tx, link)
	i := slices.IndexFunc(g.Files, func(f authz.GrantFile) bool { return f.File == id })
	if err != nil || i < 0 || g.Account != account {
		return g, authz.GrantFile{}, cmp.Or(err, fmt.Errorf("file %s: %w", id, filerecords.ErrNoFile))
	}
	return g, g.Files[i], nil
}

// UpdateMessage gives the recipients of a link's message the chosen version of a file. For a folder, it confirms a link that a move
// has closed, or else includes the restored files that the link lacks.
func (s UserService) UpdateMessage(
	ctx context.Context, caller authtypes.Caller, file, link string, choice filerecords.Choice, c *api.Condition,
) (done api.PutDone, err error) {
	if choice.Live && choice.Pinned {
		return done, errkind.Invalidf("a link cannot both follow changes and keep a version")
	}
	l, id := s.Core, authz.FileID(file)
	grant, err := authz.ParseGrantID(link)
	if err != nil {
		return done, fmt.Errorf("link %q: %w", link, authz.ErrNotFound)
	}
	if err := l.Cluster.CatchUp(ctx); err != nil {
		return done, err
	}
	var grants []authz.Grant
	var newest, chosen filerecords.Version
	err = l.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		_, newest, _ = filerecords.Newest(tx, id) // a folder has no version
		grants, done.Others, err = linksToUpdate(tx, caller.Account, grant, id)
		if chosen = newest; err == nil && choice.Version > 0 {
			chosen, err = filerecords.VisibleVersion(tx, caller.Account, id, choice.Version)
		}
		return err
	})
	if err != nil {
		return done, err
	}
	done.File = file
	if newest.Number == 0 && choice.Pinned {
		return done, linksettings.ErrFolder
	}
	var newestCID string
	if newest.Number > 0 {
		newestCID = newest.Root.String()
		done.CID, done.Size, done.Version = chosen.Root.String(), chosen.Size, chosen.Number
	}
	if c != nil && !c.Allows(newestCID) {
		return done, fmt.Errorf("%w: its newest version is %s", api.ErrChanged, newestCID)
	}
	if newest.Number == 0 && !slices.ContainsFunc(grants, func(g authz.Grant) bool { return linkstate.AwaitsConfirmation(&g, id) }) {
		return done, s.includeRestored(ctx, caller, id, grants)
	}

	event := s.adminFor(caller).NewEvent(adminlog.LinkChanged).WithDetail("updated to version %d", chosen.Number)
	if choice.Live || newest.Number == 0 {
		event = event.WithDetail("live")
	}
	now := l.Cluster.Now()
	return done, cmp.Or(l.Cluster.Ledger.UpdateEach(ctx, len(grants), func(tx *replication.Tx, i int) error {
		g, granted, err := updatableLink(tx, caller, grants[i].ID, id)
		if err != nil {
			return err
		}
		adminlog.Record(tx, event.WithNewKey().OfGrant(g).Of(g.Account, id))
		if linkstate.IsFolder(granted) {
			return authz.ChangeGrantFile(tx, g.ID, id, func(_ *authz.Grant, f *authz.GrantFile) error {
				f.Cause = ""
				return nil
			})
		}
		if _, current, err := filerecords.Newest(tx, id); err != nil || !current.Root.Equals(newest.Root) {
			return cmp.Or(err, api.ErrChanged)
		}
		return filerecords.UpdateLink(tx, g.ID, id, choice, now)
	})...)
}

// updatableLink is ownLinkTo for a file or folder that the caller may still share.
func updatableLink(tx *replication.Tx, caller authtypes.Caller, link authz.GrantID, id authz.FileID) (authz.Grant, authz.GrantFile, error) {
	if err := caller.Check(tx); err != nil {
		return authz.Grant{}, authz.GrantFile{}, err
	}
	g, granted, err := ownLinkTo(tx, caller.Account, link, id)
	if err != nil || MayShare(tx, g.Account, granted) {
		return g, granted, err
	}
	if e, err := drivetree.FindAny(tx, id); err == nil && drivetree.LimitOf(tx, g.Account, e.Resource()).Check() != nil {
		return g, granted, drivetree.ErrWithheld
	}
	return g, granted, errhint.As(errors.New("you may no longer share this file or folder"), api.ErrForbidden)
}

// linksToUpdate returns the links to a file of the message that has a link, and counts the file's other messages and shares.
func linksToUpdate(tx authz.Reader, account authz.AccountID, link authz.GrantID, id authz.FileID) (same []authz.Grant, others int, _ error) {
	named, _, err := ownLinkTo(tx, account, link, id)
	if err != nil {
		return nil, 0, err
	}
	if !linkstate.Includes(&named, id) || named.Archived || named.ForwardedBy != "" {
		return nil, 0, errhint.Add(errkind.Invalidf("the link is revoked, was passed on, or is in a slimmed message"), "send the file again")
	}
	message, err := authz.LoadSentMessage(tx, named.SentMessage)
	if err != nil {
		return nil, 0, err
	}
	origins := map[string]bool{}
	for g, err := range authz.GrantsOfFile(tx, id) {
		if err != nil {
			return nil, 0, err
		}
		switch sent, err := authz.LoadSentMessage(tx, g.SentMessage); {
		case err != nil:
			return nil, 0, err
		case g.ForwardedBy != "":
		case !sent.SameMessage(message):
			origins[sent.Origin()] = true
		case linkstate.Includes(&g, id):
			same = append(same, g)
		}
	}
	return same, len(origins), nil
}

// UpdatePinned gives the newest version of an account's own file to its links that Valise has pinned. Repeating an interrupted
// call completes it.
func (l *Links) UpdatePinned(ctx context.Context, account authz.AccountID, id authz.FileID, newest cid.Cid) error {
	links, err := records.Read(l.Cluster.Ledger, func(tx *replication.Tx) (links []authz.GrantID, _ error) {
		for g, err := range authz.GrantsOfFile(tx, id) {
			if err != nil {
				return nil, err
			}
			if keeps, _ := keepsVersion(tx, account, g.ID, id); keeps && linkstate.Includes(&g, id) { // others' links fail
				links = append(links, g.ID)
			}
		}
		return links, nil
	})
	if err != nil {
		return err
	}
	return cmp.Or(l.Cluster.Ledger.UpdateEach(ctx, len(links), func(tx *replication.Tx, i int) error {
		if _, current, err := filerecords.NewestIncludingTrash(tx, id); err != nil || !current.Root.Equals(newest) {
			return cmp.Or(err, api.ErrChanged)
		}
		return filerecords.UpdateLink(tx, links[i], id, filerecords.Choice{}, l.Cluster.Now())
	})...)
}

// DecideOldLinks records what the links of release 0.5.0 serve. It is a pass for cluster.Migrate.
func (l *Links) DecideOldLinks(ctx context.Context) error {
	const batchSize = 1000
	for from := authz.GrantPrefix(); from != nil; {
		var undecided []linkedFile
		err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
			for key, data := range tx.Scan(from, replication.PrefixEnd(authz.GrantPrefix())) {
				if len(undecided) >= batchSize {
					from = slices.Clone(key)
					return nil
				}
				g, _ := authz.DecodeGrant(data) // an unreadable grant serves nothing
				for _, f := range g.Files {
					if filerecords.IsUndecided(f) && !linkstate.IsRevoked(&g) {
						undecided = append(undecided, linkedFile{g.ID, f.File})
					}
				}
			}
			from = nil
			return nil
		})
		if err != nil {
			return err
		}
		lifecycle.Progress(ctx)
		errs := l.Cluster.Ledger.UpdateEach(ctx, len(undecided), func(tx *replication.Tx, i int) error {
			return filerecords.RecordDecisions(tx, undecided[i].link, undecided[i].file)
		})
		errs = slices.DeleteFunc(errs, func(err error) bool {
			return errors.Is(err, authz.ErrNotFound) || errors.Is(err, filerecords.ErrNoFile)
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
