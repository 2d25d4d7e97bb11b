package mailgw

import (
	"errors"
	"net"
	"os"
	"time"
)

// nearReceiveBuffer is enough for the full speed of a local network.
const nearReceiveBuffer = 256 << 10

// limitReceiveBuffer stops the kernel from buffering many megabytes from a client on the local network. The client
// would send its final dot early, and time out while they cross a slow link between sites. A distant client needs a
// buffer that the kernel sizes for its round-trip time.
func limitReceiveBuffer(conn net.Conn) {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		limitReceiveBuffer(c.NetConn())
	case *net.TCPConn:
		if addr, ok := c.RemoteAddr().(*net.TCPAddr); ok && (addr.IP.IsLoopback() || addr.IP.IsPrivate()) {
			_ = c.SetReadBuffer(nearReceiveBuffer) // the default works too
		}
	}
}

// hasLeft reports whether a client that should be waiting for a reply has disconnected instead.
func (cc *clientConn) hasLeft() bool {
	if cc.bufStart < cc.bufEnd { // a client that has pipelined QUIT may close its side and still read the replies
		return false
	}
	usualTimeout := cc.idleTimeout
	cc.idleTimeout = 50 * time.Millisecond
	err := cc.fill(withinMessage)
	cc.idleTimeout = usualTimeout
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}
