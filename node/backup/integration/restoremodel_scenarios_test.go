package integration

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// This file has the ways in which TestRestoreModel restores a history.

// settle returns the state of the history's node, once maintenance has nothing left to do.
func (m *model) settle() *modelState {
	m.Advance(2 * time.Second) // a verification at the very moment of its revocation does not count
	m.maintainAndNoteThinning()
	return m.observeWithJournal()
}

// observeWithJournal first makes an urgent change that concerns nobody, so that the journal also gets the deferred ones.
func (m *model) observeWithJournal() *modelState {
	nodetest.WriteLedger(m.T, m.Node, func(tx *replication.Tx) error {
		return authz.RecordReassignment(tx, authz.Address(authz.NewID()+"@example.org"), m.Node.Now())
	})
	return m.observe(m.Node)
}

func (m *model) takeBackup() {
	m.history = append(m.history, "=== BACKUP ===")
	m.atBackup = m.settle()
	m.Backup()
}

func (m *model) checkRestores() {
	later := m.settle()
	exported, fromFile := m.Journals()
	m.checkRepeatedComparison(exported, later)
	m.checkInterruptedComparison(fromFile, later)
	m.checkDamagedJournal(fromFile, later)
	m.checkAfterAttack(later)
	m.checkRepeatedRestore()
}

// check judges the restore of the last backup.
func (m *model) check(scenario string, n *nodetest.Node, later *modelState) verdict {
	return m.judge(scenario, n, m.atBackup, later).checkInvariant().checkDeletionsAreRepeated()
}

func (m *model) checkRepeatedComparison(journal []byte, later *modelState) {
	restored := m.Restore(journal)
	defer restored.Close()
	m.check("exported journal", restored, later)
	must.OK(m.T, openWith(m.T.Context(), restored, journal))
	m.check("exported journal, compared twice", restored, later).checkReopening()
}

func openWith(ctx context.Context, n *nodetest.Node, journal []byte) error {
	_, err := n.Admin().OpenLinks(ctx, api.OpenRequest{}, bytes.NewReader(journal))
	return err
}

// checkInterruptedComparison supplies the journal only after the node has started and done its maintenance, and interrupts the
// comparison at a random point.
func (m *model) checkInterruptedComparison(journal []byte, later *modelState) {
	restored := m.Restore(nil)
	defer restored.Close()
	m.maintain(restored)
	v := m.judge("no journal", restored, m.atBackup, later)
	v.checkIsFromBackup()
	v.checkKeepsEverything()
	v.checkEach(v.got, "a link works", func(x access) bool { return x.link != authz.GrantID{} })

	interrupted := &interruptedContext{Context: m.T.Context(), done: make(chan struct{})}
	interrupted.callsLeft.Store(int64(m.random.IntN(200)))
	if err := openWith(interrupted, restored, journal); err != nil {
		if interrupted.Err() == nil {
			m.T.Fatalf("the comparison failed without an interruption: %v", err)
		}
		m.history = append(m.history, fmt.Sprint("interrupted: ", err))
		must.OK(m.T, openWith(m.T.Context(), restored, journal))
	}
	m.check("journal file", restored, later).checkMaintenance()
}

// An interruptedContext is cancelled once it has been consulted a number of times.
type interruptedContext struct {
	context.Context
	callsLeft atomic.Int64
	done      chan struct{}
}

func (c *interruptedContext) Done() <-chan struct{} {
	// Only the first call beyond the allowed number closes the channel.
	if c.callsLeft.Add(-1) == -1 {
		close(c.done)
	}
	return c.done
}

func (c *interruptedContext) Err() error {
	select {
	case <-c.done:
		return context.Canceled
	default:
		return nil
	}
}

// checkDamagedJournal checks that a flipped bit is either refused or harmless. A journal that is cut short is an earlier one.
func (m *model) checkDamagedJournal(journal []byte, later *modelState) {
	offset, bit, isCut := int(m.random.Float64()*float64(len(journal))), m.random.IntN(8), m.oneIn(2)
	scenario := fmt.Sprintf("journal with damage at %d of %d, cut: %t", offset, len(journal), isCut)
	damaged := slices.Clone(journal)
	damaged[offset] ^= 1 << bit
	if isCut {
		damaged = damaged[:offset]
	}

	c := m.Config()
	_, err := node.Restore(m.T.Context(), c, restore.Options{
		FS: m.BackupFS, From: "/backup", At: backupformat.Selector{Number: m.Generation},
		Keys: m.exportKeys(), Journal: bytes.NewReader(damaged),
	})
	if err != nil {
		if !strings.Contains(err.Error(), "journal") {
			m.T.Errorf("%s: %v", scenario, err)
		}
		return
	}
	restored := nodetest.Start(m.T, c)
	defer restored.Close()
	if isCut {
		m.judge(scenario, restored, m.atBackup, later).checkIsFromBackup()
	} else {
		m.check(scenario, restored, later)
	}
}

func (m *model) exportKeys() []byte {
	return must.Value[api.KeysResponse](m.T)(apitest.BackupKeys(m.T.Context(), m.Node.Admin())).Keys
}

// checkAfterAttack lets an intruder overwrite and delete files. That must close nothing which was unchanged before.
func (m *model) checkAfterAttack(before *modelState) {
	m.history = append(m.history, "=== ATTACK ===")
	for range 6 {
		m.runAndObserve(choose(m, []modelOperation{
			{name: "store a version", run: (*model).storeVersion},
			{name: "delete a version", run: (*model).deleteVersion},
			{name: "delete as operator", run: (*model).deleteAsOperator},
			{name: "release a hold", run: (*model).releaseHold},
		}))
	}
	m.Advance(2 * time.Second)
	later := m.observe(m.Node)
	exported, _ := m.Journals()
	restored := m.RestoreWith(restore.Options{Journal: bytes.NewReader(exported), RevocationsOnly: true})
	defer restored.Close()
	v := m.judge("revocations only", restored, m.atBackup, later)
	v.checkWaiver()
	v.later = before
	v.checkUnchangedIsOpen()
}

// checkRepeatedRestore restores an older generation with nothing but the target and the keys. The restored cluster continues that
// target, and is restored in turn with all that is closed.
func (m *model) checkRepeatedRestore() {
	later := m.settle()
	m.AddGeneration()
	restored := m.RestoreWith(restore.Options{JournalFromBackup: true})
	first := m.check("older generation, journal in the backup", restored, later).got
	m.Generation = must.Value[api.BackupDone](m.T)(restored.Backup(m.T.Context(), backup.Options{FS: m.BackupFS, Dir: "/backup"})).State
	keys := must.Value[api.KeysResponse](m.T)(apitest.BackupKeys(m.T.Context(), restored.Admin())).Keys
	restored.Close()

	m.Advance(2 * time.Second)
	restored = m.RestoreWith(restore.Options{JournalFromBackup: true, Keys: keys})
	defer restored.Close()
	m.judge("restore of the restored cluster", restored, first, first).checkInvariant()
}
