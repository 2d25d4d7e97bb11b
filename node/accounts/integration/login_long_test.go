//go:build long

package integration

import (
	"testing"
)

//test:norace
func TestTenThousandFailedLogins(t *testing.T) {
	t.Parallel()
	checkLoginRateLimit(t, 10_000)
}
