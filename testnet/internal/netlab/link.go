//go:build linux

package netlab

import (
	"cmp"
	"testing"
	"time"
)

// Mbit is one Mbit/s, in bytes per second.
const Mbit = 1_000_000 / 8

// A Link is a site's connection, which its traffic with all other sites shares. The zero value has no limits.
type Link struct {
	Up, Down int           // bytes per second; zero is unlimited
	Queue    time.Duration // packets that would wait longer are dropped; zero means 100 ms
	Delay    time.Duration // added to each packet that the site sends
	Loss     float64       // the fraction of those packets that is lost
}

// SetLink changes a site's link.
func (l *Lab) SetLink(t testing.TB, site string, link Link) {
	t.Helper()
	s := l.site(site)
	queue := cmp.Or(link.Queue, 100*time.Millisecond)
	for device, rate := range map[string]int{s.uplink(): link.Up, s.downlink(): link.Down} {
		rate = cmp.Or(rate, 10_000*Mbit)
		burst := max(8<<10, rate/100)
		l.Run(t, hub, "tc qdisc replace dev %s root tbf rate %dbps burst %d latency %dms",
			device, rate, burst, queue.Milliseconds())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.link = link
}

// SetLinks changes the links of all sites.
func (l *Lab) SetLinks(t testing.TB, link Link) {
	t.Helper()
	for _, s := range l.sites {
		l.SetLink(t, s.name, link)
	}
}

// TuneForSpeed enlarges packets and TCP windows, so that a connection can fill a long link of 1 Gbit/s. Links must then
// carry at least 50 Mbit/s.
func (l *Lab) TuneForSpeed(t testing.TB) {
	t.Helper()
	for _, s := range l.sites {
		l.Run(t, hub, "ip link set %s mtu %d", s.uplink(), maxPacket)
		l.Run(t, hub, "ip link set %s mtu %d", s.downlink(), maxPacket)
		l.Run(t, s.name, "ip link set wan mtu %d", maxPacket)
		l.sysctl(t, s.name, "tcp_rmem", "4096 1048576 33554432")
		l.sysctl(t, s.name, "tcp_wmem", "4096 1048576 16777216")
	}
}

type route struct{ from, to string }

// CutOneWay silently drops all packets from one site to another.
func (l *Lab) CutOneWay(from, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cuts[route{from, to}] = true
}

// Cut silently drops all packets between two sites.
func (l *Lab) Cut(a, b string) {
	l.CutOneWay(a, b)
	l.CutOneWay(b, a)
}

// Isolate cuts a site off from all others.
func (l *Lab) Isolate(site string) {
	for _, other := range l.sites {
		l.Cut(site, other.name)
	}
}

// Heal ends all cuts.
func (l *Lab) Heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.cuts)
}

// Connected reports whether a connection between two sites is possible, opened by either.
func (l *Lab) Connected(a, b string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	blocked := l.cuts[route{a, b}] || l.cuts[route{b, a}] || (l.site(a).nat && l.site(b).nat)
	return a == b || !blocked
}

// Sent returns the bytes that have crossed a site's uplink, including IP headers.
func (l *Lab) Sent(site string) int64 { return l.site(site).sent.Load() }

// Received returns the bytes that have entered a site's downlink, including IP headers.
func (l *Lab) Received(site string) int64 { return l.site(site).received.Load() }

// Lost returns the number of packets that were dropped because of Link.Loss.
func (l *Lab) Lost() int64 { return l.lost.Load() }
