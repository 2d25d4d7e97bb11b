//go:build !linux

package instance

import "net"

// isOwnConnection relies on the secret. On Windows, only an administrator can read another user's command lines.
func isOwnConnection(net.Conn) bool { return true }
