package connlimit

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// A fakeListener returns connections that appear to come from one remote address.
type fakeListener struct {
	from  string
	conns chan net.Conn
}

func (l fakeListener) Accept() (net.Conn, error) {
	c, ok := <-l.conns
	if !ok {
		return nil, net.ErrClosed
	}
	return fakeConn{c, l.from}, nil
}

func (l fakeListener) Close() error   { return nil }
func (l fakeListener) Addr() net.Addr { return &net.TCPAddr{} }

type fakeConn struct {
	net.Conn
	from string
}

func (c fakeConn) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", c.from)
	return a
}

// Loopback is exempt from the per-source limit, because reverse proxies connect from there.
func TestConnectionsOfOneSourceAreBounded(t *testing.T) {
	t.Parallel()
	tests := []struct {
		from string
		want int
	}{{"203.0.113.7:1000", maxPerSource}, {"[2001:db8::7]:1000", maxPerSource}, {"127.0.0.1:1000", 2 * maxPerSource}}
	for _, c := range tests {
		t.Run(c.from, func(t *testing.T) {
			t.Parallel()
			inner := fakeListener{c.from, make(chan net.Conn, 2*maxPerSource+1)}
			for range 2 * maxPerSource {
				a, _ := net.Pipe()
				inner.conns <- a
			}
			close(inner.conns)

			// Twice as many connections as the limit are waiting. Accept all that the listener admits.
			l := Listen(inner, nil, 4096)
			l.sources.total = 2048 // below half of the overall limit, a source may exceed its own
			defer l.Close()
			var accepted []net.Conn
			for {
				conn, err := l.Accept()
				if errors.Is(err, net.ErrClosed) {
					break
				}
				accepted = append(accepted, conn)
			}
			if len(accepted) != c.want {
				t.Errorf("got %d connections, want %d", len(accepted), c.want)
			}

			for _, conn := range accepted {
				conn.Close()
				conn.Close() // a second Close must not be counted
			}
			if l.sources.total != 2048 || len(l.sources.bySource) != 0 {
				t.Errorf("after closing all connections: %d slots and %d sources are still counted",
					l.sources.total, len(l.sources.bySource))
			}
		})
	}
}

// An office behind one address may have hundreds of pages open.
func TestLoggedInUsersAreCountedSeparately(t *testing.T) {
	t.Parallel()
	inner := fakeListener{"203.0.113.7:1000", make(chan net.Conn, 1)}
	l := Listen(inner, nil, 4096)
	defer l.Close()
	var accepted []net.Conn
	// open accepts a connection for user ("" for an anonymous client) and reports whether it was admitted.
	open := func(user string) bool {
		t.Helper()
		a, _ := net.Pipe()
		inner.conns <- a
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		accepted = append(accepted, c)
		return user == "" || AssignToUser(ConnContext(t.Context(), c), user)
	}

	// Fifty users together may exceed the limit of their shared address.
	for n := range 5 * maxPerSource {
		if !open(fmt.Sprint("person ", n%50)) {
			t.Fatalf("page %d has no connection", n)
		}
	}

	// Each user has a limit of their own.
	for range maxPerSource {
		if !open("one") {
			t.Fatal("a user was rejected below the limit")
		}
	}
	if open("one") {
		t.Error("a user was admitted above the limit")
	}

	// The address is charged only for the rejected connection and a new anonymous one.
	if !open("") || l.sources.bySource[SourceOf(accepted[0].RemoteAddr())] != 2 {
		t.Errorf("anonymous connections by source = %v, want 2", l.sources.bySource)
	}

	for _, c := range accepted {
		c.Close()
	}
	if l.sources.total != 0 || len(l.sources.bySource) != 0 || len(l.sources.byUser) != 0 {
		t.Errorf("after closing all connections: total %d, by source %v, by user %v; want none",
			l.sources.total, l.sources.bySource, l.sources.byUser)
	}
}

func TestIdleAndWaitingConnectionsBlockNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := fakeListener{"203.0.113.7:1000", make(chan net.Conn, 1)}
		l := Listen(inner, nil, 1000)
		l.MaxWaiting = 2000
		defer l.Close()
		open := func() net.Conn { // a rejection ends the test with a deadlock
			a, _ := net.Pipe()
			inner.conns <- a
			c, _ := l.Accept()
			return c
		}
		for i := range 2000 {
			if ctx := ConnContext(t.Context(), open()); !AssignToUser(ctx, fmt.Sprint(i)) || !MayWait(ctx) {
				t.Fatalf("device %d may not wait", i)
			}
		}

		first := open()
		for range 499 {
			open()
		}
		ConnState(first, http.StateIdle)
		if l.admit(SourceOf(first.RemoteAddr())) != SourceFull {
			t.Error("one address got more than half of the connections")
		}
		<-time.After(minIdle)
		last := ConnContext(t.Context(), open())
		if _, err := first.Read(make([]byte, 1)); err == nil {
			t.Error("the idle connection is still open")
		}
		for range 500 {
			l.sources.moveToWaiting(l.MaxWaiting, 500)
		}
		if AssignToUser(last, "last"); MayWait(last) {
			t.Error("a waiting device took a connection that others need")
		}
	})
}

func TestPollingDevicesKeepTheirConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := fakeListener{"203.0.113.7:1000", make(chan net.Conn, 1)}
		l := Listen(inner, nil, 10)
		l.MaxWaiting = 20
		defer l.Close()
		var devices []net.Conn
		for i := range 31 {
			a, _ := net.Pipe()
			inner.conns <- a
			c, _ := l.Accept()
			AssignToUser(ConnContext(t.Context(), c), fmt.Sprint(i))
			ConnState(c, http.StateIdle)
			devices = append(devices, c)
			<-time.After(minIdle)
		}
		open := 0
		for _, c := range devices {
			if c.SetDeadline(time.Time{}) == nil {
				open++
			}
			c.Close()
		}
		if open != 30 || l.sources.total != 0 || l.sources.waiting != 0 {
			t.Errorf("%d connections stayed open, want 30; %d and %d are still counted", open, l.sources.total, l.sources.waiting)
		}
	})
}
