package freeport

import (
	"errors"
	"net"
	"syscall"
)

// closeListener frees the port at once. After a plain Close, a child process that was forked meanwhile would keep
// listening until it executes its program. syscall.ForkLock does not prevent that, because package os forks without it
// to test for pidfd support.
func closeListener(l net.Listener) error {
	var shutdownErr error
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { shutdownErr = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
	return errors.Join(err, shutdownErr, l.Close())
}
