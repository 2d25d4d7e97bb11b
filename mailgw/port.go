package mailgw

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A Direction is the kind of mail that a Port handles.
type Direction int

// The directions of mail.
const (
	Submitted Direction = iota // from mail clients that log in to the gateway
	Out                        // from a trusted MTA, on behalf of users who logged in to it
	In                         // from a trusted MTA to local recipients, who own the extracted files
)

// A LoginSource is the place where a trusted MTA reports who submitted a message.
type LoginSource int

// The sources of logins.
const (
	NoLogin LoginSource = iota // nowhere, so all mail passes unchanged
	// InReceived is the topmost Received field, as Postfix writes it with smtpd_sasl_authenticated_header = yes.
	InReceived
	InXClient // XCLIENT LOGIN, which proxies send before each client's mail
)

// A Port configures one listener. The zero value is the submission port. Any other Direction makes it a filter: a
// trusted MTA passes all its mail through, and messages that do not clearly belong to an account stay unchanged.
type Port struct {
	Direction Direction
	LMTP      bool               // clients speak LMTP (RFC 2033) and get one reply per recipient
	Milter    bool               // speak the milter protocol; logins come from macros, and NextHop and Login are unused
	NextHop   smtpclient.NextHop // where a filter forwards all mail
	Login     LoginSource        // for Out
	Domain    string             // appended to logins without a domain
	Untouched []authz.Address    // for In: recipients whose mail is forwarded automatically and must keep its attachments
	// AuthServID is the MTA's identifier in Authentication-Results fields, for In. See message.Options.
	AuthServID string
	// Peers are networks to trust in addition to loopback and Unix sockets. A peer must present a certificate issued by
	// ClientCAs, except with the milter protocol, which has no TLS.
	Peers     []netip.Prefix
	ClientCAs *x509.CertPool

	// Connector, if set, replaces Login for Out. No client is then trusted, and Peers only restricts their addresses.
	Connector *Connector

	warnNoLogin *sync.Once // logs once that the MTA reports no logins
	composed    bool       // the client is Valise itself
}

// Validate returns an error for the first missing or invalid field.
func (p *Port) Validate() error {
	switch {
	case p.Direction == Submitted:
		return nil
	case p.NextHop.Addr == "" && !p.Milter:
		return errors.New("mailgw: Port.NextHop is required for a filter")
	case p.Direction == In && !p.LMTP:
		return errors.New("mailgw: a Port for incoming mail requires LMTP, because each recipient gets a separate reply")
	case p.NextHop.LMTP && !p.LMTP:
		return errors.New("mailgw: an LMTP Port.NextHop requires Port.LMTP, to relay its per-recipient replies")
	case p.Connector != nil && (p.Connector.Secrets == nil || len(p.Connector.Domains) == 0 || p.LMTP || p.Milter):
		return errors.New("mailgw: a Port.Connector requires Secrets, Domains and SMTP")
	case len(p.Peers) > 0 && p.ClientCAs == nil && !p.Milter && p.Connector == nil:
		return errors.New("mailgw: Port.Peers need Port.ClientCAs")
	case p.Domain != "" && !isPrintableToken(p.Domain):
		return fmt.Errorf("mailgw: Port.Domain %q: expected a domain", p.Domain)
	}
	return nil
}

// isFilter reports whether the port's clients are MTAs.
func (p *Port) isFilter() bool { return p.Direction != Submitted }

// trusts reports whether conn comes from an MTA whose reports about its users' logins can be believed.
func (p *Port) trusts(conn net.Conn) bool {
	if p.Connector != nil {
		return false
	}
	from := conn.RemoteAddr()
	ip := connlimit.IPOf(from)
	if from.Network() == "unix" || ip.IsLoopback() {
		return true
	}
	if !p.Milter && !hasVerifiedCertificate(conn) {
		return false
	}
	for _, peer := range p.Peers {
		if peer.Contains(ip) {
			return true
		}
	}
	return false
}

func hasVerifiedCertificate(conn net.Conn) bool {
	tlsConn, ok := conn.(*tls.Conn)
	return ok && len(tlsConn.ConnectionState().VerifiedChains) > 0
}

// tlsConfig returns c, extended to verify client certificates if the port uses them.
func (p *Port) tlsConfig(c *tls.Config) *tls.Config {
	if c == nil || !p.isFilter() || p.ClientCAs == nil && p.Connector == nil {
		return c
	}
	c = c.Clone()
	if p.Connector != nil {
		c.ClientAuth = tls.RequestClientCert // checkHost verifies it, and can log why that fails
		return c
	}
	c.ClientCAs = p.ClientCAs
	c.ClientAuth = tls.VerifyClientCertIfGiven
	return c
}

// reword adapts a reply that is worded for users. On a filter, it ends up in a mail server's log, where administrators read it.
func (p *Port) reword(reply string) string {
	if !p.isFilter() {
		return reply
	}
	return strings.ReplaceAll(reply, "your mail server", "the next hop")
}

// deferRelayRefusal makes err temporary if it means that a filter's next hop does not trust this node. The MTA has already
// accepted the envelope, so a rejection for security or policy (RFC 3463, section 3.8) can hardly mean anything else. Behind a
// proxy, the next hop is the first to check the envelope, so only the reply's text can tell.
func (p *Port) deferRelayRefusal(err error) error {
	const undefined, securityOrPolicy = 0, 7
	e, ok := errors.AsType[*smtpclient.StageError](err)
	if !ok || !p.isFilter() || e.Stage != smtpclient.StageMail && e.Stage != smtpclient.StageRcpt || !Refused(err) {
		return err
	}
	subject := e.Reply.EnhancedCode[1]
	namesRelaying := (subject == undefined || subject == securityOrPolicy) && relayWord.MatchString(" "+e.Reply.Text())
	if namesRelaying || subject == securityOrPolicy && p.Login != InXClient {
		return &deferredError{err}
	}
	return err
}

var relayWord = regexp.MustCompile(`(?i)\srelay(ing)?(\s|$)`)

// isExempt reports whether all mail for a recipient must pass unchanged.
func (p *Port) isExempt(to string) bool {
	a, err := authz.ParseAddress(to)
	if err != nil {
		return true
	}
	base, _ := a.Tagged() // the address without its +tag
	return slices.Contains(p.Untouched, a) || slices.Contains(p.Untouched, base)
}

// qualifyLogin appends the port's domain to a login that has none.
func (p *Port) qualifyLogin(login string) string {
	if login == "" || strings.Contains(login, "@") {
		return login
	}
	return login + "@" + p.Domain
}
