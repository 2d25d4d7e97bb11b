package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// Open fails unless the directory holds a complete ledger, and Create never overwrites one.
func TestOpenRequiresCreatedLedger(t *testing.T) {
	t.Parallel()
	network := newTestNetwork(t, nil)
	c := testConfig(t, network, t.TempDir()+"/ledger", "berlin")
	if _, err := Open(t.Context(), c); !errors.Is(err, ErrNoLedger) {
		t.Errorf("Open before Create: got %v, want ErrNoLedger", err)
	}

	const bootstrap = true
	if err := Create(c, bootstrap); err != nil {
		t.Fatal(err)
	}
	if err := Create(c, bootstrap); !errors.Is(err, ErrExists) {
		t.Errorf("second Create: got %v, want ErrExists", err)
	}

	if err := os.RemoveAll(c.Dir + "/log"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), c); !errors.Is(err, ErrNoLedger) {
		t.Errorf("Open without the log: got %v, want ErrNoLedger", err)
	}

	if err := os.RemoveAll(c.Dir); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), c); !errors.Is(err, ErrNoLedger) {
		t.Errorf("Open without the directory: got %v, want ErrNoLedger", err)
	}
}

// A voter that loses its disk but keeps its key does not start. If it is given a new empty ledger anyway, its vote is
// rejected, because it could elect a node that lacks acknowledged writes.
func TestWipedVoterCannotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin")
		tc.makeLeader(0)

		// Commit a write that one node misses, then stop both nodes that have it and wipe one.
		const wiped, behind = 1, 2
		tc.isolate(behind)
		tc.put(0, "acknowledged", "x")
		tc.stop(0)
		tc.stop(wiped)
		m := tc.members[wiped]
		tc.noError(os.RemoveAll(m.conf.Dir))
		if _, err := Open(t.Context(), m.conf); !errors.Is(err, ErrNoLedger) {
			t.Errorf("Open without a ledger: got %v, want ErrNoLedger", err)
		}

		// The wiped node and the lagging node would form a majority without the write.
		const bootstrap = false // the new ledger waits to be added by a leader
		tc.noError(Create(m.conf, bootstrap))
		tc.start(wiped)
		tc.reconnect(behind)
		db := tc.members[behind].db
		tc.waitFor("its vote to be refused", func() bool {
			db.handshaker.Mu.Lock()
			defer db.handshaker.Mu.Unlock()
			return db.handshaker.Rejected[m.id().String()] == errWiped.Error()
		})

		tc.start(0)
		// Retry, because on a busy machine this election may take longer than WriteTimeout.
		tc.waitFor("the lagging node to catch up", func() bool { return db.ReadIndex(tc.ctx()) == nil })
		if _, ok := get(db, "acknowledged"); !ok {
			t.Error("an acknowledged write was lost")
		}
		if _, ok := get(m.db, "acknowledged"); ok {
			t.Error("the wiped node received entries while still a voter")
		}
	})
}

// Once a wiped voter has been replaced, it can catch up as a non-voter.
func TestWipedVoterReturnsAsNonVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) {
			c.ReplaceAfter = time.Second
			c.SiteLive = time.Second
		},
			"berlin", "berlin", "berlin", "berlin")
		tc.put(0, "a", "1")
		l := tc.leader()
		wiped := slices.IndexFunc(tc.members, func(m *member) bool {
			return m != tc.members[l] && tc.members[l].db.hasVote(m.id())
		})

		tc.stop(wiped)
		tc.noError(os.RemoveAll(tc.members[wiped].conf.Dir))
		tc.noError(Create(tc.members[wiped].conf, false))
		tc.start(wiped)
		tc.waitFor("the wiped node to catch up", func() bool { _, ok := get(tc.members[wiped].db, "a"); return ok })
	})
}

// A disk that fills up at any point in a commit only stops the node. Once space is available, it reopens with all
// acknowledged writes.
func TestDiskFullDuringCommit(t *testing.T) {
	t.Parallel()
	for _, free := range []int64{1, 100, 1000, 3333, 4096, 5000, 10001} {
		t.Run(fmt.Sprint(free), func(t *testing.T) {
			t.Parallel()
			mem := crashableDisk(t)
			disk := &fullFS{FS: mem}
			disk.bytesLeft.Store(1 << 40)
			tc := newTestCluster(t, func(_ int, c *Config) {
				c.FS = disk
				c.Dir = "/data/ledger"
				c.WriteTimeout = 10 * time.Second
			}, "berlin")

			disk.bytesLeft.Store(free)
			db := tc.members[0].db
			want := writeUntilFailure(tc, db)

			if err := <-db.Fatal(); err == nil || !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
				t.Errorf("Fatal: got %v, want ENOSPC", err)
			}
			db.Close()

			// Reopen after a process kill, which keeps unsynced data, and after a power failure, which drops it.
			conf := tc.members[0].conf
			tc.members[0].db = nil
			tests := map[string]*vfs.MemFS{
				"killed": mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}),
				"power":  mem.CrashClone(vfs.CrashCloneCfg{}),
			}
			for name, after := range tests {
				conf.FS = after
				reopened, err := Open(t.Context(), conf)
				if err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				tc.noError(reopened.ReadIndex(tc.ctx()))
				got := dump(reopened)
				for key, value := range want {
					if got[key] != value {
						t.Errorf("%s: %s was acknowledged, and is lost", name, key)
					}
				}
				// The one Update that failed may have been applied as well.
				if len(got) > len(want)+1 {
					t.Errorf("%s: %d keys, %d were acknowledged", name, len(got), len(want))
				}
				tc.noError(reopened.Close())
			}
		})
	}
}

// writeUntilFailure writes keys until an Update fails, and returns those that were acknowledged.
func writeUntilFailure(tc *testCluster, db *DB) map[string]string {
	acknowledged := make(map[string]string)
	for i := 0; ; i++ {
		key := fmt.Sprintf("k%04d", i)
		value := strings.Repeat("v", 300)
		err := db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte(key), []byte(value)); return nil })
		if err != nil {
			if !errors.Is(err, ErrUnknown) && !errors.Is(err, ErrNoQuorum) && !errors.Is(err, raftnet.ErrClosed) {
				tc.Errorf("Update: got %v, want ErrUnknown, ErrNoQuorum or ErrClosed", err)
			}
			return acknowledged
		}
		acknowledged[key] = value
	}
}

// fullFS accepts a limited number of bytes, and then does a short write and returns ENOSPC.
type fullFS struct {
	vfs.FS
	bytesLeft atomic.Int64
}

func (f *fullFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &fullFile{file, f}, nil
}

func (f *fullFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.Create(name, c))
}

func (f *fullFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.ReuseForWrite(old, name, c))
}

type fullFile struct {
	vfs.File
	fs *fullFS
}

func (f *fullFile) Write(p []byte) (int, error) {
	if left := f.fs.bytesLeft.Add(-int64(len(p))); left < 0 {
		fits := max(0, int64(len(p))+left)
		f.fs.bytesLeft.Store(0)
		n, err := f.File.Write(p[:fits])
		return n, errors.Join(syscall.ENOSPC, err)
	}
	return f.File.Write(p)
}

// An interrupted Create leaves nothing that counts as a ledger, and can be repeated.
func TestCreateIsAtomic(t *testing.T) {
	t.Parallel()
	network := newTestNetwork(t, nil)
	for failAt := int64(1); ; failAt++ {
		mem := crashableDisk(t)
		fs := &failingFS{FS: mem}
		fs.opsLeft.Store(failAt)
		c := testConfig(t, network, "/data/ledger", "berlin")
		c.FS = fs
		err := Create(c, true)
		if err == nil {
			t.Logf("%d writes and syncs", failAt)
			return
		}

		c.FS = mem.CrashClone(vfs.CrashCloneCfg{})
		if _, err := Open(t.Context(), c); !errors.Is(err, ErrNoLedger) {
			t.Fatalf("disk failed at operation %d: Open: got %v, want ErrNoLedger", failAt, err)
		}
		if err := Create(c, true); err != nil {
			t.Fatalf("disk failed at operation %d: second Create: %v", failAt, err)
		}
	}
}

var errDisk = errors.New("disk is broken")

// failingFS fails every create, write, sync and rename once opsLeft has counted down to zero, or once failing is set.
// If opsLeft starts at zero, there is no countdown.
type failingFS struct {
	vfs.FS
	opsLeft atomic.Int64
	failing atomic.Bool
	hook    func() // if not nil, called before each operation
}

func (f *failingFS) injectError() error {
	if f.hook != nil {
		f.hook()
	}
	if f.opsLeft.Load() > 0 && f.opsLeft.Add(-1) == 0 {
		f.failing.Store(true)
	}
	if f.failing.Load() {
		return errDisk
	}
	return nil
}

func (f *failingFS) wrap(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &failingFile{file, f}, nil
}

func (f *failingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.injectError(); err != nil {
		return nil, err
	}
	return f.wrap(f.FS.Create(name, c))
}
func (f *failingFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(f.FS.ReuseForWrite(old, name, c))
}
func (f *failingFS) OpenDir(name string) (vfs.File, error) { return f.wrap(f.FS.OpenDir(name)) }
func (f *failingFS) Rename(old, name string) error {
	if err := f.injectError(); err != nil {
		return err
	}
	return f.FS.Rename(old, name)
}

type failingFile struct {
	vfs.File
	fs *failingFS
}

func (f *failingFile) Write(p []byte) (int, error) {
	if err := f.fs.injectError(); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

func (f *failingFile) Sync() error {
	if err := f.fs.injectError(); err != nil {
		return err
	}
	return f.File.Sync()
}
func (f *failingFile) SyncData() error { return f.Sync() }
func (f *failingFile) SyncTo(n int64) (bool, error) {
	if err := f.fs.injectError(); err != nil {
		return false, err
	}
	return f.File.SyncTo(n)
}

// A used log may be empty after a snapshot. Create must not overwrite it, even if CURRENT is missing.
func TestCreateRejectsUsedEmptyLog(t *testing.T) {
	t.Parallel()
	c := testConfig(t, newTestNetwork(t, nil), t.TempDir()+"/ledger", "berlin")
	if err := Create(c, false); err != nil { // waits to be added: its log stays empty
		t.Fatal(err)
	}
	db, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}

	if err := os.Remove(c.Dir + "/" + nameCurrent); err != nil {
		t.Fatal(err)
	}
	if err := Create(c, true); !errors.Is(err, ErrExists) {
		t.Errorf("Create over a used log: got %v, want ErrExists", err)
	}
}
