package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/replication/internal/raftstore"
)

const (
	// keyMissed holds backlog.end in Raft's stable store, so that a restart does not make the replica trusted again.
	keyMissed = "valise-missed"
	// backlogTimeout is how long readers wait for a backlog that does not shrink.
	backlogTimeout = 5 * time.Second
)

// A backlog is a range of committed entries that a peer has reported, but could not send at once.
type backlog struct {
	start, end uint64
	reportedAt time.Time
	progressAt time.Time // when start last changed; zero after a restart
}

// missedChanges remembers that this replica is known to be out of date, as opposed to merely unconfirmed.
type missedChanges struct {
	log     *raftstore.LogStore
	mu      sync.Mutex              // serialises changes
	current atomic.Pointer[backlog] // nil if there is none
}

func (m *missedChanges) load(log *raftstore.LogStore) error {
	m.log = log
	end, err := log.GetUint64([]byte(keyMissed))
	if errors.Is(err, raftstore.ErrStableMissing) {
		return nil
	}
	if err != nil {
		return err
	}
	m.current.Store(&backlog{end: end})
	return nil
}

// record notes that the entries up to end are committed, while this replica has only those up to start.
func (m *missedChanges) record(start, end uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var old backlog
	if current := m.current.Load(); current != nil {
		old = *current
	}
	next := backlog{start: start, end: max(end, old.end), reportedAt: time.Now(), progressAt: old.progressAt}
	if start > old.start {
		next.progressAt = next.reportedAt
	}
	m.current.Store(&next)
	if next.end > old.end {
		_ = m.log.SetUint64([]byte(keyMissed), next.end) // a failure stops the replica
	}
}

// clearIfCaughtUp forgets the backlog once it is applied. A later confirmation by a leader counts too, because a
// recovery or a rollback may have discarded the entries.
func (m *missedChanges) clearIfCaughtUp(applied uint64, confirmedAt time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := m.current.Load()
	if b != nil && (applied >= b.end || confirmedAt.After(b.reportedAt)) {
		m.current.Store(nil)
		m.log.Drop(keyMissed)
	}
}

// CheckMissed returns an error that matches ErrNoQuorum if this replica knows of committed changes that it lacks. Call
// it before an access decision. It waits up to five seconds while the replica is catching up. A replica that is merely
// cut off passes at once.
func (db *DB) CheckMissed(ctx context.Context) error {
	b := db.missed.current.Load()
	if b == nil {
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, b.progressAt.Add(backlogTimeout))
	defer cancel()
	if db.applied.wait(ctx, b.end) != nil {
		return fmt.Errorf("%w: this node has missed changes that other nodes have applied", ErrNoQuorum)
	}
	return nil
}
