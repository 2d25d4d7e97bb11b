package folders

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file has the operations of /api/v1/files, and of the operator's commands that correspond to them. Unlike the
// routes of the drive, they name a file by its ID or by one of its links, and reach only the account's own files.

// Attachments offers these operations to users.
type Attachments struct{ Folders *Folders }

func (s Attachments) as(caller authtypes.Caller) Admin {
	return Admin{Operator: operator.ForCaller(s.Folders.Cluster, caller), Folders: s.Folders, mailReader: mailReader(caller)}
}

// Files lists one page of the files in the account's Attachments folder.
func (s Attachments) Files(ctx context.Context, r api.FilesRequest) (api.FilesResponse, error) {
	return s.as(authtypes.Caller{Account: authz.AccountID(r.Account)}).Files(ctx, r)
}

// Put stores a new file or a new version for the caller.
func (s Attachments) Put(
	ctx context.Context, caller authtypes.Caller, r api.PutRequest, content io.Reader,
) (api.PutDone, error) {
	done, err := s.as(caller).Put(ctx, r, content)
	return done, drivetx.HideFullDisk(err)
}

// Delete permanently deletes one of the caller's files.
func (s Attachments) Delete(
	ctx context.Context, caller authtypes.Caller, r api.DeleteRequest,
) (api.ReceiptResponse, error) {
	return s.as(caller).Delete(ctx, r)
}

// Files lists one page of the files in an account's Attachments folder, with the account's storage usage.
func (a Admin) Files(ctx context.Context, r api.FilesRequest) (api.FilesResponse, error) {
	account, err := a.ActingFor(ctx, r.Account, authz.List, authz.Attachments)
	if errors.Is(err, operator.ErrNoAccount) && a.IsSharedFolder(r.Account) {
		err = errhint.Add(errkind.Invalidf("%s is a shared folder, not an account", r.Account),
			`list it with "valise files --folder ID"`)
	}
	if err != nil {
		return api.FilesResponse{}, err
	}
	from, err := hex.DecodeString(r.After)
	if err != nil {
		return api.FilesResponse{}, errkind.Invalidf("after: %w", err)
	}

	resp := api.FilesResponse{Files: []api.FileStatus{}}
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		files, next, err := filerecords.Page(tx, account, filerecords.Attachments, from, cmp.Or(r.Limit, math.MaxInt))
		resp.Next = hex.EncodeToString(next)
		if err != nil {
			return err
		}
		for _, f := range files {
			if a.By != "" && drivetree.LimitOf(tx, a.By, f.Resource()).Right == 0 {
				continue
			}
			status := api.FileStatus{
				File:    string(f.ID),
				Name:    f.Name,
				Version: f.Newest,
				Created: f.Created,
				Changed: f.Changed,
			}
			// From asks for the addresses from which each file was sent.
			if r.From {
				status.From, err = links.SentFrom(tx, f.ID)
				if err != nil {
					return err
				}
			}
			resp.Files = append(resp.Files, status)
		}
		resp.Space, err = blobs.SpaceOf(tx, account)
		return err
	})
	return resp, err
}

// FilesOf lists the files in an account's Attachments folder, by name.
func (f *Folders) FilesOf(account string) ([]filerecords.File, error) {
	var files []filerecords.File
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for file, err := range filerecords.List(tx, authz.AccountID(account), filerecords.Attachments) {
			if err != nil {
				return err
			}
			files = append(files, file)
		}
		return nil
	})
	return files, err
}

// Put stores content as a new file and creates links to it. If r.Replace is set, it stores content as a new version of
// that file instead.
func (a Admin) Put(ctx context.Context, r api.PutRequest, content io.Reader) (done api.PutDone, err error) {
	account, err := a.ActingFor(ctx, r.Account, authz.Put, authz.Attachments)
	if err != nil {
		return done, err
	}
	if r.Replace == "" {
		done, err = a.putNewFile(ctx, account, r, content)
		return done, a.Folders.Blobs.UploadError(err)
	}

	target, err := a.Folders.Links.FileToReplace(ctx, account, r.Replace, r.Everywhere)
	if err == nil {
		done, err = a.putVersion(ctx, account, target, r, content)
	}
	return done, a.Folders.Blobs.UploadError(links.WithNoFileHint(err, a.Operator, r.Account, target.File))
}

// putNewFile uploads a file. As for a message, one transaction then records it together with its links.
func (a Admin) putNewFile(
	ctx context.Context, account authz.AccountID, r api.PutRequest, content io.Reader,
) (api.PutDone, error) {
	return a.Folders.Links.ShareUpload(ctx, a.Operator, account, r, func() (blobs.PlacedContent, error) {
		return a.Folders.Blobs.Upload(ctx, account, mediaTypeOf(r.Name), content)
	})
}

// putVersion replaces the target and, with r.Everywhere, the other files in which its content was sent.
func (a Admin) putVersion(
	ctx context.Context, account authz.AccountID, target links.ChangeTarget, r api.PutRequest, content io.Reader,
) (api.PutDone, error) {
	conditional, err := withCondition(ctx, a.Operator, account, target.File, r.If)
	if err != nil {
		return api.PutDone{}, err
	}
	endsLocks := r.Force && a.By == ""
	file, uploaded, err := a.Folders.replace(ctx, conditional, account, target.File, mediaTypeOf(r.Name), content, endsLocks)
	if err != nil {
		return api.PutDone{}, err
	}
	// A link selects its message, and an operator's command with an ID selects all of them.
	if r.Everywhere || target.ForMessages || !target.ByLink && a.By == "" {
		if err := a.Folders.Links.UpdatePinned(ctx, account, file.ID, uploaded.Content.Root); err != nil {
			return api.PutDone{}, err
		}
	}
	if r.Everywhere {
		for _, other := range target.SameContentFiles {
			_, err := a.Folders.addVersion(ctx, a.Operator, account, other, &uploaded, endsLocks)
			if err == nil {
				err = a.Folders.Links.UpdatePinned(ctx, account, other, uploaded.Content.Root)
			}
			if err != nil && !errors.Is(err, filerecords.ErrNoFile) {
				return api.PutDone{}, err
			}
		}
	}

	done := api.PutDone{
		File:    string(file.ID),
		Version: file.Newest,
		CID:     uploaded.Content.Root.String(),
		Size:    uploaded.Content.Size,
		Others:  target.OtherSendCount,
	}
	done.AsSent, err = a.Folders.Links.ServesOlderVersion(file.ID, uploaded.Content.Root)
	return done, err
}

// Replace stores content as the newest version of one of the account's files. Unlike the versions that Store adds, it
// is never pruned.
func (f *Folders) Replace(
	ctx context.Context, actor operator.Operator, account authz.AccountID, id authz.FileID, mediaType string, content io.Reader,
) (filerecords.File, blobs.PlacedContent, error) {
	return f.replace(ctx, actor, account, id, mediaType, content, false /* endsLocks */)
}

func (f *Folders) replace(
	ctx context.Context, actor operator.Operator, account authz.AccountID, id authz.FileID, mediaType string, content io.Reader,
	endsLocks bool,
) (file filerecords.File, uploaded blobs.PlacedContent, err error) {
	err = f.Cluster.ViewFresh(ctx, filerecords.ErrNoFile, func(tx *replication.Tx) (err error) {
		file, _, err = ownFile(tx, account, id)
		return err
	})
	if err != nil {
		return file, uploaded, err
	}
	uploaded, err = f.receive(ctx, account, driveview.Target{DriveID: account, Name: file.Name}, mediaType, content)
	if err != nil {
		return file, uploaded, err
	}
	file, err = f.addVersion(ctx, actor, account, id, &uploaded, endsLocks)
	if err == nil {
		f.Blobs.CountUnrecorded(account, -uploaded.Content.Size)
	}
	return file, uploaded, err
}

// addVersion makes uploaded content the newest version of a file. One upload can be added to several files.
func (f *Folders) addVersion(
	ctx context.Context, actor operator.Operator, account authz.AccountID, id authz.FileID, uploaded *blobs.PlacedContent,
	endsLocks bool,
) (file filerecords.File, err error) {
	now := f.Cluster.Now()
	err = f.record(ctx, account, account, uploaded, func(tx *replication.Tx) (err error) {
		if err := actor.Session.Check(tx); err != nil {
			return err
		}
		if err := checkNotClosed(tx, actor, id, drivetree.Write); err != nil {
			return err
		}
		if endsLocks {
			if err := drivetree.OverrideLocks(tx, id, now); err != nil {
				return err
			}
		}
		if err := requireUnlockedFor(tx, actor, id, now); err != nil {
			return err
		}
		if err := chargeQuota(tx, account, uploaded.Content.Root); err != nil {
			return err
		}
		file, err = filerecords.Replace(tx, account, id, uploaded.Content, now)
		return err
	})
	if err == nil {
		f.AuditLog.RecordVersion(adminlog.FileReplaced, account, id, uploaded.Content)
	}
	return file, err
}

// checkNotClosed fails if a closure takes a right to a file from a user. It never stops the admin socket.
func checkNotClosed(tx authz.Reader, actor operator.Operator, id authz.FileID, right drivetree.Right) error {
	limit := drivetree.LimitOf(tx, actor.By, drivetree.Resource{ID: id})
	switch {
	case actor.By == "" || limit.Apply(right) == right:
		return nil
	case limit.Right == 0:
		return fmt.Errorf("file %s: %w", id, filerecords.ErrNoFile)
	}
	return drivetree.ErrWithheld
}

// ownFile is like filerecords.Newest, but treats a file in another drive as missing.
func ownFile(tx authz.Reader, owner authz.AccountID, id authz.FileID) (filerecords.File, filerecords.Version, error) {
	file, newest, err := filerecords.Newest(tx, id)
	if err == nil && file.Account != owner {
		return filerecords.File{}, filerecords.Version{}, fmt.Errorf("file %s: %w", id, filerecords.ErrNoFile)
	}
	return file, newest, err
}

// withCondition returns a copy of actor whose transactions fail unless the file meets the condition. It does so by
// extending the session check, which every transaction runs. It also checks the condition immediately.
func withCondition(
	ctx context.Context, actor operator.Operator, owner authz.AccountID, id authz.FileID, c *api.Condition,
) (operator.Operator, error) {
	if c == nil {
		return actor, nil
	}

	session := actor.Session
	actor.Session = func(tx authz.Reader) error {
		if err := session.Check(tx); err != nil {
			return err
		}
		_, newest, err := ownFile(tx, owner, id)
		if err == nil && !c.Allows(newest.Root.String()) {
			err = errhint.Add(fmt.Errorf("%w: its newest version is %s", api.ErrChanged, newest.Root),
				"download the file again, and reapply your change")
		}
		return err
	}
	err := actor.Cluster.ViewFresh(ctx, api.ErrChanged, func(tx *replication.Tx) error { return actor.Session(tx) })
	return actor, err
}
