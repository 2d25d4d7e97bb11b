package office

import (
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

type backupsView struct {
	Status     apitypes.BackupStatus
	Targets    []backupTargetView
	CanStart   bool
	InProgress bool
	Refreshes  bool

	Rows           []generationRow
	SeveralTargets bool
	Pager          pager
}

type backupTargetView struct {
	apitypes.BackupTarget
	Schedule, Keeps string
	Badge           stateBadge
}

type generationRow struct {
	apitypes.ReceiptBackup
	Badge stateBadge
}

var generationBadges = map[string]stateBadge{
	apitypes.BackupVerified:   {"console.backups.state.verified", "good"},
	apitypes.BackupUnverified: {"console.backups.state.unverified", ""},
	apitypes.BackupIncomplete: {"console.backups.state.incomplete", "warn"},
	apitypes.BackupDamaged:    {"console.backups.state.damaged", "bad"},
	apitypes.BackupGivenUp:    {"console.backups.state.given_up", ""},
}

var backupRunBadges = map[string]stateBadge{
	apitypes.RunWaiting:     {"console.backups.state.waiting", ""},
	apitypes.RunRunning:     {"console.backups.state.running", ""},
	apitypes.RunSucceeded:   {"console.backups.state.succeeded", "good"},
	apitypes.RunIncomplete:  {"console.backups.state.incomplete", "warn"},
	apitypes.RunFailed:      {"console.backups.state.failed", "bad"},
	apitypes.RunInterrupted: {"console.backups.state.interrupted", "warn"},
}

func showBackups(r *request) error {
	status, err := adminapi.BackupStatus.On(r.ops)(r.Context())
	if err != nil {
		return err
	}
	view := backupsView{Status: status}
	for _, target := range status.Targets {
		view.Targets = append(view.Targets, backupTargetView{
			BackupTarget: target, Badge: backupRunBadges[target.Run.State],
			Schedule: backupInterval(r, target.Every), Keeps: backupRetention(r, target.Retention),
		})
		view.InProgress = view.InProgress || target.Run.InProgress()
		view.CanStart = view.CanStart || !target.Run.InProgress() && !target.Unreachable
	}

	generations, pages := paginate(r, status.Generations)
	view.Pager = pages
	for _, g := range generations {
		view.Rows = append(view.Rows, generationRow{ReceiptBackup: g, Badge: generationBadges[g.Condition]})
	}
	view.SeveralTargets = slices.ContainsFunc(status.Generations, func(g apitypes.ReceiptBackup) bool {
		return g.Backup != status.Generations[0].Backup
	})

	// Reloading interrupts a screen reader, so users can decline it beforehand (WCAG 2.2, criterion 2.2.1).
	view.Refreshes = view.InProgress && r.query("refresh") != ""
	if view.Refreshes {
		r.w.Header().Set("Refresh", "3")
	}
	return r.render("backups.html", r.T("console.backups.title"), view)
}

func startBackup(r *request) error {
	if err := adminapi.StartBackup.On(r.ops)(r.Context()); err != nil {
		return err
	}
	return r.redirect(withQuery(backupsPath, "refresh", r.field("refresh")))
}

func backupInterval(r *request, every time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case every%day == 0:
		return r.T("console.backups.every.days", "count", int(every/day))
	case every%time.Hour == 0:
		return r.T("console.backups.every.hours", "count", int(every/time.Hour))
	}
	return r.T("console.backups.every.minutes", "count", int(every/time.Minute))
}

func backupRetention(r *request, policy apitypes.BackupRetention) string {
	var rules []string
	add := func(key i18n.Key, count int) {
		if count > 0 {
			rules = append(rules, r.T(key, "count", count))
		}
	}
	add("console.backups.keep.last", policy.Last)
	add("console.backups.keep.hourly", policy.Hourly)
	add("console.backups.keep.daily", policy.Daily)
	add("console.backups.keep.weekly", policy.Weekly)
	add("console.backups.keep.monthly", policy.Monthly)
	return strings.Join(rules, r.T("format.separator"))
}
