package testnet

import (
	"net"
	"testing"
)

var daemonPorts = newPortRange(10_000, 19_000, 6)

// lowBase finds six free ports in a row. No two rows overlap in part: at a lab's sites only the first of a row is seen from here.
func lowBase(t testing.TB) int {
	t.Helper()
	base, err := daemonPorts.take("127.0.0.1")
	check0(t, err)
	return base
}

// Nobody listens at what was given out, and still it is not given twice. A row with a port in use is passed over.
func TestPortsAreGivenInTurn(t *testing.T) {
	t.Parallel()
	ip, err := new(Village).address()
	check0(t, err)
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "19007"))
	check0(t, err)
	defer l.Close()
	ports, given := newPortRange(19_000, 19_300, 6), map[int]bool{}
	for range 49 {
		base, err := ports.take(ip)
		if check0(t, err); given[base] || base == 19_006 {
			t.Fatalf("%d is given, after %v", base, given)
		}
		given[base] = true
	}
	if base, err := newPortRange(19_006, 19_012, 6).take(ip); err == nil {
		t.Errorf("%d is given of a range without a free row", base)
	}
}
