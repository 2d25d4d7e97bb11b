package membership

import (
	"context"
	"errors"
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
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file creates and lists shared folders, and handles invitations to them. A shared folder is a drive of its own,
// so it has an account ID. It appears in each member's drive as an entry with a separate ID. Fields named May hold a
// right: read, write or manage.

// maxMembers limits the members of a shared folder.
const maxMembers = 500

// ShareFolder creates a shared folder that the caller manages. If r.Folder is set, it converts that folder instead.
func (s *Members) ShareFolder(
	ctx context.Context, caller authtypes.Caller, r api.ShareFolderRequest,
) (result api.DriveEntry, err error) {
	now := s.Cluster.Now()
	id := authz.AccountID(filerecords.NewFileID())
	members, err := parseMembers(r.Members)
	if err != nil {
		return result, err
	}
	forbids := r.ForbidOutsideLinks != nil && *r.ForbidOutsideLinks
	if r.Folder != "" {
		return s.convertToShared(ctx, caller, r, members)
	}
	if err := filename.Check(r.Name); err != nil {
		return result, err
	}

	entryIDs := drivetx.NewIDs(len(members) + 1) // the first is the creator's
	event := operator.ForCaller(s.Cluster, caller).NewEvent(adminlog.FolderShared).Of(caller.Account, authz.FileID(id))
	err = drivetx.Update(ctx, s.Cluster, caller, func(tx *replication.Tx) error {
		actor := drivetx.ActorOf(tx, caller, now)
		creator, err := createShared(tx, caller.Account,
			drivetree.SharedFolder{Drive: id, Name: r.Name, Created: now}, entryIDs[0])
		if err != nil {
			return err
		}

		recordOutsideLinks(tx, event.WithNewKey(), id, forbids)
		err = auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			if err := drivetree.AddMember(tx, id, creator, actor); err != nil {
				return err
			}
			// Skip the creator, who stays a manager even if the request gives them a lower right.
			for i, m := range withoutAccount(tx, members, caller.Account) {
				if err := invite(tx, id, m, entryIDs[i+1], actor); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}

		result, err = describeShared(tx, caller, id)
		return err
	})

	if err == nil && slices.ContainsFunc(members, isGroup) {
		ctx, cancel := s.outliveRequest(ctx)
		defer cancel()
		err = s.syncGroupMembers(ctx, id, drivetree.Actor{Account: caller.Account, At: now})
	}
	return result, records.WithHint(err)
}

func describeShared(tx authz.Reader, caller authtypes.Caller, id authz.AccountID) (api.DriveEntry, error) {
	v := driveview.Of(tx, caller)
	e, err := v.Find(authz.FileID(id))
	if err != nil {
		return api.DriveEntry{}, err
	}
	return v.EntryWithPath(e.Entry)
}

// createShared stores a new shared folder with its creator's quota. It returns the creator's member record, which the
// caller must add.
func createShared(
	tx authz.ReadWriter, account authz.AccountID, s drivetree.SharedFolder, entryID authz.FileID,
) (drivetree.Member, error) {
	creator, err := authz.LoadAccount(tx, account)
	if err != nil {
		return drivetree.Member{}, err
	}
	s.Quota = creator.Quota
	drivetree.PutShared(tx, s)
	address, err := driveview.PrimaryAddress(tx, account)
	return drivetree.Member{
		Account:    account,
		Address:    address,
		Permission: drivetree.Manage,
		Since:      s.Created,
		Entry:      entryID,
		Seen:       true,
	}, err
}

// isGroup reports whether i names a group rather than an email address.
func isGroup(i drivetree.Invitation) bool { return !strings.Contains(string(i.Address), "@") }

// checkGroup returns an error that matches drivetree.ErrNoGroup if no group has the name.
func checkGroup(tx authz.Reader, name string) error {
	if err := drivetree.CheckGroup(tx, name); err != nil {
		return errhint.Add(err, "enter a full email address, or the name of a group that an operator has created")
	}
	return nil
}

// checkUncontested refuses a new member whose account may not be that of the person who was meant.
func checkUncontested(tx authz.Reader, address authz.Address) error {
	if provisioning.IsContested(tx, address) {
		return errhint.Add(errkind.Invalidf("two people in your organisation's directory claim the address %s", address),
			"ask your administrator to settle this, and then share again")
	}
	return nil
}

// withoutAccount returns the members that are not one of an account's addresses.
func withoutAccount(tx authz.Reader, members []drivetree.Invitation, account authz.AccountID) []drivetree.Invitation {
	return slices.DeleteFunc(slices.Clone(members), func(m drivetree.Invitation) bool {
		return driveview.AccountAt(tx, m.Address) == account
	})
}

func parseMembers(members []api.FolderMember) (result []drivetree.Invitation, err error) {
	if len(members) >= maxMembers {
		return nil, errkind.Invalidf("too many members (%d): a folder can have at most %d, including its creator",
			len(members), maxMembers)
	}
	for _, m := range members {
		invitation, err := parseMember(m)
		if err != nil {
			return nil, err
		}
		result = append(result, invitation)
	}
	return result, nil
}

func parseMember(m api.FolderMember) (invitation drivetree.Invitation, err error) {
	invitation.Address = authz.Address(m.Address)
	if !isGroup(invitation) {
		invitation.Address, err = authz.ParseTypedAddress(m.Address)
		if err != nil {
			return invitation, err
		}
	}
	invitation.Right, err = drivetree.ParseRight(m.Permission)
	return invitation, err
}

// invite shares a folder with a group or an address. If no account has the address yet, it stores an invitation.
func invite(
	tx authz.ReadWriter, folder authz.AccountID, invitation drivetree.Invitation, entryID authz.FileID, actor drivetree.Actor,
) error {
	invitation.Since = actor.At
	if isGroup(invitation) {
		group := string(invitation.Address)
		if err := checkGroup(tx, group); err != nil {
			return err
		}
		drivetree.ShareWithGroup(tx, folder, group, invitation.Right)
		return nil
	}

	isMember := drivetree.RightOf(tx, driveview.AccountAt(tx, invitation.Address), folder) != driveview.NoRight
	isNew := !isMember && !drivetree.IsInvited(tx, folder, invitation.Address)
	if isNew {
		if err := checkUncontested(tx, invitation.Address); err != nil {
			return err
		}
		drivetree.QueueNotice(tx, drivetree.Notice{Drive: folder, To: invitation.Address, By: actor.Account, At: actor.At})
	}

	box, err := authz.FindMailbox(tx, invitation.Address)
	if errors.Is(err, authz.ErrNotFound) {
		drivetree.Invite(tx, folder, invitation)
		return nil
	}
	if err != nil {
		return err
	}
	return drivetree.AddMember(tx, folder, drivetree.Member{
		Account:    box.Account,
		Address:    invitation.Address,
		Permission: invitation.Right,
		Since:      actor.At,
		Entry:      entryID,
	}, actor)
}

// acceptPendingInvitations makes an account a member of the folders and files that its addresses were invited to.
func (s *Members) acceptPendingInvitations(ctx context.Context, account authz.AccountID) error {
	var invited []authz.Address
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for m, err := range authz.Mailboxes(tx, account) {
			if err != nil {
				return err
			}
			hasFiles := drivetree.HasSharedFiles(tx, drivetree.Grantee{Name: string(m.Address)})
			if hasFiles || len(drivetree.AddressInvitations(tx, m.Address)) > 0 {
				invited = append(invited, m.Address)
			}
		}
		return nil
	})
	if err != nil || len(invited) == 0 {
		return err
	}
	if err := s.expireInvitationsOf(ctx, invited); err != nil {
		return err
	}

	actor := drivetree.Actor{Account: account, At: s.Cluster.Now()}
	entryIDs := drivetx.NewIDs(maxAcceptedPerTx)
	event := s.Cluster.NewEvent(adminlog.FolderShared).Of(account).WithDetail("invitation accepted")
	return s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			return acceptInvitations(tx, entryIDs, actor)
		})
	})
}

// acceptInvitations accepts at most one invitation of actor.Account for each of the new entry ids.
func acceptInvitations(tx authz.ReadWriter, entryIDs []authz.FileID, actor drivetree.Actor) error {
	for box, err := range authz.Mailboxes(tx, actor.Account) {
		if err != nil {
			return err
		}
		if err := acceptFileInvitations(tx, actor.Account, box.Address); err != nil {
			return err
		}
		for folder, right := range drivetree.AddressInvitations(tx, box.Address) {
			if len(entryIDs) == 0 {
				return nil // the next call accepts the rest
			}
			m := drivetree.Member{
				Account:    actor.Account,
				Address:    box.Address,
				Permission: right,
				Since:      actor.At,
				Entry:      entryIDs[0],
			}
			entryIDs = entryIDs[1:]
			if err := acceptInvitation(tx, folder, m, actor); err != nil && !errors.Is(err, drivetree.ErrNotFound) {
				return err
			}
		}
	}
	return nil
}

// acceptInvitation turns an invitation into a membership. It never lowers a right. It also keeps a right that was given
// directly to the same address, because that right is newer: old data may have both.
func acceptInvitation(tx authz.ReadWriter, folder authz.AccountID, invited drivetree.Member, actor drivetree.Actor) error {
	// deletes the invitation
	drivetree.Invite(tx, folder, drivetree.Invitation{Address: invited.Address, Right: driveview.NoRight})
	current, err := drivetree.MemberOf(tx, folder, invited.Account)
	if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
		return err
	}
	directRight := current.Own
	setForSameAddress := directRight > driveview.NoRight && current.Address == invited.Address
	if directRight >= invited.Permission || setForSameAddress {
		return nil
	}
	return drivetree.AddMember(tx, folder, invited, actor)
}

const maxAcceptedPerTx = 50 // invitations that one transaction accepts

// Groups lists the groups that a folder can be shared with.
func (s *Members) Groups(context.Context) (result api.GroupNames, err error) {
	result.Groups = []string{}
	err = s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		names, err := drivetree.Groups(tx)
		result.Groups = append(result.Groups, names...)
		return err
	})
	return result, err
}

// MyShared lists the caller's shared folders by path, with their storage usage and that of the caller's own drive.
func (s *Members) MyShared(ctx context.Context, caller authtypes.Caller) (result api.MyShared, err error) {
	s.AcceptInvitations(ctx, caller.Account)
	err = drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) error {
		result.Account = string(caller.Account)
		result.Folders = []api.MySharedFolder{}
		v := driveview.Of(tx, caller)
		for _, id := range drivetree.VisibleFolders(tx, caller.Account) {
			folder, err := v.Find(drivetree.SharedTop(id))
			if errors.Is(err, drivetree.ErrNotFound) {
				continue // the token is restricted to another folder
			}
			// ErrHandover means that the folder is still being converted from a private one. It is listed anyway.
			if err != nil && !errors.Is(err, drivetree.ErrHandover) {
				return err
			}
			m, err := drivetree.MemberOf(tx, id, caller.Account)
			if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
				return err
			}

			nested, isNested := drivetree.Nested(tx, id)
			isInherited := drivetree.InheritedRight(tx, caller.Account, id) > driveview.NoRight
			status := api.MySharedFolder{
				Permission: folder.Right.String(), New: !m.Seen && !isInherited, Stored: filerecords.Space(tx, id),
				Nested: isNested, Restricted: nested.Restricted, Inherited: isInherited, OwnQuota: nested.OwnQuota,
				ForbidsOutsideLinks: drivetree.ForbidsOutsideLinks(tx, id),
			}
			status.DriveEntry, err = v.EntryWithPath(folder.Entry)
			if err != nil {
				return err
			}
			status.Quota, err = blobs.QuotaOf(tx, id)
			if err != nil {
				return err
			}
			result.Folders = append(result.Folders, status)
		}

		result.EditableFiles = editableFiles(v)

		if caller.Folder != "" {
			return nil // a token that is restricted to a folder does not see the account's usage
		}
		result.Stored = filerecords.Space(tx, caller.Account)
		result.Quota, err = blobs.QuotaOf(tx, caller.Account)
		return err
	})

	slices.SortFunc(result.Folders, func(a, b api.MySharedFolder) int { return strings.Compare(a.Path, b.Path) })
	return result, err
}

// editableFiles returns the sorted IDs of the files in read-only shared folders that are shared with an account for writing.
func editableFiles(v driveview.View) (ids []string) {
	for id := range drivetree.FilesSharedWith(v.Tx, v.Account, "") {
		file, err := v.Find(id)
		isInFolder := err == nil && file.Parent != driveview.SharedWithMeID
		if isInFolder && file.Right == drivetree.Read && v.RequireEditor(file) == nil {
			ids = append(ids, string(id))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// MarkSeen records that the caller has seen a shared folder, so that it is no longer listed as new.
func (s *Members) MarkSeen(ctx context.Context, caller authtypes.Caller, folder string) error {
	return drivetx.Update(ctx, s.Cluster, caller, func(tx *replication.Tx) error {
		return drivetree.MarkSeen(tx, authz.AccountID(folder), caller.Account)
	})
}

// AcceptInvitations is like acceptPendingInvitations, but only logs errors, so that reads keep working while the
// ledger cannot be written. It also calls PlaceFolders.
func (s *Members) AcceptInvitations(ctx context.Context, account authz.AccountID) {
	defer s.PlaceFolders(ctx, account)
	if err := s.acceptPendingInvitations(ctx, account); err != nil {
		s.Cluster.Log.InfoContext(ctx, "accepting shared-folder invitations failed", "err", err)
	}
}
