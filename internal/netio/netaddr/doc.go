// Package netaddr validates and classifies network addresses.
package netaddr
