package node_test

import (
	"crypto/tls"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// HTTP/2 is not offered, so an unauthenticated connection has at most one request in progress. With a half-sent form it
// stays within its memory budget. The test is not parallel, because it measures the whole process.
func TestOneRequestPerConnection(t *testing.T) {
	c := nodetest.Config(t)
	c.TLS.SelfSigned = true
	n := nodetest.InitAndStart(t, c)
	used := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the second cycle empties the sync.Pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc + m.StackInuse)
	}

	const conns = 100
	before := used()
	for range conns {
		conn, err := tls.Dial("tcp", n.Addrs.App,
			&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", "http/1.1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if proto := conn.ConnectionState().NegotiatedProtocol; proto != "http/1.1" {
			t.Fatalf("negotiated %q, want http/1.1", proto)
		}
		fmt.Fprintf(conn,
			"POST /login HTTP/1.1\r\nHost: %s\r\nContent-Type: application/x-www-form-urlencoded\r\n"+
				"Content-Length: 8000\r\n\r\npassword=%s", n.Addrs.App, strings.Repeat("x", 7000))
	}

	// The factor of two allows for the client side and the race detector.
	if perConn := (used() - before) / conns; perConn > 2*node.TLSConnCost {
		t.Errorf("a connection takes %d bytes, the budget has %d", perConn, node.TLSConnCost)
	}
}
