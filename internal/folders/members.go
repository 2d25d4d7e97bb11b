package folders

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/filename"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/trail"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// FolderMembers implements api.SharedFolders.
func (f *Folders) FolderMembers(ctx context.Context, by session.Caller, folder string) (out api.FolderMembers, err error) {
	err = f.view(ctx, func(tx *replication.Tx) (err error) {
		if _, err = shared(tx, by, folder); err == nil {
			out, err = listMembers(tx, authz.AccountID(folder))
		}
		return err
	})
	return out, answers(err)
}

// shared finds a shared folder of the caller, or returns ErrNone.
func shared(tx authz.Reader, by session.Caller, folder string) (place, error) {
	p, err := viewOf(tx, by).find(authz.FileID(folder))
	if err == nil && string(p.Shared) != folder {
		err = fmt.Errorf("%s is not shared: %w", folder, tree.ErrNone)
	}
	return p, err
}

// listMembers tells nobody which of the addresses have accounts.
func listMembers(tx authz.Reader, folder authz.AccountID) (api.FolderMembers, error) {
	out := api.FolderMembers{Members: []api.FolderMember{}}
	holders, err := tree.Holders(tx, folder)
	for _, h := range holders {
		out.Members = append(out.Members, api.FolderMember{Address: h.Name, May: h.May.String(), Former: h.Account != "" && accountAt(tx, authz.Address(h.Name)) != h.Account})
	}
	slices.SortFunc(out.Members, func(a, b api.FolderMember) int { return strings.Compare(a.Address, b.Address) })
	return out, err
}

// nameOf is how people are shown an account. One whose address has passed to a successor is told apart from them.
func nameOf(tx authz.Reader, id authz.AccountID) string {
	if address := trail.AddressOf(tx, string(id)); address != "" {
		return address
	}
	if a, err := authz.LoadAccount(tx, id); err == nil && len(a.Former) > 0 {
		return string(a.Former[0]) + " (former)"
	}
	if _, err := tree.LoadShared(tx, id); err == nil { // a version that was restored from a backup
		return "an operator"
	}
	return "somebody who has left"
}

// accountAt is whose an address is; "" for nobody's.
func accountAt(tx authz.Reader, address authz.Address) authz.AccountID {
	box, err := authz.FindMailbox(tx, address)
	if err != nil {
		return ""
	}
	return box.Account
}

// ChangeFolderMember implements api.SharedFolders. Everybody may take themselves off.
func (f *Folders) ChangeFolderMember(ctx context.Context, by session.Caller, folder string, m api.FolderMember) (out api.FolderMembers, err error) {
	off := m.May == "none"
	if off {
		m.May = tree.Read.String()
	}
	who, err := memberOf(m)
	if err != nil {
		return out, answers(err)
	}
	if off {
		who.May = 0
	}
	now, entry, id := f.Cluster.Now(), drive.NewFileID(), authz.AccountID(folder)
	act := f.act(by, acts.FolderShared).Of(by.Account, authz.FileID(id))
	var named []tree.Holder
	mayChange := func(tx *replication.Tx) error {
		p, err := shared(tx, by, folder)
		own := accountAt(tx, who.Address) == by.Account && !slices.ContainsFunc(named, func(h tree.Holder) bool { return h.Account != by.Account })
		if err != nil || off && own {
			return err
		}
		return p.needs(tree.Manage)
	}
	err = f.view(ctx, func(tx *replication.Tx) (err error) { // a folder may have more members than an Update can scan
		if err = mayChange(tx); err == nil {
			named, err = checkChange(tx, id, who)
		}
		return err
	})
	if err == nil {
		err = f.update(ctx, by, func(tx *replication.Tx) error {
			if err := mayChange(tx); err != nil {
				return err
			}
			acts.Record(tx, act)
			if !off {
				return invite(tx, id, who, entry, madeBy(tx, by, now))
			}
			for _, h := range named {
				if err := tree.Lower(tx, id, h, 0, madeBy(tx, by, now)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err == nil && isGroup(who) {
		err = f.settle(ctx, id, tree.By{Account: by.Account, At: now})
	}
	if err == nil {
		err = f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			out, err = listMembers(tx, id)
			return err
		})
	}
	return out, answers(hint.Ledger(err))
}

// checkChange says whether somebody's right can be changed so, and returns the holders that the address stands for: the one who has it now, and
// those who were named by it.
func checkChange(tx authz.Reader, folder authz.AccountID, who tree.Invited) (named []tree.Holder, err error) {
	holders, err := tree.Holders(tx, folder)
	if err != nil {
		return nil, err
	}
	account, othersManage := accountAt(tx, who.Address), false
	for _, h := range holders {
		if filename.Same(h.Name, string(who.Address)) || account != "" && h.Account == account {
			named = append(named, h)
		} else if h.May == tree.Manage && (h.Group || h.Account != "") {
			othersManage = true
		}
	}
	switch {
	case len(named) == 0 && who.May == 0 && account != "" && tree.May(tx, account, folder) > 0:
		return nil, tree.ErrByGroup
	case len(named) == 0 && who.May == 0: // a typing mistake must not look like somebody who was shut out
		return nil, hint.As(fmt.Errorf("%s does not have this folder", who.Address), api.ErrNoSuch)
	case len(named) == 0 && len(holders) >= maxMembers:
		return nil, fmt.Errorf("a folder has %d members at most; a group counts as one", maxMembers)
	case len(named) > 0 && who.May != 0 && who.May < tree.Manage && !othersManage:
		return nil, hint.Add(hint.As(errors.New("nobody would manage the folder"), api.ErrWhere), "have somebody else manage it first")
	}
	return named, nil
}
