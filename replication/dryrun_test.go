package replication

import (
	"fmt"
	"testing"
	"testing/synctest"
)

func TestDryRunReadsItsWritesAndDiscardsThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db, prefix := tc.members[0].db, []byte("k")
		const stored = maxScanned + 1
		tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
			for i := range stored {
				tx.Put(fmt.Appendf(nil, "k%d", i), []byte("stored"))
			}
			return nil
		}))
		wantKeys := func(tx *Tx, want int) error {
			got := 0
			for range tx.Scan(prefix, PrefixEnd(prefix)) {
				got++
			}
			if got != want {
				return fmt.Errorf("got %d keys, want %d", got, want)
			}
			return nil
		}

		tc.noError(db.View(func(tx *Tx) error {
			return tx.DryRun(func(dry *Tx) error {
				dry.Put(prefix, []byte("discarded"))
				tc.noError(db.Update(tc.ctx(), func(other *Tx) error { // it does not wait for the dry run
					other.Put([]byte("k0"), []byte("changed"))
					return nil
				}))
				return wantKeys(dry, stored+1)
			})
		}))
		tc.noError(db.View(func(tx *Tx) error { return wantKeys(tx, stored) }))

		tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
			tx.Put([]byte("kept"), []byte("stored"))
			return tx.DryRun(func(dry *Tx) error {
				dry.Put(prefix, []byte("discarded"))
				return wantKeys(dry, stored+2)
			})
		}))
		tc.noError(db.View(func(tx *Tx) error { return wantKeys(tx, stored+1) }))
	})
}

func TestUnlimitedScansAreValidatedUnlessTheyOptOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db, prefix := tc.members[0].db, []byte("k")
		added := 0
		add := func(count int) {
			tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
				for i := range count {
					tx.Put(fmt.Appendf(nil, "k%d", added+i), nil)
				}
				return nil
			}))
			added += count
		}
		add(maxScanned + 1)

		for name, c := range map[string]struct {
			read     func(*Tx, func() error) error
			wantRuns int
		}{
			"WithoutScanLimit":         {(*Tx).WithoutScanLimit, 2},
			"WithoutConflictDetection": {(*Tx).WithoutConflictDetection, 1},
		} {
			runs := 0
			tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
				runs++
				err := c.read(tx, func() error {
					for range tx.Scan(prefix, PrefixEnd(prefix)) {
					}
					return nil
				})
				if !tx.HasCapacity() {
					t.Errorf("%s has used up the transaction's capacity", name)
				}
				if runs == 1 {
					add(1)
				}
				tx.Put([]byte("result"), nil)
				return err
			}))
			if runs != c.wantRuns {
				t.Errorf("with %s, the Update ran %d times, want %d", name, runs, c.wantRuns)
			}
		}
	})
}
