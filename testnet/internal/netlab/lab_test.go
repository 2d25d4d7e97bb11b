//go:build long

package netlab

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// newEchoLab returns a lab whose sites reply to a connection, once it has sent everything, with its source address.
func newEchoLab(t *testing.T, sites ...string) *Lab {
	l := New(t, sites...)
	for _, site := range sites {
		l.Serve(t, site, "0.0.0.0:7", func(conn net.Conn) {
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			_, _ = io.Copy(io.Discard, conn)
			fmt.Fprint(conn, conn.RemoteAddr().(*net.TCPAddr).IP)
		})
	}
	return l
}

func exchange(t *testing.T, l *Lab, from, to string, size int) (source string) {
	t.Helper()
	conn, err := l.Dial(from, l.Address(to)+":7", time.Minute)
	must.OK(t, err)
	defer conn.Close()
	_, err = conn.Write(make([]byte, size))
	must.OK(t, err)
	must.OK(t, conn.(*net.TCPConn).CloseWrite())
	reply, err := io.ReadAll(conn)
	must.OK(t, err)
	return string(reply)
}

func expectSilence(t *testing.T, l *Lab, from, address string) {
	t.Helper()
	_, err := l.Dial(from, address+":7", 300*time.Millisecond)
	if failure, ok := err.(net.Error); !ok || !failure.Timeout() {
		t.Errorf("from %s to %s: got %v, want a timeout", from, address, err)
	}
}

func TestLinksSlowDownAndLosePackets(t *testing.T) {
	t.Parallel()
	const size = 500_000
	l := newEchoLab(t, "a", "b")
	for _, link := range []Link{{Up: 8 * Mbit}, {Down: 8 * Mbit}, {Delay: 100 * time.Millisecond}} {
		l.SetLinks(t, link)
		start := time.Now()
		exchange(t, l, "a", "b", size)
		if elapsed := time.Since(start); elapsed < 400*time.Millisecond {
			t.Errorf("%+v: the transfer took only %s", link, elapsed)
		}
	}

	l.SetLinks(t, Link{})
	l.SetLink(t, "a", Link{Loss: 0.05})
	exchange(t, l, "a", "b", size)
	if l.Lost() == 0 || l.Sent("a") < 4*size || l.Received("b") < 4*size {
		t.Errorf("%d packets lost, %d bytes sent and %d received", l.Lost(), l.Sent("a"), l.Received("b"))
	}
}

func TestCutAffectsOnlyItsSites(t *testing.T) {
	t.Parallel()
	l := newEchoLab(t, "a", "b", "c")
	l.CutOneWay("a", "b")
	expectSilence(t, l, "a", l.Address("b"))
	exchange(t, l, "a", "c", 1)
	l.Heal()
	exchange(t, l, "a", "b", 1)
}

func TestNATHidesASite(t *testing.T) {
	t.Parallel()
	l := newEchoLab(t, "hq", "branch")
	l.PutBehindNAT(t, "branch")
	first := exchange(t, l, "branch", "hq", 1)
	expectSilence(t, l, "hq", first)
	expectSilence(t, l, "hq", l.Address("branch"))
	l.RestartRouter(t, "branch")
	if second := exchange(t, l, "branch", "hq", 1); second == first || first == l.Address("branch") {
		t.Errorf("%s appeared as %s, and as %s after the restart", l.Address("branch"), first, second)
	}
}
