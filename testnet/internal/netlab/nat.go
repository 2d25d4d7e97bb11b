//go:build linux

package netlab

import "testing"

// Firewall makes a site ignore connections from other sites, except to these TCP ports.
func (l *Lab) Firewall(t testing.TB, site string, openPorts ...string) {
	t.Helper()
	l.Run(t, site, "nft add table ip router")
	l.Run(t, site, "nft add chain ip router firewall { type filter hook input priority 0; }")
	for _, port := range openPorts {
		l.Run(t, site, "nft add rule ip router firewall tcp dport %s accept", port)
	}
	l.Run(t, site, "nft add rule ip router firewall iifname wan ct state new,invalid drop")
}

// PutBehindNAT gives a site a private address, from which it can open connections but not receive any. Call it before
// starting the site's nodes.
func (l *Lab) PutBehindNAT(t testing.TB, site string) {
	t.Helper()
	s := l.site(site)
	s.nat = true
	l.Run(t, site, "ip address add %s/32 dev lo", l.Address(site))
	l.assignAddress(t, s)
	l.Firewall(t, site)
	l.Run(t, site, "nft add chain ip router translate { type nat hook postrouting priority 100; }")
	l.Run(t, site, "nft add rule ip router translate oifname wan masquerade random")
}

// RestartRouter gives a site behind NAT a new public address, which also discards its NAT mappings.
func (l *Lab) RestartRouter(t testing.TB, site string) {
	t.Helper()
	s := l.site(site)
	s.host++
	l.assignAddress(t, s)
}
