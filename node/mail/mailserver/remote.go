package mailserver

import (
	"cmp"
	"net"
	"net/netip"

	"github.com/valise-mail/valise/internal/netio/netaddr"
	"github.com/valise-mail/valise/node/api"
)

// IsRemote reports whether the filter serves an MTA on another machine.
func (f *Filter) IsRemote() bool { return !f.IsConnector() && !isLocal(f.Listen) && len(f.Peers) > 0 }

// Describe returns what that MTA's configuration needs to know about the filter. tlsName is a name in the node's certificate.
func (f *Filter) Describe(tlsName string) api.MailFilter {
	host, port, _ := net.SplitHostPort(f.Listen) // Check has validated it
	source := f.addressTowardsPeers()
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = cmp.Or(source, tlsName)
	}
	return api.MailFilter{
		Protocol: f.Protocol,
		Address:  net.JoinHostPort(host, port),
		NextHop:  f.NextHop,
		Source:   cmp.Or(source, host),
		TLSName:  tlsName,
	}
}

// addressTowardsPeers returns the IP address from which this machine reaches the MTA, or "" if it has no route.
func (f *Filter) addressTowardsPeers() string {
	peers, _ := netaddr.ParsePrefixes(f.Peers) // Check has validated them
	for _, network := range peers {
		peer := network.Addr()
		if !network.IsSingleIP() {
			peer = peer.Next() // the first address may not be a host's
		}
		// Connecting a UDP socket selects a route, and sends nothing.
		conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(peer, 25)))
		if err != nil {
			continue
		}
		local := conn.LocalAddr().(*net.UDPAddr).IP
		conn.Close()
		if !local.IsLoopback() {
			return local.String()
		}
	}
	return ""
}
