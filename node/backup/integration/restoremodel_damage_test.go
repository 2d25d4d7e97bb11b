package integration

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
)

// TestRestoreModelWithDamage mixes operations, backups, rollbacks and random damage to the target. Whenever verify and
// check both pass, every listed generation must restore completely.
//
//test:norace
func TestRestoreModelWithDamage(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 1, 2)
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m := &damageModel{
				model:       newModel(t, modelOperations, seed),
				policy:      backupformat.Retention{Last: 2, Hourly: int(seed % 2)}, // with Hourly, generations share metadata
				generations: map[uint64]*modelState{},
			}
			m.BackupFS = m.Node.Config.TestHooks.FS
			m.keys = m.exportKeys()
			m.play(30, buildPhaseWeight)
			m.backUp()
			const rounds = 3
			for round := range uint64(rounds) {
				if round == seed%rounds {
					m.abandonGeneration()
				}
				m.play(10, changePhaseWeight)
				m.backUp()
				m.damageTarget()
				if !m.restoreIfHealthy() {
					m.backUp() // repairs what the cluster still has
					m.giveUpUnreadable()
					m.restoreIfHealthy()
				}
			}

			// Generations that cannot be repaired are pruned in the end.
			m.Advance(31 * 24 * time.Hour)
			m.backUp()
			m.backUp()
			if !m.restoreIfHealthy() {
				t.Error("the backup does not become healthy again")
			}
		})
	}
}

type damageModel struct {
	*model
	policy      backupformat.Retention
	generations map[uint64]*modelState
	keys        []byte // exported at the start and after the rollback, but not after a rotation
	newest      uint64
	abandoned   uint64      // the last generation before the rollback
	rolledBack  *modelState // the state after it
}

func (m *damageModel) backUp() {
	state := m.settle()
	done, err := m.Node.Backup(m.T.Context(), backup.Options{FS: m.BackupFS, Dir: "/backup", Retention: m.policy})
	m.history = append(m.history, fmt.Sprintf("=== BACKUP %d: %v ===", done.State, err))
	if done.State == 0 {
		m.T.Fatalf("damage prevents a backup: %v", err)
	}
	m.newest = done.State
	m.generations[done.State] = state
}

func (m *damageModel) abandonGeneration() {
	snapshot := m.takeSnapshot()
	m.play(10, changePhaseWeight)
	m.backUp()
	m.abandoned = m.newest
	m.history = append(m.history, "=== ROLLBACK ===")
	m.RollBack(snapshot)
	awaitRollback(m.T, m.Node)
	m.decideOnDeleted(false)
	m.reopenAll()
	m.keys = m.exportKeys()
	m.current = m.observe(m.Node)
	m.rolledBack = m.current
}

// giveUpUnreadable accepts the loss of the generations whose ledger file is damaged. The next backup removes them.
func (m *damageModel) giveUpUnreadable() {
	target := backupformat.Folder(m.BackupFS, "/backup")
	defer target.Close()
	if lost := must.Value[backupformat.Inventory](m.T)(target.Inventory()).Unreadable; len(lost) > 0 {
		must.OK(m.T, target.GiveUp(m.T.Context(), lost))
		m.backUp()
	}
}

func (m *damageModel) targetFiles(dir string) (files []string) {
	names := must.Value[[]string](m.T)(m.BackupFS.List(dir))
	slices.Sort(names)
	for _, name := range names {
		name = path.Join(dir, name)
		if info := must.Value[os.FileInfo](m.T)(m.BackupFS.Stat(name)); info.IsDir() {
			files = append(files, m.targetFiles(name)...)
		} else if info.Size() > 0 {
			files = append(files, name)
		}
	}
	return files
}

// damageTarget flips a bit in, truncates, extends or deletes one of the target's files.
func (m *damageModel) damageTarget() {
	name := choose(m.model, m.targetFiles("/backup"))
	data := must.Value[[]byte](m.T)(atomicfile.Read(m.BackupFS, name))
	offset := int(m.random.Float64() * float64(len(data)))
	fault := choose(m.model, []string{"flip", "flip", "truncate", "extend", "delete"})
	m.history = append(m.history, fmt.Sprintf("=== DAMAGE: %s %s at %d of %d ===", fault, name, offset, len(data)))
	switch fault {
	case "flip":
		data[offset] ^= 1 << m.random.IntN(8)
	case "truncate":
		data = data[:offset]
	case "extend":
		data = append(data, data[offset:]...)
	case "delete":
		must.OK(m.T, m.BackupFS.Remove(name))
		return
	}
	must.OK(m.T, atomicfile.Write(m.BackupFS, name, data))
}

// restoreIfHealthy reports whether verify and check pass. If so, it restores each generation that the target or the
// cluster lists.
func (m *damageModel) restoreIfHealthy() bool {
	ctx := m.T.Context()
	target := backupformat.Folder(m.BackupFS, "/backup")
	defer target.Close()
	_, verifyErr := target.Verify(ctx, backupformat.Selector{})
	var checkErr error
	for _, f := range must.Value[api.Checked](m.T)(m.Node.Admin().Check(ctx)).Findings {
		if f.Level == api.Failure && strings.HasPrefix(f.Check, "backup") {
			checkErr = errors.Join(checkErr, errors.New(f.What))
		}
	}
	m.history = append(m.history, fmt.Sprintf("=== verify: %q; check: %v ===", fmt.Sprint(verifyErr), checkErr))
	if verifyErr != nil || checkErr != nil {
		return false
	}

	listed := map[uint64]bool{}
	for _, h := range must.Value[backupformat.Inventory](m.T)(target.Inventory()).Generations {
		listed[h.State] = true
	}
	for _, b := range must.Value[api.BackupsResponse](m.T)(m.Node.Admin().Backups(ctx)).Backups {
		listed[b.State] = true
	}
	for _, number := range slices.Sorted(maps.Keys(listed)) {
		m.checkGeneration(number)
	}
	return true
}

// checkGeneration restores a generation with the target's journal, which ends at the newest generation.
func (m *damageModel) checkGeneration(number uint64) {
	m.Generation = number
	restored := m.RestoreWith(restore.Options{JournalFromBackup: true, Keys: m.keys})
	defer restored.Close()
	v := m.judge(fmt.Sprint("generation ", number), restored, m.generations[number], m.generations[m.newest]).checkInvariant()
	if number != m.abandoned {
		v.checkDeletionsAreRepeated()
		return
	}
	v.checkKeeps(func(id authz.FileID, _ cid.Cid) bool { return !m.rolledBack.has(id) }) // only the abandoned history had it
}
