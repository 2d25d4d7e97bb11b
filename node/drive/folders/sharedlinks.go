package folders

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// Every member of a shared folder can list the links to its files, and managers can revoke them. Each link is
// backed by a grant, the record that says which files the link may serve.

// requireManager fails unless the caller manages the shared folder.
func requireManager(tx authz.Reader, caller authtypes.Caller, folder string) error {
	entry, err := driveview.FindShared(tx, caller, folder)
	if err != nil {
		return err
	}
	return entry.Require(drivetree.Manage)
}

// addLinksInto adds the active links to a shared folder, its entries, and the nested folders that count as part of it.
func addLinksInto(ctx context.Context, v view, found *[]folderLink, id authz.AccountID, now time.Time) error {
	tx := v.Tx
	for e, err := range drivetree.AllEntries(tx, id) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if drivetree.LimitOf(tx, v.Account, e.Resource()).Right == driveview.NoRight {
			continue
		}
		if err := addActiveLinks(tx, found, e, now); err != nil {
			return err
		}
		if !drivetree.IsOpenSubfolder(tx, e) {
			continue
		}
		var inner []folderLink
		subfolder, pathErr := drivetree.Path(tx, e)
		if pathErr != nil {
			return pathErr
		}
		if err := addLinksInto(ctx, v, &inner, e.Shared, now); err != nil {
			return err
		}
		for _, l := range inner {
			l.path = path.Join(subfolder, l.path)
			*found = append(*found, l)
		}
	}
	return addActiveLinks(tx, found, drivetree.Entry{ID: drivetree.SharedTop(id)}, now)
}

// FolderLinks lists all members' active links into a shared folder, newest first, without their recipients.
func (f *Folders) FolderLinks(
	ctx context.Context, caller authtypes.Caller, folder string,
) (result api.FolderLinks, err error) {
	now, id := f.Cluster.Now(), authz.AccountID(folder)
	var found []folderLink
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		found = nil
		if _, err := driveview.FindShared(tx, caller, folder); err != nil {
			return err
		}
		return addLinksInto(ctx, viewOf(tx, caller), &found, id, now)
	})

	slices.SortStableFunc(found, func(a, b folderLink) int { return linkstate.NewestFirst(a.grant, b.grant) })
	result.Links = make([]api.FolderLink, len(found))
	for i, l := range found {
		result.Links[i] = api.FolderLink{
			Link:        l.grant.ID.String(),
			Sender:      string(l.grant.Sender),
			Created:     l.grant.Created.UTC(),
			Path:        l.path,
			FileRequest: l.grant.UploadOnly,
		}
	}
	return result, err
}

// A folderLink is a link to the entry at path.
type folderLink struct {
	grant *authz.Grant
	path  string
}

// addActiveLinks appends the active links to an entry to found.
func addActiveLinks(tx authz.Reader, found *[]folderLink, e drivetree.Entry, now time.Time) error {
	for g, err := range authz.GrantsOfFile(tx, e.ID) {
		if err != nil {
			return err
		}
		if !linkstate.Shares(&g, e.ID, now) {
			continue
		}
		path, err := drivetree.Path(tx, e)
		if err != nil {
			return err
		}
		g.Files = nil // a message with many of the folder's files would otherwise be held once for each
		*found = append(*found, folderLink{grant: &g, path: path})
	}
	return nil
}

// EndFolderLink revokes a link's access to the files in a shared folder, and leaves its other files alone. Only a
// manager may call it.
func (f *Folders) EndFolderLink(
	ctx context.Context, caller authtypes.Caller, folder, link string,
) (result api.RevokeResponse, err error) {
	errNoLink := errhint.As(errors.New("no such link in this folder"), api.ErrNotFound)
	id, err := authz.ParseGrantID(link)
	if err != nil {
		return result, errNoLink
	}

	now := f.Cluster.Now()
	event := operator.ForCaller(f.Cluster, caller).NewEvent(adminlog.LinkRevoked).WithDetail("access to files in a shared folder")
	err = drivetx.Update(ctx, f.Cluster, caller, func(tx *replication.Tx) error {
		result = api.RevokeResponse{Grant: link, Links: 1}
		if err := requireManager(tx, caller, folder); err != nil {
			return err
		}
		g, err := authz.LoadGrant(tx, id)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}

		for _, file := range g.Files {
			owner := authz.AccountID(file.File) // if it is a shared folder
			if e, err := drivetree.FindAny(tx, file.File); err == nil {
				owner = e.Drive
			}
			if !slices.Contains(append(drivetree.InheritedFrom(tx, owner), owner), authz.AccountID(folder)) {
				continue // a file from another drive in the same message
			}
			if err := authz.RevokeGrantFile(tx, id, file.File, now, "manager of the folder"); err != nil {
				return err
			}
			result.Files = append(result.Files, file.Name)
		}
		if len(result.Files) == 0 {
			return errNoLink
		}
		adminlog.Record(tx, event.OfGrant(g))
		return nil
	})

	if err == nil {
		result.Unconfirmed = f.Cluster.Unapplied(ctx) // the nodes that may not know of the revocation yet
	}
	return result, records.WithHint(err)
}
