package netaddr

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
)

// IsLoopback reports whether addr, in host:port form, is reachable only from this machine.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// CheckHostPort validates an address in host:port form.
func CheckHostPort(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("invalid port %q", port)
	}
	return nil
}

// ParsePrefixes parses networks in CIDR notation.
func ParsePrefixes(texts []string) (prefixes []netip.Prefix, err error) {
	for _, p := range texts {
		prefix, err := netip.ParsePrefix(p)
		if err != nil {
			return nil, err
		}
		prefixes = append(prefixes, prefix)
	}
	return prefixes, nil
}

var hostnamePattern = regexp.MustCompile(
	`^[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*$`)

// IsHostname reports whether name has the syntax of a DNS name.
func IsHostname(name string) bool { return hostnamePattern.MatchString(name) }
