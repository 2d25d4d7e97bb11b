package nodetest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/authz"
)

// A FakeClamd accepts streams of up to 1 MiB and reports those that contain "virus" as infected.
type FakeClamd struct {
	net.Listener
	Scans atomic.Int32
}

// StartClamd starts the fake scanner. It answers every command other than INSTREAM as if it were PING.
func StartClamd(t *testing.T) *FakeClamd {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &FakeClamd{Listener: l}
	t.Cleanup(func() { l.Close() })
	go ServeEachConn(l, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		reply := "PONG"
		if command, _ := r.ReadString(0); command == "zINSTREAM\x00" {
			reply = c.Scan(r)
		}
		io.WriteString(conn, reply+"\x00")
	})
	return c
}

// ServeEachConn handles each connection in its own goroutine, until l is closed.
func ServeEachConn(l net.Listener, handle func(net.Conn)) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			handle(conn)
		}()
	}
}

// Scan reads the length-prefixed chunks of an INSTREAM command and returns clamd's verdict.
func (c *FakeClamd) Scan(r io.Reader) string {
	c.Scans.Add(1)
	var content bytes.Buffer
	for {
		var n uint32
		if binary.Read(r, binary.BigEndian, &n) != nil || n == 0 {
			break
		}
		if content.Len()+int(n) > 4<<20 {
			return "INSTREAM size limit exceeded. ERROR"
		}
		io.CopyN(&content, r, int64(n))
	}
	if bytes.Contains(content.Bytes(), []byte("virus")) {
		return "stream: Test.Virus FOUND"
	}
	return "stream: OK"
}

// NewScanningNode starts a node that uses the clamd at addr, and adds an account. The last two arguments say what
// happens to a file if clamd is unreachable or cannot finish the scan: failOpen accepts it, and failClosed rejects it.
func NewScanningNode(t *testing.T, addr, onUnreachable, onUnfinished string) (*Node, authz.AccountID) {
	t.Helper()
	c := Config(t)
	c.Scan.Clamd = addr
	c.Scan.Away = onUnreachable
	c.Scan.Unfinished = onUnfinished
	n := InitAndStart(t, c)
	return n, AddSender(t, n)
}
