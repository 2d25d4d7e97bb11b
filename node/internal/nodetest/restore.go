package nodetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/replication"
)

// A RestoreFixture is a cluster with a backup and a journal file, from which tests restore.
type RestoreFixture struct {
	DirectoryAddr string // an LDAP server that the nodes may reach
	ScannerAddr   string // the same for an ICAP server
	SlowRestores  bool   // during a restore, each reading of the clock advances it by a second

	T           *testing.T
	Node        *Node
	baseClock   func() time.Time
	clockOffset atomic.Int64
	clockError  atomic.Int64
	mailServer  atomic.Pointer[FakeMailServer]
	JournalFile string
	BackupFS    vfs.FS
	Generation  uint64 // the one that is restored
}

// NewRestoreFixture starts the node that is to be backed up.
func NewRestoreFixture(t *testing.T) *RestoreFixture {
	t.Helper()
	return NewRestoreFixtureWithClock(t, time.Now)
}

func NewRestoreFixtureWithClock(t *testing.T, clock func() time.Time) *RestoreFixture {
	t.Helper()
	f := &RestoreFixture{T: t, baseClock: clock, JournalFile: filepath.Join(t.TempDir(), "journal"), BackupFS: vfs.NewMem()}
	c := f.Config()
	c.Backup.Journal = f.JournalFile
	f.Node = InitAndStart(t, c)
	return f
}

// Config returns the configuration of a node that has the fixture's clock and reaches no mail server but the fixture's.
func (f *RestoreFixture) Config() node.Config {
	c := Config(f.T)
	c.TestHooks.Clock = func() time.Time { return f.baseClock().Add(time.Duration(f.clockOffset.Load())) }
	c.TestHooks.ClockError = func() time.Duration { return time.Duration(f.clockError.Load()) }
	c.TestHooks.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if server := f.mailServer.Load(); (server == nil || server.Addr != address) && address != f.DirectoryAddr && address != f.ScannerAddr {
			return nil, errors.New("no mail server")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return c
}

// StartMailServer starts a mail server that the fixture's nodes can reach.
func (f *RestoreFixture) StartMailServer() *FakeMailServer {
	server := NewFakeMailServer(f.T)
	f.mailServer.Store(server)
	return server
}

func (f *RestoreFixture) Advance(d time.Duration) { f.clockOffset.Add(int64(d)) }

// SetClockError makes the clock wrong by d, and waits until the node has recorded the jump.
func (f *RestoreFixture) SetClockError(d time.Duration) {
	f.clockError.Store(int64(d))
	Eventually(f.T, "the jump to be recorded", func() bool {
		_, _ = f.Node.Cluster.VerifiedNow(f.T.Context())
		return len(f.Node.Cluster.ClockWatch.Status().Unpublished) == 0
	})
}

// WithClockError calls fn while the clock is wrong by d.
func (f *RestoreFixture) WithClockError(d time.Duration, fn func()) {
	f.Advance(2 * time.Second)
	f.SetClockError(d)
	fn()
	f.Advance(2 * time.Second)
	f.SetClockError(0)
	f.Advance(2 * time.Second)
}

func (f *RestoreFixture) Backup() {
	f.T.Helper()
	f.Generation = f.AddGeneration()
}

func (f *RestoreFixture) AddGeneration() uint64 {
	f.T.Helper()
	o := backup.Options{FS: f.BackupFS, Dir: "/backup", Retention: backupformat.Retention{Last: 2}}
	return must.Value[api.BackupDone](f.T)(f.Node.Backup(f.T.Context(), o)).State
}

// Journals returns the journal that an operator exports, and the node's journal file once it has caught up.
func (f *RestoreFixture) Journals() (exported, fromFile []byte) {
	f.T.Helper()
	var lagErr error
	defer func() {
		if lagErr != nil {
			f.T.Log(lagErr)
		}
	}()
	Eventually(f.T, "the journal file to catch up", func() bool {
		fromFile, lagErr = os.ReadFile(f.JournalFile)
		if lagErr == nil {
			lagErr = JournalLag(f.Node, fromFile)
		}
		return lagErr == nil
	})
	var buffer bytes.Buffer
	must.OK(f.T, f.Node.Admin().Revocations(f.T.Context(), &buffer))
	return buffer.Bytes(), fromFile
}

// JournalLag returns an error that names a change which a journal lacks and must get at once.
func JournalLag(n *Node, journal []byte) error {
	return n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		keys, _, err := n.Backups.Journal.Differences(tx, bytes.NewReader(journal))
		for _, key := range keys {
			if _, exists := tx.Get([]byte(key)); schema.IsUrgent([]byte(key), !exists) {
				return fmt.Errorf("the journal lacks the change of %q", key)
			}
		}
		return err
	})
}

// Restore starts a cluster from the backup and compares it with the journal in revocations. If that is nil, the cluster serves
// no links until openLinks is called.
func (f *RestoreFixture) Restore(revocations []byte) *Node {
	f.T.Helper()
	var o restore.Options
	if revocations != nil {
		o.Journal = bytes.NewReader(revocations)
	}
	return f.RestoreWith(o)
}

func (f *RestoreFixture) RestoreWith(o restore.Options) *Node {
	f.T.Helper()
	o.FS = f.BackupFS
	o.From = "/backup"
	o.At = backupformat.Selector{Number: f.Generation}
	if o.Keys == nil {
		o.Keys = must.Value[api.KeysResponse](f.T)(apitest.BackupKeys(f.T.Context(), f.Node.Admin())).Keys
	}
	c := f.Config()
	restoring := c
	if f.SlowRestores {
		restoring.TestHooks.Clock = func() time.Time {
			f.Advance(time.Second)
			return c.TestHooks.Clock()
		}
	}
	if _, err := node.Restore(f.T.Context(), restoring, o); err != nil {
		f.T.Fatalf("restore: %v", err)
	}
	return Start(f.T, c)
}

// BackUpAndPlaceHold returns a journal with a legal hold that the backup lacks.
func (f *RestoreFixture) BackUpAndPlaceHold() []byte {
	AddSender(f.T, f.Node)
	f.Backup()
	must.OK(f.T, f.Node.Admin().Hold(f.T.Context(), api.HoldRequest{Of: "sender@example.org", Why: "a lawsuit"}))
	exported, _ := f.Journals()
	f.Advance(time.Minute)
	return exported
}

// EachRestore restores the backup twice, with the exported journal and with the node's journal file, and checks both
// results.
func (f *RestoreFixture) EachRestore(check func(restored *Node)) {
	f.T.Helper()
	exported, fromFile := f.Journals()
	for _, revocations := range [][]byte{exported, fromFile} {
		restored := f.Restore(revocations)
		check(restored)
		restored.Close()
	}
}

// ExportKeysWithoutIdentity returns the keys, and records their export, as earlier releases did.
func ExportKeysWithoutIdentity(t *testing.T, n *Node) []byte {
	t.Helper()
	exported := must.Value[api.KeysResponse](t)(n.Admin().NewKeysFile(t.Context()))
	keys := must.Value[backupformat.Keys](t)(backupformat.DecodeKeys(exported.Keys))
	keys.Identity = ""
	WriteLedger(t, n, func(tx *replication.Tx) error { return backup.RecordKeysFile(tx, backup.DescribeKeysFile(keys)) })
	return must.Value[[]byte](t)(keys.Encode())
}

// ChooseLaterSettings checks that a restore has closed something, and reopens it with the values of the later state.
func ChooseLaterSettings(t *testing.T, n *Node) {
	t.Helper()
	reopened := must.Value[api.Reopened](t)(n.Admin().Reopen(t.Context(), api.ReopenRequest{All: true, Later: true}))
	if reopened.Count == 0 {
		t.Error("the restore has closed nothing")
	}
}

// DeclareRollbackAndOpen declares the rollback of a cluster that has no revocation journal.
func DeclareRollbackAndOpen(t *testing.T, n *Node) {
	t.Helper()
	must.OK(t, n.Admin().DeclareRollback(t.Context()))
	must.Value[api.OpenResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{Lost: true}, nil))
}
