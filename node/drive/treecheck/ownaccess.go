package treecheck

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// An orphan goes to Recovered because its folder was deleted, which ends the links and shares of everything inside. They must not
// start working again, so they are ended first.

const (
	revocationBatch  = 100
	revocationReason = "its folder was deleted"
)

// hasOwnAccess reports whether an entry has links or members. Those of a folder that a user is only a member of do not count.
func hasOwnAccess(tx authz.Reader, e drivetree.Entry) (bool, error) {
	if nested, _ := drivetree.Nested(tx, e.Shared); e.Shared != "" && nested.Entry != e.ID {
		return false, nil
	}
	for _, err := range authz.GrantsOfFile(tx, e.Resource().ID) {
		return true, err
	}
	members, err := drivetree.FileGrantees(tx, e.ID)
	return len(members) > 0, err
}

func (c *Checker) endOwnAccess(ctx context.Context, ids []authz.FileID) error {
	for _, id := range ids {
		if err := c.revokeLinks(ctx, id); err != nil {
			return err
		}
		err := paging.UpdateUntilDone(ctx, c.Cluster.Ledger.Update, func(tx *replication.Tx) (more bool, err error) {
			members, err := drivetree.FileGrantees(tx, id)
			if err != nil || len(members) == 0 {
				return false, err
			}
			members[0].Right = 0
			return len(members) > 1, drivetree.SetFileGrantee(tx, id, members[0])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Checker) revokeLinks(ctx context.Context, id authz.FileID) error {
	for from := []byte(nil); ; {
		now := c.Cluster.Now()
		event := adminlog.NewEvent(c.Cluster.Identity.ID, now, adminlog.LinkRevoked).WithDetail(revocationReason)
		var next []byte
		err := c.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) (err error) {
			var revoked []authz.GrantID
			revoked, next, err = authz.RevokeFile(tx, id, from, revocationBatch, now, revocationReason)
			if err != nil {
				return err
			}
			for _, link := range revoked {
				g, err := authz.LoadGrant(tx, link)
				if err != nil {
					return err
				}
				adminlog.Record(tx, event.WithNewKey().OfGrant(g).Of(g.Account, id))
			}
			return nil
		})
		if err != nil || next == nil {
			return err
		}
		from = next
	}
}
