//go:build !windows

package connection

// systemLogin returns nil, because only Windows has a login for proxies.
func systemLogin() loginFunc { return nil }
