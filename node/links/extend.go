package links

import (
	"context"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/links/linksettings"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// Extend sets the expiry of one link of the acting user, and of no other link of its message. inTransaction gets the link
// before the change, and can abort it.
func (a Admin) Extend(
	ctx context.Context, id authz.GrantID, until time.Time, inTransaction func(*replication.Tx, *authz.Grant) error,
) error {
	edit := linkEdit{Change: linksettings.Change{LinkChange: api.LinkChange{Expires: until}}, now: a.Cluster.Now()}
	event := a.NewEvent(adminlog.LinkChanged)
	return a.Update(ctx, func(tx *replication.Tx) error {
		g, err := ownGrant(tx, a.By, id)
		if err != nil {
			return err
		}
		if linkstate.IsClosed(tx, id) {
			return errhint.Add(errkind.Errorf(errkind.Blocked, "the link is closed since a restore"), `"valise reopen" reopens it`)
		}
		settings := edit.Apply(g.LinkSettings)
		if err := checkEditable(tx, &g); err != nil {
			return err
		}
		if err := edit.check(tx, &g, settings); err != nil {
			return err
		}
		if err := inTransaction(tx, &g); err != nil {
			return err
		}
		adminlog.Record(tx, event.OfGrant(g).WithDetail("%s", linksettings.Describe(g.LinkSettings, settings)))
		return editWithForwards(tx, &g, settings)
	})
}
