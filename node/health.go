package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/syslimits"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/backups"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/health/checks"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/storage/offload"
	"github.com/valise-mail/valise/node/web"
	"github.com/valise-mail/valise/replication"
)

// This file gathers the input for the health checks in package checks. Local checks evaluate the node's own state.
// External checks test its surroundings, such as DNS records and mail servers. Each result is an api.Finding, in which
// What states the problem, Why its consequence, and Mend the suggested fix.

// Status returns the node's status, with added warnings from the external checks and from backups.
func (a admin) Status(ctx context.Context) (api.Status, error) {
	s, err := a.maintenance.status.Status(ctx)
	for _, f := range checks.Sorted(a.maintenance.monitor.ExternalFindings()).Findings {
		if f.Level != api.Good {
			s.Warnings = append(s.Warnings, f.What+`: run "valise check" to see how to fix it`)
		}
	}
	if backupErr := a.maintenance.schedule.Failure(); backupErr != nil {
		s.Warnings = append(s.Warnings, "the last scheduled backup failed: "+backupErr.Error())
	}
	s.Warnings = append(s.Warnings, a.maintenance.backups.Warnings()...)
	return s, err
}

// healthState collects the input of the health checks from local data, without contacting other nodes.
func (a admin) healthState(ctx context.Context) (state checks.State, err error) {
	c, reporter := a.Operator.Cluster, a.maintenance.status
	state.Status, err = reporter.Status(ctx)
	if err != nil {
		return state, err
	}

	config, keysNeedingRestart := a.maintenance.settings.get()
	state.Now = c.Clock()
	state.Memory = syslimits.Memory()
	state.DescriptorWarning = reporter.Config.DescriptorWarning
	state.ClockWarnings = reporter.ClockWarnings()
	state.UnreachableFrom = c.MembersNotReachingUs()
	state.PendingConfigKeys = keysNeedingRestart
	// Readiness returns the reason why the node cannot accept attachments, or "" if it can.
	state.Unready = reporter.Readiness()
	state.ConnectorRefusal = a.servers.connectorRefusal.Load()
	state.Contact = config.Check.Contact
	state.BackupFailure = a.maintenance.schedule.Failure()
	state.BackupEvery = config.backupPlan().Every

	// Leaf is the TLS certificate, Names are the host names that it must cover, and Certificate is its expiry time.
	state.Leaf = a.servers.certificate.Leaf()
	state.Names = config.Names()
	state.CertificateWarning = a.servers.certificateWarning()
	if state.Leaf != nil {
		state.Certificate = state.Leaf.NotAfter
	}

	state.BackupRefusal = a.maintenance.backups.Refusal()
	if a.servers.files != "" {
		pdf, documents := a.servers.previews.Converters()
		state.Previews = &checks.Previews{PDF: pdf, Office: documents}
	}
	if config.Scan.Clamd != "" {
		state.ScannerProblem = new(reporter.Blobs.Scanner.Warning())
	}

	// Count the messages (Letters) that wait in the outbox. The context is cancelled in advance so that Outbox reads
	// local data without waiting for the cluster's leader.
	cancelled, cancel := context.WithCancel(ctx)
	cancel()
	queued, outboxErr := a.Outbox(cancelled, api.OutboxRequest{})
	state.Waiting = len(queued.Letters)
	if state.Waiting > 0 {
		state.Oldest = queued.Letters[0].Created
	}

	partnerList, partnersErr := a.Partners(ctx)
	state.Partners = partnerList.Partners

	ledgerErr := c.Ledger.View(func(tx *replication.Tx) error { return a.addLedgerState(tx, &state) })
	return state, errors.Join(outboxErr, partnersErr, ledgerErr)
}

// addLedgerState fills in the fields of state that come from the ledger (the replicated metadata database) and from the
// revocation journal (the file that keeps links revoked after a restore).
func (a admin) addLedgerState(tx *replication.Tx, state *checks.State) (err error) {
	state.KeepsJournal = a.journalAdmin.Service.File != ""
	state.JournalFailure = a.journalAdmin.Service.Failure()
	if err := a.addDamage(tx, state); err != nil {
		return err
	}
	state.Mixed, err = mixedCluster(tx, a.Operator.Cluster.OlderMembers())
	if err != nil {
		return err
	}
	config, _ := a.maintenance.settings.get()
	if err := config.compareSettings(tx, a.Operator.Cluster, state); err != nil {
		return err
	}
	state.Unmanaged, err = unmanagedFolders(tx)
	if err != nil {
		return err
	}
	state.BackupIncomplete, err = backups.NewestIncomplete(tx)
	if err != nil {
		return err
	}
	state.BackupHasJournal, state.BackupJournalFailure = a.maintenance.schedule.JournalStatus()
	state.BackupHistory, err = backups.LoadHistory(tx)
	if err != nil {
		return err
	}
	state.Rehearsed, err = backups.LastRestoreTest(tx)
	if err != nil {
		return err
	}
	state.KeyExportOutdated, err = backups.KeysFileOutdated(tx)
	return err
}

// mixedCluster finds the accounts that olderNodes, which still run an older release, treat incorrectly.
func mixedCluster(tx *replication.Tx, olderNodes []string) (checks.MixedCluster, error) {
	m := checks.MixedCluster{OlderNodes: olderNodes}
	if len(olderNodes) == 0 {
		return m, nil
	}
	for a, err := range authz.Accounts(tx) {
		if err != nil {
			return m, err
		}
		name := func() string { return cmp.Or(auditlog.AddressOf(tx, string(a.ID)), string(a.ID)) }
		switch {
		case a.Status == authz.Active && a.Lapsed:
			// The user no longer matches the identity provider's rules, but older nodes still let them log in.
			m.Suspended = append(m.Suspended, name())
		case a.Status == authz.Disabled && a.KeepLinks:
			// The user has left and their links should keep working, but older nodes reject the links.
			m.LinksKept = append(m.LinksKept, name())
		}
	}
	return m, nil
}

// unmanagedFolders lists the shared folders that no active user manages. A folder is Abandoned if it has no members
// left, and Receiving if the files of a departed user are still being moved into it.
func unmanagedFolders(tx *replication.Tx) (unmanaged []checks.UnmanagedFolder, err error) {
	folders, err := drivetree.UnmanagedFolders(tx)
	for _, f := range folders {
		unmanaged = append(unmanaged, checks.UnmanagedFolder{
			ID: string(f.Drive), Name: f.Name, Abandoned: !f.AbandonedAt.IsZero(), Receiving: drivetree.IsReceivingEntries(tx, f.Drive),
		})
	}
	return unmanaged, err
}

// health runs the local checks and adds the most recent results of the external checks.
func (a admin) health(ctx context.Context) (api.Health, error) {
	s, err := a.healthState(ctx)
	s.Checked = checks.Sorted(s.Evaluate(), s.PeerFindings(), a.maintenance.monitor.ExternalFindings(),
		a.maintenance.monitor.MailFindings(), a.maintenance.status.Blobs.Mover.Load().Findings(),
		offload.ClusterFindings(a.maintenance.status.Cluster))
	return s.Health, err
}

// Check runs all health checks now, including the external ones.
func (a admin) Check(ctx context.Context) (api.Checked, error) {
	if err := a.maintenance.status.Blobs.Store.CheckPacks(); err != nil {
		return api.Checked{}, err
	}
	if err := a.maintenance.monitor.RunExternal(ctx); err != nil {
		return api.Checked{}, err
	}
	if err := a.partnersAdmin.Registry.SyncAll(ctx); err != nil {
		return api.Checked{}, err
	}

	h, err := a.health(ctx)
	config, _ := a.maintenance.settings.get()
	if config.File == "" {
		return h.Checked, err
	}

	// Check the config file too, since the next start will read it. A problem with the file replaces the finding
	// for the running config.
	if fileFinding := config.checkFile(); fileFinding.Level != api.Good {
		others := slices.DeleteFunc(h.Findings, func(f api.Finding) bool { return f.Check == fileFinding.Check })
		h.Checked = checks.Sorted(others, []api.Finding{fileFinding})
	}
	return h.Checked, err
}

// checkFile compares the running config with the config file.
func (c *Config) checkFile() api.Finding {
	onDisk, err := LoadConfig(c.File)
	if err != nil {
		return brokenConfig(err)
	}
	// Differences fails only if a config cannot be encoded as TOML. Both of these were parsed from TOML.
	if keys, _ := c.Differences(onDisk); len(keys) > 0 {
		return api.Finding{
			Check: "config",
			Level: api.Warning,
			What:  "changed but not applied yet: " + strings.Join(keys, ", "),
			Why:   "the next start will use different settings",
			Mend:  `run "valise reload", which also lists the settings that need a restart`,
		}
	}
	return api.Finding{Level: api.Good}
}

// brokenConfig returns the finding for a config file that cannot be loaded.
func brokenConfig(err error) api.Finding {
	return api.Finding{
		Check: "config",
		Level: api.Failure,
		What:  strings.TrimPrefix(err.Error(), "config "),
		Why:   "the node cannot start with this config",
		Mend:  cmp.Or(Hint(err), `"valise config example" prints a valid config file`),
	}
}

// externalChecks returns the targets of the external checks that follow from the config alone.
func (c *Config) externalChecks() checks.External {
	targets := checks.External{Names: c.Names(), Selectors: textinput.List(c.Check.DKIMSelectors)}
	if c.fs() == vfs.Default {
		targets.Dir = c.Dir
	}
	return targets
}

// maxCheckedServers limits both the number of domains and the number of mail servers that are checked.
const maxCheckedServers = 32

// externalChecks returns the targets of the external checks for a running node. They include its public URLs, and the
// domains and mail servers of its mailboxes.
func (a admin) externalChecks(context.Context) (checks.External, error) {
	config, _ := a.maintenance.settings.get()
	targets := config.externalChecks()
	targets.Client = config.httpClient()
	targets.Connectors = config.connectorChecks(a.servers.tls, a.servers.certificate.Leaf())
	// No listen address is passed as a fallback, because only the configured public URLs are of interest.
	targets.Origins = []*url.URL{originOf(config.Public.Files, "", false), originOf(config.Public.App, "", false)}
	var domains map[string]bool
	var err error
	// Hops maps the address of each mail server to a function that probes it.
	domains, targets.Hops, err = a.mailboxAdmin.Service.Servers(maxCheckedServers)
	targets.Domains = slices.Sorted(maps.Keys(domains))
	return targets, err
}

// Check runs the checks that are possible for a stopped node, given its config file.
func Check(ctx context.Context, file string) api.Checked {
	c, err := LoadConfig(file)
	if err != nil {
		return checks.Sorted([]api.Finding{brokenConfig(err)})
	}

	for _, connector := range c.connectorChecks(nil, nil) { // no probe is run
		if connector.SettingsErr != nil {
			return checks.Sorted([]api.Finding{brokenConfig(connector.SettingsErr)})
		}
	}

	findings := []api.Finding{
		{
			Check: "node",
			Level: api.Failure,
			What:  "the node is not running",
			Why:   "it accepts no mail and serves no links",
			Mend:  `run "systemctl start valise" or "valise serve"; "journalctl -u valise" shows why it stopped`,
		},
		{Check: "config", Level: api.Good, What: "the config file is valid"},
		checks.Memory(syslimits.Memory()),
	}

	for _, l := range c.Listen.all() {
		if l.addr != "" {
			findings = append(findings, checks.Port(l.key, l.addr))
		}
	}
	if free, err := c.freeSpace(); err == nil { // the disk speed check reports disk errors
		findings = append(findings, checks.Space(free, int64(c.Store.Reserve)))
	}
	if cert := c.certificate(c.log()); c.TLS.Cert != "" {
		if err := cert.Load(); err != nil {
			findings = append(findings, checks.Certificate(nil, nil, err.Error(), time.Time{}))
		} else {
			findings = append(findings, checks.Certificate(cert.Leaf(), c.Names(), cert.Warning(), c.now()))
		}
	}
	return checks.Sorted(findings, c.externalChecks().Run(ctx))
}

// mailAdministrators emails all active administrators. It succeeds if at least one message was sent, or if there are no
// administrators.
func (a admin) mailAdministrators(ctx context.Context, subject, text string) error {
	listing, err := a.Accounts(ctx, api.AccountsRequest{})
	delivered := false
	for _, account := range listing.Accounts {
		isAdministrator := strings.Contains(account.Office, "administrator") // Office lists the account's roles
		if account.Status != "active" || !isAdministrator || len(account.Addresses) == 0 {
			continue
		}

		sendCtx, cancel := context.WithTimeout(ctx, time.Minute)
		to := authz.Address(account.Addresses[0])
		sendErr := a.mailboxAdmin.Service.Notify(sendCtx, mailbox.Notice{
			Account: authz.AccountID(account.Account),
			Sender:  to,
			To:      to,
			Lang:    web.English,
			Compose: func(web.Lang) (string, string) { return subject, text },
		})
		cancel()
		delivered = delivered || sendErr == nil
		err = errors.Join(err, sendErr)
	}

	if delivered {
		return nil
	}
	return err
}
