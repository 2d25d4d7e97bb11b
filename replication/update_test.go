package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

var errStop = errors.New("stop")

// An Update runs again if, and only if, a concurrent commit changes something that it read. Each case lists the initial
// keys, the Update's reads, the concurrent write and the expected number of runs: 2 means a conflict.
func TestUpdateDetectsConflicts(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, nil, "berlin", "paris", "rome")
	put := func(i int, key string) func() { return func() { tc.put(i, key, "rival") } }
	del := func(key string) func() {
		return func() {
			tc.noError(tc.members[1].db.Update(tc.ctx(), func(tx *Tx) error { tx.Delete([]byte(key)); return nil }))
		}
	}
	// scanAll scans a prefix and stops after stopAfter keys. Zero means no limit.
	scanAll := func(tx *Tx, prefix string, stopAfter int) {
		n := 0
		for range tx.Scan([]byte(prefix), PrefixEnd([]byte(prefix))) {
			n++
			if n == stopAfter {
				break
			}
		}
	}

	tests := map[string]struct {
		keys       []string // initial keys
		read       func(tx *Tx, prefix string)
		concurrent func(prefix string) func()
		runs       int
	}{
		"key read was changed": {
			keys:       []string{"a"},
			read:       func(tx *Tx, prefix string) { tx.Get([]byte(prefix + "a")) },
			concurrent: func(prefix string) func() { return put(1, prefix+"a") },
			runs:       2,
		},
		"absent key appeared": {
			keys:       nil,
			read:       func(tx *Tx, prefix string) { tx.Get([]byte(prefix + "a")) },
			concurrent: func(prefix string) func() { return put(2, prefix+"a") },
			runs:       2,
		},
		"key read was deleted": {
			keys:       []string{"a"},
			read:       func(tx *Tx, prefix string) { tx.Get([]byte(prefix + "a")) },
			concurrent: func(prefix string) func() { return del(prefix + "a") },
			runs:       2,
		},
		"change index was read": {
			keys:       []string{"a"},
			read:       func(tx *Tx, prefix string) { tx.ChangeIndex([]byte(prefix + "a")) },
			concurrent: func(prefix string) func() { return put(1, prefix+"a") },
			runs:       2,
		},
		"other key was changed": {
			keys:       []string{"a"},
			read:       func(tx *Tx, prefix string) { tx.Get([]byte(prefix + "a")) },
			concurrent: func(prefix string) func() { return put(1, prefix+"b") },
			runs:       1,
		},
		"phantom in a range": {
			keys:       []string{"a", "c"},
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 0) },
			concurrent: func(prefix string) func() { return put(1, prefix+"b") },
			runs:       2,
		},
		"phantom in an empty range": {
			keys:       nil,
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 0) },
			concurrent: func(prefix string) func() { return put(1, prefix+"b") },
			runs:       2,
		},
		"change in a range": {
			keys:       []string{"a", "c"},
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 0) },
			concurrent: func(prefix string) func() { return put(1, prefix+"c") },
			runs:       2,
		},
		"deletion in a range": {
			keys:       []string{"a", "c"},
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 0) },
			concurrent: func(prefix string) func() { return del(prefix + "a") },
			runs:       2,
		},
		"phantom beyond what was scanned": {
			keys:       []string{"a", "c"},
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 1) },
			concurrent: func(prefix string) func() { return put(1, prefix+"b") },
			runs:       1,
		},
		"change of the last scanned": {
			keys:       []string{"a", "c"},
			read:       func(tx *Tx, prefix string) { scanAll(tx, prefix, 1) },
			concurrent: func(prefix string) func() { return put(1, prefix+"a") },
			runs:       2,
		},
		"nothing was read": {
			keys:       []string{"a"},
			read:       func(*Tx, string) {},
			concurrent: func(prefix string) func() { return put(1, prefix+"a") },
			runs:       1,
		},
		"one key deleted and another added": {
			keys: []string{"a", "c"},
			read: func(tx *Tx, prefix string) { scanAll(tx, prefix, 0) },
			concurrent: func(prefix string) func() {
				return func() {
					tc.noError(tc.members[2].db.Update(tc.ctx(), func(tx *Tx) error {
						tx.Delete([]byte(prefix + "a"))
						tx.Put([]byte(prefix+"b"), nil)
						return nil
					}))
				}
			},
			runs: 2,
		},
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			prefix := name + "/"
			for _, key := range c.keys {
				tc.put(0, prefix+key, "before")
			}

			concurrent := sync.OnceFunc(c.concurrent(prefix)) // only the first run races with another commit
			runs := 0
			tc.noError(tc.members[0].db.Update(tc.ctx(), func(tx *Tx) error {
				runs++
				c.read(tx, prefix)
				concurrent()
				tx.Put([]byte("done/"+prefix), nil)
				return nil
			}))
			if runs != c.runs {
				t.Errorf("fn ran %d times, want %d", runs, c.runs)
			}
		})
	}
}

// The limit on scanned keys applies to Update but not to View.
func TestUpdateScanLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.noError(db.Update(t.Context(), func(tx *Tx) error {
			for i := range maxScanned + 1 {
				tx.Put(fmt.Appendf(nil, "k%05d", i), nil)
			}
			return nil
		}))

		count := func(tx *Tx) (n int) {
			for range tx.Scan(nil, nil) {
				n++
			}
			return n
		}
		err := db.Update(t.Context(), func(tx *Tx) error { count(tx); return nil })
		if !errors.Is(err, ErrTooManyScanned) {
			t.Errorf("Update: got %v, want ErrTooManyScanned", err)
		}

		n := 0
		tc.noError(db.View(func(tx *Tx) error { n = count(tx); return nil }))
		if n != maxScanned+1 {
			t.Errorf("View scanned %d", n)
		}
	})
}

func TestUpdateSizeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		db := tc.members[tc.follower()].db
		err := db.Update(t.Context(), func(tx *Tx) error {
			tx.Put([]byte("big"), make([]byte, codec.MaxProposal))
			return nil
		})
		if !errors.Is(err, ErrTooLarge) {
			t.Errorf("got %v, want ErrTooLarge", err)
		}

		tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
			tx.Put([]byte("big"), make([]byte, codec.MaxProposal-100))
			return nil
		}))
		if got, _ := get(db, "big"); len(got) != codec.MaxProposal-100 {
			t.Errorf("got %d bytes", len(got))
		}
	})
}

// Keys that begin with 'w' are write-once. Changing one that exists fails the whole Update.
func TestWriteOnceKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.put(0, "w/head", "1")
		tests := map[string]func(tx *Tx){
			"put":    func(tx *Tx) { tx.Put([]byte("w/head"), []byte("2")) },
			"delete": func(tx *Tx) { tx.Delete([]byte("w/head")) },
			"add":    func(tx *Tx) { tx.Add([]byte("w/head"), 1) },
		}
		for name, write := range tests {
			err := db.Update(t.Context(), func(tx *Tx) error {
				tx.Put([]byte("beside"), nil)
				write(tx)
				return nil
			})
			if !errors.Is(err, ErrWriteOnce) {
				t.Errorf("%s: got %v, want ErrWriteOnce", name, err)
			}
		}

		if got, _ := get(db, "w/head"); got != "1" {
			t.Errorf("got %q", got)
		}
		if _, ok := get(db, "beside"); ok {
			t.Error("half of a refused Update was applied")
		}
	})
}

// Concurrent Adds to one counter all take effect without a rerun. Add fails on a value that is not a counter.
func TestAddFromAllNodesNeverConflicts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		const each = 40
		var wg sync.WaitGroup
		for _, m := range tc.members {
			for range 4 {
				wg.Go(func() {
					for range each {
						if err := m.db.Update(tc.ctx(), func(tx *Tx) error { tx.Add([]byte("n"), 1); return nil }); err != nil {
							t.Error(err)
						}
					}
				})
			}
		}
		wg.Wait()

		for i, m := range tc.members {
			tc.noError(m.db.ReadIndex(tc.ctx()))
			got, _ := get(m.db, "n")
			if n := int64(binary.BigEndian.Uint64([]byte(got))); n != 3*4*each {
				t.Errorf("node %d: %d, want %d", i, n, 3*4*each)
			}
			if reruns := m.db.reruns.Load(); reruns > 0 {
				t.Errorf("node %d: %d conflicts, Add must have none", i, reruns)
			}
		}

		err := tc.members[0].db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("s"), []byte("text")); return nil })
		tc.noError(err)
		err = tc.members[0].db.Update(tc.ctx(), func(tx *Tx) error { tx.Add([]byte("s"), 1); return nil })
		if !errors.Is(err, ErrNotCounter) {
			t.Errorf("Add to a text value: got %v, want ErrNotCounter", err)
		}
	})
}

// An attempt is one run of a transaction. Its node proposes it again if the response is lost, so the ledger must ignore
// duplicates. Each proposal carries three numbers for this:
//
//   - incarnation increases each time the node starts;
//   - seq numbers the attempts within an incarnation;
//   - lowestPending is the lowest seq that the node still waits for. Lower ones are ignored from then on.
//
// Each step proposes adding 1 to a counter, and lists the value that the counter must have afterwards.
func TestAttemptIsAppliedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		p := &codec.Proposal{Seq: 1, Writes: []codec.Write{{Op: codec.Add, Key: []byte("n"), Delta: 1}}}
		propose := func(incarnation, lowestPending uint64, p *codec.Proposal) {
			t.Helper()
			g := codec.AppendGroup(nil, "another node", incarnation, lowestPending, [][]byte{codec.EncodeProposal(p)})
			if _, result := db.leader.propose(tc.ctx(), g); result != sendDurable {
				t.Fatal(result)
			}
		}
		value := func() int64 {
			got, _ := get(db, "n")
			return int64(binary.BigEndian.Uint64([]byte(got)))
		}

		tests := []struct {
			incarnation, lowestPending, seq uint64
			want                            int64
		}{
			{incarnation: 5, lowestPending: 1, seq: 1, want: 1},
			{incarnation: 5, lowestPending: 1, seq: 1, want: 1}, // a duplicate
			{incarnation: 5, lowestPending: 1, seq: 2, want: 2},
			{incarnation: 5, lowestPending: 1, seq: 1, want: 2}, // a late duplicate
			{incarnation: 5, lowestPending: 3, seq: 3, want: 3}, // the outcomes of 1 and 2 are forgotten
			{incarnation: 5, lowestPending: 3, seq: 1, want: 3}, // below lowestPending, so ignored
			{incarnation: 5, lowestPending: 1, seq: 2, want: 3}, // a late proposal cannot lower lowestPending
			{incarnation: 4, lowestPending: 1, seq: 9, want: 3}, // earlier incarnation
			{incarnation: 6, lowestPending: 1, seq: 1, want: 4}, // a new incarnation restarts the sequence
			{incarnation: 5, lowestPending: 3, seq: 9, want: 4}, // and invalidates the previous one
		}
		for i, c := range tests {
			p.Seq = c.seq
			propose(c.incarnation, c.lowestPending, p)
			if got := value(); got != c.want {
				t.Errorf("step %d: %d, want %d", i, got, c.want)
			}
			if i == 4 { // outcomes survive a restart
				tc.stop(0)
				tc.start(0)
				db = tc.members[0].db
				tc.leader()
			}
		}

		if n := len(db.machine.nodes["another node"].outcomes); n != 1 {
			t.Errorf("%d outcomes are kept, want 1", n)
		}
	})
}

// After a lost response the node resends the same attempt, which is applied only once.
func TestLostResponseIsRetriedSafely(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		i := tc.follower()
		m := tc.members[i]
		leaderIndex := tc.leader()
		leaderNode := tc.members[leaderIndex]

		// The leader handles the first three proposals but drops the responses.
		var mu sync.Mutex
		droppedCount := 0
		leaderDB := leaderNode.db // captured, because a stream may arrive while the node stops
		handle := leaderDB.responder.Handle
		leaderNode.network.Handle(raftnet.ProtoLedger, func(s network.Stream) {
			r := &raftnet.Responder{
				Allowed:    leaderDB.isServer,
				Handshaker: leaderDB.handshaker,
				Ctx:        leaderDB.ctx,
				Open:       make(map[peer.ID]int),
			}
			r.Handle = func(ctx context.Context, from peer.ID, request []byte) (byte, uint64) {
				status, index := handle(ctx, from, request)
				mu.Lock()
				defer mu.Unlock()
				if request[0] == raftnet.RequestPropose && droppedCount < 3 {
					droppedCount++
					s.Reset()
				}
				return status, index
			}
			r.Serve(s)
		})
		dropped := func() int {
			mu.Lock()
			defer mu.Unlock()
			return droppedCount
		}

		updates := 0
		for ; updates < 5 || dropped() < 3; updates++ {
			tc.makeLeader(leaderIndex)            // a busy machine may have elected another
			m.db.caller.DropIdle(leaderNode.id()) // an old stream would bypass the handler
			tc.noError(m.db.Update(tc.ctx(), func(tx *Tx) error { tx.Add([]byte("n"), 1); return nil }))
		}
		if got, _ := get(m.db, "n"); int64(binary.BigEndian.Uint64([]byte(got))) != int64(updates) {
			t.Errorf("got %x, want %d", got, updates)
		}
	})
}

// The connection to the leader goes silent while a follower awaits responses. The follower must retry with the next
// leader as soon as it is elected, long before the streams time out.
func TestRequestsMoveToNewLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		oldLeader := tc.leader()
		client := (oldLeader + 1) % 3
		tc.put(client, "before", "the streams are open")

		tc.silence(oldLeader)
		began := time.Now()
		var wg sync.WaitGroup
		for i := range 2 * numSenders {
			wg.Go(func() {
				err := tc.members[client].db.Update(tc.ctx(), func(tx *Tx) error {
					tx.Put(fmt.Append(nil, "k", i), []byte("v"))
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Go(func() {
			if err := tc.members[client].db.ReadIndex(tc.ctx()); err != nil {
				t.Error(err)
			}
		})
		wg.Wait()

		if took := time.Since(began); took > raftnet.ResponseTimeout/2 {
			t.Errorf("took %s, so the requests waited for the silent leader", took)
		}
	})
}

// Once an election is overdue, writes and read indexes fail quickly with ErrNoQuorum. They succeed again with the next
// leader.
func TestWritesFailFastWithoutQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.WriteTimeout = time.Minute }, "berlin", "paris", "rome")
		tc.put(0, "before", "1")
		tc.isolate(0)
		db := tc.members[0].db
		tc.waitFor("node 0 to have missed an election", func() bool {
			return db.leadership.timeWithoutLeader() > 3*db.config.Heartbeat
		})

		began := time.Now()
		err := db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("a"), []byte("1")); return nil })
		if !errors.Is(err, ErrNoQuorum) {
			t.Errorf("update: got %v, want %v", err, ErrNoQuorum)
		}
		if err := db.ReadIndex(tc.ctx()); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("read index: got %v, want %v", err, ErrNoQuorum)
		}
		if took := time.Since(began); took > db.config.WriteTimeout/2 {
			t.Errorf("failing took %s", took)
		}

		// A caller that is already waiting must not time out if a leader is elected in the meantime.
		waiting, stop := db.withQuorumTimeout(t.Context())
		defer stop()
		// The argument says whether there is a leader now.
		db.leadership.leaderChanged(true)
		lifecycle.Sleep(waiting, 3*db.config.Heartbeat)
		if waiting.Err() != nil {
			t.Error("the context was cancelled early although a leader was elected")
		}
		db.leadership.leaderChanged(false)

		tc.reconnect(0)
		tc.waitFor("node 0 to have a leader", func() bool { return db.leadership.timeWithoutLeader() == 0 })
		tc.put(0, "after", "1")
	})
}

// ErrNoQuorum promises that the change was not applied, while ErrUnknown leaves that open.
func TestUpdateDistinguishesNoQuorumFromUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.WriteTimeout = 4 * time.Second }, "berlin", "paris", "rome")
		tc.put(0, "a", "1")
		update := func(i int) error {
			return tc.members[i].db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte("b"), []byte("2")); return nil })
		}

		// An isolated follower has definitely not proposed.
		follower := tc.follower()
		tc.noError(tc.members[follower].db.ReadIndex(tc.ctx()))
		tc.isolate(follower)
		start := time.Now()
		if err := update(follower); !errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrUnknown) {
			t.Errorf("follower: got %v, want only ErrNoQuorum", err)
		}
		if d := time.Since(start); d > testTimeout/2 {
			t.Errorf("that took %s", d)
		}
		if _, ok := get(tc.members[follower].db, "a"); !ok {
			t.Error("read failed during the partition")
		}
		if err := tc.members[follower].db.ReadIndex(tc.ctx()); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("read index: got %v, want ErrNoQuorum", err)
		}
		err := tc.members[follower].db.Update(tc.ctx(), func(tx *Tx) error { tx.Get([]byte("a")); return errStop })
		if !errors.Is(err, ErrNoQuorum) || errors.Is(err, errStop) {
			t.Errorf("fn's error on an unconfirmed replica: got %v", err)
		}

		heal := func(i int) {
			tc.reconnect(i)
			tc.waitFor("a leader to be reachable again", func() bool { return tc.members[i].db.ReadIndex(tc.ctx()) == nil })
		}
		heal(follower)
		if _, ok := get(tc.members[follower].db, "b"); ok {
			t.Error("an update was applied despite ErrNoQuorum")
		}

		// An isolated leader has the entry in its log, so the outcome is unknown.
		leaderIndex := tc.leader()
		tc.isolate(leaderIndex)
		if err := update(leaderIndex); !errors.Is(err, ErrUnknown) {
			t.Errorf("leader: got %v, want ErrUnknown", err)
		}
		heal(leaderIndex)

		// An abandoned attempt cannot be applied after the node's next Update.
		tc.put(leaderIndex, "c", "3")
		_, before := get(tc.members[leaderIndex].db, "b")
		tc.put(leaderIndex, "d", "4")
		if _, after := get(tc.members[leaderIndex].db, "b"); after != before {
			t.Error("an abandoned attempt was applied later")
		}
	})
}

// If the function fails after reading stale data, Update runs it again instead of returning that error.
func TestUpdateConfirmsReadsBeforeReturningError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		tc.put(0, "a", "old")
		db := tc.members[tc.follower()].db
		tc.noError(db.ReadIndex(tc.ctx()))

		concurrent := sync.OnceFunc(func() { tc.put(tc.leader(), "a", "new") })
		var seen []string
		err := db.Update(tc.ctx(), func(tx *Tx) error {
			value, _ := tx.Get([]byte("a"))
			seen = append(seen, string(value))
			concurrent()
			return fmt.Errorf("saw %s: %w", value, errStop)
		})
		if !errors.Is(err, errStop) || !strings.Contains(err.Error(), "new") || len(seen) != 2 {
			t.Errorf("got %v after seeing %q", err, seen)
		}

		// The same without an error and without a write.
		concurrent = sync.OnceFunc(func() { tc.put(tc.leader(), "a", "newer") })
		last := ""
		tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
			value, _ := tx.Get([]byte("a"))
			last = string(value)
			concurrent()
			return nil
		}))
		if last != "newer" {
			t.Errorf("Update without a write ended on %q", last)
		}
	})
}

// An acknowledged update is in the log at two sites, even if one site has a majority by itself.
func TestUpdateIsDurableAtTwoSites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "paris")
		tc.waitFor("the leader is in berlin", func() bool {
			if leaderIndex := tc.leader(); leaderIndex == 2 {
				tc.members[leaderIndex].db.TransferLeadership(tc.ctx())
				return false
			}
			return true
		})

		leaderIndex := tc.leader()
		for i := range 20 {
			writer := i % 2 // one of the two nodes in berlin
			key := fmt.Sprint("k", i)
			tc.put(writer, key, "x")

			// The log in paris must contain every acknowledged entry.
			lastInParis, _ := tc.members[2].db.log.LastIndex()
			var acknowledged uint64
			tc.noError(tc.members[writer].db.View(func(tx *Tx) error {
				acknowledged = tx.ChangeIndex([]byte(key))
				return nil
			}))
			if acknowledged == 0 || lastInParis < acknowledged {
				t.Fatalf("acknowledged entry %d, paris has %d", acknowledged, lastInParis)
			}
		}

		// Once paris counts as dead, berlin continues alone.
		tc.isolate(2)
		tc.put(leaderIndex, "alone", "x")
	})
}
