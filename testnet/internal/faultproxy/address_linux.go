package faultproxy

import (
	"net"

	"golang.org/x/sys/unix"
)

// ChangeAddress drops every packet of the open connections, as when a laptop joins another network. New ones work.
func (p *Proxy) ChangeAddress() {
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET}}
	for key := range p.conns.Range {
		conn := key.(*countingConn)
		conn.lost.Store(true)
		socket := conn.Conn.(*net.TCPConn)
		p.t.Cleanup(func() { socket.Close() })
		_ = socket.SetKeepAlive(false) // these calls fail if it has just been closed
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
			})
		}
	}
}
