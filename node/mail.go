package node

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/health/checks"
	"github.com/valise-mail/valise/node/mail/heldmail"
	"github.com/valise-mail/valise/node/mail/mailrules"
	"github.com/valise-mail/valise/node/mail/mailserver"
	"github.com/valise-mail/valise/node/mailbox"
)

// spoolDir returns the directory for messages and uploads in progress. The system's temporary directory may be backed
// by memory, so it is used only if the data directory is on a virtual file system.
func (c *Config) spoolDir() string {
	switch {
	case c.Mail.SpoolDir != "":
		return c.path(c.Mail.SpoolDir)
	case c.fs() != vfs.Default:
		return os.TempDir()
	}
	return c.Dir
}

func (n *Node) openHeldMail(context.Context) error {
	n.HeldMail = heldmail.Open(n.Links, n.MailStats.RecordDeferral)
	return nil
}

// openMail creates the mail gateway. It serves only the in-process listener for messages composed in Valise; the
// network listeners are added later.
func (n *Node) openMail() error {
	n.Mailboxes.SendLimiter = mailbox.NewSendLimiter(n.Mailboxes)
	n.lifecycle.Start("allowance", n.Mailboxes.RunSendLimiter)
	n.Mailboxes.ServeRelays()
	n.lifecycle.StartJob(n.Mailboxes.RetestJob())
	n.Publisher.Start()
	n.Fallback.Start()
	n.lifecycle.Start("quoted links", n.LinkNotices.Run)
	n.logMailProblems()

	err := n.servers.mail.Open(n.lifecycle, mailgw.Config{
		Hostname:  n.cfg.mailHostname(),
		TLS:       n.servers.tls,
		Publisher: n.Publisher,
		Directory: mailbox.Directory{Mailboxes: n.Mailboxes},
		// Table lets users log in with the password of their own mail server.
		Table:     mailbox.PassThrough{Mailboxes: n.Mailboxes},
		Threshold: int64(n.cfg.Mail.Threshold),
		Policy:    n.cfg.Mail.rules().ClusterPolicy(n.cfg.Organisation, n.Cluster.Ledger),
		Attaching: n.Publisher.Attaching,
		Protects:  n.Publisher.Protects,
		Openable:  n.Publisher.Openable,
		// Originals keeps what is needed to restore a message with its attachments.
		Originals:       n.cfg.Mail.Restore,
		SpoolDir:        n.cfg.spoolDir(),
		SpoolMemory:     n.servers.budget.spoolMemory,
		MaxMessageBytes: int64(n.cfg.Mail.MaxMessage),
		Language:        n.cfg.Language,
		Intro:           n.cfg.Mail.Intro,
		OwnLink:         n.Links.IsOwnLink,
		Limits: mailgw.Limits{
			Messages: n.servers.budget.messages,
			Sessions: n.servers.budget.mailSessions,
			Filings:  min(100, n.servers.budget.mailSessions/2), // copies being saved to Sent folders
		},
		// Ended is called when the next mail server has, or may have, accepted a message with links.
		Ended:     n.Publisher.Ended,
		Report:    n.MailStats.Record,
		Attempted: n.HeldMail.Record,
		Refused:   func() { n.AuditLog.Count(adminlog.LoginRefused) },
		Allowance: n.Mailboxes.SendLimiter,
		Dial:      n.cfg.dial,
		Clock:     n.Cluster.Clock,
		Logger:    n.Cluster.Log,
		// Mark lets the gateway recognise a message that it has already processed.
		Mark:     n.Mailboxes.Mark,
		Filing:   n.Mailboxes.Filing,  // for saving a copy in the sender's Sent folder
		Unfiled:  n.Mailboxes.Unfiled, // called if that copy could not be saved
		Fallback: n.Fallback,
		DLP:      n.Publisher,
		Outbox:   n.servers.composer.Archiver,
		LinkEach: n.cfg.Mail.Links == linksEach,
	})
	if err != nil {
		return err
	}

	n.servers.composer.Gateway = n.servers.mail.Gateway
	n.Mailboxes.Filer.Dial = n.cfg.dial
	n.lifecycle.AddCloser("Sent folders", &n.Mailboxes.Filer)
	return n.servers.mail.ServeSubmission(n.servers.composer.Listener())
}

// internalDomains follows reloads of mail.internal. A connector's domains belong to the organisation too.
func (n *Node) internalDomains() []string {
	c, _ := n.settings.get()
	domains := slices.Concat(c.mailPolicy().Internal, mailserver.RelayDomains(c.filters()))
	slices.Sort(domains)
	return slices.Compact(domains)
}

// localMailRules describes the running config for the admin operations.
func (n *Node) localMailRules() mailrules.Local {
	c, _ := n.settings.get()
	rules := c.Mail.rules()
	local := mailrules.Local{Rules: rules.Rules, Defaults: rules.Defaults, Gateway: n.servers.mail.Gateway, Scans: c.Scan.isOn()}
	for _, f := range n.cfg.filters() { // they change only with a restart
		if f.IsConnector() {
			port, _ := n.filterPort(f) // only the credentials can fail, and an explanation needs none
			local.Connectors = append(local.Connectors, mailrules.Connector{Kind: f.Protocol, Connector: port.Connector})
		}
	}
	return local
}

// listen binds the filter's address.
func (f *Filter) listen(c *Config) (net.Listener, error) {
	if path, isSocket := strings.CutPrefix(f.Listen, "unix:"); isSocket {
		return mailserver.ListenUnix(path)
	}
	l, err := c.listen("tcp", f.Listen)
	if err != nil {
		return nil, listenHint(err, f.Listen)
	}
	return l, nil
}

// A boundFilter is a filter whose listener is open.
type boundFilter struct {
	listener net.Listener
	port     mailgw.Port
}

// bindFilters binds the listeners of all filters, or none.
func (n *Node) bindFilters() (bound []boundFilter, err error) {
	if n.trial != nil { // it would put its links into real mail
		return nil, nil
	}
	c := &n.cfg
	defer func() {
		if err != nil {
			for _, f := range bound {
				f.listener.Close()
			}
		}
	}()
	var relays []mailbox.Relay
	for i, f := range c.filters() {
		port, err := n.filterPort(f)
		if err != nil {
			return bound, err
		}
		l, err := c.Mail.Filters[i].listen(c)
		if err != nil {
			return bound, err
		}
		bound = append(bound, boundFilter{l, port})
		if f.IsRelay() {
			relays = append(relays, mailbox.Relay{Domains: f.SenderDomains(), NextHop: port.NextHop})
		}
	}
	n.Mailboxes.Relays.Store(&relays)
	return bound, nil
}

func (n *Node) filterPort(f mailserver.Filter) (mailgw.Port, error) {
	port, err := f.Port(n.servers.tls)
	if !f.IsConnector() {
		return port, err
	}
	port.Connector.OnMismatch = func(reason error) {
		n.servers.connectorRefusal.Store(&checks.ConnectorRefusal{Kind: f.Protocol, At: n.Cluster.Clock(), Reason: reason.Error()})
	}
	port.Connector.Splits = n.Mailboxes
	if f.CreateAccounts {
		port.Connector.CreateAccount = n.Mailboxes.CreateHostedAccount
	}
	return port, err
}

// RemoteFilter describes the node's first filter for outgoing mail, other than a connector. See DescribeFilter.
func (c *Config) RemoteFilter() api.MailFilter {
	for i, f := range c.filters() {
		if f.Direction == "out" && !f.IsConnector() {
			return c.DescribeFilter(c.Mail.Filters[i])
		}
	}
	return api.MailFilter{}
}

// DescribeFilter returns the facts about a filter that its mail server needs, or zero if that server is on this machine.
func (c *Config) DescribeFilter(f Filter) api.MailFilter {
	filter := mailserver.Filter{FilterSettings: mailserver.FilterSettings(f)}
	if !filter.IsRemote() {
		return api.MailFilter{}
	}
	return filter.Describe(c.certifiedName())
}

// certifiedName returns a host name for which the node's certificate is valid.
func (c *Config) certifiedName() string {
	names := append(c.Names(), c.mailHostname())
	if c.TLS.Cert == "" {
		return names[0]
	}
	cert := c.certificate(c.log())
	if err := cert.Load(); err != nil { // the health checks report it
		return names[0]
	}
	leaf := cert.Leaf()
	for _, name := range slices.Concat(names, leaf.DNSNames) {
		if leaf.VerifyHostname(name) == nil {
			return name
		}
	}
	return cmp.Or(leaf.Subject.CommonName, names[0])
}

// Secrets reads a connector's secret file. The newest secret is last.
func (f Filter) Secrets(c Config) (secrets []string, err error) {
	return mailserver.ReadSecrets(c.path(f.SecretFile))
}
