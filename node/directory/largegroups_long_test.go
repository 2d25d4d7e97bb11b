//go:build long

package directory_test

import (
	"testing"

	"github.com/valise-mail/valise/node/drive/membership"
)

//test:norace
func TestGroupOfMaximumSize(t *testing.T) {
	checkLargeGroup(t, membership.MaxGroupSize)
}
