package node

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/netaddr"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/health/checks"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/mail/mailserver"
)

// A Filter is a listener for an MTA that passes its mail through Valise. See docs/admin/mail-filters.md.
type Filter struct {
	Listen      string   `toml:"listen" comment:"The address to listen on: host:port, or unix:PATH for a socket that only its group can use."`
	Protocol    string   `toml:"protocol" comment:"The protocol that the MTA uses: \"smtp\", \"lmtp\" or \"milter\". LMTP returns a separate reply for each recipient. A milter does not use \"next-hop\", \"login\" or \"client-ca\". With \"microsoft365\" or \"google\", the filter is a connector for that mail host."`
	Direction   string   `toml:"direction" comment:"With \"out\", attachments are replaced in mail from users who logged in to the MTA. With \"in\", they are replaced in mail to users who have a Valise account, and those users then own the files."`
	NextHop     string   `toml:"next-hop" comment:"Where all mail is forwarded: host:port or unix:PATH, with the prefix \"lmtp:\" for an LMTP server. A server on another machine must support STARTTLS."`
	Login       string   `toml:"login,omitempty" comment:"How the MTA reports the authenticated user. With \"received\", it does so in its own Received header, as Postfix does with smtpd_sasl_authenticated_header = yes. With \"xclient\", it uses XCLIENT LOGIN."`
	LoginDomain string   `toml:"login-domain,omitempty" comment:"The domain that is appended to user names without an @."`
	Untouched   []string `toml:"untouched,omitempty" comment:"Recipients whose incoming mail keeps its attachments. List everyone who forwards their mail automatically."`
	AuthServID  string   `toml:"authserv-id,omitempty" comment:"The MTA's name in Authentication-Results headers. DKIM-signed incoming mail keeps its attachments unless the MTA has already verified the signature."`
	Peers       []string `toml:"peers,omitempty" comment:"The networks of MTAs on other machines. Except with the milter protocol, they must use TLS, with a client certificate issued by \"client-ca\". For a connector, these are the only networks that may send mail; if empty, all may."`
	ClientCA    string   `toml:"client-ca,omitempty" comment:"The authority that issues the client certificates of peers, as a PEM file. Relative paths are resolved against the data directory. A connector uses the system's authorities by default."`

	SecretFile     string   `toml:"secret-file,omitempty" comment:"For a connector, the file with the accepted values of the X-Valise-Secret header, one per line. Changes to the file apply immediately."`
	Tenant         string   `toml:"tenant,omitempty" comment:"For Microsoft 365, your tenant ID."`
	ClientName     string   `toml:"client-name,omitempty" comment:"For a connector, the name that the host's certificate must have. If empty, it is mail.protection.outlook.com for Microsoft 365, and Google needs no certificate."`
	Domains        []string `toml:"domains,omitempty" comment:"For a connector, the domains whose senders get links. If empty, mail.internal is used."`
	CreateAccounts bool     `toml:"create-accounts,omitempty" comment:"If true, a connector creates an account when an address in these domains first sends an attachment."`
	User           string   `toml:"user,omitempty" comment:"For a connector, the user name for SMTP AUTH at the next hop."`
	PasswordFile   string   `toml:"password-file,omitempty" comment:"The file with that user's password. It is read when the node starts."`
}

// check returns an error for the first invalid setting. number is the filter's position in the config.
func (f *Filter) check(number int, c *Config) error {
	invalid := func(hint, format string, args ...any) error {
		return errhint.Add(fmt.Errorf("mail.filter %d: %w", number, fmt.Errorf(format, args...)), hint)
	}

	if err := checkEndpoint(f.Listen); err != nil {
		return invalid(`use host:port, such as "127.0.0.1:10025", or "unix:PATH"`, "listen %q: %w", f.Listen, err)
	}
	if f.isConnector() {
		if err := f.checkConnector(c); err != nil {
			return fmt.Errorf("mail.filter %d: %w", number, err)
		}
		return nil
	}
	if f.hasConnectorSettings() {
		return invalid(`use protocol = "microsoft365" or "google"`, "protocol %q does not take the settings of a connector", f.Protocol)
	}
	if f.Protocol == "milter" {
		if err := f.checkMilter(); err != nil {
			return fmt.Errorf("mail.filter %d: %w", number, err)
		}
		return nil
	}

	if f.Protocol != "smtp" && f.Protocol != "lmtp" {
		return invalid(`use "smtp", "lmtp", "milter", "microsoft365" or "google"`, "unknown protocol %q", f.Protocol)
	}
	if f.Direction != "out" && f.Direction != "in" {
		return invalid(
			`use "out" for mail from users who logged in to the MTA, or "in" for mail to users with a Valise account`,
			"unknown direction %q", f.Direction)
	}
	if f.Direction == "in" && f.Protocol != "lmtp" {
		return invalid(`use protocol = "lmtp"`,
			"incoming mail cannot use %s: each recipient needs a separate reply", f.Protocol)
	}

	next, lmtp := f.nextHop()
	if lmtp && f.Protocol != "lmtp" {
		return invalid(`use protocol = "lmtp"`,
			"next-hop %q replies for each recipient, which protocol %q cannot pass on", f.NextHop, f.Protocol)
	}
	if err := checkEndpoint(next); err != nil {
		return invalid(`use the MTA's reinjection service, such as "127.0.0.1:10026"`, "next-hop %q: %w", f.NextHop, err)
	}

	if f.Direction == "in" && f.Login != "" {
		return invalid("remove login: incoming attachments belong to their recipients",
			"login %q does not apply to incoming mail", f.Login)
	}
	if f.Direction == "out" && f.Login != "received" && f.Login != "xclient" {
		return invalid(`use "xclient", or "received" and smtpd_sasl_authenticated_header = yes in Postfix: `+
			`attachments are replaced only for authenticated senders`, "unknown login %q", f.Login)
	}
	if f.LoginDomain != "" && !hostnamePattern.MatchString(f.LoginDomain) {
		return invalid(`use a domain, such as "example.org"`, "login-domain %q is not a domain name", f.LoginDomain)
	}
	for _, text := range f.Untouched {
		if _, err := authz.ParseAddress(text); err != nil {
			return invalid("list recipients by their full address", "untouched: %w", err)
		}
	}

	// The remaining settings concern MTAs on other machines.
	for _, p := range f.Peers {
		if _, err := netip.ParsePrefix(p); err != nil {
			return invalid(`use networks such as "192.0.2.25/32"`, "peers: %w", err)
		}
	}
	if (len(f.Peers) > 0) != (f.ClientCA != "") {
		return invalid("remote MTAs are authenticated by both their address and their certificate",
			"peers and client-ca must be set together")
	}
	if !isLocal(f.Listen) && len(f.Peers) == 0 {
		return invalid("set peers and client-ca, or listen on 127.0.0.1 or a unix socket",
			"listen %q is open to other machines, but peers is empty", f.Listen)
	}
	if len(f.Peers) > 0 && c.TLS.disabled() {
		return invalid("set tls.acme = true, or tls.cert and tls.key", "peers need TLS, and there is no certificate")
	}
	return nil
}

// checkEndpoint validates a host:port or unix:PATH address.
func checkEndpoint(endpoint string) error {
	if path, ok := strings.CutPrefix(endpoint, "unix:"); ok {
		if !filepath.IsAbs(path) {
			return errors.New("a socket path must be absolute")
		}
		return nil
	}
	return checkListen(endpoint)
}

// isLocal reports whether an endpoint is reachable only from this machine.
func isLocal(endpoint string) bool {
	return strings.HasPrefix(endpoint, "unix:") || netaddr.IsLoopback(endpoint)
}

// nextHop returns the endpoint that mail is forwarded to, and whether it uses LMTP.
func (f *Filter) nextHop() (endpoint string, lmtp bool) { return strings.CutPrefix(f.NextHop, "lmtp:") }

// isRelay reports whether the filter's next hop also accepts messages that Valise builds.
func (f *Filter) isRelay() bool {
	_, lmtp := f.nextHop()
	return f.isConnector() || f.Login == "received" && !lmtp
}

// relayDomains returns the sender domains of the node's relays.
func (c *Config) relayDomains() (domains []string) {
	for _, f := range c.Mail.Filters {
		if f.isRelay() {
			domains = append(domains, f.senderDomains(c)...)
		}
	}
	return domains
}

// port converts the filter's settings into the gateway's listener configuration.
func (f *Filter) port(c *Config) (mailgw.Port, error) {
	if f.Protocol == "milter" {
		return f.milterPort()
	}
	next, lmtp := f.nextHop()
	p := mailgw.Port{
		Direction:  mailgw.Out,
		LMTP:       f.Protocol == "lmtp",
		Domain:     f.LoginDomain,
		AuthServID: f.AuthServID,
		NextHop:    mailgw.NextHop{Addr: next, TLS: authz.StartTLS, LMTP: lmtp},
	}
	switch f.Login {
	case "received":
		p.Login = mailgw.InReceived
	case "xclient":
		p.Login = mailgw.InXClient
	}
	if f.Direction == "in" {
		p.Direction = mailgw.In
	}

	for _, text := range f.Untouched {
		a, err := authz.ParseAddress(text)
		if err != nil {
			return p, err
		}
		p.Untouched = append(p.Untouched, a)
	}
	if isLocal(next) {
		p.NextHop.TLS = authz.NoTLS
	}
	err := f.loadTrustedPeers(&p, c)
	return p, err
}

// loadTrustedPeers sets the networks and certificate authorities of the remote MTAs that p accepts.
func (f *Filter) loadTrustedPeers(p *mailgw.Port, c *Config) (err error) {
	p.Peers, err = parsePrefixes(f.Peers)
	if err != nil || f.ClientCA == "" {
		return err
	}
	p.ClientCAs, err = mailserver.ReadClientCAs(c.path(f.ClientCA))
	return err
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
	c := &n.cfg
	defer func() {
		if err != nil {
			for _, f := range bound {
				f.listener.Close()
			}
		}
	}()
	var relays []mailbox.Relay
	for i := range c.Mail.Filters {
		f := &c.Mail.Filters[i]
		port, err := n.filterPort(f)
		if err != nil {
			return bound, err
		}
		l, err := f.listen(c)
		if err != nil {
			return bound, err
		}
		bound = append(bound, boundFilter{l, port})
		if f.isRelay() {
			relays = append(relays, mailbox.Relay{Domains: f.senderDomains(c), NextHop: port.NextHop})
		}
	}
	n.mailboxes.Relays.Store(&relays)
	return bound, nil
}

func (n *Node) filterPort(f *Filter) (mailgw.Port, error) {
	if !f.isConnector() {
		return f.port(&n.cfg)
	}
	port, err := f.connectorPort(&n.cfg, n.servers.tls)
	port.Connector.OnMismatch = func(reason error) {
		n.servers.connectorRefusal.Store(&checks.ConnectorRefusal{Kind: f.Protocol, At: n.cluster.Clock(), Reason: reason.Error()})
	}
	port.Connector.Splits = n.mailboxes
	if f.CreateAccounts {
		port.Connector.CreateAccount = n.mailboxes.CreateHostedAccount
	}
	return port, err
}
