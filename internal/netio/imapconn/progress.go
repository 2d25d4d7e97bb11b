package imapconn

import (
	"net"
	"slices"
	"time"
)

// writeChunk is the amount of data that must be sent within one timeout.
const writeChunk = 32 << 10

// A progressConn fails once no data has moved in either direction for the timeout.
type progressConn struct {
	net.Conn
	timeout time.Duration
}

// extend also applies to a call that is blocked in the other direction.
func (c *progressConn) extend() {
	_ = c.Conn.SetDeadline(time.Now().Add(c.timeout)) // fails only if the connection is closed
}

// Read implements net.Conn.
func (c *progressConn) Read(p []byte) (int, error) {
	c.extend()
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c *progressConn) Write(p []byte) (written int, err error) {
	for chunk := range slices.Chunk(p, writeChunk) {
		c.extend()
		n, err := c.Conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
