package mailgw

import (
	"context"
	"net"
	"testing"
	"time"
)

// These helpers connect a client, a gateway and a fake mail server (the next hop) with in-memory pipes. Tests that
// use testing/synctest need them, because its clock does not advance while a socket is being read. A handoff is
// a net.Listener that accepts the connections sent to its channel.

// newPipeHop starts a fake mail server that listens for pipes. It stops when the test ends.
func newPipeHop(t *testing.T, o hopOptions) *fakeHop {
	listener := newHandoff()
	hop := fakeHopOn(t, listener, o)
	hop.wg.Go(func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			hop.mu.Lock()
			hop.conns[c] = true
			hop.mu.Unlock()
			hop.wg.Go(func() { hop.serve(c) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		hop.hangUp()
		hop.wg.Wait()
	})
	return hop
}

// pipeHopAddr is the placeholder address of a server from newPipeHop. It is never resolved.
const pipeHopAddr = "host.example.net:25"

// servePipes starts a gateway on the port p that forwards to hop, which must come from newPipeHop. change, if not nil,
// adjusts the Config. Each call of connect opens a client's connection. A pipe has no buffer, so that client cannot
// pipeline commands.
func servePipes(t *testing.T, backend *fakeBackend, hop *fakeHop, p Port, change func(*Config)) (connect func() *client) {
	backend.hop.Addr = pipeHopAddr
	hop.isRelay.Store(p.NextHop.Addr != "")
	dialHop := func(ctx context.Context, _, _ string) (net.Conn, error) {
		clientEnd, serverEnd := net.Pipe()
		select {
		case hop.listener.(handoff).conns <- serverEnd:
			return loopbackConn{clientEnd}, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	listener := newHandoff()
	servePort(t, backend, listener, p, func(c *Config) {
		c.Dial = dialHop
		if change != nil {
			change(c)
		}
	})
	return func() *client {
		clientEnd, serverEnd := net.Pipe()
		listener.conns <- loopbackConn{serverEnd}
		c := newClient(t, clientEnd)
		c.SetDeadline(time.Time{})
		return c
	}
}
