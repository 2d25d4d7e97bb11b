package testnet

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
)

// address is where a house listens. Connections going out take their ports at
// 127.0.0.1, so a port of another loopback address stays free while its node is
// away. Where the system has only the one, that has to do.
func (v *Village) address() (string, error) {
	const usual = "127.0.0.1"
	if v.cfg.Plain {
		return usual, nil
	}
	own := fmt.Sprintf("127.%d.%d.%d", 64+rand.IntN(128), rand.IntN(256), 1+rand.IntN(250))
	l, err := net.Listen("tcp", net.JoinHostPort(own, "0"))
	if err != nil {
		return usual, nil
	}
	return own, l.Close()
}

// A portRange gives out rows of ports in turn, from a random one on. A port that is free now may belong to a node that is
// yet to start, or to come back: so a row is given again only after all the others.
type portRange struct {
	first, width, rows int
	turn               atomic.Int64
}

// newPortRange has the ports from first to below end. They are to lie below those that kernels give away by themselves:
// another program would get one before the node has it.
func newPortRange(first, end, width int) *portRange {
	r := &portRange{first: first, width: width, rows: (end - first) / width}
	r.turn.Store(int64(rand.IntN(r.rows)))
	return r
}

// take returns the first port of the next row that is free at an address.
func (r *portRange) take(ip string) (base int, err error) {
	for range r.rows {
		base = r.first + r.width*int(r.turn.Add(1)%int64(r.rows))
		if err = tryPorts(ip, base, r.width); err == nil {
			return base, nil
		}
	}
	return 0, fmt.Errorf("no free port from %d on: %w", r.first, err)
}

// tryPorts listens at n ports in a row, and gives them back.
func tryPorts(ip string, base, n int) error {
	for port := base; port < base+n; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
		if err != nil {
			return err
		}
		l.Close()
	}
	return nil
}

// housePorts lie above those that tests give to daemons.
var housePorts = newPortRange(30_000, 32_768, 1)

// freeAddrs finds free ports, each another. They must be known before the node runs, and must be the same after a restart.
func freeAddrs(ip string, addrs ...*string) error {
	for _, addr := range addrs {
		port, err := housePorts.take(ip)
		if err != nil {
			return err
		}
		*addr = net.JoinHostPort(ip, strconv.Itoa(port))
	}
	return nil
}
