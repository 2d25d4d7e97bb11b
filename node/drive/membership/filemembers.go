package membership

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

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

// This file lists and changes the members of single files: the users and groups that a file is shared with.

var errTooManyFileMembers = errkind.Invalidf("a file can have at most %d members; a group counts as one", drivetree.MaxFileGrantees)

// FileMembers lists the members of a file that the caller may read.
func (s *Members) FileMembers(ctx context.Context, caller authtypes.Caller, file string) (result api.FolderMembers, err error) {
	err = drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) error {
		if _, err := driveview.CheckReadable(tx, caller, file); err != nil {
			return err
		}
		grantees, err := drivetree.FileGrantees(tx, authz.FileID(file))
		result = DescribeMembers(tx, grantees)
		return err
	})
	return result, err
}

// ChangeFileMembers atomically sets the rights of the given members, and leaves the others unchanged. Any member may
// remove themselves. Other changes are reserved to the file's owner, or the managers of its shared folder.
func (s *Members) ChangeFileMembers(
	ctx context.Context, caller authtypes.Caller, file string, members []api.FolderMember,
) (result api.FolderMembers, err error) {
	requested, err := parseFileMembers(members)
	if err != nil {
		return result, err
	}

	var change *fileMemberChange
	actor := drivetree.Actor{Account: caller.Account, At: s.Cluster.Now()}
	event := operator.ForCaller(s.Cluster, caller).NewEvent(adminlog.FileMembersChanged).Of(caller.Account)
	err = drivetx.Update(ctx, s.Cluster, caller, func(tx *replication.Tx) (err error) {
		change, err = beginFileMemberChange(tx, caller, authz.FileID(file), actor)
		if err != nil {
			return err
		}
		err = auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error { return change.apply(tx, requested) })
		if err != nil {
			return err
		}
		result, err = change.result(tx, requested)
		return err
	})
	if err != nil {
		return result, records.WithHint(err)
	}

	for _, g := range change.lowered {
		if g.Account != "" {
			s.AccessChanged(ctx, g.Account)
		}
	}
	if err := s.notifyFileMembers(ctx, change); err != nil {
		s.Cluster.Log.InfoContext(ctx, "queueing notifications about a shared file failed", "file", file, "err", err)
	}
	return result, nil
}

// PreviewFileChange changes a member of a file in a transaction that is discarded.
func PreviewFileChange(tx *replication.Tx, caller authtypes.Caller, file authz.FileID, m api.FolderMember, now time.Time) error {
	requested, err := parseFileMembers([]api.FolderMember{m})
	if err != nil {
		return err
	}
	change, err := beginFileMemberChange(tx, caller, file, drivetree.Actor{Account: caller.Account, At: now})
	if err != nil {
		return err
	}
	return change.apply(tx, requested)
}

func parseFileMembers(members []api.FolderMember) (requested []drivetree.Invitation, err error) {
	if len(members) == 0 {
		return nil, errkind.Invalidf("the request has no members")
	}
	if len(members) > drivetree.MaxFileGrantees {
		return nil, errTooManyFileMembers
	}
	for _, m := range members {
		if !slices.Contains([]string{"read", "write", "none"}, m.Permission) {
			return nil, errkind.Invalidf("invalid permission %q for a file: expected read, write or none", m.Permission)
		}
		member, err := parseMemberOrRemoval(m)
		if err != nil {
			return nil, err
		}
		requested = append(requested, member)
	}
	return requested, nil
}

// A fileMemberChange is one attempt to apply a request.
type fileMemberChange struct {
	file   driveview.Entry
	actor  drivetree.Actor
	before []drivetree.Grantee

	added, lowered []drivetree.Grantee
}

func beginFileMemberChange(
	tx *replication.Tx, caller authtypes.Caller, id authz.FileID, actor drivetree.Actor,
) (*fileMemberChange, error) {
	if err := filerecords.EnsureTreeEntry(tx, id, actor.At); err != nil {
		return nil, err
	}
	file, err := driveview.Of(tx, caller).Find(id)
	if err != nil {
		return nil, err
	}
	if file.Folder {
		err := errhint.As(fmt.Errorf("%q is a folder", file.Name), api.ErrInvalidLocation)
		return nil, errhint.Add(err, `share it with "valise folder share"`)
	}
	before, err := drivetree.FileGrantees(tx, id)
	return &fileMemberChange{file: file, actor: actor, before: before}, err
}

func (c *fileMemberChange) apply(tx authz.ReadWriter, requested []drivetree.Invitation) error {
	for _, member := range requested {
		g := drivetree.Grantee{
			Account: driveview.AccountAt(tx, member.Address),
			Name:    string(member.Address),
			Group:   isGroup(member),
			Right:   member.Right,
			Since:   c.actor.At,

			FirstVersion: c.file.Version,
		}
		change := c.set
		if g.Right == driveview.NoRight {
			change = c.remove
		}
		if err := change(tx, g); err != nil {
			return err
		}
	}
	return nil
}

// existing returns the members that a requested one refers to: by name, or as the same account under another address.
func (c *fileMemberChange) existing(tx authz.Reader, requested drivetree.Grantee) []drivetree.Grantee {
	return slices.DeleteFunc(slices.Clone(c.before), func(g drivetree.Grantee) bool {
		if isInvitation(g) {
			g.Account = driveview.AccountAt(tx, authz.Address(g.Name))
		}
		sameAccount := g.Account != "" && g.Account == requested.Account
		return !sameAccount && !filename.Same(g.Name, requested.Name)
	})
}

func (c *fileMemberChange) set(tx authz.ReadWriter, g drivetree.Grantee) error {
	if err := c.file.Require(drivetree.Manage); err != nil {
		return err
	}
	if _, _, err := filerecords.Newest(tx, c.file.ID); err != nil { // fails if the file is in the trash
		return err
	}
	if g.Account == c.actor.Account {
		return errkind.Invalidf("%s is your own address", g.Name)
	}
	if g.Group {
		if err := checkGroup(tx, g.Name); err != nil {
			return err
		}
	}

	existing := c.existing(tx, g)
	if len(existing) == 0 {
		if err := checkUncontested(tx, authz.Address(g.Name)); err != nil {
			return err
		}
		c.added = append(c.added, g)
	}
	for _, old := range existing {
		if old.Account != "" && old.Account != g.Account {
			return errkind.Invalidf("the file is shared with the former owner of %s: remove that member first", g.Name)
		}
		g.FirstVersion = min(g.FirstVersion, old.FirstVersion)
		if old.Right > g.Right {
			c.lowered = append(c.lowered, old)
		}
		if isInvitation(old) { // it is accepted or renewed
			if err := removeFileGrantee(tx, c.file.ID, old); err != nil {
				return err
			}
		}
	}
	return drivetree.SetFileGrantee(tx, c.file.ID, g)
}

func (c *fileMemberChange) remove(tx authz.ReadWriter, g drivetree.Grantee) error {
	existing := c.existing(tx, g)
	isOther := func(old drivetree.Grantee) bool { return old.Account != c.actor.Account && !isInvitation(old) }
	if g.Account != c.actor.Account || slices.ContainsFunc(existing, isOther) {
		if err := c.file.Require(drivetree.Manage); err != nil {
			return err
		}
	}
	if len(existing) == 0 {
		for _, group := range c.before {
			if group.Includes(tx, g.Account) {
				return errhint.As(fmt.Errorf("%s has access through the group %q", g.Name, group.Name), drivetree.ErrByGroup)
			}
		}
		return errhint.As(fmt.Errorf("this file is not shared with %s", g.Name), api.ErrNotFound)
	}

	c.lowered = append(c.lowered, existing...)
	for _, old := range existing {
		if err := removeFileGrantee(tx, c.file.ID, old); err != nil {
			return err
		}
	}
	return nil
}

func removeFileGrantee(tx authz.ReadWriter, file authz.FileID, g drivetree.Grantee) error {
	g.Right = driveview.NoRight
	return drivetree.SetFileGrantee(tx, file, g)
}

// result lists the members after the change, and the higher rights that the requested users have through groups.
func (c *fileMemberChange) result(tx authz.Reader, requested []drivetree.Invitation) (api.FolderMembers, error) {
	grantees, err := drivetree.FileGrantees(tx, c.file.ID)
	if len(grantees) > drivetree.MaxFileGrantees {
		return api.FolderMembers{}, errTooManyFileMembers
	}
	result := DescribeMembers(tx, grantees)
	for _, member := range requested {
		account := driveview.AccountAt(tx, member.Address)
		for _, g := range grantees {
			if g.Group && g.Right > member.Right && g.Includes(tx, account) {
				result.Remaining = append(result.Remaining, api.RemainingAccess{
					Folder: string(c.file.ID), Name: c.file.Name, Address: string(member.Address), Permission: g.Right.String(), Group: g.Name,
				})
			}
		}
	}
	return result, err
}

// notifyFileMembers queues an email to each user who has just got access. Groups may have more members than the
// transaction of the change can scan.
func (s *Members) notifyFileMembers(ctx context.Context, c *fileMemberChange) error {
	addresses, err := records.Query(s.Cluster.Ledger, c.newAddresses)
	for batch := range slices.Chunk(addresses, memberSyncBatch) {
		err = errors.Join(err, s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			for _, to := range batch {
				drivetree.QueueNotice(tx, drivetree.Notice{Drive: authz.AccountID(c.file.ID), To: to, By: c.actor.Account, At: c.actor.At})
			}
			return nil
		}))
	}
	return err
}

func (c *fileMemberChange) newAddresses(tx authz.Reader) (addresses []authz.Address, err error) {
	for _, added := range c.added {
		if !added.Group {
			addresses = append(addresses, authz.Address(added.Name))
			continue
		}
		accounts, err := drivetree.GroupMembers(tx, added.Name)
		if err != nil {
			return nil, err
		}
		if len(accounts) > maxNotified {
			continue
		}
		for _, account := range accounts {
			wasMember := slices.ContainsFunc(c.before, func(g drivetree.Grantee) bool { return g.Includes(tx, account) })
			address, err := driveview.PrimaryAddress(tx, account)
			if err == nil && !wasMember && account != c.actor.Account {
				addresses = append(addresses, address)
			}
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), nil
}

// acceptFileInvitations makes an account a member of up to maxAcceptedPerTx files that its address was invited to.
func acceptFileInvitations(tx authz.ReadWriter, account authz.AccountID, address authz.Address) error {
	invited := drivetree.Grantee{Name: string(address)}
	var files []authz.FileID
	for file := range drivetree.FilesOfGrantee(tx, invited) {
		if files = append(files, file); len(files) == maxAcceptedPerTx {
			break
		}
	}

	for _, file := range files {
		grantees, err := drivetree.FileGrantees(tx, file)
		if err != nil {
			return err
		}
		member := drivetree.Grantee{Account: account, Name: invited.Name, FirstVersion: math.MaxUint32}
		for _, g := range grantees {
			if g.Account == account || isInvitation(g) && g.Name == invited.Name {
				member.Right = max(member.Right, g.Right)
				member.Since = g.Since
				member.FirstVersion = min(member.FirstVersion, g.FirstVersion)
			}
		}
		if err := errors.Join(removeFileGrantee(tx, file, invited), drivetree.SetFileGrantee(tx, file, member)); err != nil {
			return err
		}
	}
	return nil
}
