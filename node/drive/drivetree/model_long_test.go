//go:build long

package drivetree

import "testing"

// This is TestTreeMatchesModel with ten times as many random seeds.
//
//test:norace
func TestDriveModelManySeeds(t *testing.T) {
	t.Parallel()
	runDriveModel(t, 200)
}
