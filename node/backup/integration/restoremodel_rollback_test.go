package integration

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
)

// TestRestoreModelWithRollbacks holds a rollback to the same rules as a restore, with the snapshot in the role of the
// backup. The history then continues, and the same target must restore it.
//
//test:norace
func TestRestoreModelWithRollbacks(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 39, 41)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, slices.Concat(modelOperations, directoryOperations, mergeOperations), seed)
			m.BackupFS = m.Node.Config.TestHooks.FS
			if seed%2 == 0 { // otherwise the journal file reveals the rollback
				m.Node.Config.Backup.Journal = ""
			}
			m.play(20+m.random.IntN(40), buildPhaseWeight)
			m.AddGeneration()
			for range 1 + seed%2 {
				m.play(m.random.IntN(20), changePhaseWeight)
				m.checkRollback(seed%3 == 0)
			}

			m.takeBackup()
			m.play(10+m.random.IntN(20), changePhaseWeight)
			end := m.settle()
			m.AddGeneration()
			restored := m.RestoreWith(restore.Options{JournalFromBackup: true})
			m.check("restore after a rollback", restored, end)
			restored.Close()
		})
	}
}

func (m *model) takeSnapshot() vfs.FS {
	m.history = append(m.history, "=== SNAPSHOT ===")
	m.atBackup = m.settle()
	snapshot := m.Snapshot()
	m.maintainAndNoteThinning()
	return snapshot
}

// checkRollback plays some operations and abandons them. keep is the operator's decision about deleted data.
func (m *model) checkRollback(keep bool) {
	snapshot := m.takeSnapshot()
	m.play(20+m.random.IntN(40), changePhaseWeight)
	end := m.settle()
	isManual := m.Node.Config.Backup.Journal == ""
	if isManual {
		m.AddGeneration()
	} else {
		m.Journals()
	}

	m.history = append(m.history, "=== ROLLBACK ===")
	m.RollBack(snapshot)
	awaitRollback(m.T, m.Node)
	nodetest.WantEqual(m.T, "the cluster waits for the operator", m.Node.Links.AreClosed(), isManual)
	v := verdict{model: m, scenario: "rollback", node: m.Node, old: m.atBackup, later: end}
	if !isManual {
		v.after("opened by itself").checkInvariant().checkKeepsEverything()
	}

	m.decideOnDeleted(keep)
	if keep {
		v = v.after("deleted data kept")
		v.checkReopened()
		v.checkKeepsEverything()
	} else {
		v.after("deletions confirmed").checkInvariant().checkDeletionsAreRepeated()
	}
	m.reopenAll()
	m.current = m.readTree(m.Node)
	m.atBackup = nil
}

// decideOnDeleted keeps or deletes the data that a rollback has brought back, if there is any, and opens the cluster.
func (m *model) decideOnDeleted(keep bool) {
	switch rollback := nodetest.ReadLedger(m.T, m.Node, links.LoadRestored).Rollback; {
	case rollback.Deletions == 0 && !m.Node.Links.AreClosed():
	case keep:
		must.Value[api.OpenResult](m.T)(m.Node.Admin().OpenLinks(m.T.Context(), api.OpenRequest{Lost: true}, nil))
	default:
		saved := must.Value[[]byte](m.T)(atomicfile.Read(m.Node.Config.TestHooks.FS, rollback.Journal))
		must.OK(m.T, openWith(m.T.Context(), m.Node, saved))
	}
}

// reopenAll lets the history continue with nothing closed, not even deleted data.
func (m *model) reopenAll() {
	r := api.ReopenRequest{All: true, Later: true}
	for _, c := range must.Value[[]api.Closed](m.T)(m.Node.Admin().ListClosed(m.T.Context())) {
		r.IDs = append(r.IDs, c.ID)
	}
	if remaining := must.Value[api.Reopened](m.T)(m.Node.Admin().Reopen(m.T.Context(), r)).Remaining; len(remaining) > 0 {
		m.T.Errorf("still closed: %+v", remaining)
	}
}
