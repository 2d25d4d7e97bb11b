//go:build long

package integration

import (
	"testing"
)

//test:norace
func TestTenThousandWrongCodes(t *testing.T) {
	t.Parallel()
	checkCodeRateLimit(t, 10_000)
}
