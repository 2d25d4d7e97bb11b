package node

import (
	"context"

	"github.com/valise-mail/valise/node/internal/accounts"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/backups/export"
	"github.com/valise-mail/valise/node/internal/health"
	"github.com/valise-mail/valise/node/internal/health/status"
	"github.com/valise-mail/valise/node/internal/mail/slim"
)

// maintenance holds the components for backups, status, health checks and other background tasks.
type maintenance struct {
	backups  *backups.Backups
	schedule *backups.Schedule
	status   *status.Reporter
	health   *health.Collector
	settings *settings
	resumer  *accounts.Resumer // resumes interrupted offboardings of users
	exports  *export.Service
	slimming *slim.Service
}

// initMaintenance creates the background tasks without starting them.
func initMaintenance(n *Node) {
	n.settings = &settings{current: n.cfg, reloaded: make(chan struct{}, 1)}
	n.exports = &export.Service{Links: n.links, Folders: n.folders}
	n.schedule = &backups.Schedule{
		Backups: n.backups,
		Plan: func() backups.Plan {
			config, _ := n.settings.get()
			return config.backupPlan()
		},
	}
	n.backups.Plan = n.schedule.Plan
	n.resumer = &accounts.Resumer{Accounts: n.accounts}
	n.slimming = n.newSlimmingService()
	n.wireHealth()
}

// startMaintenance starts the background tasks. It runs last, because they use all the other components.
func (m *maintenance) startMaintenance(context.Context) error {
	c := m.backups.Cluster
	// Release the restart lock, in case this node acquired it with Turn before it restarted.
	c.Lifecycle.Start("turn", c.ReleaseRestartLock)
	c.Lifecycle.Start("scheduled backups", m.schedule.Run)
	c.Lifecycle.Start("requested backups", m.schedule.RunRequested)
	c.Lifecycle.Start("progress of backups", m.schedule.PublishRuns)
	c.Lifecycle.Start("journal in the backup", m.schedule.RunJournal)
	c.Lifecycle.Start("condition of backups", m.backups.WatchConditions)
	c.Lifecycle.Start("link index", m.backups.Links.RunIndex)
	c.Lifecycle.Start("offboardings", m.resumer.Run)
	c.Lifecycle.Start("user index", m.resumer.Accounts.RunIndex)
	c.Lifecycle.Start("mailbox slimming", m.slimming.Run)
	c.Lifecycle.Start("shared settings", func(ctx context.Context) error { return m.settings.publish(ctx, c) })
	c.Lifecycle.Start("storage history", m.health.History.Run)
	m.health.Monitor.Log = c.Log
	if m.health.Monitor.Every > 0 {
		c.Lifecycle.Start("first survey", m.health.Prepare)
		c.Lifecycle.Start("checks", m.health.Monitor.Run)
	}
	return nil
}
