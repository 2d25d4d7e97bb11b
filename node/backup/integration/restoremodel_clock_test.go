package integration

import (
	"fmt"
	"slices"
	"testing"

	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// TestRestoreModelWithWrongClocks plays parts of each history while the clock is ahead or behind: before and after a
// snapshot, and before and after a backup.
//
//test:norace
func TestRestoreModelWithWrongClocks(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 14, 19)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			wrongClock := modelOperation{name: wrongClockOperation, buildWeight: 4, changeWeight: 12, run: (*model).playWithWrongClock}
			m := newModel(t, slices.Concat(modelOperations, directoryOperations, mergeOperations, []modelOperation{wrongClock}), seed)
			m.BackupFS = m.Node.Config.TestHooks.FS
			m.play(20+m.random.IntN(20), buildPhaseWeight)
			m.try(wrongClock)
			m.AddGeneration()
			if seed%3 == 0 {
				m.checkRollback(false)
			}

			m.play(m.random.IntN(10), changePhaseWeight)
			m.takeBackup()
			m.try(wrongClock)
			m.play(10+m.random.IntN(20), changePhaseWeight)
			end := m.settle()
			m.EachRestore(func(restored *nodetest.Node) { m.check("restore", restored, end) })
			m.AddGeneration()
			m.check("journal in the backup", m.RestoreWith(restore.Options{JournalFromBackup: true}), end)
		})
	}
}

const wrongClockOperation = "set the clock wrong"

func (m *model) playWithWrongClock() error {
	wrong := choose(m, clockErrors)
	m.note("by", int(wrong/clockYear), "years")
	m.maintainAndNoteThinning()
	m.WithClockError(wrong, func() {
		m.checkNothingExpires()
		m.play(3+m.random.IntN(8), func(op modelOperation) int {
			if op.name == wrongClockOperation || op.name == "wait for maintenance" { // a clock is believed after a day
				return 0
			}
			return op.changeWeight
		})
	})
	m.history = append(m.history, "correct the clock")
	m.checkNothingExpires()
	return nil
}

func (m *model) checkNothingExpires() {
	before := m.readTree(m.Node)
	m.maintain(m.Node)
	m.current = m.readTree(m.Node)
	for id, f := range before.files {
		if !slices.Equal(f.roots, m.current.files[id].roots) {
			m.T.Errorf("a jump of the clock has deleted %s, or some of its versions", f.path)
		}
	}
}
