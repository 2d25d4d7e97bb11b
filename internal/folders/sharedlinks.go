package folders

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// managed is an error unless the caller manages a shared folder.
func managed(tx authz.Reader, by session.Caller, folder string) error {
	p, err := shared(tx, by, folder)
	return cmp.Or(err, p.needs(tree.Manage))
}

// FolderLinks implements api.SharedFolders.
func (f *Folders) FolderLinks(ctx context.Context, by session.Caller, folder string) (out api.FolderLinks, err error) {
	now, id := f.Cluster.Now(), authz.AccountID(folder)
	err = f.view(ctx, func(tx *replication.Tx) error {
		out.Links = []api.FolderLink{}
		add := func(e tree.Entry) error {
			for g, err := range authz.GrantsOfFile(tx, e.ID) {
				if err != nil {
					return err
				}
				if !gives(&g, e.ID, now) {
					continue
				}
				path, err := tree.Path(tx, e)
				if err != nil {
					return err
				}
				out.Links = append(out.Links, api.FolderLink{Link: g.ID.String(), Sender: string(g.Sender), Created: g.Created.UTC(), Path: path})
			}
			return nil
		}
		if err := managed(tx, by, folder); err != nil {
			return err
		}
		for e, err := range tree.All(tx, id) {
			if err = cmp.Or(err, ctx.Err(), add(e)); err != nil {
				return err
			}
		}
		return add(tree.Entry{ID: tree.SharedTop(id)})
	})
	slices.SortStableFunc(out.Links, func(a, b api.FolderLink) int { return b.Created.Compare(a.Created) })
	return out, answers(err)
}

// EndFolderLink implements api.SharedFolders.
func (f *Folders) EndFolderLink(ctx context.Context, by session.Caller, folder, link string) (out api.Revoked, err error) {
	errNoLink := hint.As(errors.New("no such link leads into this folder"), api.ErrNoSuch)
	id, err := authz.ParseGrantID(link)
	if err != nil {
		return out, errNoLink
	}
	now, act := f.Cluster.Now(), f.act(by, acts.LinkRevoked).Saying("what it gave of a shared folder")
	err = f.update(ctx, by, func(tx *replication.Tx) error {
		out = api.Revoked{Grant: link, Links: 1}
		if err := managed(tx, by, folder); err != nil {
			return err
		}
		g, err := authz.LoadGrant(tx, id)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		for _, file := range g.Files {
			if _, err := tree.Find(tx, authz.AccountID(folder), file.File); err != nil && string(file.File) != folder {
				continue // the sender's own, in the same message
			}
			if err := authz.RevokeGrantFile(tx, id, file.File, now, "manager of the folder"); err != nil {
				return err
			}
			out.Files = append(out.Files, file.Name)
		}
		if len(out.Files) == 0 {
			return errNoLink
		}
		acts.Record(tx, act.OfGrant(g))
		return nil
	})
	if err == nil {
		out.Unheard = f.Cluster.Unheard(ctx)
	}
	return out, answers(hint.Ledger(err))
}
