//go:build long

package directory_test

import (
	"testing"

	"github.com/valise-mail/valise/node/internal/drive/folders"
)

func TestGroupOfMaximumSize(t *testing.T) {
	checkLargeGroup(t, folders.MaxGroupSize)
}
