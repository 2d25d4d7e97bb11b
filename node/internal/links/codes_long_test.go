//go:build long

package links_test

import (
	"testing"
)

func TestTenThousandWrongCodes(t *testing.T) {
	t.Parallel()
	checkCodeRateLimit(t, 10_000)
}
