package replication

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/replication/internal/codec"
)

// oldRelease simulates the previous release.
func oldRelease(c *Config) { c.maxFormat = PreviousFormat }

func addWithin(key string, delta, low, high int64) func(*Tx) error {
	return func(tx *Tx) error { tx.AddWithin([]byte(key), delta, low, high); return nil }
}

// The format is raised only once all servers are upgraded. Downgrades are rejected from then on.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { oldRelease(c) }, "berlin", "paris", "rome")
		tc.put(0, "before", "x")
		restart := func(i int, highest uint64) {
			tc.stop(i)
			tc.members[i].conf.maxFormat = highest
			tc.start(i)
		}

		expectOldFormat := func(desc string) {
			t.Helper()
			i := slices.IndexFunc(tc.members, func(m *member) bool { return m.conf.maxFormat == NewestFormat })
			if i >= 0 {
				tc.makeLeader(i) // only an upgraded leader could raise the format
			}
			db := tc.members[tc.leader()].db
			tc.waitFor("hellos from all servers", func() bool {
				hellos := 0
				for _, m := range tc.members {
					if _, ok := db.handshaker.LastHello(m.id().String()); ok {
						hellos++
					}
				}
				return hellos == 2
			})

			tc.noError(db.raiseFormat())
			for i, m := range tc.members {
				tc.put(i, desc, "x")
				if active := m.db.machine.activeFormat().Format; active != PreviousFormat {
					t.Errorf("%s: node %d has format %d", desc, i, active)
				}
			}
		}

		expectOldFormat("all are old")
		restart(0, NewestFormat)
		expectOldFormat("one is new")
		restart(1, NewestFormat)
		expectOldFormat("one is old")
		restart(0, PreviousFormat) // a downgrade is possible until the format is raised
		expectOldFormat("one went back")

		restart(0, NewestFormat)
		restart(2, NewestFormat)
		for _, m := range tc.members {
			tc.waitFor("the format to be raised", func() bool {
				return m.db.machine.activeFormat().Format == NewestFormat
			})
			tc.noError(m.db.Update(tc.ctx(), addWithin("n", 1, 0, 9)))
		}
		tc.waitFor("the leader's status to show the new format", func() bool {
			s := tc.members[tc.leader()].db.Status()
			return s.Format == NewestFormat &&
				!slices.ContainsFunc(s.Servers, func(s ServerStatus) bool { return s.Format != NewestFormat })
		})

		// A downgrade now fails.
		tc.stop(1)
		tc.members[1].conf.maxFormat = PreviousFormat
		_, err := Open(tc.ctx(), tc.members[1].conf)
		formatErr, ok := errors.AsType[*FormatError](err)
		if !ok || formatErr.Active != NewestFormat || formatErr.Known != PreviousFormat {
			t.Errorf("downgrade: got %v, want a FormatError with the active and known formats", err)
		} else if !strings.Contains(err.Error(), releaseOf(NewestFormat)) || !errors.Is(err, codec.ErrNewerVersion) {
			t.Errorf("downgrade: got %v, want ErrNewerVersion naming the required release", err)
		}

		tc.members[1].conf.maxFormat = NewestFormat
		tc.start(1)
		tc.put(1, "after", "x")
		if got, _ := get(tc.members[1].db, "n"); got != string(counterBytes(3)) {
			t.Errorf("n is %x", got)
		}
	})
}

// The node stops with a FormatError and never becomes a voter.
func TestOldReleaseCannotJoin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		joined := tc.join("paris", false, oldRelease)
		m := tc.members[joined]
		select {
		case err := <-m.db.Fatal():
			if _, ok := errors.AsType[*FormatError](err); !ok {
				t.Errorf("got %v, want a FormatError", err)
			}
		case <-time.After(testTimeout):
			t.Fatal("the node did not stop")
		}

		tc.waitFor("the node to be added as a non-voter", func() bool { return len(db.Status().Servers) == 2 })
		for _, s := range db.Status().Servers {
			if s.ID == m.id() && (s.Voter || s.Live) {
				t.Errorf("got %+v, want the old node neither voting nor live", s)
			}
		}
		tc.put(0, "still writable", "x")

		tc.stop(joined)
		m.conf.maxFormat = NewestFormat
		tc.start(joined)
		tc.waitFor("the upgraded node to vote", func() bool { return countVoters(db.Status()) == 2 })
	})
}

// The steps run in order on one ledger. Each lists an update, its expected error and the resulting value of the counter
// n. addWithin takes a key, a delta and the lower and upper bounds.
func TestAddWithin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.put(0, "text", "text")

		// combine returns an update that performs several writes in one transaction.
		combine := func(writes ...func(*Tx) error) func(*Tx) error {
			return func(tx *Tx) error {
				for _, write := range writes {
					if err := write(tx); err != nil {
						return err
					}
				}
				return nil
			}
		}
		set := func(value []byte) func(*Tx) error {
			return func(tx *Tx) error { tx.Put([]byte("n"), value); return nil }
		}
		add := func(delta int64) func(*Tx) error {
			return func(tx *Tx) error { tx.Add([]byte("n"), delta); return nil }
		}
		remove := func(tx *Tx) error { tx.Delete([]byte("n")); return nil }

		const minInt64, maxInt64 = -1 << 63, 1<<63 - 1
		steps := []struct {
			update  func(*Tx) error
			wantErr error
			want    int64
		}{
			{update: addWithin("n", 5, 0, 9), want: 5},
			{update: addWithin("n", 5, 0, 9), wantErr: ErrBound, want: 5},
			{update: addWithin("n", -6, 0, 9), wantErr: ErrBound, want: 5},
			{update: addWithin("n", 4, 0, 9), want: 9},
			{update: addWithin("n", -9, 0, 9), want: 0},

			// The counter does not wrap around.
			{update: addWithin("n", maxInt64, 0, maxInt64), want: maxInt64},
			{update: addWithin("n", 1, minInt64, maxInt64), wantErr: ErrBound, want: maxInt64},

			// The bounds apply to the value at the end of the transaction.
			{update: set(counterBytes(3)), want: 3},
			{update: combine(add(5), addWithin("n", 2, 0, 9)), wantErr: ErrBound, want: 3},
			{update: combine(addWithin("n", 20, 0, 9), add(-16)), want: 7},
			{update: combine(addWithin("n", 1, 0, 9), addWithin("n", 1, 0, 8)), wantErr: ErrBound, want: 7},
			{update: combine(remove, addWithin("n", 2, 0, 9)), want: 2},
			{update: combine(set(counterBytes(8)), addWithin("n", 2, 0, 9)), wantErr: ErrBound, want: 2},
			{update: combine(set(counterBytes(6)), addWithin("n", 2, 0, 9)), want: 8},

			// The value must be a counter, and a write-once key accepts only the first addition.
			{update: combine(set([]byte("x")), addWithin("n", 2, 0, 9)), wantErr: ErrNotCounter, want: 8},
			{update: addWithin("text", 1, 0, 9), wantErr: ErrNotCounter, want: 8},
			{update: addWithin("w/once", 1, 0, 9), want: 8},
			{update: addWithin("w/once", 1, 0, 9), wantErr: ErrWriteOnce, want: 8},
		}
		for i, step := range steps {
			err := db.Update(t.Context(), step.update)
			if !errors.Is(err, step.wantErr) {
				t.Errorf("step %d: got %v, want %v", i, err, step.wantErr)
			}
			if got, _ := get(db, "n"); got != string(counterBytes(step.want)) {
				t.Errorf("step %d: n is %x, want %d", i, got, step.want)
			}
		}
		if n := db.reruns.Load(); n > 0 {
			t.Errorf("%d conflicts", n)
		}
	})
}
