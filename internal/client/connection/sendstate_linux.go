package connection

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sendStateOf returns the zero state for a closed connection.
func sendStateOf(c net.Conn) (state sendState) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return state
	}
	_ = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return
		}
		state = sendState{
			hasData:      info.Unacked > 0 || info.Notsent_bytes > 0,
			isRetrying:   info.Retransmits > 0 || info.Probes > 1, // a peer with a full window answers each probe
			acknowledged: info.Bytes_acked,
			silence:      time.Duration(min(info.Last_ack_recv, info.Last_data_recv)) * time.Millisecond,
		}
	})
	return state
}

// limitUnsent keeps the kernel from queueing megabytes, which would continue to use a slow link after their transfer has
// yielded it. Data in flight is not limited.
func limitUnsent(_, _ string, raw syscall.RawConn) error {
	const maxUnsent = 64 << 10
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent) })
}
