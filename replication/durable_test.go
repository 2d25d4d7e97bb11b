package replication

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// A write is acknowledged only once it is durable at two sites (failure domains, named after cities here), unless the
// other site is dead. A site counts as live for Config.SiteLive after its last response.

// hangingFS is a file system whose syncs can be made to block or fail.
type hangingFS struct {
	vfs.FS
	mu   sync.Mutex
	cond sync.Cond // on mu
	hung bool
	err  error // returned by every sync

	waiting atomic.Int64 // number of blocked syncs
}

func newHangingFS() *hangingFS {
	f := &hangingFS{FS: vfs.Default}
	f.cond.L = &f.mu
	return f
}

func (f *hangingFS) setHung(hung bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hung = hung
	f.cond.Broadcast()
}

func (f *hangingFS) fail(err error) {
	f.mu.Lock()
	f.err = err
	f.mu.Unlock()
	f.setHung(false)
}

// beforeSync blocks while the disk is hung, and returns the injected error.
func (f *hangingFS) beforeSync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.hung {
		f.waiting.Add(1)
		f.cond.Wait()
		f.waiting.Add(-1)
	}
	return f.err
}

func (f *hangingFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	return &hangingFile{file, f}, err
}

func (f *hangingFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.ReuseForWrite(old, name, c)
	return &hangingFile{file, f}, err
}

type hangingFile struct {
	vfs.File
	fs *hangingFS
}

func (f *hangingFile) Sync() error                  { return errors.Join(f.fs.beforeSync(), f.File.Sync()) }
func (f *hangingFile) SyncData() error              { return errors.Join(f.fs.beforeSync(), f.File.SyncData()) }
func (f *hangingFile) SyncTo(n int64) (bool, error) { return false, f.Sync() }

// moveLeaderTo transfers leadership to a node at site and returns its index.
func (tc *testCluster) moveLeaderTo(site string) int {
	tc.Helper()
	leaderIndex := -1
	tc.waitFor("a leader in "+site, func() bool {
		leaderIndex = tc.leader()
		if tc.members[leaderIndex].conf.Site == site {
			return true
		}
		tc.members[leaderIndex].db.TransferLeadership(tc.ctx())
		return false
	})
	return leaderIndex
}

// A new leader has had no responses yet, but must treat the other site as live until SiteLive has passed.
func TestNewLeaderWaitsForOtherSite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const siteLive = 4 * time.Second
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.SiteLive = siteLive }, "berlin", "berlin", "paris")
		leaderIndex := tc.moveLeaderTo("berlin")
		paris := slices.IndexFunc(tc.members, func(m *member) bool { return m.conf.Site == "paris" })

		// Make dials to paris hang. Failing dials would tell the leader that it is down.
		tc.blackhole(paris)
		tc.put(leaderIndex, "behind", "x") // paris now lags, so leadership stays in berlin

		start := time.Now()
		tc.noError(tc.members[leaderIndex].db.TransferLeadership(tc.ctx()))
		next := tc.moveLeaderTo("berlin")
		if next == leaderIndex {
			t.Fatal("the leadership did not move")
		}
		tc.put(next, "a", "1")
		if d := time.Since(start); d < siteLive {
			t.Errorf("acknowledged %s after the election, with one site", d)
		}
	})
}

// A node whose disk hangs still responds to heartbeats, but its site must count as dead until it catches up.
func TestSiteWithHungDiskCountsAsDead(t *testing.T) {
	t.Parallel()
	disk := newHangingFS()
	tc := newTestCluster(t, func(i int, c *Config) {
		c.SiteLive = time.Second
		c.WriteTimeout = 20 * time.Second
		if c.Site == "paris" {
			c.FS = disk
		}
	}, "berlin", "berlin", "paris")
	defer disk.setHung(false)
	leaderIndex := tc.moveLeaderTo("berlin")

	disk.setHung(true)
	for range 3 {
		tc.put(leaderIndex, "a", "1")
	}

	disk.setHung(false)
	tc.put(leaderIndex, "b", "2")
	tc.waitFor("paris to have it", func() bool { _, ok := get(tc.members[2].db, "b"); return ok })
}

// On a congested long-distance link, a response takes almost half the heartbeat timeout, and while disks are busy only
// heartbeats get responses. That must not cause an election.
func TestSlowHeartbeatsDoNotChangeLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disks []*hangingFS
		tc := newBubbleCluster(t, func(_ int, c *Config) {
			disks = append(disks, newHangingFS())
			c.FS = disks[len(disks)-1]
			c.Heartbeat = 4 * time.Second // scaled up, since a busy machine adds delay
			c.DiskPatience = time.Minute  // a node leaves Raft if its disk hangs for this long
		}, "berlin", "paris", "rome")
		leaderIndex := tc.leader()
		db, term := tc.members[leaderIndex].db, tc.members[leaderIndex].db.raft.CurrentTerm()

		// setCongestion delays all network writes, and optionally blocks the followers' disks.
		setCongestion := func(followerDisksHang bool, delay time.Duration) {
			for i, m := range tc.members {
				m.network.delay.Store(int64(delay))
				disks[i].setHung(followerDisksHang && i != leaderIndex)
			}
		}
		defer setCongestion(false, 0)

		setCongestion(true, 880*time.Millisecond)
		written := make(chan error, 1)
		go func() {
			written <- db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("a"), []byte("1")); return nil })
		}()

		other := tc.members[(leaderIndex+1)%3].id().String()
		confirmed := func() time.Time {
			db.leader.contacts.Mu.Lock()
			defer db.leader.contacts.Mu.Unlock()
			return db.leader.contacts.Lookup(other, term).Confirmed
		}
		for range 5 {
			before := confirmed()
			tc.waitFor("another heartbeat to be answered", func() bool {
				return db.raft.State() != raft.Leader || confirmed().After(before)
			})
		}

		setCongestion(false, 0)
		tc.noError(<-written)
		if newTerm := db.raft.CurrentTerm(); tc.leader() != leaderIndex || newTerm != term {
			t.Errorf("node %d led in term %d, now node %d does in term %d", leaderIndex, term, tc.leader(), newTerm)
		}
	})
}

// A peer is live while it responds, and while it syncs each entry within siteLive of the first call to Live that waits
// for that entry. The calls below are live(term, awaitedIndex) and RecordSuccess(peer, term, time, syncedIndex). A
// syncedIndex of 0 stands for a heartbeat.
func TestContactLiveness(t *testing.T) {
	t.Parallel()
	const siteLive = 3 * time.Second
	c, now := raftnet.NewContacts(), time.Now()
	c.Now = func() time.Time { return now }
	sleep := func(d time.Duration) { now = now.Add(d) }
	live := func(term, index uint64) bool {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		return c.Live("p", term, index, siteLive)
	}
	check := func(desc string, got, want bool) {
		t.Helper()
		if got != want {
			t.Errorf("%s: live = %v, want %v", desc, got, want)
		}
	}

	c.BeginTerm(1)
	check("new leader, no response yet", live(1, 10), true)
	sleep(siteLive)
	c.BeginTerm(1)
	check("no response for SiteLive", live(1, 11), false)

	c.RecordSuccess("p", 1, now, 5)
	check("responds, but entry 10 is overdue", live(1, 11), false)
	c.RecordSuccess("p", 1, now, 10)
	check("caught up", live(1, 12), true)
	sleep(siteLive - time.Millisecond)
	c.RecordSuccess("p", 1, now, 11)
	check("entry 12 is pending", live(1, 13), true)
	sleep(time.Millisecond)
	check("entry 12 is overdue", live(1, 13), false)

	c.RecordSuccess("p", 1, now, 13)
	sleep(2 * siteLive)
	c.RecordSuccess("p", 1, now, 0)
	check("idle time does not count as lag", live(1, 14), true)

	sleep(2 * siteLive)
	c.BeginTerm(2)
	check("a new term", live(2, 15), true)
	sleep(siteLive)
	check("no response in the new term", live(2, 15), false)
}

// startBlockedWrite starts a write and waits until Raft's goroutine is blocked on the leader's hung disk.
func (tc *testCluster) startBlockedWrite(db *DB) {
	tc.Helper()
	go db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("a"), nil); return nil })
	tc.waitFor("raft to wait for its disk", func() bool { return db.config.FS.(*hangingFS).waiting.Load() > 0 })
}

// A leader whose disk hangs keeps issuing read indexes (the log positions that consistent reads wait for). Each one may
// call Raft's VerifyLeader, whose queue holds 64 calls and is not drained while the disk hangs.
func TestManyReadIndexesWhileDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) {
			c.FS = newHangingFS()
			c.DiskPatience = 2 * testTimeout // so that it stays the leader
		}, "berlin", "paris", "rome")
		db := tc.members[tc.leader()].db
		tc.noError(db.ReadIndex(tc.ctx()))

		disk := db.config.FS.(*hangingFS)
		disk.setHung(true)
		defer disk.setHung(false)
		tc.startBlockedWrite(db)

		var issued atomic.Int64
		for range 200 {
			go func() {
				if _, err := db.leader.readIndex(tc.ctx(), false); err == nil {
					issued.Add(1)
				}
			}()
		}
		tc.waitFor("every read index", func() bool { return issued.Load() == 200 })
	})
}

// A leader whose disk hangs and then fails can be closed, even if Raft's verify queue has filled up meanwhile.
func TestCloseWithPendingReadIndexes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disks [3]*hangingFS
		tc := newBubbleCluster(t, func(i int, c *Config) {
			disks[i] = newHangingFS()
			c.FS = disks[i]
			c.DiskPatience = 2 * testTimeout // so that it stays the leader
		}, "berlin", "paris", "rome")
		leaderIndex := tc.leader()
		t.Cleanup(func() { disks[leaderIndex].setHung(false) }) // otherwise a failed test would hang
		leaderNode, follower := tc.members[leaderIndex], tc.members[(leaderIndex+1)%3]
		db := leaderNode.db
		disks[leaderIndex].setHung(true)
		tc.startBlockedWrite(db)

		// Fill Raft's verify queue, and then send a read index request from a follower.
		var wg sync.WaitGroup
		enqueued := make(chan struct{}, 1000)
		for range cap(enqueued) { // until raft takes no more
			wg.Go(func() { db.raft.VerifyLeader(); enqueued <- struct{}{} })
		}
		tc.waitFor("raft to be full", func() bool {
			n := len(enqueued)
			lifecycle.Sleep(tc.ctx(), 200*time.Millisecond)
			const queueCapacity = 64
			stoppedGrowing := n == len(enqueued)
			return n >= queueCapacity && n < cap(enqueued) && stoppedGrowing
		})

		wg.Go(func() {
			c := raftnet.NewCaller(follower.network, follower.db.handshaker)
			defer c.Close()
			request := append(raftnet.Frame(raftnet.RequestReadIndex, 1), raftnet.ReadIndexNow)
			c.Call(tc.ctx(), leaderNode.id(), raftnet.SealFrame(request), nil)
		})
		tc.waitFor("the request to arrive", func() bool {
			db.responder.Mu.Lock()
			defer db.responder.Mu.Unlock()
			return db.responder.Open[follower.id()] > 0
		})

		disks[leaderIndex].fail(errDisk)
		<-db.Fatal()
		closed := make(chan error, 1)
		go func() { closed <- db.Close() }()
		leaderNode.db = nil
		select {
		case err := <-closed:
			tc.noError(err)
		case <-time.After(testTimeout):
			t.Fatal("Close did not return")
		}
		wg.Wait()
	})
}

// A new leader that cannot dial a server considers it down before SiteLive has passed, unless the server responded
// recently.
func TestFailedDialsMarkContactDead(t *testing.T) {
	t.Parallel()
	c, now := raftnet.NewContacts(), time.Now()
	c.Now = func() time.Time { return now }
	live := func() bool {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		return c.Live("p", 1, 10, 3*time.Second)
	}

	c.BeginTerm(1)
	c.RecordDialFailure("p")
	if !live() {
		t.Error("dead after a single failed dial")
	}

	now = now.Add(raftnet.UnreachableAfter)
	c.RecordDialFailure("p")
	if live() {
		t.Error("live although dials keep failing")
	}

	c.RecordAlive("p")
	now = now.Add(raftnet.UnreachableAfter)
	if !live() {
		t.Error("dead after a response")
	}

	c.RecordDialFailure("p")
	now = now.Add(2 * raftnet.UnreachableAfter)
	if !live() {
		t.Error("dead after a failed dial, despite a recent response")
	}
}

// The leader is the only node at its site. Dials to it fail, so the other site need not wait for SiteLive.
func TestWritesResumeWhenLeaderSiteDies(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, func(_ int, c *Config) { c.SiteLive = 2 * testTimeout }, "berlin", "berlin", "paris")
	paris := tc.moveLeaderTo("paris")
	tc.put(0, "before", "x")
	start := time.Now()
	tc.stop(paris)
	tc.put(0, "after", "x")
	t.Logf("writes resumed after %s", time.Since(start))
}

// The transfer times out, and the node remains the leader.
func TestTransferLeadershipWithoutOtherVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		if err := tc.members[0].db.TransferLeadership(tc.ctx()); err == nil {
			t.Error("TransferLeadership succeeded, want an error")
		}
		tc.put(0, "still writable", "x")
	})
}

// Raft's backoff after failed AppendEntries calls grows to ten seconds. A returning node must not have to wait for it.
func TestReturningNodeGetsEntriesImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.WriteTimeout = 6 * time.Second }, "berlin", "paris", "rome")
		leaderIndex := tc.leader()
		offline := (leaderIndex + 1) % 3
		tc.stop(offline)
		// Keep writing until the backoff would have reached its maximum.
		start := time.Now()
		for time.Since(start) < 12*time.Second {
			tc.put(leaderIndex, "k", "v")
			lifecycle.Sleep(t.Context(), 50*time.Millisecond)
		}

		tc.start(offline)
		db := tc.members[offline].db
		tc.waitFor("the node to find the leader", func() bool { return db.raft.Leader() != "" })
		tc.noError(db.ReadIndex(tc.ctx()))
	})
}
