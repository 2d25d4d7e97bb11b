package membership

import (
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// This file finds the links that a change to a shared folder's members may affect.

// maxMemberLinks is the number of links above which the folder's files are searched instead of its members' links.
const maxMemberLinks = 5000

// accounts returns the users whose right the change may affect.
func (c memberChange) accounts(tx authz.Reader) ([]authz.AccountID, error) {
	if drivetree.CheckGroup(tx, string(c.Address)) == nil {
		return drivetree.GroupMembers(tx, string(c.Address))
	}
	accounts := []authz.AccountID{c.account}
	for _, member := range c.existing {
		accounts = append(accounts, member.Account)
	}
	return accounts, nil
}

// entriesLinkedBy is like linkedEntries, but may omit the links of other accounts.
func entriesLinkedBy(
	tx authz.Reader, shared authz.AccountID, accounts []authz.AccountID,
) (linked []drivetree.Entry, senders map[authz.AccountID]bool, err error) {
	owners, count := map[authz.FileID][]authz.AccountID{}, 0
	for _, account := range slices.Compact(accounts) {
		for g, err := range authz.ListGrants(tx, account) {
			count++
			if err != nil || count > maxMemberLinks {
				return linkedEntries(tx, shared)
			}
			for _, f := range g.Files {
				owners[f.File] = append(owners[f.File], account)
			}
		}
	}

	senders = map[authz.AccountID]bool{}
	drives := withInheritors(tx, shared)
	for id, accounts := range owners {
		e, err := drivetree.FindAny(tx, id)
		switch {
		case drives[authz.AccountID(id)]:
			e = driveview.SharedRoot(authz.AccountID(id))
		case err != nil && !errors.Is(err, drivetree.ErrNotFound):
			return nil, nil, err
		case !drives[e.Drive]:
			continue
		}
		linked = append(linked, e)
		for _, account := range accounts {
			senders[account] = true
		}
	}
	return linked, senders, nil
}

// withInheritors returns a shared folder and the folders at any depth inside it that inherit its members.
func withInheritors(tx authz.Reader, shared authz.AccountID) map[authz.AccountID]bool {
	drives := map[authz.AccountID]bool{}
	for pending := []authz.AccountID{shared}; len(pending) > 0; pending = pending[1:] {
		drives[pending[0]] = true
		for _, id := range drivetree.NestedIn(tx, pending[0]) {
			if folder, _ := drivetree.Nested(tx, id); folder.Inherits() {
				pending = append(pending, id)
			}
		}
	}
	return drives
}

// linkedEntries returns the entries that have links in any state, and the owners of those links. It searches a shared
// folder and the folders that inherit its members.
func linkedEntries(tx authz.Reader, shared authz.AccountID) (linked []drivetree.Entry, senders map[authz.AccountID]bool, err error) {
	senders = map[authz.AccountID]bool{}
	addIfLinked := func(e drivetree.Entry) error {
		hasLink := false
		for g, err := range authz.GrantsOfFile(tx, e.ID) {
			if err != nil {
				return err
			}
			senders[g.Account] = true
			hasLink = true
		}
		if hasLink {
			linked = append(linked, e)
		}
		return nil
	}

	for id := range withInheritors(tx, shared) {
		if err := addIfLinked(driveview.SharedRoot(id)); err != nil {
			return nil, nil, err
		}
		for e, err := range drivetree.AllEntries(tx, id) {
			if err == nil {
				err = addIfLinked(e)
			}
			if err != nil {
				return nil, nil, err
			}
		}
	}
	return linked, senders, nil
}

// PreviewChange applies a change of a member to after, a transaction that will be discarded. It returns the entries whose
// links the change may affect.
func PreviewChange(
	before, after *replication.Tx, caller authtypes.Caller, folder authz.AccountID, m api.FolderMember, now time.Time,
) ([]drivetree.Entry, error) {
	member, err := parseMemberOrRemoval(m)
	if err != nil {
		return nil, err
	}
	changes, err := planChanges(after, caller, folder, []drivetree.Invitation{member})
	if err != nil {
		return nil, err
	}
	actor := drivetx.ActorOf(after, caller, now)
	if err := changes[0].apply(after, folder, filerecords.NewFileID(), actor); err != nil {
		return nil, err
	}

	accounts, err := changes[0].accounts(before)
	if err != nil {
		return nil, err
	}
	linked, senders, err := entriesLinkedBy(before, folder, accounts)
	if err != nil {
		return nil, err
	}
	for account := range senders { // the other members of a group do not matter
		if err := syncMember(after, folder, account, filerecords.NewFileID(), actor, false); err != nil {
			return nil, err
		}
	}
	return linked, nil
}

// PreviewAdditions adds members to a shared folder in a transaction that is discarded.
func PreviewAdditions(tx *replication.Tx, caller authtypes.Caller, folder authz.AccountID, members []api.FolderMember, now time.Time) error {
	invitations, err := parseMembers(members)
	if err != nil {
		return err
	}
	changes, err := planChanges(tx, caller, folder, withoutAccount(tx, invitations, caller.Account))
	if err != nil {
		return err
	}

	actor := drivetx.ActorOf(tx, caller, now)
	for _, change := range changes {
		if err := change.apply(tx, folder, filerecords.NewFileID(), actor); err != nil {
			return err
		}
		accounts, err := change.accounts(tx)
		if err != nil {
			return err
		}
		for _, account := range accounts {
			if account == "" { // an invitation
				continue
			}
			if err := syncMember(tx, folder, account, filerecords.NewFileID(), actor, false); err != nil {
				return err
			}
		}
	}
	return nil
}
