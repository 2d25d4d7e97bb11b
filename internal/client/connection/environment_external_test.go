//go:build external

package connection

import (
	"strings"
	"testing"
)

// clearProxyVariables makes the system's settings apply during a test.
func clearProxyVariables(t *testing.T) {
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"} {
		t.Setenv(name, "")
		t.Setenv(strings.ToLower(name), "")
	}
}
