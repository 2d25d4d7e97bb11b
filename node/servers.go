package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/netio/netaddr"
	"github.com/valise-mail/valise/internal/netio/proxyproto"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/acmecert"
	"github.com/valise-mail/valise/node/cluster/tlscert"
	"github.com/valise-mail/valise/node/health/checks"
	"github.com/valise-mail/valise/node/mail/compose"
	"github.com/valise-mail/valise/node/mail/mailserver"
	"github.com/valise-mail/valise/node/sandbox"
	"github.com/valise-mail/valise/node/web/appserver"
	"github.com/valise-mail/valise/node/web/httpserver"
	"github.com/valise-mail/valise/node/web/metrics"
	"github.com/valise-mail/valise/node/web/preview"
)

var errAddrInUse = syscall.EADDRINUSE

// servers holds the client-facing servers and their bound addresses. Users log in at the app server, and recipients
// download from the files server.
type servers struct {
	smtp, smtps, files, app, http, metrics string
	budget                                 budget
	tls                                    *tls.Config // nil on loopback without a certificate
	certificate                            *tlscert.Certificate
	acme                                   *acmecert.Manager // nil unless ACME is enabled
	web                                    httpserver.Group
	mail                                   mailserver.Server
	composer                               *compose.Composer
	previews                               atomic.Pointer[preview.Previews] // nil until the ports are bound
	converters                             sandbox.Queue
	sharedApp                              *appserver.Server // set if the app server shares the files server's port

	connectorRefusal atomic.Pointer[checks.ConnectorRefusal] // the latest one
}

// A serverPort describes one client-facing port.
type serverPort struct {
	addr      string  // the configured address; "" if the server is disabled
	boundAddr *string // receives the address that was actually bound
	serve     func(net.Listener) error

	// The mail ports set neither of these, because the mail gateway does both itself.
	useTLS     bool // wrap the listener in TLS, if there is a certificate
	limitConns bool
}

// serverPorts lists the ports of the [listen] section, except those for other nodes.
func (n *Node) serverPorts() []serverPort {
	addrs, s := n.cfg.Listen, &n.servers
	return []serverPort{
		{addr: addrs.SMTP, boundAddr: &s.smtp, serve: s.mail.ServeSubmission},
		{addr: addrs.SMTPS, boundAddr: &s.smtps, serve: s.mail.ServeSubmissionTLS},
		{addr: addrs.Files, boundAddr: &s.files, serve: n.serveFiles, useTLS: true, limitConns: true},
		{addr: addrs.App, boundAddr: &s.app, serve: n.serveApp, useTLS: true, limitConns: true},
		{addr: addrs.HTTP, boundAddr: &s.http, serve: n.serveRedirects, limitConns: true},
		{addr: addrs.Metrics, boundAddr: &s.metrics, serve: n.serveMetrics, limitConns: true},
	}
}

// openServers starts all servers. It binds every address first, so that a port conflict is found before any client is
// served.
func (n *Node) openServers(ctx context.Context) error {
	if err := n.openCertificate(); err != nil {
		return err
	}
	addrs := n.cfg.Listen
	if addrs.SMTP != "" || addrs.SMTPS != "" || len(n.cfg.Mail.Filters) > 0 {
		if err := mailserver.CheckSpool(n.cfg.spoolDir()); err != nil {
			return err
		}
	}
	balancers, err := netaddr.ParsePrefixes(n.cfg.Public.ProxyProtocol)
	if err != nil {
		return err
	}

	ports := n.serverPorts()
	listeners, err := n.bindPorts(ports, balancers)
	if err != nil {
		return err
	}

	filters, err := n.bindFilters()
	if err != nil {
		closeListeners(listeners)
		return err
	}
	for _, f := range filters {
		listeners = append(listeners, f.listener)
	}

	authErr := n.openAuthenticator()
	mailErr := n.openMail()
	if err := errors.Join(authErr, mailErr); err != nil {
		closeListeners(listeners)
		return err
	}
	n.startPreviews()

	// Everything is bound, so start serving.
	if addrs.sharesPort() {
		if err := n.serveApp(nil); err != nil {
			closeListeners(listeners)
			return err
		}
	}
	for i, port := range ports {
		if listeners[i] == nil {
			continue
		}
		if err := port.serve(listeners[i]); err != nil {
			n.lifecycle.Stop(err) // so that running servers do not report their closed listeners
			closeListeners(listeners)
			return err
		}
	}
	for _, f := range filters {
		n.servers.mail.Serve(f.listener, f.port)
	}
	if n.servers.acme != nil { // ACME challenges need the listeners
		n.lifecycle.StartJob(n.servers.acme.Job())
	}
	handler := n.Admin().Handler(api.Responder{Explain: n.Cluster.Explain, Log: n.Cluster.Log}, errors.ErrUnsupported)
	return n.serveSocket(httpserver.WithConfirmations(n.Cluster.Unapplied, handler))
}

// bindPorts binds all ports, or none. The result has one entry for each port, which is nil if that server is disabled
// or shares the port of another. Connections from balancers start with a PROXY protocol header.
func (n *Node) bindPorts(ports []serverPort, balancers []netip.Prefix) ([]net.Listener, error) {
	listeners := make([]net.Listener, len(ports))
	for i, port := range ports {
		isApp := port.boundAddr == &n.servers.app
		if isApp && n.cfg.Listen.sharesPort() {
			n.servers.app = n.servers.files
			continue
		}
		if port.addr == "" {
			continue
		}
		l, err := n.cfg.listen("tcp", port.addr)
		if err != nil {
			closeListeners(listeners)
			return nil, listenHint(err, port.addr)
		}
		*port.boundAddr = l.Addr().String()
		listeners[i] = n.wrapListener(l, port, balancers)
	}
	return listeners, nil
}

// wrapListener adds the layers that the port needs, innermost first: PROXY protocol, connection limit, TLS.
func (n *Node) wrapListener(l net.Listener, port serverPort, balancers []netip.Prefix) net.Listener {
	s := &n.servers
	isMetrics := port.boundAddr == &s.metrics
	if !isMetrics {
		l = proxyproto.Listen(l, balancers, n.Cluster.Log)
	}

	switch {
	case !port.limitConns:
		return l
	case !port.useTLS:
		// The plain HTTP port has the same limit as the metrics port.
		return connlimit.Listen(l, nil, s.budget.metricsConns)
	case s.tls == nil: // there is no certificate
		limited := connlimit.Listen(l, nil, s.budget.conns)
		limited.MaxWaiting = s.budget.waitingConns
		return limited
	default:
		limited := connlimit.Listen(l, s.tls, s.budget.tlsConns)
		limited.MaxWaiting = s.budget.waitingConns
		return tls.NewListener(limited, s.tls)
	}
}

func closeListeners(listeners []net.Listener) {
	for _, l := range listeners {
		if l != nil {
			l.Close()
		}
	}
}

// serveRedirects serves the plain HTTP port, which redirects to HTTPS and answers ACME challenges.
func (n *Node) serveRedirects(l net.Listener) error {
	n.servers.web.Serve("http", l, httpserver.Redirects(n.servers.acme.ServeChallenge, n.appOrigin(), n.filesOrigin()))
	return nil
}

func (n *Node) metrics() metrics.Server {
	return metrics.Server{
		Cluster: n.Cluster, Blobs: n.Blobs, Library: n.Library, Fallback: n.Fallback, Health: n.Collector,
		Mail: n.MailStats, HeldMail: n.HeldMail,
	}
}

func (n *Node) serveMetrics(l net.Listener) error {
	n.servers.web.Serve("metrics", l, n.metrics().Handler())
	return nil
}

// listenHint is like portHint, but also explains a missing permission for a low port.
func listenHint(err error, addr string) error {
	if errors.Is(err, syscall.EACCES) {
		return errhint.Add(fmt.Errorf("listen %s: %w", addr, err),
			`ports below 1024 need CAP_NET_BIND_SERVICE; run behind a service manager that grants it, `+
				`or choose a higher port in [listen]`)
	}
	return portHint(err, addr)
}

// proxies returns the networks whose X-Forwarded-For header is trusted.
func (c *Config) proxies() ([]netip.Prefix, error) {
	return netaddr.ParsePrefixes(c.Public.TrustedProxies)
}

// loopbackHosts returns the additional host names that a server accepts if it listens on loopback.
func loopbackHosts(addr string) []string {
	if !netaddr.IsLoopback(addr) {
		return nil
	}
	hosts := []string{addr}
	if _, port, err := net.SplitHostPort(addr); err == nil {
		hosts = append(hosts, net.JoinHostPort("localhost", port))
	}
	return hosts
}

// serveSocket serves the admin socket. A node on a virtual file system has none.
func (n *Node) serveSocket(h http.Handler) error {
	if n.Cluster.FS != vfs.Default {
		return nil
	}
	l, err := api.Listen(n.cfg.Dir)
	if err != nil {
		return err
	}
	// Allow large headers, because an upload's URL lists its recipients.
	n.servers.web.Serve("admin", l, h, func(s *http.Server) { s.MaxHeaderBytes = 64 << 10 })
	return nil
}

// closeServers stops the servers and waits for their handlers, so that the other components can be closed safely.
func (n *Node) closeServers() {
	n.servers.mail.Close()
	n.servers.web.Close()
}

// openCertificate loads the TLS certificate, if one is configured, and keeps it up to date.
func (n *Node) openCertificate() error {
	c := n.cfg.certificate(n.Cluster.Log)
	if c == nil {
		return nil
	}
	if err := c.Load(); err != nil {
		return errhint.Add(err,
			"tls.cert and tls.key must be PEM files; relative paths are resolved against the data directory")
	}
	if n.cfg.TLS.ACME && n.trial == nil {
		n.servers.acme = n.cfg.newACMEManager(n.Cluster, c)
		n.servers.acme.Load()
	}
	n.servers.certificate, n.servers.tls = c, c.TLS()
	n.lifecycle.StartJob(c.ReloadJob())
	return nil
}

// certificateWarning describes a problem with the certificate or its renewal, or returns "".
func (s *servers) certificateWarning() string {
	warning := s.certificate.Warning()
	if failed := s.acme.LastError(); failed != "" {
		return cmp.Or(warning, "the certificate has not been renewed") +
			`. "valise reload" retries immediately; the last attempt: ` + failed
	}
	return warning
}

// appOrigin returns the public origin of the app server.
func (n *Node) appOrigin() *url.URL {
	return httpserver.Origin(n.cfg.Public.App, n.servers.app, n.servers.tls != nil)
}

// AppOrigin returns the URL at which users log in, or "" if this node has no app server.
func (n *Node) AppOrigin() string {
	if n.servers.app == "" {
		return ""
	}
	return n.appOrigin().String()
}

// filesOrigin returns the public origin of links.
func (n *Node) filesOrigin() *url.URL {
	return httpserver.Origin(n.cfg.Public.Files, n.servers.files, n.servers.tls != nil)
}

// portHint adds a hint to a listen error.
func portHint(err error, addr string) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return errhint.Add(fmt.Errorf("listen %s: %w", addr, err),
			`no interface of this machine has that address: fix the [listen] section of the config, `+
				`or listen on 0.0.0.0 and set the address in advertise`)
	}
	if _, ok := errors.AsType[*net.OpError](err); ok || errors.Is(err, errAddrInUse) {
		return errhint.Add(fmt.Errorf("listen %s: %w", addr, err),
			`is another program, or another node, on that port? Change the ports in the [listen] section of the config, `+
				`or create the node with --listen-base N`)
	}
	return err
}
