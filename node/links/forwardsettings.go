package links

import (
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A forward never allows more than the link from which it was passed on. Each forward is edited like any other link, so the
// revocation journal need not know this rule.

// editWithForwards changes the settings of a link, and restricts its forwards accordingly.
func editWithForwards(tx *replication.Tx, g *authz.Grant, settings authz.LinkSettings) error {
	if err := restrictForwards(tx, g, settings); err != nil {
		return err
	}
	return authz.EditGrant(tx, g.ID, settings, g.NextRevision())
}

func restrictForwards(tx *replication.Tx, g *authz.Grant, settings authz.LinkSettings) error {
	for _, forward := range ForwardsOf(tx, g) {
		next := forward.LinkSettings
		if next.Password == g.Password || settings.Password != g.Password && settings.Password != "" {
			next.Password = settings.Password
		}
		next = limitedTo(settings, next, &forward)
		if next == forward.LinkSettings || linkstate.IsRevoked(&forward) {
			continue
		}
		if err := editWithForwards(tx, &forward, next); err != nil {
			return err
		}
	}
	return nil
}

// limitedTo returns the settings of the forward g without the read access that its source lacks.
func limitedTo(source, forward authz.LinkSettings, g *authz.Grant) authz.LinkSettings {
	if source.Password == authz.LockedPassword { // a restore decides for each link whether to lock it
		source.Password = ""
	}
	if g.Renewal {
		source.Expires = forward.Expires
	}
	source.MaxUploadBytes = forward.MaxUploadBytes
	return linksettings.OnlyRestrictions(source, forward)
}

// checkWithinSource fails if g is a forward, and would allow more than its source with the given settings.
func checkWithinSource(tx *replication.Tx, g *authz.Grant, settings authz.LinkSettings) error {
	if g.ForwardedBy == "" {
		return nil
	}
	var id authz.GrantID
	err := tx.WithoutConflictDetection(func() error { // a forward never gets another source, and the source is read again below
		for other, err := range authz.ListGrants(tx, g.Account) {
			if err != nil || slices.Contains(other.Forwards, g.ID) {
				id = other.ID
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if id == (authz.GrantID{}) {
		return errhint.Add(errkind.Invalidf("this link was passed on from one that no longer exists"), "create a new link")
	}
	source, err := authz.LoadGrant(tx, id)
	if err != nil || limitedTo(source.LinkSettings, settings, g) == settings {
		return err
	}
	return errhint.Add(errkind.Invalidf("this link was passed on from link %s, and cannot allow more than that one", id),
		"change that link first, or create a new one")
}

// ForwardsJob restricts the forwards of links that were restricted without them, by a restore or in old data.
func (l *Links) ForwardsJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "passed-on links", Every: l.Blobs.Config.UrgentCollectInterval(), LeaderOnly: true,
		Failure: "cannot restrict passed-on links; retrying",
		Run: func(ctx context.Context) error {
			return l.Cluster.Migrate(ctx, "forwards", l.restrictAllForwards)
		},
	}
}

func (l *Links) restrictAllForwards(ctx context.Context) error {
	for sources, err := range paging.Pages(ctx, l.Cluster.Ledger.View, authz.GrantPrefix(), sourcesFrom) {
		if err != nil {
			return err
		}
		for _, id := range sources {
			err := l.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
				g, err := authz.LoadGrant(tx, id)
				if err != nil {
					return err
				}
				return restrictForwards(tx, &g, g.LinkSettings)
			})
			if err != nil && !errors.Is(err, authz.ErrNotFound) {
				return err
			}
		}
		lifecycle.Progress(ctx)
	}
	return nil
}

// sourcesFrom reads a page of grants, and returns those that have forwards.
func sourcesFrom(tx *replication.Tx, from []byte) (sources []authz.GrantID, next []byte, _ error) {
	remaining := 1000
	for key, value := range tx.Scan(from, replication.PrefixEnd(authz.GrantPrefix())) {
		if remaining == 0 {
			return sources, slices.Clone(key), nil
		}
		remaining--
		if g, err := authz.DecodeGrant(value); err == nil && len(g.Forwards) > 0 {
			sources = append(sources, g.ID)
		}
	}
	return sources, nil, nil
}
