package replication

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
)

func TestUpdateEachIsolatesFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.put(0, "write once", "first")
		errRejected := errors.New("rejected")

		errs := db.UpdateEach(t.Context(), 8, func(tx *Tx, i int) error {
			var seen []byte
			for key := range tx.Scan([]byte("k"), []byte("l")) {
				seen = append(seen, key[1])
			}
			tx.Put(fmt.Append(nil, "k", i), seen)
			tx.Put([]byte("last"), fmt.Append(nil, i))
			switch i {
			case 1, 7:
				tx.Delete([]byte("k0"))
				tx.Append([]byte("feed"), nil)
				return errRejected
			case 3:
				tx.Put([]byte("large"), make([]byte, 2<<20))
			case 5:
				tx.Put([]byte("write once"), nil)
			}
			return nil
		})

		wantErrs := []error{nil, errRejected, nil, ErrTooLarge, nil, ErrWriteOnce, nil, errRejected}
		if !slices.EqualFunc(errs, wantErrs, errors.Is) {
			t.Errorf("got %v, want %v", errs, wantErrs)
		}
		want := map[string]string{"k0": "", "k2": "0", "k4": "02", "k6": "024", "last": "6", "write once": "first"}
		got := map[string]string{}
		err := db.View(func(tx *Tx) error {
			for key, value := range tx.Scan(nil, nil) {
				got[string(key)] = string(value)
			}
			return nil
		})
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("the ledger has %.100q (%v), want %q", got, err, want)
		}
	})
}

func TestUpdateEachChecksBoundsInOneTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := newBubbleCluster(t, nil, "berlin").members[0].db
		sizes := []int64{4, 7, 5, 2, 1}
		transactions := map[*Tx]bool{}
		errs := db.UpdateEach(t.Context(), len(sizes), func(tx *Tx, i int) error {
			transactions[tx] = true
			tx.AddWithin([]byte("used"), sizes[i], 0, 10)
			return nil
		})
		if want := []error{nil, ErrBound, nil, ErrBound, nil}; !slices.Equal(errs, want) || len(transactions) != 1 {
			t.Errorf("got %v in %d transactions, want %v in one", errs, len(transactions), want)
		}
		if used, _ := get(db, "used"); used != string(counterBytes(10)) {
			t.Errorf("the counter is %x, want 10", used)
		}
	})
}

func TestUpdateEachAppliesConflictingOperationsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := newBubbleCluster(t, nil, "berlin").members[0].db
		var writers sync.WaitGroup
		for range 4 {
			writers.Go(func() {
				errs := db.UpdateEach(t.Context(), 50, func(tx *Tx, i int) error {
					text, _ := tx.Get([]byte("count"))
					count, _ := strconv.Atoi(string(text))
					tx.Put([]byte("count"), fmt.Append(nil, count+1))
					tx.Put(fmt.Append(nil, "padding", i), make([]byte, 32<<10)) // needs several transactions
					return nil
				})
				if err := errors.Join(errs...); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if count, _ := get(db, "count"); count != "200" {
			t.Errorf("the count is %s, want 200", count)
		}
	})
}

func TestUpdateEachReportsAFailedCommitForEveryOperation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := newBubbleCluster(t, nil, "berlin").members[0].db
		errDisk := errors.New("disk")
		errs := db.UpdateEach(t.Context(), 3, func(tx *Tx, i int) error {
			tx.Put([]byte("key"), nil)
			if i == 1 {
				tx.fail(errDisk)
			}
			return nil
		})
		if !slices.EqualFunc(errs, []error{errDisk, errDisk, errDisk}, errors.Is) {
			t.Errorf("got %v, want the disk's error three times", errs)
		}
	})
}
