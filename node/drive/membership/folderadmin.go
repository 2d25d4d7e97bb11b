package membership

import (
	"context"
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file has the changes that operators and administrators make to shared folders. Only the operator's give anyone access.

// A folderChange is applied to a shared folder in a transaction.
type folderChange func(*replication.Tx, drivetree.SharedFolder) error

var (
	errNoOwnQuota = errkind.Invalidf("it has the quota of a shared folder around it")
	errNoReader   = errkind.Errorf(errkind.Forbidden, "the user cannot read the folder")
)

// AssignFolder makes any user a manager of a shared folder.
func (a Admin) AssignFolder(ctx context.Context, r api.AssignFolderRequest) error {
	account, err := a.Account(ctx, r.Address)
	if err != nil {
		return err
	}
	return a.changeFolder(ctx, r.Folder, a.appointment(account, r.Address, "assigned by an operator"))
}

// SharedQuota sets the quota of a shared folder.
func (a Admin) SharedQuota(ctx context.Context, r api.SharedQuotaRequest) error {
	change, err := a.quotaChange(r.Quota)
	if err != nil {
		return err
	}
	return a.changeFolder(ctx, r.Folder, change)
}

// ChangeFolders changes one folder after another. Repeating it after an error completes it.
func (a Admin) ChangeFolders(ctx context.Context, r api.FoldersChange) (result api.FoldersChanged, err error) {
	change, notice, err := a.planFoldersChange(ctx, r)
	if err != nil {
		return result, err
	}
	for _, id := range r.Folders {
		if r.DryRun {
			err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
				folder, err := drivetree.LoadShared(tx, authz.AccountID(id))
				if err == nil && checkChange(tx, folder, notice) != nil {
					result.Skipped = append(result.Skipped, drivetree.SharedPath(tx, folder))
				}
				return err
			})
			if err != nil {
				return result, err
			}
			continue
		}
		managers, err := records.Load(a.Cluster.Ledger, drivetree.ActiveManagers, authz.AccountID(id))
		if err != nil {
			return result, err
		}
		var path string
		err = a.changeFolder(ctx, id, func(tx *replication.Tx, folder drivetree.SharedFolder) error {
			path, notice.Drive = drivetree.SharedPath(tx, folder), folder.Drive
			if err := checkChange(tx, folder, notice); err != nil {
				return err
			}
			if err := change(tx, folder); err != nil {
				return err
			}
			return QueueAdminNotice(tx, notice, append(managers[:min(len(managers), maxNotified)], notice.About))
		})
		if errors.Is(err, errNoOwnQuota) || errors.Is(err, errNoReader) {
			result.Skipped = append(result.Skipped, path)
		} else if err != nil {
			return result, err
		}
	}
	return result, nil
}

// checkChange returns the reason to skip a folder in the change that a notice describes.
func checkChange(tx authz.Reader, folder drivetree.SharedFolder, n drivetree.Notice) error {
	root := driveview.SharedRoot(folder.Drive).Resource()
	switch {
	case n.Topic == drivetree.TopicQuota && drivetree.QuotaHolder(tx, folder.Drive) != folder.Drive:
		return errNoOwnQuota
	case n.Topic == drivetree.TopicManager && drivetree.RightTo(tx, n.About, root) == driveview.NoRight:
		return errNoReader
	}
	return nil
}

func (a Admin) planFoldersChange(ctx context.Context, r api.FoldersChange) (change folderChange, n drivetree.Notice, err error) {
	n = drivetree.Notice{By: a.By, At: a.Cluster.Now()}
	switch {
	case r.Quota != "" && r.Manager == "" && !r.ForbidOutsideLinks:
		n.Topic = drivetree.TopicQuota
		change, err = a.quotaChange(r.Quota)
		return change, n, errfield.Add(err, "quota")
	case r.Manager != "" && r.Quota == "" && !r.ForbidOutsideLinks:
		n.Topic = drivetree.TopicManager
		n.About, err = a.Account(ctx, r.Manager)
		return a.appointment(n.About, r.Manager, "appointed as a manager"), n, errfield.Add(err, "manager")
	case r.ForbidOutsideLinks && r.Quota == "" && r.Manager == "":
		n.Topic = drivetree.TopicOutsideLinks
		return func(tx *replication.Tx, folder drivetree.SharedFolder) error {
			const forbid = true
			recordOutsideLinks(tx, a.NewEvent(adminlog.FolderShared).Of("", authz.FileID(folder.Drive)), folder.Drive, forbid)
			return nil
		}, n, nil
	}
	return nil, n, errkind.Invalidf("expected exactly one of quota, manager and forbid_outside_links")
}

func (a Admin) changeFolder(ctx context.Context, id string, change folderChange) error {
	// The folder may be collecting the files of a user who is being offboarded. That process gives the folder to a
	// colleague only if it has no members, so none must be added now.
	if err := a.CheckNotMoving(authz.AccountID(id)); err != nil {
		return err
	}
	err := a.Update(ctx, func(tx *replication.Tx) error {
		folder, err := drivetree.LoadShared(tx, authz.AccountID(id))
		if err != nil {
			return err
		}
		return change(tx, folder)
	})
	if errors.Is(err, drivetree.ErrNotFound) {
		return errhint.Add(err, `"valise cluster folders" lists the shared folders with their ids`)
	}
	return records.WithHint(err)
}

// appointment makes an account a manager. name is the text by which it was requested.
func (a Admin) appointment(account authz.AccountID, name, detail string) folderChange {
	return func(tx *replication.Tx, folder drivetree.SharedFolder) error {
		address, err := driveview.PrimaryAddress(tx, account)
		if err != nil {
			return err
		}
		if err := checkNotOffboarded(tx, account, name); err != nil {
			return err
		}
		now := a.Cluster.Now()
		m := drivetree.Member{Account: account, Address: address, Permission: drivetree.Manage, Since: now, Entry: filerecords.NewFileID()}
		event := a.NewEvent(adminlog.FolderShared).WithDetail("%s", detail).Of(account, authz.FileID(folder.Drive))
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			return drivetree.AddMember(tx, folder.Drive, m, drivetree.Actor{Account: account, At: now})
		})
	}
}

func (a Admin) quotaChange(text string) (folderChange, error) {
	quota, err := blobs.ParseQuota(text)
	return func(tx *replication.Tx, folder drivetree.SharedFolder) error {
		if holder := drivetree.QuotaHolder(tx, folder.Drive); holder != folder.Drive {
			return errhint.Add(errkind.Errorf(errNoOwnQuota, "%q has the quota of a shared folder around it", folder.Name), "set the quota of "+string(holder))
		}
		folder.Quota = quota
		drivetree.PutShared(tx, folder)
		adminlog.Record(tx, a.NewEvent(adminlog.QuotaChanged).WithDetail("%s for a shared folder", text).Of("", authz.FileID(folder.Drive)))
		return nil
	}, err
}
