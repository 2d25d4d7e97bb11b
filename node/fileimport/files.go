package fileimport

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"path"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A target is where a file's content goes: into a new file in a folder, or into an existing file.
type target struct {
	drive    authz.AccountID
	folder   authz.FileID
	existing drivetree.Entry
	record   record
}

// findTarget decides whether a file is copied. If it is not, the error is usually a refusal.
func findTarget(tx authz.Reader, item importtypes.Item) (t target, err error) {
	isImported, err := records.Get(tx, recordKey(item.Key), &t.record)
	if err != nil {
		return t, err
	}
	if !isImported {
		folder, err := findFolder(tx, item.Parent)
		return target{drive: folder.Drive, folder: folder.ID}, err
	}

	t.existing, err = t.record.find(tx)
	t.drive = t.existing.Drive
	isDeleted := errors.Is(err, drivetree.ErrNotFound)
	isUnchanged := !t.record.isChanged(item)
	isMisplaced := !bytes.Equal(t.record.Parent, item.Parent) // the plan or the source's permissions have changed
	switch {
	case isDeleted && isUnchanged:
		return t, errKeptDeleted
	case isDeleted:
		return t, errDeleted
	case err != nil:
		return t, err
	case isMisplaced && t.record.isInFirstDrive(tx, t.existing):
		return t, errMisplaced
	case isMisplaced:
		return t, errElsewhere
	case isUnchanged:
		return t, errUnchanged
	case t.existing.Version != t.record.Version:
		return t, errEdited
	}
	return t, nil
}

// A newFile is a file of a batch on its way into the ledger.
type newFile struct {
	importtypes.Item
	drive    authz.AccountID // the drive that the content is encrypted for
	newID    authz.FileID
	actor    drivetree.Actor
	uploaded *blobs.PlacedContent
	err      error

	entry drivetree.Entry // set by commit
}

// Content stores the files of a batch, with one disk sync and few transactions.
func (a Admin) Content(ctx context.Context, body io.Reader) ([]importtypes.Result, error) {
	files, err := a.receive(ctx, body)
	if err != nil {
		return nil, records.WithHint(err)
	}

	service := a.Folders.Blobs
	var accepted []*newFile
	var refs []blobs.Reference
	for _, f := range files {
		if f.err == nil {
			f.err = service.AwaitScan(ctx, authz.SentMessage{Account: f.drive}, 1, f.Name, f.uploaded)
		}
		if f.err == nil {
			f.actor = a.actor()
			accepted = append(accepted, f)
			refs = append(refs, blobs.Reference{Placed: f.uploaded, Create: f.commit})
		}
	}
	for i, err := range service.RecordEach(ctx, refs) {
		accepted[i].err = err
	}

	results := make([]importtypes.Result, len(files))
	for i, f := range files {
		if f.err != nil {
			results[i] = resultOf(f.err)
			continue
		}
		action, status := adminlog.FileStored, importtypes.Copied
		if !f.uploaded.NewFile {
			action, status = adminlog.FileReplaced, importtypes.Updated
		}
		a.Folders.AuditLog.RecordVersion(action, f.drive, f.entry.ID, f.uploaded.Content) // the author did not act
		service.CountUnrecorded(f.drive, -f.uploaded.Content.Size)
		results[i] = importtypes.Result{Status: status, Name: f.entry.Name}
	}
	return results, nil
}

// receive makes the content of a batch durable.
func (a Admin) receive(ctx context.Context, body io.Reader) (files []*newFile, err error) {
	batch, err := a.Folders.Blobs.BeginBatch(ctx, body)
	if err != nil {
		return nil, err
	}
	defer batch.Close()
	stream := bufio.NewReaderSize(batch.Body, 64<<10)
	items, err := readItems(stream)
	if err != nil {
		return nil, err
	}

	moving := map[authz.AccountID]error{}
	for _, item := range items {
		f := &newFile{Item: item, newID: filerecords.NewFileID()}
		files = append(files, f)
		f.err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
			t, err := findTarget(tx, item)
			f.drive = t.drive
			return err
		})
		if _, isChecked := moving[f.drive]; f.err == nil && !isChecked {
			moving[f.drive] = a.CheckNotMoving(f.drive)
		}
		f.err = cmp.Or(f.err, moving[f.drive])

		content := &importtypes.ContentReader{Batch: stream}
		if f.err == nil {
			f.uploaded, f.err = batch.Add(ctx, f.drive, mime.TypeByExtension(path.Ext(item.Name)), content)
		}
		if err := content.Finish(); err != nil {
			return nil, err
		}
	}
	return files, batch.Commit(ctx)
}

// commit stores the file and its record. It decides again, because a user may have acted during the upload.
func (f *newFile) commit(tx *replication.Tx) error {
	t, err := findTarget(tx, f.Item)
	if err != nil {
		return err
	}
	if t.drive != f.drive {
		return errors.New("its folder was shared or moved during the upload")
	}
	if len(drivetree.FileLocks(tx, t.existing.Resource(), f.actor.At)) > 0 {
		return errLocked
	}
	content := &f.uploaded.Content
	if !filerecords.Stores(tx, t.drive, content.Root) {
		if err := blobs.EnforceQuota(tx, t.drive); err != nil {
			return err
		}
	}

	content.Attributes = drivetree.Attributes{Modified: cmp.Or(f.Modified, 1), Executable: f.Executable} // 0 means unknown
	actor := f.actor
	actor.Account = cmp.Or(driveview.AccountAt(tx, authz.Address(f.Author)), t.drive)
	f.uploaded.NewFile = t.existing.ID == ""
	if f.uploaded.NewFile {
		name := drivetree.FreeName(tx, t.drive, t.folder, f.Name)
		t.record.NameSum = nameSum(name)
		t.record.Drive = t.drive
		f.entry, err = filerecords.Add(tx, t.drive, f.newID, t.folder, name, *content, actor)
	} else if _, err = filerecords.ReplaceBy(tx, t.drive, t.existing.ID, *content, actor); err == nil {
		f.entry, err = drivetree.Find(tx, t.drive, t.existing.ID)
	}
	if err == nil && !f.uploaded.NewFile && f.entry.Version != t.existing.Version {
		// The earlier content may have been redacted, or moved to a stricter folder.
		err = filerecords.HideVersion(tx, t.drive, t.existing.ID, t.existing.Version)
	}
	if err != nil {
		return err
	}

	records.Put(tx, recordKey(f.Key), record{
		ID: f.entry.ID, Parent: f.Parent, Size: f.Size, Modified: f.Modified, Version: f.entry.Version,
		NameSum: t.record.NameSum, Drive: t.record.Drive, Unknown: t.record.Unknown,
	})
	return nil
}
