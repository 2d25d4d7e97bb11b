package folders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

var _ api.AccessReporter = (*Folders)(nil)

// AccessBeyond implements api.AccessReporter.
func (f *Folders) AccessBeyond(ctx context.Context, by session.Caller, folder string, members []api.FolderMember) ([]api.RemainingAccess, error) {
	requested, err := membersOf(members)
	if err != nil {
		return nil, answers(err)
	}
	var all []api.RemainingAccess
	err = f.view(ctx, func(tx *replication.Tx) error {
		all = nil
		id := authz.AccountID(folder)
		manages := tree.May(tx, by.Account, id) == tree.Manage // the request may have lowered the caller's right
		for _, who := range requested {
			isCaller := accountAt(tx, who.Address) == by.Account
			if !manages && !isCaller {
				continue
			}
			remaining, err := remainingAccess(tx, id, who, by.Account)
			if err != nil {
				return err
			}
			if isCaller { // it needs no warning that the creator manages a new folder
				remaining = slices.DeleteFunc(remaining, func(r api.RemainingAccess) bool { return r.Group == "" })
			}
			all = append(all, remaining...)
		}
		return nil
	})
	return all, answers(err)
}

// remainingAccess returns the sources that give a user, or members of a group, more than who.May.
// For a group it omits the caller, and it does not name members whom the folder's member list does not show.
func remainingAccess(tx authz.Reader, folder authz.AccountID, who tree.Invited, caller authz.AccountID) ([]api.RemainingAccess, error) {
	if !isGroup(who) {
		return accessOf(tx, folder, accountAt(tx, who.Address), string(who.Address), who.May)
	}
	accounts, err := tree.InGroup(tx, string(who.Address))
	if errors.Is(err, tree.ErrGroup) {
		return nil, nil
	}
	var all []api.RemainingAccess
	for _, account := range accounts {
		if account == caller {
			continue
		}
		sources, err := accessOf(tx, folder, account, "", who.May)
		if err != nil {
			return nil, err
		}
		for _, source := range sources {
			if source.Group != "" {
				source.Address = string(who.Address)
			}
			if !slices.Contains(all, source) {
				all = append(all, source)
			}
		}
	}
	sortAccess(all)
	return all, err
}

// accessOf returns the sources that give an account more than a right. If address is empty, they are listed
// under the address in the member record.
func accessOf(tx authz.Reader, folder, account authz.AccountID, address string, above tree.Right) ([]api.RemainingAccess, error) {
	m, err := tree.MemberOf(tx, folder, account)
	if errors.Is(err, tree.ErrNone) || err == nil && m.May <= above {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	s, err := tree.LoadShared(tx, folder)
	if err != nil {
		return nil, err
	}
	sources, err := tree.GroupSharesOf(tx, folder, account)
	if err != nil {
		return nil, err
	}
	var all []api.RemainingAccess
	for _, source := range slices.Insert(sources, 0, tree.GroupShare{May: m.Own}) {
		if source.May > above {
			all = append(all, api.RemainingAccess{
				Folder:  string(folder),
				Name:    s.Name,
				Address: cmp.Or(address, string(m.Address)),
				May:     source.May.String(),
				Group:   source.Name,
			})
		}
	}
	return all, nil
}

func sortAccess(all []api.RemainingAccess) {
	slices.SortFunc(all, func(a, b api.RemainingAccess) int {
		return cmp.Or(
			strings.Compare(a.Name, b.Name), strings.Compare(a.Folder, b.Folder),
			strings.Compare(a.Address, b.Address), strings.Compare(a.Group, b.Group),
		)
	})
}

// onlyThroughGroups is the error for removing a user who was never added directly.
func onlyThroughGroups(tx authz.Reader, folder, account authz.AccountID, address authz.Address) error {
	shares, err := tree.GroupSharesOf(tx, folder, account)
	if err != nil {
		return err
	}
	var groups []string
	for _, g := range shares {
		groups = append(groups, fmt.Sprintf("%q (%s)", g.Name, g.May))
	}
	err = fmt.Errorf("%s has access only through groups: %s", address, strings.Join(groups, ", "))
	return hint.Add(hint.As(err, tree.ErrByGroup),
		"a manager can remove the group from the folder, or an operator can remove the user from the group")
}
