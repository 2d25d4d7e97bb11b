package links

import (
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/internal/links/linksettings"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A forward never allows more than the link from which it was passed on. Each forward is edited like any other link, so the
// revocation journal and older releases need not know this rule.

// editWithForwards changes the settings of a link, and restricts its forwards accordingly.
func editWithForwards(tx *replication.Tx, g *authz.Grant, settings authz.LinkSettings) error {
	for _, forward := range ForwardsOf(tx, g) {
		next := forward.Settings()
		if next.Password == g.Password || settings.Password != g.Password && settings.Password != "" {
			next.Password = settings.Password
		}
		next = limitedTo(settings, next)
		if next == forward.Settings() || linkstate.IsRevoked(&forward) {
			continue
		}
		if err := editWithForwards(tx, &forward, next); err != nil {
			return err
		}
	}
	return authz.EditGrant(tx, g.ID, settings, g.NextRevision())
}

// limitedTo returns the settings of a forward without the read access that its source lacks.
func limitedTo(source, forward authz.LinkSettings) authz.LinkSettings {
	source.MaxUploadBytes = forward.MaxUploadBytes
	return linksettings.OnlyRestrictions(source, forward)
}

// checkWithinSource fails if g is a forward, and would allow more than its source with the given settings.
func checkWithinSource(tx *replication.Tx, g *authz.Grant, settings authz.LinkSettings) error {
	if g.ForwardedBy == "" {
		return nil
	}
	var id authz.GrantID
	err := tx.DryRun(func(unlimited *replication.Tx) error {
		for other, err := range authz.ListGrants(unlimited, g.Account) {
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
	if err != nil || limitedTo(source.Settings(), settings) == settings {
		return err
	}
	return errhint.Add(errkind.Invalidf("this link was passed on from link %s, and cannot allow more than that one", id),
		"change that link first, or create a new one")
}
