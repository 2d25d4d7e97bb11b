package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file creates, renames and deletes the groups that no directory manages.

// CreateGroup creates a group with the members in r.Add. It fails if the name is in use.
func (a Admin) CreateGroup(ctx context.Context, r api.GroupRequest) error {
	members, err := a.resolveGroupChange(ctx, r)
	if err != nil {
		return err
	}

	id := drivetree.NewGroupID()
	event := a.NewEvent(adminlog.GroupChanged).WithDetail("%s, created", r.Name)
	err = a.Update(ctx, func(tx *replication.Tx) error {
		g := drivetree.Group{Name: r.Name, ID: id, Permanent: true}
		if err := checkNameFree(tx, g); err != nil {
			return errfield.Add(err, "name")
		}
		uses, err := loadGroupUses(tx)
		if uses.hasSettings(g.Name) { // they apply to the new group, and must follow if it is renamed
			g.ID = g.Name
		}
		drivetree.SaveGroup(tx, g)
		adminlog.Record(tx, event)
		return err
	})
	if err == nil {
		err = a.Members.UpdateGroup(ctx, a.Operator, GroupUpdate{Name: r.Name, Members: members})
	}
	return records.WithHint(err)
}

// checkNameFree checks that g can be saved under its name.
func checkNameFree(tx authz.Reader, g drivetree.Group) error {
	if err := drivetree.CheckGroupName(g.Name); err != nil {
		return err
	}
	other, err := drivetree.LoadGroup(tx, g.Name)
	switch {
	case errors.Is(err, drivetree.ErrNoGroup):
		return drivetree.CheckLocalGroup(tx, g.Name)
	case err != nil || other.Ref() == g.Ref():
		return err
	}
	return cmp.Or(drivetree.CheckNotFormerName(tx, g.Name), fmt.Errorf("%q: %w", g.Name, ErrGroupExists))
}

// ErrGroupExists means that another group has the name.
var ErrGroupExists = errkind.Errorf(errkind.Duplicate, "a group with this name already exists")

func loadLocalGroup(tx authz.Reader, name string) (drivetree.Group, error) {
	g, err := drivetree.LoadGroup(tx, name)
	if err != nil {
		return g, err
	}
	if err := drivetree.CheckNotFormerName(tx, name); err != nil {
		return g, err
	}
	return g, drivetree.CheckLocalGroup(tx, name)
}

// RenameGroup changes a group's name. Its reference stays the same, and so do its shares and settings.
func (a Admin) RenameGroup(ctx context.Context, r api.RenameGroupRequest) error {
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return records.WithHint(err)
	}
	event := a.NewEvent(adminlog.GroupChanged).WithDetail("%s, renamed to %s", r.Name, r.To)
	return records.WithHint(a.Update(ctx, func(tx *replication.Tx) error {
		g, err := loadLocalGroup(tx, r.Name)
		if err != nil || g.Name == r.To {
			return err
		}
		g.ID = g.Ref()
		g.Name = r.To
		g.Permanent = true
		if err := checkNameFree(tx, g); err != nil {
			return errfield.Add(err, "to")
		}
		uses, err := loadGroupUses(tx)
		if uses.hasSettings(r.To) && filename.Fold(r.To) != filename.Fold(g.ID) {
			return errfield.Add(errkind.Invalidf(
				"a mail rule or the sharing policy still names the deleted group %q; change that first", r.To), "to")
		}
		drivetree.SaveGroup(tx, g)
		adminlog.Record(tx, event)
		return err
	}))
}

// DeleteGroup removes a group's members, then its shares, and then the group. A folder that is left without members is
// kept. After an error, the group still exists and the call can be repeated.
func (a Admin) DeleteGroup(ctx context.Context, r api.GroupName) error {
	if err := a.Cluster.CatchUp(ctx); err != nil {
		return records.WithHint(err)
	}
	g, err := records.Load(a.Cluster.Ledger, loadLocalGroup, r.Name)
	if err != nil {
		return err
	}

	ctx, cancel := a.Members.outliveRequest(ctx)
	defer cancel()
	if err := a.Members.UpdateGroup(ctx, a.Operator, GroupUpdate{Name: g.Ref(), Replace: true}); err != nil {
		return records.WithHint(err)
	}
	event := a.NewEvent(adminlog.GroupChanged).WithDetail("%s, deleted", g.Name)
	return records.WithHint(paging.UpdateUntilDone(ctx, a.Update, func(tx *replication.Tx) (more bool, err error) {
		if drivetree.CountGroupMembers(tx, g.Ref(), 1) > 0 {
			return false, errkind.Errorf(errkind.Conflict, "a user joined the group %q while it was being deleted; delete it again", g.Name)
		}
		if drivetree.GroupHasShares(tx, g.Ref()) {
			return true, auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error { return drivetree.DropGroupShare(tx, g.Ref()) })
		}
		drivetree.DropGroup(tx, g.Ref())
		adminlog.Record(tx, event)
		return false, nil
	}))
}
