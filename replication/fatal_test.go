package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A node whose disk fails reports it through Fatal, stops sending heartbeats, acknowledges nothing falsely, and can be
// closed. The other nodes continue.
func TestDiskFailureStopsOnlyThatNode(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			var disks [3]*failingFS
			tc := newTestCluster(t, func(i int, c *Config) {
				disks[i] = &failingFS{FS: vfs.Default}
				c.FS = disks[i]
				c.WriteTimeout = 10 * time.Second
			}, "berlin", "paris", "rome")
			tc.put(0, "before", "x")
			i := tc.leader()
			if role == "follower" {
				i = tc.follower()
			}
			failed, other := tc.members[i], (i+1)%3

			disks[i].failing.Store(true)
			result := make(chan error, 1)
			go func() {
				result <- failed.db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("lost?"), nil); return nil })
			}()
			select {
			case err := <-failed.db.Fatal():
				if err == nil || !strings.Contains(err.Error(), errDisk.Error()) {
					t.Errorf("Fatal: got %v, want the disk's error", err)
				}
			case <-time.After(testTimeout):
				t.Fatal("the failing disk went unnoticed")
			}

			if err := <-result; err == nil {
				// The write was acknowledged, so the other nodes must have it.
				tc.noError(tc.members[other].db.ReadIndex(tc.ctx()))
				if _, ok := get(tc.members[other].db, "lost?"); !ok {
					t.Error("an acknowledged write was lost")
				}
			} else if !errors.Is(err, ErrUnknown) && !errors.Is(err, ErrNoQuorum) && !errors.Is(err, raftnet.ErrClosed) {
				t.Errorf("Update: %v", err)
			}

			tc.waitFor("the other nodes to accept writes", func() bool {
				return tc.members[other].db.Update(tc.ctx(), func(tx *Tx) error {
					tx.Put([]byte("after"), nil)
					return nil
				}) == nil
			})
			if err := failed.db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("no"), nil); return nil }); err == nil {
				t.Error("Update succeeded on the failed replica")
			}
			tc.noError(failed.db.Close())
			failed.db = nil
		})
	}
}

// An entry that this release cannot decode must not be skipped.
func TestUnknownOperationStopsReplica(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil, "berlin")
	db := tc.members[0].db
	tc.put(0, "before", "x")

	// Build a log entry with one transaction from node "n", which uses the undefined operation 9.
	p := codec.EncodeProposal(&codec.Proposal{Seq: 1, Writes: []codec.Write{{Op: 9, Key: []byte("k")}}})
	entry := append(codec.EntryHeader(1), codec.AppendGroup(nil, "n", 1, 1, [][]byte{p})...)
	go db.leader.await(tc.ctx(), db.raft.Apply(entry, time.Second))
	select {
	case err := <-db.Fatal():
		if !errors.Is(err, codec.ErrNewerVersion) {
			t.Errorf("got %v, want ErrNewerVersion", err)
		}
	case <-time.After(testTimeout):
		t.Fatal("the replica did not stop")
	}

	// If another node proposes such an entry, it is rejected before it reaches the log. A request omits the entry's
	// two-byte header.
	status, _ := db.leader.handleRequest(tc.ctx(), "n", append([]byte{raftnet.RequestPropose}, entry[2:]...))
	if status != raftnet.StatusRefused {
		t.Errorf("got status %d, want StatusRefused", status)
	}
}

// Close leaks no goroutines, even while a View and a Watch are running.
func TestCloseLeavesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Goroutines inherit this profiler label, which distinguishes them from those of other tests.
		label := fmt.Sprint("ledger-", time.Now().UnixNano())
		var tc *testCluster
		var viewErr, watchErr error
		inView, finishView := make(chan struct{}), make(chan struct{})
		pprof.Do(t.Context(), pprof.Labels("test", label), func(ctx context.Context) {
			tc = newBubbleCluster(t, nil, "berlin", "paris", "rome")
			tc.put(0, "a", "1")
			db := tc.members[0].db

			// Start a View that blocks, and a Watch.
			done := make(chan struct{}, 2)
			go func() {
				viewErr = db.View(func(tx *Tx) error {
					close(inView)
					<-finishView
					if value, ok := tx.Get([]byte("a")); !ok || string(value) != "1" {
						return fmt.Errorf("the View's snapshot is gone: %q", value)
					}
					return nil
				})
				done <- struct{}{}
			}()

			synced := make(chan struct{})
			go func() {
				for c, err := range db.Watch(ctx, nil) {
					if c.Kind == Synced {
						close(synced)
					}
					watchErr = err
				}
				done <- struct{}{}
			}()
			<-inView
			<-synced

			// Close rejects new calls at once, but waits for the View.
			closed := make(chan error, 1)
			go func() { closed <- db.Close() }()
			tc.waitFor("new calls to be refused", func() bool {
				return errors.Is(db.View(func(*Tx) error { return nil }), raftnet.ErrClosed)
			})
			select {
			case <-closed:
				t.Error("Close did not wait for the View")
			default:
			}

			close(finishView)
			tc.noError(<-closed)
			<-done
			<-done
			tc.members[0].db = nil
			tc.close()
		})

		if viewErr != nil || !errors.Is(watchErr, raftnet.ErrClosed) {
			t.Errorf("got View error %v and Watch error %v, want nil and ErrClosed", viewErr, watchErr)
		}
		tc.waitFor("no goroutine of the ledger to be left", func() bool {
			var b strings.Builder
			pprof.Lookup("goroutine").WriteTo(&b, 1)
			for _, stack := range strings.Split(b.String(), "\n\n") {
				inLedger := strings.Contains(stack, "valise/replication") && !strings.Contains(stack, "TestCloseLeaves")
				inLibrary := strings.Contains(stack, "hashicorp/raft") || strings.Contains(stack, "pebble")
				if strings.Contains(stack, label) && (inLedger || inLibrary) {
					return false
				}
			}
			return true
		})
	})
}

// A node resets the streams of a peer that is in neither Raft's configuration nor the list given to SetServers.
func TestNonServersAreRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		m, outsider := tc.members[0], newTestNetwork(t, tc.memory)
		outsider.host.Peerstore().AddAddrs(m.id(), m.network.host.Addrs(), time.Hour)
		requestReadIndex := func() error {
			c := raftnet.NewCaller(outsider, freshHandshaker(t))
			defer c.Close()
			request := append(raftnet.Frame(raftnet.RequestReadIndex, 1), raftnet.ReadIndexNow)
			_, _, err := c.Call(tc.ctx(), m.id(), raftnet.SealFrame(request), nil)
			return err
		}

		if err := requestReadIndex(); err == nil {
			t.Error("a non-server got a read index")
		}
		s, err := outsider.Dial(tc.ctx(), m.id(), raftnet.ProtoRaft)
		tc.noError(err)
		if _, err := s.Read(make([]byte, 1)); err == nil {
			t.Error("a non-server's Raft stream was served")
		}

		m.db.SetServers(append(tc.servers(), Server{ID: outsider.host.ID(), Site: "rome"}))
		tc.noError(requestReadIndex())
		m.db.SetServers(tc.servers())
		tc.waitFor("it to be dropped again", func() bool { return requestReadIndex() != nil })

		// A node may propose only under its own ID.
		g := codec.AppendGroup(nil, "another node", 1, 1, [][]byte{codec.EncodeProposal(&codec.Proposal{Seq: 1})})
		status, _ := m.db.leader.handleRequest(tc.ctx(), m.id(), append([]byte{raftnet.RequestPropose}, g...))
		if status != raftnet.StatusRefused {
			t.Errorf("proposal under another node's ID: got status %d", status)
		}
	})
}

// A handshake may have to write to disk. If the disk fails at that moment, the handshake blocks for ever, and Close
// must not wait for it.
func TestCloseDuringBlockedHandshake(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil, "berlin")
	db := tc.members[0].db
	inHandshake := make(chan struct{})
	outsider := newTestNetwork(t, nil).host.ID()
	db.handshaker.Check = func(peer.ID, raftnet.Hello) error {
		db.fatal.Report(errDisk)
		close(inHandshake)
		select {}
	}
	go func() { _ = db.handshaker.CheckPeer(outsider, raftnet.Hello{}) }()
	<-inHandshake

	closed := make(chan error, 1)
	go func() { closed <- db.Close() }()
	select {
	case <-closed:
	case <-time.After(testTimeout):
		t.Fatal("Close did not return")
	}
	if err := db.handshaker.CheckPeer(outsider, raftnet.Hello{}); !errors.Is(err, raftnet.ErrClosed) {
		t.Errorf("handshake after Close: got %v, want ErrClosed", err)
	}
}

// Whichever write fails, Open returns an error instead of hanging.
func TestOpenOnFailingDisk(t *testing.T) {
	t.Parallel()
	const workers = 8 // in parallel, because many of the failing Opens wait for a timeout
	var wg sync.WaitGroup
	for first := range int64(workers) {
		wg.Go(func() { t.Run(fmt.Sprint(first), func(t *testing.T) { openFailing(t, first+1, workers) }) })
	}
	wg.Wait()
}

// openFailing makes the disk fail at operation first, first+step and so on, until Open succeeds.
func openFailing(t *testing.T, first, step int64) {
	network := newTestNetwork(t, nil)
	mem := crashableDisk(t)
	c := testConfig(t, network, "/data/ledger", "berlin")
	c.FS = mem
	if err := Create(c, true); err != nil {
		t.Fatal(err)
	}

	for failAt, opened := first, false; !opened; failAt += step {
		disk := &failingFS{FS: mem.CrashClone(vfs.CrashCloneCfg{})}
		disk.opsLeft.Store(failAt)
		c.FS = disk
		result := make(chan error, 1)
		go func() {
			db, err := Open(t.Context(), c)
			if err == nil {
				opened = true
				err = db.Close()
			}
			result <- err
		}()
		select {
		case err := <-result:
			if !opened && !errors.Is(err, errDisk) && !strings.Contains(err.Error(), errDisk.Error()) {
				t.Errorf("stopped at %d: %v", failAt, err)
			}
		case <-time.After(testTimeout):
			t.Fatalf("stopped at %d: Open did not return", failAt)
		}
	}
}

// An unreadable log record must cause an error. If it reached Raft, the whole process would panic.
func TestOpenWithUnreadableLog(t *testing.T) {
	t.Parallel()
	c := testConfig(t, newTestNetwork(t, nil), t.TempDir()+"/ledger", "berlin")
	if err := Create(c, true); err != nil {
		t.Fatal(err)
	}

	// Append a valid entry, and overwrite the first with a record of a newer version.
	dir := &ledgerDir{fs: vfs.Default, dir: c.Dir, fatal: raftstore.NewFailure(testLogger(t))}
	pdb := pebbleutil.Unwrap(must(dir.openLog()))
	err := errors.Join(must(raftstore.NewLogStore(pdb, dir.fatal)).StoreLog(&raft.Log{Index: 2, Term: 1}),
		pdb.Set(raftstore.LogKey(1), []byte{raftstore.LogVersion + 1, 0, 0, 0, 0}, pebble.Sync), pdb.Close())
	if err != nil {
		t.Fatal(err)
	}

	if _, err := Open(t.Context(), c); !errors.Is(err, codec.ErrNewerVersion) {
		t.Errorf("got %v, want ErrNewerVersion", err)
	}
}
