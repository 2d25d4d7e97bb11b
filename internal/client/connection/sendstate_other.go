//go:build !linux

package connection

import "net"

// sendStateOf reports nothing, so the system's own limit on retransmissions applies.
func sendStateOf(net.Conn) sendState { return sendState{} }
