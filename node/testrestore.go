package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/backups/export"
)

// RunRestoreTest restores a backup into scratch, a directory that it creates and removes again, and reads every file
// and message in full. It returns the time of the backup and the amount read. The temporary node has no servers and no
// network access, so mail in the backup's outbox is not sent.
func RunRestoreTest(ctx context.Context, scratch string, o RestoreOptions) (backupTime time.Time, read api.Exported, err error) {
	header, err := inspectBackup(ctx, o)
	if err != nil {
		return backupTime, read, backups.Hint(err)
	}
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return backupTime, read, errhint.Add(err,
			"if no restore test is running, an earlier one was killed: remove that directory")
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()

	c := DefaultConfig(0)
	c.Dir = scratch
	c.Organisation = header.Organisation
	c.Site = "rehearsal"
	c.Listen = Listen{Libp2p: "127.0.0.1:0", Ledger: "127.0.0.1:0"}

	// Use the test hooks to cut the node off from the network and to disable its health checks.
	c.Seams.Reach = func(peer.ID) bool { return false }
	c.Seams.CheckEvery = -1
	c.Seams.Dial = func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("a restore test has no network access")
	}

	o.At = backup.Selector{Number: header.State}
	o.Lost = o.Journal == nil && !o.JournalFromBackup // without a revocation journal, open the links anyway
	if o.Progress == nil {
		o.Progress = func(api.BackupProgress) {}
	}
	o.Damaged = true // so that the error below can name the affected files
	restored, err := Restore(ctx, c, o)
	if err != nil {
		return backupTime, read, err
	}
	if len(restored.Damaged) > 0 || restored.Lacking > 0 {
		return backupTime, read, restoreDamageError(restored)
	}

	n, err := Open(ctx, c)
	if err != nil {
		return backupTime, read, err
	}
	defer n.Close()

	// Put recent attachments into their folders, and then read everything by exporting it to nowhere.
	if err := n.folders.PlaceAll(ctx); err != nil {
		return backupTime, read, err
	}
	const allAccounts = ""
	job := &export.Export{Links: n.links, Target: export.Discard{}, Progress: o.Progress}
	read, err = job.Run(ctx, allAccounts)
	if err == nil && read.Failed > 0 {
		err = fmt.Errorf("%d could not be read; the first is %s", read.Failed, read.Problems[0])
	}
	return header.At, read, err
}

// inspectBackup returns the header of the selected generation, and verifies the journal in the backup.
func inspectBackup(ctx context.Context, o RestoreOptions) (backup.Header, error) {
	target, err := backup.OpenTarget(ctx, o.FS, o.From, o.S3)
	if err != nil {
		return backup.Header{}, err
	}
	defer target.Close()
	b, err := target.Open(o.At)
	if err != nil {
		return backup.Header{}, err
	}
	keys, err := backup.DecodeKeys(o.Keys)
	if err != nil {
		return backup.Header{}, err
	}
	if err := b.Check(keys); err != nil {
		return backup.Header{}, err
	}
	stored, err := target.Journal(keys)
	if err != nil {
		return backup.Header{}, err
	}
	_, err = io.Copy(io.Discard, stored)
	return b.Header, err
}

// restoreDamageError describes what a restore had to leave out.
func restoreDamageError(r Restored) error {
	lost := errhint.Plural(r.Lacking, "stored file", "stored files") + " cannot be restored"
	for _, file := range r.Unreadable {
		lost += "\n  " + file
	}
	return backups.Hint(errors.Join(append(r.Damaged, errors.New(lost))...))
}
