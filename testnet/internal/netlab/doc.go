// Package netlab simulates the network between sites, for tests of real processes.
//
// It needs Linux, root, iproute2 and nftables. Each site is a network namespace with a veth pair to a further
// namespace, the hub, which has no other connection. A packet takes this path:
//
//	site (NAT) -> uplink (tbf on a TUN device) -> test process (delay, loss, cuts) -> downlink (tbf) -> site
//
// TCP therefore runs from end to end, with its own congestion control and timeouts. Delay is added in user space
// because some kernels lack netem.
package netlab
