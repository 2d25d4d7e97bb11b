package replication

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// checkpoint stops node i, copies its directory, restarts it and runs work. The returned function rolls the node back
// to the copy.
func (tc *testCluster) checkpoint(i int, work func()) (restore func()) {
	tc.Helper()
	dir, saved := tc.members[i].conf.Dir, filepath.Join(tc.TempDir(), "saved")
	tc.stop(i)
	tc.noError(os.CopyFS(saved, os.DirFS(dir)))
	tc.start(i)
	work()
	return func() {
		tc.Helper()
		if tc.members[i].db != nil {
			tc.stop(i)
		}
		tc.noError(os.RemoveAll(dir))
		tc.noError(os.CopyFS(dir, os.DirFS(saved)))
		tc.start(i)
	}
}

// checkWrites makes n writes on node i and checks that each acknowledged one reaches another node. Only the write in
// flight when the rollback is detected may fail.
func (tc *testCluster) checkWrites(i, n int) {
	tc.Helper()
	unknown := 0
	for k := range n {
		key := fmt.Sprint("new", k)
		err := tc.members[i].db.Update(tc.ctx(), func(tx *Tx) error { tx.Put([]byte(key), []byte("x")); return nil })
		if errors.Is(err, errRolledBack) {
			unknown++
			continue
		}
		tc.noError(err)
		other := tc.members[(i+1)%len(tc.members)].db
		tc.noError(other.ReadIndex(tc.ctx()))
		if _, ok := get(other, key); !ok {
			tc.Fatalf("%s was acknowledged but is missing", key)
		}
	}
	if unknown > 1 {
		tc.Errorf("%d writes ended without an outcome", unknown)
	}
}

// A node can write after its directory was rolled back, as when a virtual machine's snapshot is restored or an upgrade
// is undone.
func TestWritesAfterDirectoryRollback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin")
		tc.makeLeader(0)
		restore := tc.checkpoint(2, func() {
			for i := range 100 {
				tc.put(2, fmt.Sprint("old", i), "x")
			}
		})
		restore()

		tc.checkWrites(2, 150)
		for i := range 100 {
			if _, ok := get(tc.members[2].db, fmt.Sprint("old", i)); !ok {
				t.Fatalf("old%d is gone", i)
			}
		}
	})
}

// If the node's memory is rolled back too, or its clock is wrong, it reuses the IDs of its writes. An ID consists of an
// incarnation, which identifies one run of the node, and a sequence number.
func TestWritesAfterMemoryRollback(t *testing.T) {
	t.Parallel()
	for _, writes := range []int{1, 60} {
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			t.Parallel()
			tc := newTestCluster(t, nil, "berlin", "berlin", "berlin")
			tc.makeLeader(0)
			var incarnation, next uint64
			restore := tc.checkpoint(2, func() {
				p := tc.members[2].db.proposer
				p.mu.Lock()
				incarnation, next = p.incarnation, p.nextSeq
				p.mu.Unlock()
				for i := range writes {
					tc.put(2, fmt.Sprint("old", i), "x")
				}
			})

			// Roll back the directory, and reset the IDs in memory before the node can reach the others.
			tc.isolate(2)
			restore()
			db := tc.members[2].db
			p := db.proposer
			p.mu.Lock()
			db.machine.incarnation = incarnation
			p.incarnation = incarnation
			p.nextSeq = next
			p.lowestPending = next
			p.mu.Unlock()
			tc.reconnect(2)

			tc.checkWrites(2, 80)
		})
	}
}

// The state can be ahead of the log after a power failure, or if a running node's directory was copied log first.
func TestOpenWithLostLogTail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin")
		tc.makeLeader(0)
		tc.put(2, "early", "x")
		tc.stop(2)
		dir := tc.members[2].conf.Dir
		log := filepath.Join(t.TempDir(), "log")
		tc.noError(os.CopyFS(log, os.DirFS(filepath.Join(dir, nameLog))))

		tc.start(2)
		for i := range 50 {
			tc.put(2, fmt.Sprint("k", i), "x")
		}
		tc.stop(2)

		// Combine the old log with the new state.
		tc.noError(os.RemoveAll(filepath.Join(dir, nameLog)))
		tc.noError(os.CopyFS(filepath.Join(dir, nameLog), os.DirFS(log)))
		tc.start(2)
		tc.checkWrites(2, 30)
		if _, ok := get(tc.members[2].db, "k49"); !ok {
			t.Error("an applied entry was lost")
		}
	})
}
