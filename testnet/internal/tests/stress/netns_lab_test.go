//go:build long

package stress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// Properties of the links between a lab's sites.
const (
	labRate  = 20_000_000 / 8         // bytes per second in each direction, per pair of sites
	labDelay = 50 * time.Millisecond  // each way
	labQueue = 100 * time.Millisecond // maximum queueing time
)

// A lab puts each site (a location with one or more nodes) into its own network namespace. Each site has a veth pair to
// a further namespace, the hub. Site number k, counted from 1, uses these addresses:
//   - 10.77.k.2, which its nodes advertise, is on the loopback interface of both the site and the hub
//   - 10.78.k.2 is the site's end of the veth pair
//   - 10.78.k.1 is the hub's end, and the site's default route
//
// A connection to 10.77.k.2 from within site k is therefore local. From any other site it reaches the hub, where a
// proxy forwards it to 10.78.k.2 over a simulated slow link.
//
// The test process stays outside. Ports on its loopback interface are forwarded to the sites, so that it can reach a
// node like a local user, even while the site is disconnected.
type lab struct {
	namespacePrefix string
	sites           []string
	links           [][]*wanLink // indexed by source site, then by destination site
	ctx             context.Context
	wg              sync.WaitGroup
}

var labCount atomic.Int64

// labPrefix starts the name of every lab namespace. It is followed by the PID and the lab's number.
const labPrefix = "valise-lab-"

// newLab creates the namespaces, and removes them when the test ends. If a prerequisite is missing, it skips the test,
// or fails it in CI.
func newLab(t testing.TB, sites ...string) *lab {
	t.Helper()
	unavailable := func(format string, args ...any) {
		t.Helper()
		if os.Getenv("CI") == "true" {
			t.Fatalf(format+" (required in CI)", args...)
		}
		t.Skipf(format, args...)
	}
	if os.Getuid() != 0 {
		unavailable("creating network namespaces requires root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		unavailable("ip (iproute2) is not installed")
	}

	removeStaleLabs(t)
	ctx, cancel := context.WithCancel(context.Background())
	l := &lab{namespacePrefix: fmt.Sprintf("%s%d-%d-", labPrefix, os.Getpid(), labCount.Add(1)), sites: sites, ctx: ctx}
	t.Cleanup(func() {
		cancel()
		l.wg.Wait()
		for _, name := range append([]string{"hub"}, sites...) {
			removeNamespace(t, l.Namespace(name))
		}
	})

	if _, err := ip("netns", "add", l.Namespace("hub")); err != nil {
		unavailable("create network namespace: %v", err)
	}
	l.mustRunIP(t, "-n", l.Namespace("hub"), "link", "set", "lo", "up")
	for i, site := range sites {
		l.addSite(t, i+1, site)
	}

	for from := range sites {
		l.links = append(l.links, nil)
		for range sites {
			l.links[from] = append(l.links[from], &wanLink{})
		}
	}
	l.setLinks(labRate, labDelay)
	return l
}

// addSite creates the namespace of site number k, counted from 1, and connects it to the hub with a veth pair.
func (l *lab) addSite(t testing.TB, k int, site string) {
	t.Helper()
	hub := l.Namespace("hub")
	netns := l.Namespace(site)
	veth := fmt.Sprintf("s%d", k)
	l.mustRunIP(t, "netns", "add", netns)
	l.mustRunIP(t, "-n", hub, "link", "add", veth, "type", "veth", "peer", "name", "hub", "netns", netns)

	// Configure the hub's end.
	l.mustRunIP(t, "-n", hub, "address", "add", fmt.Sprintf("10.78.%d.1/30", k), "dev", veth)
	l.mustRunIP(t, "-n", hub, "address", "add", fmt.Sprintf("10.77.%d.2/32", k), "dev", "lo")
	l.mustRunIP(t, "-n", hub, "link", "set", veth, "up")

	// Configure the site's end.
	l.mustRunIP(t, "-n", netns, "link", "set", "lo", "up")
	l.mustRunIP(t, "-n", netns, "address", "add", fmt.Sprintf("10.78.%d.2/30", k), "dev", "hub")
	l.mustRunIP(t, "-n", netns, "address", "add", fmt.Sprintf("10.77.%d.2/32", k), "dev", "lo")
	l.mustRunIP(t, "-n", netns, "link", "set", "hub", "up")
	l.mustRunIP(t, "-n", netns, "route", "add", "default", "via", fmt.Sprintf("10.78.%d.1", k))
}

// Namespace returns the name of a site's namespace, or of the hub's.
func (l *lab) Namespace(name string) string { return l.namespacePrefix + name }

func (l *lab) index(site string) int { return slices.Index(l.sites, site) }

// Address returns the address that a site's nodes advertise.
func (l *lab) Address(site string) string { return fmt.Sprintf("10.77.%d.2", l.index(site)+1) }

// setLinks sets the rate and delay of all links.
func (l *lab) setLinks(rate int64, delay time.Duration) {
	for _, from := range l.links {
		for _, link := range from {
			link.set(rate, delay, labQueue)
		}
	}
}

// disconnect takes down the hub's interface to a site, so that connections go silent without being closed.
func (l *lab) disconnect(t testing.TB, site string) { l.setInterface(t, site, "down") }
func (l *lab) reconnect(t testing.TB, site string)  { l.setInterface(t, site, "up") }

func (l *lab) setInterface(t testing.TB, site, state string) {
	t.Helper()
	l.mustRunIP(t, "-n", l.Namespace("hub"), "link", "set", fmt.Sprintf("s%d", l.index(site)+1), state)
}

// AddNode forwards a node's six ports, which start at base. The first four serve clients, and are forwarded from the
// test process. The last two carry cluster traffic, and are forwarded from the other sites.
func (l *lab) AddNode(t testing.TB, site string, base int) {
	t.Helper()
	for _, port := range []int{base, base + 1, base + 2, base + 3} {
		localAddr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		l.serve(t, "", localAddr, func(from net.Conn) { l.forwardDirectly(from, l.Namespace(site), localAddr) })
	}

	l.exposeToOtherSites(t, site, strconv.Itoa(base+4))
	l.exposeToOtherSites(t, site, strconv.Itoa(base+5))
}

// exposeToOtherSites forwards a port of a site's address over the simulated links.
func (l *lab) exposeToOtherSites(t testing.TB, site, port string) {
	t.Helper()
	siteIndex := l.index(site)
	advertised := net.JoinHostPort(l.Address(site), port)
	actual := net.JoinHostPort(fmt.Sprintf("10.78.%d.2", siteIndex+1), port)
	l.serve(t, l.Namespace("hub"), advertised, func(from net.Conn) { l.forwardOverWAN(from, siteIndex, actual) })
}

// ExposeMail forwards addr on each site's loopback interface to the mail sink.
func (l *lab) ExposeMail(t testing.TB, addr string) {
	t.Helper()
	for _, site := range l.sites {
		l.serve(t, l.Namespace(site), addr, func(from net.Conn) { l.forwardDirectly(from, "", addr) })
	}
}

// serve accepts connections in a namespace until the lab is closed. "" is the test's own namespace.
func (l *lab) serve(t testing.TB, netns, addr string, handle func(net.Conn)) {
	t.Helper()
	// Limit the receive buffer, so that senders feel the link's back pressure.
	smallBuffers := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, windowPackets*packetSize/2)
		})
	}}
	var listener net.Listener
	err := inNamespace(netns, func() (err error) {
		listener, err = smallBuffers.Listen(l.ctx, "tcp", addr)
		return err
	})
	if err != nil {
		t.Fatalf("listen at %s of %q: %v", addr, netns, err)
	}
	context.AfterFunc(l.ctx, func() { listener.Close() })

	l.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.wg.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
}

// forwardDirectly forwards a connection to an address in a namespace, without delay.
func (l *lab) forwardDirectly(from net.Conn, netns, addr string) {
	to, err := l.dial(netns, addr, time.Second)
	if err != nil {
		return
	}
	defer to.Close()
	closeBoth := func() {
		from.Close()
		to.Close()
	}
	stop := context.AfterFunc(l.ctx, closeBoth)
	defer stop()

	copyAndClose := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src)
		closeBoth()
	}
	var wg sync.WaitGroup
	wg.Go(func() { copyAndClose(to, from) })
	wg.Go(func() { copyAndClose(from, to) })
	wg.Wait()
}

// forwardOverWAN forwards a connection from its source site to a node at another site, over their simulated links.
func (l *lab) forwardOverWAN(from net.Conn, site int, addr string) {
	remote, err := netip.ParseAddrPort(from.RemoteAddr().String())
	if err != nil {
		return
	}
	// The connection comes from 10.78.k.2, where k is the number of its site.
	source := int(remote.Addr().As4()[2]) - 1
	to, err := l.dialNode(addr)
	if err != nil {
		return
	}
	defer to.Close()
	forward(l.ctx, from, to, l.links[source][site], l.links[site][source])
}

// dialNode connects to a node from the hub. A refused connection fails immediately. If the site is disconnected, it
// keeps trying, so that the proxy's client sees silence too.
func (l *lab) dialNode(addr string) (net.Conn, error) {
	const silence = 10 * time.Second
	deadline := time.Now().Add(silence)
	for {
		conn, err := l.dial(l.Namespace("hub"), addr, time.Until(deadline))
		if err == nil {
			return conn, nil
		}
		if errors.Is(err, unix.ECONNREFUSED) || time.Now().After(deadline) {
			return nil, err
		}
		if !clustertest.Sleep(l.ctx, 100*time.Millisecond) {
			return nil, err // the lab was closed
		}
	}
}

func (l *lab) dial(netns, addr string, timeout time.Duration) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	err = inNamespace(netns, func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}

// inNamespace runs fn on a new thread in a network namespace. Sockets that fn creates stay in that namespace.
func inNamespace(netns string, fn func() error) error {
	if netns == "" {
		return fn()
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits instead of being reused
		if err := enterNamespace(netns); err != nil {
			done <- err
			return
		}
		done <- fn()
	}()
	return <-done
}

// enterNamespace moves the current thread into a network namespace.
func enterNamespace(netns string) error {
	ns, err := os.Open(filepath.Join(netnsDir, netns))
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter namespace %s: %w", netns, err)
	}
	return nil
}

// netnsDir is where ip(8) stores named namespaces.
const netnsDir = "/run/netns"

// removeStaleLabs removes the namespaces and processes that killed test runs have left behind.
func removeStaleLabs(t testing.TB) {
	entries, err := os.ReadDir(netnsDir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	for _, e := range entries {
		suffix, isLab := strings.CutPrefix(e.Name(), labPrefix)
		pidText, _, _ := strings.Cut(suffix, "-")
		pid, err := strconv.Atoi(pidText)
		if !isLab || err != nil {
			continue
		}
		ownerExited := errors.Is(unix.Kill(pid, 0), unix.ESRCH)
		if ownerExited {
			t.Logf("removing stale namespace %s", e.Name())
			removeNamespace(t, e.Name())
		}
	}
}

// removeNamespace kills the processes in a namespace and deletes it. It tolerates a concurrent removal.
func removeNamespace(t testing.TB, netns string) {
	gone := func() bool {
		_, err := os.Stat(filepath.Join(netnsDir, netns))
		return errors.Is(err, os.ErrNotExist)
	}
	if gone() {
		return
	}

	out, err := ip("netns", "pids", netns)
	for field := range strings.FieldsSeq(out) {
		if pid, err := strconv.Atoi(field); err == nil && pid != os.Getpid() {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	if err == nil {
		_, err = ip("netns", "delete", netns)
	}
	if err != nil && !gone() {
		t.Error(err)
	}
}

func (l *lab) mustRunIP(t testing.TB, args ...string) {
	t.Helper()
	if _, err := ip(args...); err != nil {
		t.Fatal(err)
	}
}

// ip runs ip(8) and returns its output.
func ip(args ...string) (string, error) {
	out, err := exec.Command("ip", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// dropPackets makes the hub drop a percentage of the packets from the sites. The returned function ends that and
// returns the number of dropped packets. It is nil if nftables is unavailable.
func (l *lab) dropPackets(t testing.TB, percent int) (stop func() int) {
	t.Helper()
	if _, err := exec.LookPath("nft"); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal("nft (nftables) is not installed (required in CI)")
		}
		t.Log("nft (nftables) is not installed")
		return nil
	}

	rules := fmt.Sprintf(`table inet lab {
	counter lost { }
	chain loss {
		type filter hook input priority 0;
		iifname != "lo" meta l4proto tcp numgen random mod 100 < %d counter name lost drop
	}
}`, percent)
	nft := func(stdin string, args ...string) (string, error) {
		cmd := exec.Command("ip", append([]string{"netns", "exec", l.Namespace("hub"), "nft"}, args...)...)
		cmd.Stdin = strings.NewReader(stdin)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := nft(rules, "-f", "-"); err != nil {
		t.Logf("cannot simulate packet loss on this kernel: %v: %s", err, out)
		return nil
	}

	return func() int {
		out, err := nft("", "list", "counter", "inet", "lab", "lost")
		if err != nil {
			t.Errorf("nft: %v: %s", err, out)
		}
		lost := 0
		if _, rest, ok := strings.Cut(out, "packets "); ok {
			_, _ = fmt.Sscan(rest, &lost)
		}
		if out, err := nft("", "delete", "table", "inet", "lab"); err != nil {
			t.Errorf("nft: %v: %s", err, out)
		}
		return lost
	}
}
