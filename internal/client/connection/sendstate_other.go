//go:build !linux

package connection

import (
	"net"
	"syscall"
)

// sendStateOf reports nothing, so the system's own limit on retransmissions applies.
func sendStateOf(net.Conn) sendState { return sendState{} }

func limitUnsent(string, string, syscall.RawConn) error { return nil }
