package configgen

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// A PostfixFilter is a filter as Postfix sees it.
type PostfixFilter struct {
	node.Filter
	Nodes []api.MailFilter // this node first; empty if Postfix is on this machine
}

// Postfix returns the first filter for a direction. One for outgoing mail includes the other nodes that serve the same Postfix.
func (v Values) Postfix(direction string) PostfixFilter {
	p := PostfixFilter{Filter: v.Filter(direction)}
	own := v.DescribeFilter(p.Filter)
	if own.Address == "" {
		return p
	}
	p.Nodes = []api.MailFilter{own}
	if p.Protocol == "milter" || direction != "out" { // Postfix would pass each message to all milters in a list
		return p
	}
	for _, member := range v.Members {
		f := member.MailFilter
		if !member.Self && !member.Leaving && f.Protocol == own.Protocol && strings.EqualFold(f.NextHop, own.NextHop) {
			p.Nodes = append(p.Nodes, f)
		}
	}
	return p
}

// IsRemote reports whether Postfix is on another machine.
func (p PostfixFilter) IsRemote() bool { return len(p.Nodes) > 0 }

// IsProxy reports whether the filter must run before the queue, because Postfix's SMTP client cannot use a Unix socket.
func (p PostfixFilter) IsProxy() bool {
	return p.Protocol == "smtp" && strings.HasPrefix(p.Listen, "unix:")
}

// Socket returns this node's address, for a milter or a proxy.
func (p PostfixFilter) Socket() string {
	if p.IsRemote() {
		return "inet:" + p.Nodes[0].Address
	}
	return postfixSocket(p.Listen)
}

// Destination returns the next hops of a transport, which Postfix tries in order (since version 3.5).
func (p PostfixFilter) Destination() string {
	if strings.HasPrefix(p.Listen, "unix:") {
		return postfixSocket(p.Listen)
	}
	hops := []string{postfixHop(localAddr(p.Listen))}
	if p.IsRemote() {
		hops = p.each(func(f api.MailFilter) string { return postfixHop(f.Address) })
	}
	if p.Protocol == "lmtp" { // despite lmtp(8), Postfix accepts the prefix only at the start of the list
		return "inet:" + strings.Join(hops, ",")
	}
	return strings.Join(hops, ",")
}

// postfixHop formats host:port with brackets, which prevent an MX lookup.
func postfixHop(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	if strings.Contains(host, ":") {
		host = "ipv6:" + host
	}
	return "[" + host + "]:" + port
}

// TLSNames returns the names, one of which a node's certificate must have.
func (p PostfixFilter) TLSNames() string {
	names := p.each(func(f api.MailFilter) string { return strings.TrimPrefix(f.TLSName, "*") })
	return strings.Join(names, ",")
}

// Trusted returns the clients from which Postfix takes filtered mail back.
func (p PostfixFilter) Trusted() string {
	if !p.IsRemote() {
		return "127.0.0.0/8,[::1]"
	}
	return strings.Join(p.each(func(f api.MailFilter) string {
		if strings.Contains(f.Source, ":") {
			return "[" + f.Source + "]"
		}
		return f.Source
	}), ",")
}

// ReturnService returns the name in master.cf of the service that takes filtered mail back.
func (p PostfixFilter) ReturnService() string {
	// On Postfix's own machine, its host name may resolve to a loopback address, or to that of a NAT router.
	if _, err := netip.ParseAddrPort(p.NextHop); err != nil && p.IsRemote() {
		return port(p.NextHop)
	}
	return p.NextHop
}

// each returns a value for each node, without duplicates.
func (p PostfixFilter) each(value func(api.MailFilter) string) (values []string) {
	for _, f := range p.Nodes {
		if v := value(f); !slices.Contains(values, v) {
			values = append(values, v)
		}
	}
	return values
}
