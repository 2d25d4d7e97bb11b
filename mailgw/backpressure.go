package mailgw

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/netio/connlimit"
)

// nearReceiveBuffer is enough for the full speed of a local network.
const nearReceiveBuffer = 256 << 10

// limitReceiveBuffer stops the kernel from buffering many megabytes from a client on the local network. The client
// would send its final dot early, and time out while they cross a slow link between sites. A distant client needs a
// buffer that the kernel sizes for its round-trip time.
func limitReceiveBuffer(conn net.Conn) {
	switch c := conn.(type) {
	case connlimit.Wrapper:
		limitReceiveBuffer(c.NetConn())
	case *net.TCPConn:
		if addr, ok := c.RemoteAddr().(*net.TCPAddr); ok && (addr.IP.IsLoopback() || addr.IP.IsPrivate()) {
			_ = c.SetReadBuffer(nearReceiveBuffer) // the default works too
		}
	}
}

// watchForDisconnect reads, from the given time on, from a client that should be waiting for a reply. stop reports
// whether it has disconnected instead. It is idempotent, and must be called before the next read.
func (cc *clientConn) watchForDisconnect(from time.Time) (stop func() bool) {
	if cc.bufStart < cc.bufEnd { // a client that has pipelined QUIT may close its side and still read the replies
		return func() bool { return false }
	}
	reading := make(chan struct{})
	result := make(chan error)
	timer := time.AfterFunc(time.Until(from), func() {
		cc.shrink()
		cc.grow(commandBufferSize)
		cc.conn.SetReadDeadline(time.Time{})
		close(reading)
		n, err := cc.conn.Read(cc.buf)
		cc.bufEnd = n
		result <- err
	})
	return sync.OnceValue(func() bool {
		if timer.Stop() {
			return false
		}
		<-reading
		cc.interruptRead()
		err := <-result
		return cc.bufEnd == 0 && err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
	})
}
