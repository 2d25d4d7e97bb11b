package replication

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

// Puts, deletes and counters work on a single node and survive a restart.
func TestOneNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.put(0, "a", "1")
		tc.put(0, "b", "2")
		if got, ok := get(db, "a"); !ok || got != "1" {
			t.Fatalf("got %q, %v, want 1, true", got, ok)
		}

		tc.noError(db.Update(t.Context(), func(tx *Tx) error {
			tx.Delete([]byte("a"))
			tx.Add([]byte("n"), 7)
			tx.Add([]byte("n"), -2)
			return nil
		}))
		if diff := cmp.Diff(map[string]string{"b": "2", "n": string(counterBytes(5))}, dump(db)); diff != "" {
			t.Error(diff)
		}

		tc.stop(0)
		tc.start(0)
		if diff := cmp.Diff(map[string]string{"b": "2", "n": string(counterBytes(5))}, dump(tc.members[0].db)); diff != "" {
			t.Error(diff)
		}
	})
}

// A write through any node becomes visible on all nodes.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		for i := range 3 {
			tc.put(i, fmt.Sprint("k", i), "x")
		}

		want := map[string]string{"k0": "x", "k1": "x", "k2": "x"}
		for i, m := range tc.members {
			tc.noError(m.db.ReadIndex(tc.ctx()))
			if diff := cmp.Diff(want, dump(m.db)); diff != "" {
				t.Errorf("node %d: %s", i, diff)
			}
		}
	})
}

func TestViewCannotWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tests := map[string]func(tx *Tx){
			"put":    func(tx *Tx) { tx.Put([]byte("a"), nil) },
			"delete": func(tx *Tx) { tx.Delete([]byte("a")) },
			"add":    func(tx *Tx) { tx.Add([]byte("a"), 1) },
		}
		for name, write := range tests {
			err := db.View(func(tx *Tx) error { write(tx); return nil })
			if !errors.Is(err, ErrReadOnly) {
				t.Errorf("%s: got %v, want ErrReadOnly", name, err)
			}
		}
	})
}

// A sole voter does not wait for an election timeout, either after Create or after a restart.
func TestOnlyVoterLeadsImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.Heartbeat = 10 * time.Minute }, "berlin")
		tc.put(0, "a", "1")
		tc.stop(0)
		tc.start(0)
		tc.put(0, "b", "2")
	})
}
