package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// A registerInput is a read of a register or an append to it. An append with an unknown outcome stays open until the
// end of the history.
type registerInput struct {
	key    string
	suffix string // the text to append, a unique number and ";"; empty for a read
}

// registerModel tells the linearizability checker how append-only string registers behave. Each operation returns the
// register's previous value.
var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := make(map[string][]porcupine.Operation)
		for _, op := range history {
			key := op.Input.(registerInput).key
			byKey[key] = append(byKey[key], op)
		}
		var parts [][]porcupine.Operation
		for _, part := range byKey {
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in, prev := input.(registerInput), state.(string)
		if in.suffix == "" {
			return prev == output.(string), prev
		}
		if output == nil { // unknown: it may have happened on any state, or not at all
			return true, prev + in.suffix
		}
		return prev == output.(string), prev + in.suffix
	},
}

// An operation is one client call and its result. out is the value that it read, or nil if its outcome is unknown.
// shouldRecord is false if the call failed and certainly had no effect. A stale operation is a local read from a
// replica that may be behind by as much as age.
type operation struct {
	in           registerInput
	out          any
	shouldRecord bool
	stale        bool
	age          time.Duration
}

// resolveUnknown narrows the operations with unknown outcomes, so that the checker need not try every order. One whose
// effect was observed finished no later than the observer. One that was never observed is dropped.
func resolveUnknown(history []porcupine.Operation) (resolved []porcupine.Operation) {
	firstSeenAt := make(map[registerInput]int64) // return time of the earliest observer
	for _, op := range history {
		value, known := op.Output.(string)
		if !known {
			continue
		}
		for suffix := range strings.SplitAfterSeq(value, ";") {
			in := registerInput{op.Input.(registerInput).key, suffix}
			if at, ok := firstSeenAt[in]; !ok || op.Return < at {
				firstSeenAt[in] = op.Return
			}
		}
	}

	for _, op := range history {
		if op.Output == nil {
			at, ok := firstSeenAt[op.Input.(registerInput)]
			if !ok {
				continue
			}
			op.Return = at
		}
		resolved = append(resolved, op)
	}
	return resolved
}

// runWithFaults runs clients on all nodes while the leader is partitioned and healed, and the next leader is stopped
// and restarted. It checks that the history is linearizable and that the nodes converge. It returns the history and,
// separately, the stale reads, whose call times are moved back by the replica's age.
func runWithFaults(
	t *testing.T, tc *testCluster, runOperation func(client int, db *DB, random *rand.Rand) operation,
) (history, stale []porcupine.Operation) {
	var (
		mu  sync.Mutex
		wg  sync.WaitGroup
		dbs [3]atomic.Pointer[DB]
	)
	for i, m := range tc.members {
		dbs[i].Store(m.db)
	}

	start := time.Now()
	ctx, stop := context.WithCancel(t.Context())
	for client := range 9 {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(uint64(client), 1))
			for ctx.Err() == nil {
				call := time.Since(start)
				op := runOperation(client, dbs[client%3].Load(), random)
				if !op.shouldRecord {
					lifecycle.Sleep(ctx, 5*time.Millisecond) // a node that is stopped or cut off refuses at once
					continue
				}
				recorded := porcupine.Operation{ClientId: client, Input: op.in, Output: op.out,
					Call: (call - op.age).Nanoseconds(), Return: time.Since(start).Nanoseconds()}
				if op.out == nil {
					// An append with an unknown outcome may take effect at any later time, so it returns after the
					// test.
					recorded.Return = time.Hour.Nanoseconds()
				}
				mu.Lock()
				if op.stale {
					stale = append(stale, recorded)
				} else {
					history = append(history, recorded)
				}
				mu.Unlock()
				if op.stale {
					lifecycle.Sleep(ctx, 5*time.Millisecond)
				}
			}
		})
	}

	historyLen := func() int { mu.Lock(); defer mu.Unlock(); return len(history) }
	awaitProgress := func() {
		t.Helper()
		from := historyLen()
		tc.waitFor("clients to make progress", func() bool { return historyLen() > from+60 })
	}

	// Inject the faults, and let the clients make progress after each.
	awaitProgress()
	leaderIndex := tc.leader()
	tc.isolate(leaderIndex)
	awaitProgress()
	tc.reconnect(leaderIndex)
	awaitProgress()
	leaderIndex = tc.leader()
	tc.stop(leaderIndex) // with attempts in flight
	awaitProgress()
	tc.start(leaderIndex)
	dbs[leaderIndex].Store(tc.members[leaderIndex].db)
	tc.waitFor("the node to find the leader", func() bool { return tc.members[leaderIndex].db.raft.Leader() != "" })
	awaitProgress()
	stop()
	wg.Wait()

	result := porcupine.CheckOperationsTimeout(registerModel, resolveUnknown(history), testTimeout)
	if result != porcupine.Ok {
		t.Errorf("%d operations: %s", len(history), result)
	}

	for _, m := range tc.members {
		tc.noError(m.db.ReadIndex(tc.ctx()))
	}
	for i, m := range tc.members {
		if got, want := fmt.Sprint(dump(m.db)), fmt.Sprint(dump(tc.members[0].db)); got != want {
			t.Errorf("node %d differs: %s, %s", i, got, want)
		}
	}
	t.Logf("%d operations, %d stale reads", len(history), len(stale))
	return history, stale
}

// Mixes writing Updates, read-only Updates and Views after ReadIndex, on all nodes.
func TestHistoryIsLinearizable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.WriteTimeout = 5 * time.Second }, "berlin", "paris", "rome")
		var seq atomic.Int64
		keys := []string{"x", "y", "z"}
		runWithFaults(t, tc, func(_ int, db *DB, random *rand.Rand) (op operation) {
			op.in, op.out, op.shouldRecord = doRegisterOp(t, db, keys[random.IntN(len(keys))], random.IntN(3), &seq)
			return op
		})
	})
}

// A plain View may be stale, but never by more than Status.Age, even during a partition. The time limit on revoking
// links depends on this.
func TestViewStalenessIsBoundedByAge(t *testing.T) {
	t.Parallel()
	tc := newTestCluster(t, func(_ int, c *Config) { c.WriteTimeout = 5 * time.Second }, "berlin", "paris", "rome")
	var seq atomic.Int64
	history, stale := runWithFaults(t, tc, func(client int, db *DB, _ *rand.Rand) (op operation) {
		// Clients 0 to 2, one on each node, read. The others append.
		if client >= 3 {
			op.in, op.out, op.shouldRecord = doRegisterOp(t, db, "grant", opAppend, &seq)
			return op
		}
		s := db.Status()
		var value string
		// Its node may have been stopped meanwhile.
		err := db.View(func(tx *Tx) error { b, _ := tx.Get([]byte("grant")); value = string(b); return nil })
		return operation{out: value, shouldRecord: s.Confirmed && err == nil, stale: true, age: s.Age}
	})

	if len(stale) < 100 {
		t.Errorf("%d stale reads", len(stale))
	}
	// Each read must include every append that was acknowledged before it, allowing for the replica's age, and none
	// that began after it.
	for _, read := range stale {
		seen := make(map[string]bool)
		for _, suffix := range strings.SplitAfter(read.Output.(string), ";") {
			seen[suffix] = true
		}
		for _, op := range history {
			suffix := op.Input.(registerInput).suffix
			if op.Output != nil && op.Return < read.Call && !seen[suffix] {
				t.Fatalf("a View at %d, less its age, lacks %q, acknowledged at %d", read.Call, suffix, op.Return)
			}
			if op.Call > read.Return && seen[suffix] {
				t.Fatalf("a View that ended at %d shows %q, begun at %d", read.Return, suffix, op.Call)
			}
		}
	}
}

// The kinds of operation that doRegisterOp performs.
const (
	opViewAfterReadIndex = iota
	opReadOnlyUpdate
	opAppend
)

// doRegisterOp performs one operation of the given kind. Its results are the fields of an operation.
func doRegisterOp(t *testing.T, db *DB, key string, kind int, seq *atomic.Int64) (in registerInput, out any, shouldRecord bool) {
	in.key = key
	read := func(tx *Tx) string { b, _ := tx.Get([]byte(key)); return string(b) }
	value := ""
	var err error
	switch kind {
	case opViewAfterReadIndex:
		if err = db.ReadIndex(context.Background()); err == nil {
			err = db.View(func(tx *Tx) error { value = read(tx); return nil })
		}
		return in, value, err == nil
	case opReadOnlyUpdate:
		err = db.Update(context.Background(), func(tx *Tx) error { value = read(tx); return nil })
		return in, value, err == nil
	}

	in.suffix = fmt.Sprint(seq.Add(1), ";")
	err = db.Update(context.Background(), func(tx *Tx) error {
		value = read(tx)
		tx.Put([]byte(key), []byte(value+in.suffix))
		return nil
	})
	switch {
	case err == nil:
		return in, value, true
	case errors.Is(err, ErrUnknown):
		return in, nil, true
	case errors.Is(err, ErrNoQuorum), errors.Is(err, raftnet.ErrClosed):
		return in, nil, false
	}
	t.Errorf("update: %v", err)
	return in, nil, false
}
