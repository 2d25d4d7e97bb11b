package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/accounts"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/backups/export"
	"github.com/valise-mail/valise/node/internal/health/checks"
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
	monitor  *checks.Monitor
	settings *settings
	resumer  *accounts.Resumer // resumes interrupted offboardings of users

	exportMu *sync.Mutex // held while an export runs
}

// alertStateFile is the file that records which alerts have been sent to the administrators.
const alertStateFile = "told"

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
	alertStatePath := n.cluster.FS.PathJoin(n.cfg.Dir, alertStateFile)
	n.monitor = &checks.Monitor{
		State:    func(ctx context.Context) (checks.State, error) { return n.admin().healthState(ctx) },
		External: func(ctx context.Context) (checks.External, error) { return n.admin().externalChecks(ctx) },
		Mail: func(ctx context.Context, subject, text string) error {
			return n.admin().mailAdministrators(ctx, subject, text)
		},
		Load:  func() ([]byte, error) { return atomicfile.Read(n.cluster.FS, alertStatePath) },
		Save:  func(data []byte) error { return atomicfile.Write(n.cluster.FS, alertStatePath, data) },
		Every: n.cfg.Seams.CheckEvery,
	}
	// Check every minute, unless the test hooks in Seams say otherwise.
	if n.monitor.Every == 0 && !n.cfg.Seams.Fast {
		n.monitor.Every = time.Minute
	}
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
	m.monitor.Log = c.Log
	if m.monitor.Every > 0 {
		c.Lifecycle.Start("checks", m.monitor.Run)
	}
	return nil
}

// Reload rereads the config and the certificate, and retries a failed backup or certificate renewal.
func (a admin) Reload(ctx context.Context) (api.Reloaded, error) {
	result, err := a.maintenance.settings.reload(a.servers.mail.Gateway)
	if err != nil {
		return result, fmt.Errorf("the running config is unchanged: %w", err)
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

// Turn acquires the cluster-wide restart lock for "valise node prepare-restart", so that nodes take turns to restart.
// The result's Wait field is the reason not to restart yet, or "". Another node may fail while the lock is being
// acquired, so the cluster is checked both before and after.
func (a admin) Turn(ctx context.Context) (api.RestartReadiness, error) {
	if reason, err := a.restartBlocker(ctx); reason != "" || err != nil {
		return api.RestartReadiness{Wait: reason}, err
	}

	lockHolder, err := a.Operator.Cluster.AcquireRestartLock(ctx)
	if err != nil {
		return api.RestartReadiness{}, records.WithHint(err)
	}
	if lockHolder != "" {
		return api.RestartReadiness{Wait: "another node is restarting: " + lockHolder}, nil
	}

	reason, err := a.restartBlocker(ctx)
	return api.RestartReadiness{Wait: reason}, err
}

// restartBlocker returns the reason why this node should not restart now, or "" if it may.
func (a admin) restartBlocker(ctx context.Context) (string, error) {
	if unreachable := a.Operator.Cluster.Unresponsive(ctx); len(unreachable) > 0 {
		return "unreachable: " + strings.Join(unreachable, ", "), nil
	}
	s, err := a.Status(ctx)
	if err != nil {
		return "", err
	}
	if s.Copies.Missing > 0 {
		return errhint.Plural(s.Copies.Missing, "replica", "replicas") + " still to be created", nil
	}
	return "", nil
}

// Export writes the files of one account, or of all accounts, to r.Dir. The export is recorded in the audit log before
// any data is read.
func (a admin) Export(
	ctx context.Context, r api.ExportRequest, progress func(api.BackupProgress),
) (result api.Exported, err error) {
	ctx, cancel := a.Operator.Cluster.Lifecycle.UntilStopped(ctx)
	defer cancel()
	if !a.maintenance.exportMu.TryLock() {
		return result, errhint.Add(errors.New("an export is already running on this node"), "wait until it has finished")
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
