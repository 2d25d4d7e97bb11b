//go:build !linux

package freeport

import "net"

func closeListener(l net.Listener) error { return l.Close() }
