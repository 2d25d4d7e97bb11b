package folders

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// This file opens the content of files for users, and audits their reads.

// RecordRead writes the audit event for a version that the caller receives.
func (f *Folders) RecordRead(caller authtypes.Caller, action, file string, number uint32) {
	f.AuditLog.RecordRead(auditlog.UserRead(action, caller), auditlog.Read{File: authz.FileID(file), Version: number})
}

// Version opens a version of a file for a download. Number 0 selects the newest. Reads fail once the caller loses access.
// The first read is audited, so a HEAD request or a revalidation is not.
func (f *Folders) Version(ctx context.Context, caller authtypes.Caller, file string, number uint32) (api.Content, error) {
	return f.open(ctx, caller, file, number, adminlog.FileDownloaded)
}

// OpenToCopy is like Version for content that goes into another file.
func (f *Folders) OpenToCopy(ctx context.Context, caller authtypes.Caller, file string, number uint32) (api.Content, error) {
	return f.open(ctx, caller, file, number, adminlog.FileCopied)
}

// OpenUnrecorded is like Version. If any of the content leaves the node, the caller must use RecordRead.
func (f *Folders) OpenUnrecorded(ctx context.Context, caller authtypes.Caller, file string, number uint32) (api.Content, error) {
	return f.open(ctx, caller, file, number, "")
}

func (f *Folders) open(
	ctx context.Context, caller authtypes.Caller, file string, number uint32, action string,
) (api.Content, error) {
	var v filerecords.Version
	var key [32]byte
	err := drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) (err error) {
		if _, err = driveview.CheckReadable(tx, caller, file); err != nil {
			return err
		}
		if number == 0 { // fails for a file in the trash
			_, v, err = filerecords.Newest(tx, authz.FileID(file))
		} else {
			v, err = filerecords.VisibleVersion(tx, caller.Account, authz.FileID(file), number)
		}
		if err != nil {
			return err
		}
		key, err = v.RootKey(f.Cluster.Keys)
		return err
	})
	if err != nil {
		return api.Content{}, err
	}

	content, err := f.Blobs.Download(ctx, v, key)
	if err != nil {
		return api.Content{}, err
	}

	checkAccess := func() error {
		return f.Cluster.Ledger.View(func(tx *replication.Tx) error {
			_, err := driveview.CheckReadable(tx, caller, file)
			return err
		})
	}
	record := sync.OnceFunc(func() {
		if action != "" {
			f.RecordRead(caller, action, file, v.Number)
		}
	})
	if v.Size == 0 { // nothing will be read
		record()
	}
	return api.Content{
		ReadSeekCloser: &checkedReader{ReadSeekCloser: content, checkAccess: checkAccess, record: record, lastCheck: time.Now()},
		CID:            v.Root.String(),
		Modified:       v.Created,
		Version:        v.Number,
	}, nil
}

// A checkedReader audits its first read, and fails once the user loses access to the file.
type checkedReader struct {
	io.ReadSeekCloser
	checkAccess func() error
	record      func()
	lastCheck   time.Time
}

// Read implements io.Reader.
func (r *checkedReader) Read(p []byte) (int, error) {
	if time.Since(r.lastCheck) > driveview.AccessCheckInterval {
		if err := r.checkAccess(); err != nil {
			return 0, err
		}
		r.lastCheck = time.Now()
	}
	n, err := r.ReadSeekCloser.Read(p)
	if n > 0 {
		r.record()
	}
	return n, err
}
