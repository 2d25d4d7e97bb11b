package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// This file lists and changes the members of shared folders. A shared folder is identified by an account ID. Three
// types describe a member:
//   - drivetree.Grantee is a row of the stored member list: an account, a group, or a pending invitation to an address.
//   - api.FolderMember is such a row in the API.
//   - drivetree.Invitation is a parsed request to give a right to an address or a group, whether or not it is new.

// FolderMembers lists the members of one of the caller's shared folders. A member's May field is their access right.
func (s *Members) FolderMembers(
	ctx context.Context, caller authtypes.Caller, folder string,
) (result api.FolderMembers, err error) {
	err = drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) (err error) {
		if _, err := driveview.FindShared(tx, caller, folder); err != nil {
			return err
		}
		result, err = listMembers(tx, authz.AccountID(folder))
		return err
	})
	return result, err
}

func listMembers(tx authz.Reader, folder authz.AccountID) (api.FolderMembers, error) {
	grantees, ownErr := drivetree.Grantees(tx, folder)
	inherited, err := drivetree.InheritedGrantees(tx, folder)
	result := DescribeMembers(tx, grantees)
	result.ForbidsOutsideLinks = drivetree.ForbidsOutsideLinks(tx, folder)
	if nested, isNested := drivetree.Nested(tx, folder); isNested {
		result.Nested = true
		result.Restricted = nested.Restricted
		result.Inherited = DescribeMembers(tx, inherited).Members
	}
	return result, errors.Join(ownErr, err)
}

// DescribeMembers converts a member list for the API. Unless users can search for colleagues anyway, it does not reveal
// which addresses have accounts.
func DescribeMembers(tx authz.Reader, grantees []drivetree.Grantee) api.FolderMembers {
	result := api.FolderMembers{Members: []api.FolderMember{}}
	for _, grantee := range grantees {
		addressOwner := driveview.AccountAt(tx, authz.Address(grantee.Name))
		result.Members = append(result.Members, api.FolderMember{
			Address:    grantee.Name,
			Name:       driveview.MemberName(tx, grantee.Account),
			Permission: grantee.Right.String(),
			Former:     grantee.Account != "" && addressOwner != grantee.Account,
			Pending:    isInvitation(grantee) && addressOwner == "" && driveview.ShowsDirectory(tx),
		})
	}
	slices.SortFunc(result.Members, func(a, b api.FolderMember) int { return strings.Compare(a.Address, b.Address) })
	return result
}

// ChangeFolderMember adds a member to a shared folder, changes their right, or removes them if the right is "none". Any
// member may remove themselves; all other changes need a manager.
func (s *Members) ChangeFolderMember(
	ctx context.Context, caller authtypes.Caller, folder string, m api.FolderMember,
) (result api.FolderMembers, err error) {
	member, err := parseMemberOrRemoval(m)
	if err != nil {
		return result, err
	}

	id := authz.AccountID(folder)
	if err := s.changeMembers(ctx, caller, id, []drivetree.Invitation{member}); err != nil {
		return result, records.WithHint(err)
	}

	err = s.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		result, err = listMembers(tx, id)
		if err != nil {
			return err
		}
		result.Remaining, err = remainingAccess(tx, id, member, caller.Account)
		if err == nil && member.Right == driveview.NoRight && drivetree.RightOf(tx, caller.Account, id) != driveview.NoRight {
			result.RemainingFiles, err = stillShared(driveview.Of(tx, caller), id, member)
		}
		return err
	})
	return result, err
}

// parseMemberOrRemoval is like parseMember, but also accepts the right "none".
func parseMemberOrRemoval(m api.FolderMember) (drivetree.Invitation, error) {
	if m.Permission != "none" {
		return parseMember(m)
	}
	m.Permission = drivetree.Read.String()
	member, err := parseMember(m)
	member.Right = driveview.NoRight
	return member, err
}

// A memberChange gives a user or a group a right in a shared folder, or removes them.
type memberChange struct {
	drivetree.Invitation
	account  authz.AccountID     // the address's owner, if any
	existing []drivetree.Grantee // the existing members that the address or group name refers to
}

func (c memberChange) isRemoval() bool { return c.Right == driveview.NoRight }

// changeMembers checks all changes before it applies the first, so a refused request changes nothing.
func (s *Members) changeMembers(
	ctx context.Context, caller authtypes.Caller, folder authz.AccountID, members []drivetree.Invitation,
) error {
	var changes []memberChange
	err := drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) (err error) { // a folder may have more members than an Update can scan
		changes, err = planChanges(tx, caller, folder, members)
		return err
	})
	if err != nil {
		return err
	}

	// The caller's own change comes last, because it may end their right to make the others.
	isOwn := func(c memberChange) bool { return c.account == caller.Account }
	if i := slices.IndexFunc(changes, isOwn); i >= 0 {
		own := changes[i]
		changes = append(slices.DeleteFunc(changes, isOwn), own)
	}
	for _, c := range changes {
		if err = s.changeMember(ctx, caller, folder, c, len(changes) == 1); err != nil {
			break
		}
	}

	// Group members are synced last, because the caller may manage the folder through one of the groups.
	if slices.ContainsFunc(members, isGroup) {
		ctx, cancel := s.outliveRequest(ctx)
		defer cancel()
		syncErr := s.syncGroupMembers(ctx, folder, drivetree.Actor{Account: caller.Account, At: s.Cluster.Now()})
		if err == nil {
			err = syncErr
		}
	}
	return err
}

// changeMember applies one change, and cancels the uploads that the member may no longer complete.
// The only change of a request is planned again in its transaction, so that two managers cannot both step down.
func (s *Members) changeMember(
	ctx context.Context, caller authtypes.Caller, folder authz.AccountID, c memberChange, isOnly bool,
) error {
	now, entryID := s.Cluster.Now(), filerecords.NewFileID()
	event := operator.ForCaller(s.Cluster, caller).NewEvent(adminlog.FolderShared).Of(caller.Account)
	err := drivetx.Update(ctx, s.Cluster, caller, func(tx *replication.Tx) error {
		if err := c.authorize(tx, caller, folder); err != nil {
			return err
		}
		if isOnly {
			// Every change of the member list rewrites the folder's record, which authorize has read.
			err := tx.WithoutConflictDetection(func() error {
				_, err := planChanges(tx, caller, folder, []drivetree.Invitation{c.Invitation})
				return err
			})
			if err != nil {
				return err
			}
		}
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			return c.apply(tx, folder, entryID, drivetx.ActorOf(tx, caller, now))
		})
	})
	if err != nil {
		return err
	}

	for _, grantee := range c.existing {
		if grantee.Account != "" {
			s.AccessChanged(ctx, grantee.Account)
		}
	}
	if c.account != "" {
		s.PlaceFolders(ctx, c.account)
	}
	return nil
}

func isInvitation(grantee drivetree.Grantee) bool { return grantee.Account == "" && !grantee.Group }

// authorize permits managers any change, and other members only to leave.
func (c memberChange) authorize(tx authz.Reader, caller authtypes.Caller, folder authz.AccountID) error {
	entry, err := driveview.FindShared(tx, caller, string(folder))
	if err != nil {
		return err
	}
	isOther := func(grantee drivetree.Grantee) bool {
		return grantee.Account != caller.Account && !isInvitation(grantee)
	}
	if c.isRemoval() && driveview.AccountAt(tx, c.Address) == caller.Account && !slices.ContainsFunc(c.existing, isOther) {
		return nil
	}
	return entry.Require(drivetree.Manage)
}

// apply writes the change. entryID is an unused ID under which the folder appears in a new member's drive.
func (c memberChange) apply(tx authz.ReadWriter, folder authz.AccountID, entryID authz.FileID, actor drivetree.Actor) error {
	if c.isRemoval() {
		return c.remove(tx, folder, actor)
	}
	if err := invite(tx, folder, c.Invitation, entryID, actor); err != nil {
		return err
	}

	// A new right also replaces the invitations to the account's other addresses.
	for _, grantee := range c.existing {
		if c.account != "" && isInvitation(grantee) {
			if err := drivetree.LowerRight(tx, folder, grantee, driveview.NoRight, actor); err != nil {
				return err
			}
		}
	}
	return nil
}

// remove takes the user or group off the member list.
func (c memberChange) remove(tx authz.ReadWriter, folder authz.AccountID, actor drivetree.Actor) error {
	for _, grantee := range c.existing {
		if err := drivetree.LowerRight(tx, folder, grantee, driveview.NoRight, actor); err != nil {
			return err
		}
	}

	// The user may have accepted an invitation since the change was planned, and so gained a direct right (Own).
	m, err := drivetree.MemberOf(tx, folder, driveview.AccountAt(tx, c.Address))
	if errors.Is(err, drivetree.ErrNotFound) || (err == nil && m.Own == driveview.NoRight) {
		return nil
	}
	if err != nil {
		return err
	}
	return drivetree.RemoveDirectRight(tx, folder, m.Account, actor)
}

// planChanges resolves the members of a request, and returns the first reason to refuse it.
func planChanges(
	tx authz.Reader, caller authtypes.Caller, folder authz.AccountID, members []drivetree.Invitation,
) ([]memberChange, error) {
	grantees, err := drivetree.Grantees(tx, folder)
	if err != nil {
		return nil, err
	}

	invitedAccounts := map[string]authz.AccountID{} // by the address of their pending invitation
	for _, grantee := range grantees {
		if isInvitation(grantee) {
			invitedAccounts[grantee.Name] = driveview.AccountAt(tx, authz.Address(grantee.Name))
		}
	}

	var changes []memberChange
	added := map[string]bool{}
	for _, member := range members {
		c := memberChange{Invitation: member, account: driveview.AccountAt(tx, member.Address)}
		for _, grantee := range grantees {
			// A row matches by name, or because it stands for the same account under another address.
			sameAccount := c.account != "" && cmp.Or(grantee.Account, invitedAccounts[grantee.Name]) == c.account
			if sameAccount || filename.Same(grantee.Name, string(member.Address)) {
				c.existing = append(c.existing, grantee)
			}
		}
		if err := c.authorize(tx, caller, folder); err != nil {
			return nil, err
		}
		if err := c.check(tx, folder); err != nil {
			return nil, err
		}
		if len(c.existing) == 0 {
			added[filename.Fold(string(member.Address))] = true
		}
		changes = append(changes, c)
	}

	if len(added) > 0 && len(grantees)+len(added) > maxMembers {
		return nil, errkind.Invalidf("a folder can have at most %d members; a group counts as one", maxMembers)
	}
	if nested, _ := drivetree.Nested(tx, folder); !nested.Inherits() && demotesLastManager(grantees, changes) {
		return nil, errhint.Add(errhint.As(errors.New("nobody would manage the folder"), api.ErrInvalidLocation),
			"make another member a manager first")
	}
	return changes, nil
}

// demotesLastManager reports whether changes lower a right and leave no manager in the member list. An invitation
// counts as a manager, because a refusal would reveal that its address has no account.
func demotesLastManager(grantees []drivetree.Grantee, changes []memberChange) bool {
	demotes := false
	changed := map[drivetree.Grantee]bool{}
	for _, c := range changes {
		if c.Right == drivetree.Manage {
			return false
		}
		for _, grantee := range c.existing {
			changed[grantee] = true
			demotes = demotes || !c.isRemoval()
		}
	}
	return demotes && !slices.ContainsFunc(grantees, func(grantee drivetree.Grantee) bool {
		return grantee.Right == drivetree.Manage && !changed[grantee]
	})
}

// check rejects the removal of a user or group that is not in the member list, and the addition of an unusable group.
func (c memberChange) check(tx authz.Reader, folder authz.AccountID) error {
	if len(c.existing) > 0 {
		return nil
	}
	if c.isRemoval() {
		if drivetree.InheritedRight(tx, c.account, folder) > driveview.NoRight {
			return errhint.Add(errkind.Errorf(errkind.Blocked, "%s is a member of the folder above", c.Address),
				"remove them there, or restrict this folder to its own members")
		}
		if c.account != "" && drivetree.RightOf(tx, c.account, folder) > driveview.NoRight {
			return groupOnlyAccessError(tx, folder, c.account, c.Address)
		}
		// A typing mistake must not look like a successful removal.
		return errhint.As(fmt.Errorf("%s is not a member of this folder", c.Address), api.ErrNotFound)
	}
	if isGroup(c.Invitation) {
		return checkGroup(tx, string(c.Address))
	}
	return nil
}
