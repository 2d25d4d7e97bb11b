package links

import (
	"context"
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/replication"
)

// UnlockLink sets or removes the password of a link that a restore has locked, under the same rules as for its owner.
func (a OrgAdmin) UnlockLink(ctx context.Context, r api.UnlockRequest) error {
	id, err := a.GrantNamed(r.Link)
	if err != nil {
		return err
	}
	var hash string
	if r.Password != "" {
		hash, err = a.Core.Passwords.HashLinkPassword(ctx, r.Password)
		if err != nil {
			return err
		}
	}

	edit := linkEdit{now: a.Cluster.Now()}
	event := a.NewEvent(adminlog.LinkChanged)
	return records.WithHint(a.Update(ctx, func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, id)
		if err != nil {
			return fmt.Errorf("unlock link: %w", err)
		}
		if g.Password != authz.LockedPassword {
			return errhint.Add(errkind.Invalidf("link %s is not locked", id), `its owner can change it with "valise edit-link"`)
		}
		settings := g.LinkSettings
		settings.Password = hash
		if err := checkEditable(tx, &g); err != nil {
			return fmt.Errorf("unlock the link for %s: %w", g.Sender, err)
		}
		if err := edit.check(tx, &g, settings); err != nil {
			return fmt.Errorf("unlock the link for %s: %w", g.Sender, err)
		}
		adminlog.Record(tx, event.OfGrant(g).WithDetail("unlocked, %s", linksettings.Describe(g.LinkSettings, settings)))
		return editWithForwards(tx, &g, settings)
	}))
}
