// Package connlimit limits a server's connections, both in total and per source. This bounds the resources that
// unauthenticated clients can hold, and stops any one of them from taking all.
//
// A source is an IPv4 address or an IPv6 /64 network. The mail ports count connections with [Sources]. The web servers
// use a [Listener], with a limit of 4,096 connections, or fewer on machines with little memory. Clients that wait for
// changes have a separate limit.
//
// The web servers speak only HTTP/1.1. With HTTP/2, one connection carries many requests, each with its own buffers,
// and tight limits on either would slow down uploads. A reverse proxy can still offer HTTP/2 to browsers.
package connlimit

import (
	"net"
	"net/netip"
	"sync"
)

// Sources counts connections by source. Loopback connections, which come from reverse proxies, count only towards the
// total.
type Sources struct {
	maxConns, maxPerSource int
	// Lenient lets a source, which may be a whole office, exceed its limit while half of the connections are free.
	Lenient bool

	mu       sync.Mutex // guards the fields below
	total    int
	waiting  int // see moveToWaiting
	bySource map[netip.Prefix]int
	byUser   map[string]int // connections of logged-in users, which are not in bySource
}

// NewSources returns a Sources that admits maxConns connections in total and maxPerSource from one source.
func NewSources(maxConns, maxPerSource int) *Sources {
	return &Sources{
		maxConns:     maxConns,
		maxPerSource: maxPerSource,
		bySource:     map[netip.Prefix]int{},
		byUser:       map[string]int{},
	}
}

// An Admission is the result of [Sources.Enter].
type Admission int

const (
	Admitted   Admission = iota
	Full                 // the overall limit is reached
	SourceFull           // the per-source limit is reached
)

// Enter admits and counts a connection if the limits allow it. The caller must call Leave for every admitted
// connection.
func (s *Sources) Enter(from netip.Prefix) Admission {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.Lenient && s.total < s.maxConns/2:
	case from.IsValid() && !from.Addr().IsLoopback() && s.bySource[from] >= s.maxPerSource:
		return SourceFull
	case s.total >= s.maxConns:
		return Full
	}
	s.total++
	s.bySource[from]++
	return Admitted
}

// Leave releases a connection that Enter admitted.
func (s *Sources) Leave(from netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total--
	s.bySource[from]--
	if s.bySource[from] == 0 {
		delete(s.bySource, from)
	}
}

// moveToUser counts a connection against user instead of its source. It returns false if the user is at the limit.
func (s *Sources) moveToUser(from netip.Prefix, user string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUser[user] >= s.maxPerSource {
		return false
	}
	s.byUser[user]++
	s.bySource[from]--
	if s.bySource[from] == 0 {
		delete(s.bySource, from)
	}
	return true
}

// moveToWaiting takes a user's connection out of the total. Up to overflow more than maxWaiting may wait, but stay in it.
func (s *Sources) moveToWaiting(maxWaiting, overflow int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting >= maxWaiting+overflow {
		return false
	}
	if s.waiting++; s.waiting <= maxWaiting {
		s.total--
	}
	return true
}

// leaveUser is like Leave for a connection that was moved to a user.
func (s *Sources) leaveUser(user string, isWaiting bool, maxWaiting int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if isWaiting {
		s.waiting--
	}
	if !isWaiting || s.waiting >= maxWaiting {
		s.total--
	}
	s.byUser[user]--
	if s.byUser[user] == 0 {
		delete(s.byUser, user)
	}
}

// SourceOf returns the source that a belongs to: its IPv4 address, or its IPv6 /64 network, which is what one
// subscriber is usually assigned. For a Unix socket it returns the zero Prefix.
func SourceOf(a net.Addr) netip.Prefix {
	ip := IPOf(a)
	if !ip.IsValid() {
		return netip.Prefix{}
	}
	if ip.Is6() && !ip.IsLoopback() {
		return netip.PrefixFrom(ip, 64).Masked()
	}
	return netip.PrefixFrom(ip, ip.BitLen())
}

// IPOf returns the IP address of a, or the zero Addr if a is not a TCP address.
func IPOf(a net.Addr) netip.Addr {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	ip, _ := netip.AddrFromSlice(tcp.IP)
	return ip.Unmap()
}
