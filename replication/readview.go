package replication

import (
	"sync"
	"sync/atomic"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
)

// A readView is a Pebble snapshot that the transactions between two commits share. Closing a snapshot takes Pebble's main
// lock and plans compactions, which costs more than a typical transaction's cached reads.
type readView struct {
	snap  pebbleutil.Snapshot
	phase uint64        // identifies snap's state to the read cache
	index atomic.Uint64 // of the last entry in snap; 0 until it has been read
	refs  atomic.Int64
}

func (v *readView) release() {
	if v != nil && v.refs.Add(-1) == 0 {
		v.snap.Close()
	}
}

// latestView holds one reference to the view of the current state, if there is one.
type latestView struct {
	mu   sync.Mutex
	view *readView
}

// acquireView returns a view that includes every finished commit. The caller must release it.
func (st *stateDB) acquireView() *readView {
	st.latest.mu.Lock()
	defer st.latest.mu.Unlock()
	v := st.latest.view
	if v == nil || v.phase != st.readCache.phase.Load() {
		v = &readView{}
		v.phase = st.readCache.phaseOf(func() { v.snap = st.pdb.NewSnapshot() })
		if v.phase != unstablePhase && st.latest.view == nil {
			v.refs.Add(1)
			st.latest.view = v
		}
	}
	v.refs.Add(1)
	return v
}

// drop must follow each commit, so that no snapshot keeps deleted values on the disk, and precede closing the database.
func (l *latestView) drop() {
	l.mu.Lock()
	v := l.view
	l.view = nil
	l.mu.Unlock()
	v.release()
}
