//go:build long

package accounts_test

import (
	"testing"
)

func TestTenThousandFailedLogins(t *testing.T) {
	t.Parallel()
	checkLoginRateLimit(t, 10_000)
}
