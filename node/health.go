package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/syslimits"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/federation/trust"
	"github.com/valise-mail/valise/node/health"
	"github.com/valise-mail/valise/node/health/checks"
	"github.com/valise-mail/valise/node/health/growth"
	"github.com/valise-mail/valise/node/links/publisher"
	"github.com/valise-mail/valise/node/mail/mailserver"
	"github.com/valise-mail/valise/node/mail/outbox"
	"github.com/valise-mail/valise/node/web/httpserver"
	"github.com/valise-mail/valise/node/web/preview"
	"github.com/valise-mail/valise/replication"
)

// This file supplies the inputs of the health checks that come from the config and the servers.

// alertStateFile is the file that records which alerts have been sent to the administrators.
const alertStateFile = "told"

// wireHealth creates the health collector and the monitor that runs the checks in the background.
func (n *Node) wireHealth() {
	n.Collector = &health.Collector{
		Cluster:   n.Cluster,
		Blobs:     n.Blobs,
		Mailboxes: n.Mailboxes,
		Backups:   n.Backups,
		Schedule:  n.Schedule,
		Reporter:  n.Reporter,
		Accounts:  accounts.Admin{Operator: n.operator(), Service: n.Accounts},
		Outbox:    outbox.Admin{Operator: n.operator(), Service: n.Outbox},
		Partners:  trust.Admin{Operator: n.operator(), Registry: n.federation.registry},
		MailStats: n.MailStats,
		History:   growth.History{Cluster: n.Cluster, Reporter: n.Reporter},

		AddConfigState:  n.addConfigState,
		CheckConfigFile: n.checkConfigFile,
		ServiceFindings: func() ([]api.Finding, error) { return n.services.Findings() },
	}

	alertStatePath := n.Cluster.FS.PathJoin(n.cfg.Dir, alertStateFile)
	n.Collector.Monitor = &checks.Monitor{
		State:    n.Collector.State,
		External: n.externalChecks,
		Mail:     n.Collector.MailAdministrators,
		Load:     func() ([]byte, error) { return atomicfile.Read(n.Cluster.FS, alertStatePath) },
		Save:     func(data []byte) error { return atomicfile.Write(n.Cluster.FS, alertStatePath, data) },
		Every:    n.cfg.TestHooks.CheckEvery,
	}
	// Check every minute, unless the test hooks in TestHooks say otherwise.
	if n.Collector.Monitor.Every == 0 && !n.cfg.TestHooks.Fast {
		n.Collector.Monitor.Every = time.Minute
	}
}

func (n *Node) addConfigState(state *checks.State) error {
	config, keysNeedingRestart := n.settings.get()
	state.PendingConfigKeys = keysNeedingRestart
	state.ConnectorRefusal = n.servers.connectorRefusal.Load()
	state.Contact = config.Check.Contact
	state.BackupEvery = n.backupPlan().Every

	// Leaf is the TLS certificate, Names are the host names that it must cover, and Certificate is its expiry time.
	state.Leaf = n.servers.certificate.Leaf()
	state.Names = config.Names()
	state.CertificateWarning = n.servers.certificateWarning()
	if state.Leaf != nil {
		state.Certificate = state.Leaf.NotAfter
	}

	ldap, err := n.LDAP.Status(n.lifecycle.Context())
	if err != nil {
		return err
	}
	state.LDAP = ldap
	if n.servers.files != "" {
		state.Previews = new(checks.Previews(preview.ConvertersOf(n.servers.previews.Load())))
	}
	if config.Scan.isOn() {
		state.ScannerProblem = new(n.Blobs.Scanner.Warning())
	}

	return n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		return health.CompareSettings(tx, n.Cluster, state, config.sharedDifferences)
	})
}

// checkConfigFile compares the running config with the config file, if there is one.
func (n *Node) checkConfigFile() api.Finding {
	c, _ := n.settings.get()
	if c.File == "" {
		return api.Finding{Level: api.Good}
	}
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
		Mend:  cmp.Or(errhint.Of(err), `"valise config example" prints a valid config file`),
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
func (n *Node) externalChecks(context.Context) (checks.External, error) {
	config, _ := n.settings.get()
	targets := config.externalChecks()
	if n.trial != nil {
		return checks.External{Dir: targets.Dir}, nil
	}
	targets.Client = config.httpClient()
	targets.Connectors = config.connectorChecks(n.servers.tls, n.servers.certificate.Leaf())
	// No listen address is passed as a fallback, because only the configured public URLs are of interest.
	targets.Origins = []*url.URL{httpserver.Origin(config.Public.Files, "", false), httpserver.Origin(config.Public.App, "", false)}
	var domains map[string]bool
	var err error
	// Hops maps the address of each mail server to a function that probes it.
	domains, targets.Hops, err = n.Mailboxes.Servers(maxCheckedServers)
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

	if reason, hint := c.dataDir().StopReason(); reason != "" {
		findings[0].What += ": " + reason
		findings[0].Mend = hint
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

// connectorChecks returns the connectors for the health checks. leaf is the node's certificate.
func (c *Config) connectorChecks(serverTLS *tls.Config, leaf *x509.Certificate) (connectors []checks.Connector) {
	for _, f := range c.filters() {
		if !f.IsConnector() {
			continue
		}
		port, err := f.Port(serverTLS)
		var clientCertificate *x509.Certificate
		if port.NextHop.Certificate != nil {
			clientCertificate = leaf
		}
		connectors = append(connectors, checks.Connector{
			Kind:              f.Protocol,
			NextHop:           port.NextHop.Addr,
			SettingsErr:       err,
			SelfSigned:        c.TLS.SelfSigned,
			AnyClient:         len(f.Peers) == 0 && port.Connector.ClientName == "",
			ClientCertificate: clientCertificate,
			ProbeRelay: func(ctx context.Context) error {
				return mailgw.ProbeConnector(ctx, mailgw.Submission{Hostname: c.mailHostname(), Dial: c.dial}, port)
			},
		})
	}
	return connectors
}

// shortStaleness is a value of ledger.max-staleness that an election or a busy link can exceed.
const shortStaleness = 5 * time.Second

// A page examines only a sample of the accounts, which is random because their IDs are. The health checks examine all.
const (
	sampledAccounts = 1000
	allAccounts     = math.MaxInt
)

// mailProblems returns the problems of the whole cluster, if this node runs with c.
func (c *Config) mailProblems(p *publisher.Publisher, maxAccounts int) (findings []api.Finding, err error) {
	own := cluster.SettingsRecord{
		MailSystem: c.Mail.System, HasFilter: c.hasOutgoingFilter(), Connectors: mailserver.ConnectorDomains(c.filters()),
	}
	findings, err = p.MailProblems(own, maxAccounts)

	if c.Mail.SpoolDir != "" {
		if err := mailserver.CheckSpool(c.spoolDir()); err != nil {
			findings = append(findings, api.Finding{
				Check: "spool", Level: api.Failure, What: err.Error(), Why: "large messages are deferred", Mend: errhint.Of(err),
			})
		}
	}
	if limit := time.Duration(c.Ledger.MaxStaleness); limit > 0 && limit < shortStaleness {
		findings = append(findings, api.Finding{
			Check: "staleness",
			Level: api.Warning,
			What:  fmt.Sprintf("[ledger] max-staleness is only %s", limit),
			Why:   "even a short delay between nodes stops all mail and links on this node",
			Mend:  `use a longer time, such as "1m", and restart the node`,
		})
	}
	return findings, err
}

// mailProblems lists the settings that stop mail now, and those in the config file that will after a restart.
func (n *Node) mailProblems(maxAccounts int) (api.Checked, error) {
	running, _ := n.settings.get()
	findings, err := running.mailProblems(n.Publisher, maxAccounts)
	if err != nil || running.File == "" {
		return api.Checked{Findings: findings}, err
	}

	var future []api.Finding
	if onDisk, loadErr := LoadConfig(running.File); loadErr == nil { // Check and Reload report an invalid file
		future, err = onDisk.mailProblems(n.Publisher, maxAccounts)
	}
	for _, f := range future {
		isKnown := func(now api.Finding) bool {
			return now.Check == f.Check && now.About == f.About && now.Level == f.Level
		}
		if !slices.ContainsFunc(findings, isKnown) {
			f.What = "after a restart, " + f.What
			findings = append(findings, f)
		}
	}
	return api.Checked{Findings: findings}, err
}

// logMailProblems warns at start-up, when a changed config file takes effect.
func (n *Node) logMailProblems() {
	findings, _ := n.cfg.mailProblems(n.Publisher, allAccounts) // the health checks report an error
	for _, f := range findings {
		n.Cluster.Log.Warn("a setting can stop mail", "problem", f.What, "effect", f.Why, "hint", f.Mend)
	}
}
