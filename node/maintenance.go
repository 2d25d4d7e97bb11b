package node

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/accounts"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/backups/export"
	"github.com/valise-mail/valise/node/internal/health"
	"github.com/valise-mail/valise/node/internal/health/status"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// maintenance holds the components for backups, status, health checks and other background tasks.
type maintenance struct {
	backups  *backups.Backups
	schedule *backups.Schedule
	status   *status.Reporter
	health   *health.Collector
	settings *settings
	resumer  *accounts.Resumer // resumes interrupted offboardings of users

	exportMu *sync.Mutex // held while an export runs
}

// initMaintenance creates the background tasks without starting them.
func initMaintenance(n *Node) {
	n.settings = &settings{current: n.cfg, reloaded: make(chan struct{}, 1)}
	n.exportMu = new(sync.Mutex)
	n.schedule = &backups.Schedule{
		Backups: n.backups,
		Plan: func() backups.Plan {
			config, _ := n.settings.get()
			return config.backupPlan()
		},
	}
	n.backups.Plan = n.schedule.Plan
	n.resumer = &accounts.Resumer{Accounts: n.accounts}
	n.wireHealth()
}

// startMaintenance starts the background tasks. It runs last, because they use all the other components.
func (m *maintenance) startMaintenance(context.Context) error {
	c := m.backups.Cluster
	// Release the restart lock, in case this node acquired it with Turn before it restarted.
	c.Lifecycle.Start("turn", c.ReleaseRestartLock)
	c.Lifecycle.Start("scheduled backups", m.schedule.Run)
	c.Lifecycle.Start("journal in the backup", m.schedule.RunJournal)
	c.Lifecycle.Start("offboardings", m.resumer.Run)
	c.Lifecycle.Start("shared settings", func(ctx context.Context) error { return m.settings.publish(ctx, c) })
	m.health.Monitor.Log = c.Log
	if m.health.Monitor.Every > 0 {
		c.Lifecycle.Start("checks", m.health.Monitor.Run)
	}
	return nil
}

// Reload rereads the config and the certificate, and retries a failed backup or certificate renewal.
func (a admin) Reload(ctx context.Context) (api.Reloaded, error) {
	result, err := a.maintenance.settings.reload(a.servers.mail.Gateway)
	if err != nil {
		return result, errkind.Invalidf("the running config is unchanged: %w", err)
	}

	a.Operator.Cluster.Log.InfoContext(ctx, "config reloaded", "changed", result.Changed, "after a restart", result.Restart)
	a.maintenance.schedule.TryNow()
	a.maintenance.status.Blobs.Mover.Load().Reload()
	if a.servers.certificate == nil {
		return result, nil
	}
	loadErr := a.servers.certificate.Load()
	renewErr := a.servers.acme.TryNow(ctx)
	return result, errors.Join(loadErr, renewErr)
}

// Export writes the files of one account, or of all accounts, to r.Dir. The export is recorded in the audit log before
// any data is read.
func (a admin) Export(
	ctx context.Context, r api.ExportRequest, progress func(api.BackupProgress),
) (result api.Exported, err error) {
	ctx, cancel := a.Operator.Cluster.Lifecycle.UntilStopped(ctx)
	defer cancel()
	if !a.maintenance.exportMu.TryLock() {
		return result, errhint.Add(errkind.Errorf(errkind.Unavailable, "an export is already running on this node"), "wait until it has finished")
	}
	defer a.maintenance.exportMu.Unlock()

	// event.Account also selects what is exported. It stays empty for an export of all accounts.
	event := a.NewEvent(adminlog.FilesExported)
	if r.Account != "" {
		id, err := a.Drive(ctx, r.Account)
		if err != nil {
			return result, err
		}
		event = event.Of(id)
	}
	// The export would have gaps if files were being moved between accounts.
	if err := a.CheckNotMoving(authz.AccountID(event.Account)); err != nil {
		return result, err
	}

	if err := os.Mkdir(r.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return result, backups.Hint(err)
	}
	root, err := os.OpenRoot(r.Dir)
	if err != nil {
		return result, backups.Hint(err)
	}
	defer root.Close()

	err = a.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		return nil
	})
	if err != nil {
		return result, records.WithHint(err)
	}
	if err := a.foldersAdmin.Folders.PlaceAll(ctx); err != nil { // recent attachments are not in a folder yet
		return result, records.WithHint(err)
	}

	job := &export.Export{Links: a.linksAdmin.Core, Target: export.Folder{Root: root}, Progress: progress}
	result, err = job.Run(ctx, authz.AccountID(event.Account))
	return result, backups.Hint(err)
}
