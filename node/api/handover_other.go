//go:build !linux

package api

import "net"

func handOver(net.Conn, countedFile, int64) int64 { return 0 }
