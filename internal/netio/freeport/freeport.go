// Package freeport finds TCP ports for servers that start later or restart, as in tests and simulated clusters.
// A server that can listen at once should use port 0 instead.
//
// Only Reserve protects a port between the search and its use. Otherwise, three measures make a collision unlikely:
//   - Ports lie below 32768, so the kernel does not assign them to outgoing connections or to listeners on port 0.
//   - A process hands out ports in turn, from a random start, and repeats one only after all the others.
//   - LoopbackIP gives a server one of millions of addresses, so that processes need not share ports at all.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
)

// Localhost is the loopback address that every system has.
const Localhost = "127.0.0.1"

// These ranges are package state because ports belong to the whole process. Ports below 20000 are left to NewRange.
var (
	listenBases = NewRange(20_000, 30_000, 10)
	singlePorts = NewRange(30_000, 32_768, 1)
)

// LoopbackIP returns a random loopback address, or Localhost on a system that has no other.
func LoopbackIP() string {
	ip := fmt.Sprintf("127.%d.%d.%d", 64+rand.IntN(128), rand.IntN(256), 1+rand.IntN(250))
	if Check(ip, 0) != nil {
		return Localhost
	}
	return ip
}

// Addr returns a host:port with a free port at ip.
func Addr(ip string) (string, error) {
	port, err := singlePorts.Take(ip)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(ip, strconv.Itoa(port)), nil
}

// ListenBase returns the first of ten consecutive free ports at Localhost, for a daemon's --listen-base.
func ListenBase() (int, error) {
	return listenBases.Take(Localhost)
}

// Check listens on a port and closes it again. It returns nil if the port is free.
func Check(ip string, port int) error {
	l, err := listen(ip, port)
	if err != nil {
		return err
	}
	return closeListener(l)
}

// A Range hands out blocks of consecutive ports in turn, because a port that is free now may belong to a server that
// has yet to start. It is safe for concurrent use.
type Range struct {
	first  int          // the lowest port
	width  int          // the number of ports in a block
	blocks int          // the number of blocks
	turn   atomic.Int64 // modulo blocks, the index of the block that was tried last
}

// NewRange divides the ports from first up to, but not including, end into blocks of width ports.
// At least one block must fit.
func NewRange(first, end, width int) *Range {
	r := &Range{first: first, width: width, blocks: (end - first) / width}
	r.turn.Store(int64(rand.IntN(r.blocks)))
	return r
}

// Take returns the first port of the next block whose ports are all free at ip.
func (r *Range) Take(ip string) (base int, err error) {
	return r.find(func(base int) error { return checkPorts(ip, base, base+r.width) })
}

// Reserve is like Take, but keeps other processes that call Reserve away from the block until release is called. It
// listens on the block's last port for that purpose, so the caller gets one port fewer.
func (r *Range) Reserve(ip string) (base int, release func(), err error) {
	var guard net.Listener
	base, err = r.find(func(base int) (err error) {
		last := base + r.width - 1
		guard, err = listen(ip, last)
		if err != nil {
			return err
		}
		if err := checkPorts(ip, base, last); err != nil {
			return errors.Join(err, closeListener(guard))
		}
		return nil
	})
	if err != nil {
		return 0, nil, err
	}
	return base, func() { _ = closeListener(guard) }, nil
}

// find returns the first port of the next block for which try succeeds.
func (r *Range) find(try func(base int) error) (base int, err error) {
	for range r.blocks {
		block := int(r.turn.Add(1) % int64(r.blocks))
		base = r.first + block*r.width
		err = try(base)
		if err == nil {
			return base, nil
		}
	}
	return 0, fmt.Errorf("no free port from %d on: %w", r.first, err)
}

func checkPorts(ip string, first, end int) error {
	for port := first; port < end; port++ {
		if err := Check(ip, port); err != nil {
			return err
		}
	}
	return nil
}

func listen(ip string, port int) (net.Listener, error) {
	return net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
}
