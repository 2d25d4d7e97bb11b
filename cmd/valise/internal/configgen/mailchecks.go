package configgen

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/netaddr"
)

// A node accepts more filters than the templates can serve, because it also works with other mail servers. This file refuses
// those for which the printed settings would fail or be unsafe.

// A refusal is a reason to print no settings.
type refusal struct {
	applies      bool
	reason, hint string
}

// checkFilter returns an error if the named template cannot serve the node's filter.
func (v Values) checkFilter(name string) error {
	var refusals []refusal
	switch {
	case name == "postfix" && v.Filter("out").Listen != "":
		refusals = v.Postfix("out").refusals()
	case name == "dovecot" && v.Filter("in").Listen != "":
		refusals = v.Dovecot().refusals()
	}
	for _, r := range refusals {
		if r.applies {
			return errhint.Add(errors.New("cannot print settings for this [[mail.filter]]: "+r.reason), r.hint)
		}
	}
	return nil
}

// clientPorts are those at which Postfix receives mail from clients and other servers.
var clientPorts = []string{"25", "465", "587"}

func (p PostfixFilter) refusals() []refusal {
	if p.Protocol == "milter" {
		peers, _ := netaddr.ParsePrefixes(p.Peers) // the config has been validated
		return []refusal{{
			p.IsRemote() && slices.ContainsFunc(peers, isPublic),
			"the milter protocol has no TLS, and peers includes public addresses",
			`use protocol = "lmtp", or connect the machines through a private network`,
		}}
	}

	const useOwnPort = `set next-hop to an unused port of Postfix's machine, such as `
	useNextHop := useOwnPort + `"127.0.0.1:10026"`
	if p.IsRemote() {
		useNextHop = useOwnPort + `"mail.example.org:10026"`
	}
	isTCP := !strings.HasPrefix(p.NextHop, "lmtp:") && !strings.HasPrefix(p.NextHop, "unix:")
	return []refusal{
		{
			p.Login != "received",
			fmt.Sprintf("Postfix does not report logins with %s, so all mail would pass unchanged", p.Login),
			`use login = "received"; for a filter behind a proxy, see docs/admin/mail-filters.md`,
		},
		{!isTCP, fmt.Sprintf("next-hop %q is not a TCP port for SMTP", p.NextHop), useNextHop},
		{
			slices.Contains(clientPorts, port(p.NextHop)),
			fmt.Sprintf("the service for filtered mail would replace Postfix's own on port %s", port(p.NextHop)),
			useNextHop,
		},
		{
			p.IsRemote() && netaddr.IsLoopback(p.NextHop),
			fmt.Sprintf("listen and peers name a Postfix on another machine, but next-hop %q is on this one", p.NextHop),
			useNextHop + ", or listen on a unix socket",
		},
		{
			!p.IsRemote() && !netaddr.IsLoopback(p.NextHop),
			fmt.Sprintf("listen %q serves only this machine, but next-hop %q is not a loopback address", p.Listen, p.NextHop),
			useNextHop + `; for another machine, use listen = "0.0.0.0:10025" with peers and client-ca`,
		},
	}
}

func (d DovecotService) refusals() []refusal {
	isPublicAddr := func(a netip.Addr) bool { return isPublic(netip.PrefixFrom(a, a.BitLen())) }
	return []refusal{
		{
			!strings.HasPrefix(d.NextHop, "lmtp:"),
			fmt.Sprintf("next-hop %q uses SMTP, but Dovecot receives mail over LMTP", d.NextHop),
			`start it with "lmtp:", as in "lmtp:unix:/run/dovecot/lmtp"`,
		},
		{
			slices.ContainsFunc(d.addrs, isPublicAddr),
			fmt.Sprintf("Dovecot's LMTP port accepts mail from any client, and next-hop %q is a public address", d.NextHop),
			"use Dovecot's address in a private network, or run a node on its machine",
		},
	}
}

// privateNetworks are not routed on the Internet (RFC 1122, 1918, 4193, 4291 and 6598).
var privateNetworks = []netip.Prefix{
	netip.MustParsePrefix("127.0.0.0/8"),
	netip.MustParsePrefix("10.0.0.0/8"),
	netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("::1/128"),
	netip.MustParsePrefix("fc00::/7"),
}

// isPublic reports whether any address in network is public. A protocol that cannot authenticate its client must not use one.
func isPublic(network netip.Prefix) bool {
	return !slices.ContainsFunc(privateNetworks, func(private netip.Prefix) bool {
		return private.Contains(network.Addr()) && private.Bits() <= network.Bits()
	})
}
