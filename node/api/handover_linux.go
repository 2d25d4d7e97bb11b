package api

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// handOver has the kernel send up to n bytes from where a file stands, without a copy, and says how many went. It stops at any
// error: reading and writing the rest meets that again, and says whose it is.
func handOver(to net.Conn, file countedFile, n int64) (sent int64) {
	socket, ok := to.(syscall.Conn)
	if !ok {
		return 0
	}
	out, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	in, err := file.SyscallConn()
	if err != nil {
		return 0
	}
	_ = in.Control(func(from uintptr) {
		_ = out.Write(func(to uintptr) (done bool) {
			for sent < n {
				more, err := unix.Sendfile(int(to), int(from), nil, int(min(n-sent, pourSize)))
				if more <= 0 {
					return err != unix.EAGAIN
				}
				sent += int64(more)
				file.Count(more)
			}
			return true
		})
	})
	return sent
}
