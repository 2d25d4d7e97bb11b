package folders

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file restores a user's deletions for the help desk, which cannot see the files. A file may have been deleted to keep it from
// someone, so its own links are closed first, and no link to a folder around it gets it without having offered it.

// An undeletion is the plan of one request.
type undeletion struct {
	user    authz.AccountID
	entries []drivetree.Entry // each after the folder that it returns to
	left    int
}

// Undelete restores what a user has moved to any trash in a period. Repeating it after an error completes it.
func (a Admin) Undelete(ctx context.Context, r api.UndeleteRequest) (result api.Undeleted, err error) {
	r.Until = cmp.Or(r.Until, a.Cluster.Now())
	if r.Since.IsZero() || r.Since.After(r.Until) {
		return result, errfield.Add(errkind.Invalidf("the period needs a start that is before its end"), "since")
	}
	user, err := a.Account(ctx, r.Account)
	if err != nil {
		return result, records.WithHint(err)
	}
	if err := a.Cluster.RequireFormat(replication.Format070, "restore a user's deletions"); err != nil { // others serve them through any link
		return result, err
	}
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return result, records.WithHint(err)
	}
	plan, err := records.Read(a.Cluster.Ledger, func(tx *replication.Tx) (*undeletion, error) { return a.planUndeletion(tx, user, r) })
	if err != nil {
		return result, err
	}
	result = api.Undeleted{Restored: len(plan.entries), Left: plan.left}
	if r.DryRun || len(plan.entries) == 0 {
		return result, nil
	}

	result.ClosedLinks, err = a.closeLinks(ctx, plan)
	if err != nil {
		return result, records.WithHint(err)
	}
	overtaken, err := a.restoreDeleted(ctx, plan)
	result.Restored -= overtaken
	result.Left += overtaken
	return result, records.WithHint(err)
}

func (a Admin) planUndeletion(tx *replication.Tx, user authz.AccountID, r api.UndeleteRequest) (*undeletion, error) {
	drives := []authz.AccountID{user}
	for folder, err := range drivetree.SharedFolders(tx) {
		if err != nil {
			return nil, err
		}
		drives = append(drives, folder.Drive)
	}

	plan := &undeletion{user: user}
	waiting := map[authz.FileID][]drivetree.Entry{} // by the entry in a trash that holds their folder, or ""
	for _, drive := range drives {
		for e, err := range drivetree.List(tx, drive, drivetree.Trash, "") {
			if err != nil {
				return nil, err
			}
			if e.Deleted.Before(r.Since) {
				break
			}
			isUsers := drivetree.CurrentAccount(tx, cmp.Or(e.DeletedBy, drive)) == user
			teams, err := drivetree.DeletedFor(tx, e.ID)
			if err != nil {
				return nil, err
			}
			if !isUsers || e.Deleted.After(r.Until) || slices.Equal(teams, drivetree.Nobody()) {
				continue
			}
			plan.left++
			gains, err := a.wouldGainAccess(tx, e, teams)
			if err != nil {
				return nil, err
			}
			if err := a.CheckNotMoving(drive); err != nil {
				return nil, err
			}
			if holder := drivetree.TrashedAncestor(tx, destinationOf(tx, e).ID); !gains {
				waiting[holder] = append(waiting[holder], e)
			}
		}
	}

	plan.entries = waiting[""]
	for i := 0; i < len(plan.entries); i++ {
		plan.entries = append(plan.entries, waiting[plan.entries[i].ID]...)
	}
	plan.left -= len(plan.entries)
	return plan, nil
}

// destinationOf returns the folder that an entry was deleted from, or the root of its drive if that no longer has the folder.
func destinationOf(tx authz.Reader, e drivetree.Entry) drivetree.Entry {
	if folder, err := drivetree.Find(tx, e.Drive, e.DeletedFrom); err == nil {
		return folder
	}
	if _, err := drivetree.LoadShared(tx, e.Drive); err == nil {
		return driveview.SharedRoot(e.Drive)
	}
	top, _ := drivetree.Find(tx, e.Drive, drivetree.Top)
	return top
}

// wouldGainAccess reports whether an entry is not the history of all who can open its drive, or whether the requester is a member
// of a file in it, and cannot read that in the trash.
func (a Admin) wouldGainAccess(tx authz.Reader, top drivetree.Entry, teams drivetree.Teams) (bool, error) {
	if isSeenByAll, err := teams.Cover(tx, top.Drive, top.Deleted); err != nil || !isSeenByAll {
		return true, err
	}
	for e, err := range drivetree.Subtree(tx, top) {
		if err != nil || a.By == "" {
			return false, err
		}
		grantees, err := drivetree.FileGrantees(tx, e.ID)
		isMember := slices.ContainsFunc(grantees, func(g drivetree.Grantee) bool { return g.Includes(tx, a.By) })
		if err != nil || isMember && drivetree.RightOf(tx, a.By, e.Drive) == driveview.NoRight {
			return true, err
		}
	}
	return false, nil
}

// linksToClose returns the closures of the links to the entries, and to anything in them.
func (a Admin) linksToClose(tx *replication.Tx, plan *undeletion) (map[authz.GrantID]*closure.Closure, error) {
	now, closures := a.Cluster.Now(), map[authz.GrantID]*closure.Closure{}
	for _, top := range plan.entries {
		for e, err := range drivetree.Subtree(tx, top) {
			if err != nil {
				return nil, err
			}
			for g, err := range authz.GrantsOfFile(tx, e.ID) {
				if err != nil {
					return nil, err
				}
				if linkstate.Shares(&g, e.ID, now) {
					closures[g.ID] = &closure.Closure{Subject: closure.Link, ID: g.ID.String(), Reason: closure.Undeleted, Since: now}
				}
			}
		}
	}
	return closures, nil
}

// closeLinks also notifies the links' owners. A link that is closed already keeps its reason.
func (a Admin) closeLinks(ctx context.Context, plan *undeletion) (count int, err error) {
	closures, err := records.Read(a.Cluster.Ledger, func(tx *replication.Tx) (map[authz.GrantID]*closure.Closure, error) {
		return a.linksToClose(tx, plan)
	})
	if err != nil {
		return 0, err
	}
	ids := slices.Collect(maps.Keys(closures))
	event := a.NewEvent(adminlog.LinkChanged).WithDetail("closed, because deleted files were restored")
	return len(ids), cmp.Or(a.Cluster.Ledger.UpdateEach(ctx, len(ids), func(tx *replication.Tx, i int) error {
		g, err := authz.LoadGrant(tx, ids[i])
		if errors.Is(err, authz.ErrNotFound) || linkstate.IsClosed(tx, ids[i]) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := a.Session.Check(tx); err != nil {
			return err
		}
		adminlog.Record(tx, event.WithNewKey().OfGrant(g))
		return errors.Join(closure.Put(tx, *closures[ids[i]]), a.notifyOfUndeletion(tx, plan, drivetree.Successor(tx, g.Account)))
	})...)
}

// restoreDeleted leaves the entries in the trash whose folder has been deleted or has moved to another drive since the plan was
// made, or has got other members, and returns their number.
func (a Admin) restoreDeleted(ctx context.Context, plan *undeletion) (overtaken int, _ error) {
	event, actor := a.NewEvent(adminlog.FileUndeleted), drivetree.Actor{Account: a.By, At: a.Cluster.Now()}
	isOvertaken := make([]bool, len(plan.entries))
	errs := a.Cluster.Ledger.UpdateEach(ctx, len(plan.entries), func(tx *replication.Tx, i int) error {
		e := plan.entries[i]
		if err := a.Session.Check(tx); err != nil {
			return err
		}
		current, err := drivetree.FindAny(tx, e.ID)
		if errors.Is(err, drivetree.ErrNotFound) { // it has just been purged
			return nil
		}
		isOvertaken[i] = current.Drive != e.Drive || drivetree.TrashedAncestor(tx, destinationOf(tx, e).ID) != ""
		if err != nil || isOvertaken[i] {
			return err
		}
		teams, err := drivetree.DeletedFor(tx, e.ID)
		if err != nil || teams == nil {
			return err
		}
		isSeenByAll, err := teams.Cover(tx, e.Drive, e.Deleted)
		if isOvertaken[i] = !isSeenByAll; err != nil || !isSeenByAll {
			return err
		}
		if _, err := filerecords.Untrash(tx, e.Drive, e.ID, actor); err != nil {
			return err
		}
		adminlog.Record(tx, event.WithNewKey().Of(plan.user, e.Resource().ID))
		return nil
	})
	notifyErr := a.Update(ctx, func(tx *replication.Tx) error { return a.notifyOfUndeletion(tx, plan, plan.user) })
	for _, is := range isOvertaken {
		if is {
			overtaken++
		}
	}
	return overtaken, cmp.Or(cmp.Or(errs...), notifyErr)
}

func (a Admin) notifyOfUndeletion(tx authz.ReadWriter, plan *undeletion, to authz.AccountID) error {
	n := drivetree.Notice{Drive: plan.user, Topic: drivetree.TopicUndeleted, About: plan.user, By: a.By, At: a.Cluster.Now()}
	return membership.QueueAdminNotice(tx, n, []authz.AccountID{to})
}
