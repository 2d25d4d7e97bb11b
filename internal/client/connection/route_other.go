//go:build !windows && !linux

package connection

// findSystemRoute reports no route. The settings of macOS are not read.
func findSystemRoute(string, func(route)) {}
