package connection

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"
)

// A route says how to reach one server. The zero value is a direct connection.
type route struct {
	proxies    []string // as host:port, in order of preference
	orDirect   bool     // connect directly if no proxy is reachable
	discovered bool     // the local network named the proxies (WPAD), not the user or an administrator
}

// windowsRoute applies a proxy list and a bypass list in the syntax of WINHTTP_PROXY_INFO to an HTTPS server at target
// (host:port).
func windowsRoute(proxies, bypass, target string) route {
	if isBypassed(splitList(bypass), target) {
		return route{}
	}
	byScheme := map[string][]string{}
	for _, entry := range splitList(proxies) {
		scheme, server, found := strings.Cut(entry, "=")
		if !found {
			scheme, server = "", entry
		}
		if address, ok := proxyAddress(server); ok {
			byScheme[scheme] = append(byScheme[scheme], address)
		}
	}
	if proxies := byScheme["https"]; len(proxies) > 0 {
		return route{proxies: proxies}
	}
	return route{proxies: byScheme[""]}
}

func splitList(list string) []string {
	return strings.FieldsFunc(strings.ToLower(list), func(r rune) bool { return r == ';' || unicode.IsSpace(r) })
}

// proxyAddress converts [http://]host[:port] to host:port. It also accepts https://, which people enter for the proxy of
// HTTPS requests, although that proxy speaks plain HTTP.
func proxyAddress(server string) (address string, ok bool) {
	if !strings.Contains(server, "://") {
		server = "http://" + server
	}
	u, err := url.Parse(server)
	if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", false
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80")), true
}

// isBypassed reports whether an HTTPS server at target (host:port) matches one of the patterns, which are in lower case.
func isBypassed(patterns []string, target string) bool {
	host, port, _ := net.SplitHostPort(strings.ToLower(target))
	host = strings.TrimSuffix(host, ".")
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, host, port) })
}

// matches accepts "<local>" for names without a dot, a network such as 10.0.0.0/8, and [https://]host[:port]. The host
// may contain wildcards, and a leading dot stands for "*.".
func matches(pattern, host, port string) bool {
	if pattern == "<local>" {
		return !strings.ContainsAny(host, ".:")
	}
	if network, err := netip.ParsePrefix(pattern); err == nil {
		ip, err := netip.ParseAddr(host)
		return err == nil && network.Contains(ip)
	}

	pattern = strings.TrimSuffix(strings.TrimPrefix(pattern, "https://"), "/")
	if hostPattern, onlyPort, err := net.SplitHostPort(pattern); err == nil {
		if onlyPort != port {
			return false
		}
		pattern = hostPattern
	}
	pattern = strings.Trim(pattern, "[]")
	if strings.HasPrefix(pattern, ".") {
		pattern = "*" + pattern
	}
	matched, _ := path.Match(pattern, host) // a malformed pattern matches nothing
	return matched
}

// isLoopback reports whether target (host:port) is on this computer. RFC 6761, section 6.3, reserves the names.
func isLoopback(target string) bool {
	return isBypassed([]string{"localhost", ".localhost", "127.0.0.0/8", "::1/128", "::ffff:127.0.0.0/104"}, target)
}
