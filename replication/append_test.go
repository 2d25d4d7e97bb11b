package replication

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// Records appended through any node appear exactly once, in commit order, on every node. A reader that resumes from its
// last key misses none.
func TestAppendKeepsCommitOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")

		// Every node appends pairs of records "<node> <update> a" and "<node> <update> b".
		const updatesPerNode = 40
		prefix := []byte("f/")
		var wg sync.WaitGroup
		for i, m := range tc.members {
			wg.Go(func() {
				for n := range updatesPerNode {
					err := m.db.Update(t.Context(), func(tx *Tx) error {
						tx.Append(prefix, fmt.Appendf(nil, "%d %d a", i, n))
						tx.Append(prefix, fmt.Appendf(nil, "%d %d b", i, n))
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}

		// Read incrementally while the writers run. readNew returns the records after lastKey, and advances lastKey.
		read := 0
		lastKey := bytes.Clone(prefix)
		readNew := func(db *DB) (records []string) {
			err := db.View(func(tx *Tx) error {
				for key, value := range tx.Scan(keyAfter(lastKey), PrefixEnd(prefix)) {
					records = append(records, string(value))
					lastKey = key
				}
				return nil
			})
			tc.noError(err)
			return records
		}

		for range 20 {
			read += len(readNew(tc.members[1].db))
		}
		wg.Wait()
		tc.noError(tc.members[1].db.ReadIndex(t.Context()))
		read += len(readNew(tc.members[1].db))

		// All nodes have the same sequence.
		var want []string
		for i, m := range tc.members {
			tc.noError(m.db.ReadIndex(t.Context()))
			lastKey = bytes.Clone(prefix)
			records := readNew(m.db)
			if i == 0 {
				want = records
			}
			if !slices.Equal(records, want) {
				t.Errorf("node %d has another order", i)
			}
		}
		if total := 2 * updatesPerNode * len(tc.members); read != total || len(want) != total {
			t.Errorf("read %d records incrementally and %d at the end, want %d", read, len(want), total)
		}

		// Each pair is adjacent, and each node's updates are in order.
		next := map[string]int{}
		for i := 0; i+1 < len(want); i += 2 {
			var node, n, nodeB, nB int
			_, err := fmt.Sscanf(want[i]+" "+want[i+1], "%d %d a %d %d b", &node, &n, &nodeB, &nB)
			if err != nil || node != nodeB || n != nB {
				t.Fatalf("%q and %q are not from the same transaction", want[i], want[i+1])
			}
			if n != next[fmt.Sprint(node)] {
				t.Errorf("node %d: got record %d, want %d", node, n, next[fmt.Sprint(node)])
			}
			next[fmt.Sprint(node)]++
		}
	})
}
