//go:build linux

package netlab

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

const (
	// labPrefix starts the name of every namespace. It is followed by the PID and the lab's number.
	labPrefix = "valise-lab-"

	hub     = "hub"
	outside = "" // the test's own namespace
)

var labCount atomic.Int64

// A Lab is a set of sites and the network between them. It implements proctest.SiteNetwork.
type Lab struct {
	prefix string
	sites  []*site
	ctx    context.Context
	wg     sync.WaitGroup
	lost   atomic.Int64

	mu   sync.Mutex // guards cuts and each site's link
	cuts map[route]bool
}

// Site number k has the network 10.77.k.0/24, in which the hub is host 1.
type site struct {
	name           string
	number         int
	host           int // the last byte of its public address
	nat            bool
	link           Link
	sent, received atomic.Int64
}

func (s *site) public() string   { return fmt.Sprintf("10.77.%d.%d", s.number, s.host) }
func (s *site) gateway() string  { return fmt.Sprintf("10.77.%d.1", s.number) }
func (s *site) uplink() string   { return fmt.Sprint("up", s.number) }
func (s *site) downlink() string { return fmt.Sprint("down", s.number) }

// New creates sites with unlimited links, and removes them when the test ends. If a prerequisite is missing, it skips
// the test, or fails it in CI.
func New(t testing.TB, sites ...string) *Lab {
	t.Helper()
	unavailable := t.Skipf
	if os.Getenv("CI") == "true" {
		unavailable = t.Fatalf
	}
	if os.Getuid() != 0 {
		unavailable("creating network namespaces requires root")
	}
	for _, program := range []string{"ip", "tc", "nft"} {
		if _, err := exec.LookPath(program); err != nil {
			unavailable("install iproute2 and nftables: %v", err)
		}
	}

	removeStaleLabs(t)
	ctx, cancel := context.WithCancel(context.Background())
	l := &Lab{prefix: fmt.Sprintf("%s%d-%d-", labPrefix, os.Getpid(), labCount.Add(1)), ctx: ctx, cuts: map[route]bool{}}
	t.Cleanup(func() {
		cancel()
		l.wg.Wait()
		for _, name := range append([]string{hub}, sites...) {
			removeNamespace(t, l.Namespace(name))
		}
	})

	if _, err := ip("netns", "add", l.Namespace(hub)); err != nil {
		unavailable("create network namespace: %v", err)
	}
	l.sysctl(t, hub, "ip_forward", "1")
	l.sysctl(t, hub, "conf/all/rp_filter", "0") // a packet enters the hub a second time, from the TUN device
	l.sysctl(t, hub, "conf/default/rp_filter", "0")
	for i, name := range sites {
		l.sites = append(l.sites, &site{name: name, number: i + 1, host: 2})
	}
	for _, s := range l.sites {
		l.connect(t, s)
	}
	return l
}

// connect creates a site's namespace, and routes everything that it sends through its uplink.
func (l *Lab) connect(t testing.TB, s *site) {
	t.Helper()
	_, err := ip("netns", "add", l.Namespace(s.name))
	must.OK(t, err)
	l.Run(t, hub, "ip link add %s up type veth peer name wan netns %s", s.downlink(), l.Namespace(s.name))
	l.Run(t, hub, "ip address add %s/24 dev %s", s.gateway(), s.downlink())
	l.Run(t, s.name, "ip link set lo up")
	l.Run(t, s.name, "ip link set wan gso_max_segs 1 up") // or the hub would queue packets of 64 KiB
	l.assignAddress(t, s)

	must.OK(t, l.startRelay(s))
	l.Run(t, hub, "ip link set %s txqueuelen %d up", s.uplink(), maxInFlight)
	l.Run(t, hub, "ip route add default dev %s table %d", s.uplink(), s.number)
	l.Run(t, hub, "ip rule add iif %s table %d", s.downlink(), s.number)
}

func (l *Lab) assignAddress(t testing.TB, s *site) {
	t.Helper()
	l.Run(t, s.name, "ip -4 address flush dev wan")
	l.Run(t, s.name, "ip address add %s/24 dev wan", s.public())
	l.Run(t, s.name, "ip route replace default via %s src %s", s.gateway(), l.Address(s.name))
}

func (l *Lab) site(name string) *site {
	return l.sites[slices.IndexFunc(l.sites, func(s *site) bool { return s.name == name })]
}

// Namespace returns the name of a site's network namespace.
func (l *Lab) Namespace(site string) string {
	if site == outside {
		return ""
	}
	return l.prefix + site
}

// Address returns the address of a site's machines. Behind NAT, other sites have no route to it.
func (l *Lab) Address(site string) string {
	s := l.site(site)
	if s.nat {
		return fmt.Sprintf("192.168.%d.2", s.number)
	}
	return s.public()
}

// Run runs a command at a site. The formatted command is split at spaces, and must succeed.
func (l *Lab) Run(t testing.TB, site, format string, args ...any) {
	t.Helper()
	command := strings.Fields(fmt.Sprintf(format, args...))
	_, err := ip(append([]string{"netns", "exec", l.Namespace(site)}, command...)...)
	must.OK(t, err)
}

func (l *Lab) sysctl(t testing.TB, site, name, value string) {
	t.Helper()
	must.OK(t, inNamespace(l.Namespace(site), func() error {
		return os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0)
	}))
}
