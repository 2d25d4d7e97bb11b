package integration

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/restore"
)

// newScheduledModel returns a model with a continuous backup. While *fault is set, no change set can be created.
func newScheduledModel(t *testing.T, seed uint64) (*model, rollbackFixture, *atomic.Pointer[func() error]) {
	m := newModel(t, allRestoreOperations, seed)
	fault := new(atomic.Pointer[func() error])
	m.BackupFS = m.Node.Config.TestHooks.FS
	m.Restart(func() {
		m.Node.Config.Backup.Every = node.Duration(100 * 365 * 24 * time.Hour) // the model skips weeks
		m.Node.Config.TestHooks.FS = errorfs.Wrap(m.BackupFS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if fail := fault.Load(); fail != nil && op.Kind == errorfs.OpCreate && strings.HasPrefix(op.Path, "/backup/changes/") {
				return (*fail)()
			}
			return nil
		}))
	})
	m.maintain(m.Node)
	m.play(20+m.random.IntN(30), buildPhaseWeight)
	f := rollbackFixture{RestoreFixture: m.RestoreFixture}
	m.maintainAndNoteThinning()
	f.schedule()
	m.maintainAndNoteThinning()
	return m, f, fault
}

// catchUp waits until the target has the present state, which then takes the role of the backup.
func (m *model) catchUp() {
	m.history = append(m.history, "=== THE TARGET IS UP TO DATE ===")
	m.atBackup = m.settle()
	awaitChanges(m.T, m.Node)
}

// TestRestoreModelWithChanges restores targets whose change sets end before the history does.
//
//test:norace
func TestRestoreModelWithChanges(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 1, 3)
	for seed := first; seed <= last; seed++ {
		scenario := []string{"slow", "full", "torn"}[seed%3]
		t.Run(fmt.Sprint("seed", seed, "-", scenario), func(t *testing.T) {
			t.Parallel()
			m, f, fault := newScheduledModel(t, seed)
			m.play(10+m.random.IntN(20), changePhaseWeight)
			m.catchUp()
			saved := len(f.changeSets())
			resume := make(chan struct{})
			fault.Store(new(func() error {
				if scenario == "full" {
					return syscall.ENOSPC
				}
				select {
				case <-resume:
				case <-t.Context().Done():
				}
				return nil
			}))

			m.play(20+m.random.IntN(20), changePhaseWeight)
			end := m.settle()
			f.awaitJournal()
			repair := func() {
				fault.Store(nil)
				close(resume)
			}
			if scenario == "torn" {
				repair()
				awaitChanges(t, m.Node)
				truncate(t, m.BackupFS, "/backup/changes/"+f.changeSets()[saved])
				repair = func() { must.Value[api.Checked](t)(m.Node.Admin().Check(t.Context())) }
			}
			m.checkLatest(scenario+" target", end)

			repair()
			m.catchUp()
			f.awaitJournal()
			m.checkLatest("target that has caught up", m.atBackup)
		})
	}
}

func (m *model) checkLatest(scenario string, end *modelState) {
	restored := m.RestoreWith(restore.Options{JournalFromBackup: true})
	m.check(scenario, restored, end)
	restored.Close()
}

func truncate(t *testing.T, fs vfs.FS, name string) {
	data := must.Value[[]byte](t)(atomicfile.Read(fs, name))
	must.OK(t, atomicfile.Write(fs, name, data[:len(data)/2]))
}

// TestRestoreModelUndoesRollbacks follows the remedy of "valise check". The result must be the state before the rollback,
// also when the restored node has continued the target and is restored in turn.
//
//test:norace
func TestRestoreModelUndoesRollbacks(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 36, 38)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m, f, _ := newScheduledModel(t, seed)
			if seed%2 == 0 {
				m.Node.Config.Backup.Journal = ""
			}
			snapshot := m.takeSnapshot()
			m.play(20, buildPhaseWeight)
			m.play(20+m.random.IntN(30), changePhaseWeight)
			m.catchUp()
			f.awaitJournal()

			keys := f.keys()
			m.history = append(m.history, "=== ROLLBACK ===")
			m.RollBack(snapshot)
			awaitRollback(t, m.Node)
			f.awaitJournal()
			if seed%3 != 0 {
				m.decideOnDeleted(seed%3 == 2)
				f.awaitJournal()
			}
			f.followRemedy(keys)
			if seed%3 == 1 { // a file of which the snapshot had only deleted versions is missing from the later state
				m.reopenAll()
			}
			m.check("remedy", m.Node, m.atBackup)

			m.AddGeneration()
			restored := m.RestoreWith(restore.Options{JournalFromBackup: true})
			m.check("restore after the remedy", restored, m.atBackup)
			restored.Close()
		})
	}
}
