package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// A mirror rebuilds the state from a Watch.
type mirror struct {
	mu         sync.Mutex
	state      map[string]string
	synced     uint64 // index of the last Synced
	resets     int
	violations []string
	err        error
	done       chan struct{}
}

// follow mirrors prefix in the background. onChange, if not nil, is called before each change is applied.
func follow(ctx context.Context, db *DB, prefix string, onChange func(Change)) *mirror {
	m := &mirror{state: make(map[string]string), done: make(chan struct{})}
	go func() {
		defer close(m.done)
		synced := false
		for c, err := range db.Watch(ctx, []byte(prefix)) {
			if err != nil {
				m.mu.Lock()
				m.err = err
				m.mu.Unlock()
				return
			}
			if onChange != nil {
				onChange(c)
			}
			m.mu.Lock()
			switch c.Kind {
			case Put:
				m.state[string(c.Key)] = string(c.Value)
			case Delete:
				delete(m.state, string(c.Key))
				if !synced {
					m.violations = append(m.violations, "Delete before Synced")
				}
			case Reset:
				clear(m.state)
				m.resets++
				synced = false
			case Synced:
				if synced {
					m.violations = append(m.violations, "Synced twice")
				}
				synced = true
				m.synced = c.Index
			}
			hasKey := c.Kind == Put || c.Kind == Delete
			if hasKey && (!strings.HasPrefix(string(c.Key), prefix) || c.Index == 0) {
				m.violations = append(m.violations, fmt.Sprintf("%+v", c))
			}
			m.mu.Unlock()
		}
	}()
	return m
}

func (m *mirror) equals(db *DB, prefix string) bool {
	want := make(map[string]string)
	db.View(func(tx *Tx) error {
		for k, v := range tx.Scan([]byte(prefix), PrefixEnd([]byte(prefix))) {
			want[string(k)] = string(v)
		}
		return nil
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.synced > 0 && cmp.Equal(want, m.state)
}

func (m *mirror) check(t *testing.T) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.violations) > 0 {
		t.Error(m.violations)
	}
}

// After random writes, the state rebuilt from a Watch equals that in a View.
func TestWatchMatchesView(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		for i := range 600 { // several chunks of present state
			if i%100 == 0 {
				tc.noError(tc.members[0].db.Update(tc.ctx(), func(tx *Tx) error {
					for j := range 100 {
						tx.Put(fmt.Appendf(nil, "a/%03d", i+j), []byte("old"))
					}
					return nil
				}))
			}
		}

		prefixes := []string{"", "a", "a/", "a/1", "b/", "nothing/"}
		var mirrors []*mirror
		for _, m := range tc.members {
			for _, p := range prefixes {
				mirrors = append(mirrors, follow(t.Context(), m.db, p, nil))
			}
		}

		var wg sync.WaitGroup
		for i, m := range tc.members {
			wg.Go(func() {
				random := rand.New(rand.NewPCG(uint64(i), 2))
				for range 100 {
					err := m.db.Update(tc.ctx(), func(tx *Tx) error {
						for range 1 + random.IntN(5) {
							key := fmt.Appendf(nil, "%c/%03d", 'a'+rune(random.IntN(3)), random.IntN(600))
							if random.IntN(3) == 0 {
								tx.Delete(key)
							} else {
								tx.Put(key, fmt.Append(nil, random.Int()))
							}
						}
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()

		for i, m := range mirrors {
			db := tc.members[i/len(prefixes)].db
			prefix := prefixes[i%len(prefixes)]
			tc.noError(db.ReadIndex(tc.ctx()))
			tc.waitFor(fmt.Sprintf("the Watch of %q to show what a View shows", prefix), func() bool {
				return m.equals(db, prefix)
			})
			m.check(t)
		}
	})
}

// A slow receiver does not block writes. It gets a Reset and ends up with the correct state.
func TestSlowWatchIsReset(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		tc.put(0, "a/first", "x")
		stuck, free := make(chan struct{}), make(chan struct{})
		var once sync.Once
		m := follow(t.Context(), db, "a/", func(Change) { once.Do(func() { close(stuck); <-free }) })
		<-stuck

		for i := range 5 {
			tc.noError(db.Update(tc.ctx(), func(tx *Tx) error {
				for j := range 1000 {
					tx.Put(fmt.Appendf(nil, "a/%d/%d", i, j), nil)
				}
				tx.Delete([]byte("a/first"))
				return nil
			}))
		}

		close(free)
		tc.waitFor("the Watch to be right again", func() bool { return m.equals(db, "a/") })
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.resets == 0 {
			t.Error("5,000 pending keys and no Reset")
		}
	})
}

func TestWatchIsResetAfterSnapshotInstall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		source := newBubbleCluster(t, nil, "berlin")
		for i := range 300 {
			source.put(0, fmt.Sprint("s", i), "x")
		}
		tc := newBubbleCluster(t, nil, "berlin")
		tc.put(0, "old", "x")
		db := tc.members[0].db
		m := follow(t.Context(), db, "", nil)
		tc.waitFor("the first state", func() bool { return m.equals(db, "") })

		from := source.members[0].db
		sendSnapshot(t, from, db, &raft.SnapshotMeta{
			Index: from.machine.applied.Load(), Term: from.machine.term.Load(),
			Configuration: db.raft.GetConfiguration().Configuration(), ConfigurationIndex: 1,
		})
		tc.noError(db.machine.Restore(io.NopCloser(eofReader{})))
		tc.waitFor("the installed state", func() bool { return m.equals(db, "") && len(dump(db)) == 300 })
		m.check(t)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.resets != 1 {
			t.Errorf("got %d resets, want 1", m.resets)
		}
	})
}

// A Watch ends when its context is cancelled, its receiver stops or the ledger closes.
func TestWatchEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[0].db
		ctx, cancel := context.WithCancel(t.Context())
		m := follow(ctx, db, "", nil)
		tc.waitFor("the initial state", func() bool { return m.equals(db, "") })
		cancel()
		<-m.done
		if !errors.Is(m.err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", m.err)
		}

		for range db.Watch(t.Context(), nil) {
			break // the receiver may leave at any time
		}

		tc.stop(0)
		for _, err := range db.Watch(t.Context(), nil) {
			if !errors.Is(err, raftnet.ErrClosed) {
				t.Errorf("after Close: %v", err)
			}
		}
	})
}

func TestTouchedRecordsChangesBeforeTheIteration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		changes := tc.members[0].db.Touched(tc.ctx(), []byte("a/"))
		tc.put(0, "a/early", "x")
		for key, err := range changes {
			if string(key) != "a/early" || err != nil {
				t.Errorf("got %q and the error %v, want a/early", key, err)
			}
			break
		}
	})
}

func BenchmarkWatchersUnconcerned(b *testing.B) {
	var ws watchers
	for i := range 64 {
		ws.add(&watcher{
			prefix:  fmt.Appendf(nil, "d/%02d/", i),
			wake:    make(chan struct{}, 1),
			pending: make(map[string]uint64),
		})
	}
	changes := []changedKey{{key: []byte("c/123456"), index: 1}, {key: []byte("d/99/xyz"), index: 1}}
	for b.Loop() {
		ws.notify(changes)
	}
}
