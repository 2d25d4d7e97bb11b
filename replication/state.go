package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// The state is the database to which committed Raft entries are applied. The first byte of a key selects one of these
// key spaces. A Tx sees only spaceUser.
const (
	spaceInternal byte = 0x00
	spaceUser     byte = 0x01
)

// Keys of spaceInternal.
var (
	keyApplied    = []byte{spaceInternal, 'a'} // index and term of the last entry applied
	keyConfig     = []byte{spaceInternal, 'c'} // raft's configuration as of that index
	keyFormat     = []byte{spaceInternal, 'f'} // the active format
	keyGeneration = []byte{spaceInternal, 'r'} // the recovery generation
	keySnapshot   = []byte{spaceInternal, 's'} // the snapshot this durable state covers
)

// keyNode holds the numbers with which the state machine detects a node's duplicate proposals (see nodeOutcomes).
func keyNode(node string) []byte { return append([]byte{spaceInternal, 'n'}, node...) }

// keyOutcome holds the result of the node's proposal with the given sequence number.
func keyOutcome(node string, seq uint64) []byte {
	k := codec.AppendBytes([]byte{spaceInternal, 'o'}, []byte(node))
	return binary.BigEndian.AppendUint64(k, seq)
}

func userKey(key []byte) []byte {
	stored := make([]byte, 0, len(key)+1)
	stored = append(stored, spaceUser)
	return append(stored, key...)
}

// userBounds returns iterator bounds for the user keys in [from, to). A nil to means no upper bound.
func userBounds(from, to []byte) *pebble.IterOptions {
	o := &pebble.IterOptions{LowerBound: userKey(from), UpperBound: []byte{spaceUser + 1}}
	if to != nil {
		o.UpperBound = userKey(to)
	}
	return o
}

// A stored value is the index of the entry that wrote it, eight bytes big-endian,
// then the value.
const versionSize = 8

func splitValue(stored []byte) (index uint64, value []byte, err error) {
	if len(stored) < versionSize {
		return 0, nil, fmt.Errorf("%w: value of %d bytes", raftstore.ErrCorrupt, len(stored))
	}
	return binary.BigEndian.Uint64(stored), stored[versionSize:], nil
}

// readUser reads a user key. The value is a copy.
func readUser(r pebble.Reader, key []byte) (cachedRead, error) {
	stored, closer, err := r.Get(userKey(key))
	if errors.Is(err, pebble.ErrNotFound) {
		return cachedRead{}, nil
	}
	if err != nil {
		return cachedRead{}, fmt.Errorf("read ledger state: %w", err)
	}
	defer closer.Close()
	index, value, err := splitValue(stored)
	if err != nil {
		return cachedRead{}, err
	}
	return cachedRead{index: index, value: append(make([]byte, 0, len(value)), value...), exists: true}, nil
}

// readApplied reads the index and term of the last entry in r.
func readApplied(r pebble.Reader) (index, term uint64, err error) {
	stored, closer, err := r.Get(keyApplied)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("read applied index: %w", err)
	}
	defer closer.Close()
	if len(stored) != 16 {
		return 0, 0, fmt.Errorf("%w: applied index of %d bytes", raftstore.ErrCorrupt, len(stored))
	}
	return binary.BigEndian.Uint64(stored), binary.BigEndian.Uint64(stored[8:]), nil
}

func encodeApplied(index, term uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, index), term)
}

// A stateDB is one state database on disk. Installing a snapshot replaces it.
type stateDB struct {
	pdb       pebbleutil.DB
	name      string // directory under Config.Dir
	readCache readCache
	latest    latestView

	// guarded by states.mu
	refs    int
	retired bool // replaced or closing; dropped once refs is 0
}

// states reference-counts the state databases. A replaced one is closed only after its last reader, because Pebble's
// Close does not wait for iterators.
type states struct {
	drop func(*stateDB) // closes a state; called once per state, without mu

	mu      sync.Mutex
	idle    sync.Cond // on mu: some retired state was dropped
	current *stateDB
	open    int // states not yet dropped
	closed  bool
}

func newStates(first *stateDB, drop func(*stateDB)) *states {
	s := &states{drop: drop, current: first, open: 1}
	s.idle.L = &s.mu
	return s
}

// acquire returns the current state. The caller must release it.
func (s *states) acquire() (*stateDB, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, raftnet.ErrClosed
	}
	s.current.refs++
	return s.current, nil
}

func (s *states) release(st *stateDB) {
	s.mu.Lock()
	st.refs--
	unused := st.retired && st.refs == 0
	s.mu.Unlock()
	if unused {
		s.dropAndNotify(st)
	}
}

func (s *states) dropAndNotify(st *stateDB) {
	s.drop(st)
	s.mu.Lock()
	s.open--
	s.mu.Unlock()
	s.idle.Broadcast()
}

// swap makes next the current state and retires the one before.
func (s *states) swap(next *stateDB) {
	s.mu.Lock()
	old := s.current
	s.current = next
	s.open++
	old.retired = true
	unused := old.refs == 0
	s.mu.Unlock()
	if unused {
		s.dropAndNotify(old)
	}
}

// close rejects new readers and waits until all states are closed.
func (s *states) close() {
	s.mu.Lock()
	s.closed = true
	st := s.current
	firstClose := !st.retired
	st.retired = true
	unused := firstClose && st.refs == 0
	s.mu.Unlock()
	if unused {
		s.dropAndNotify(st)
	}

	s.mu.Lock()
	for s.open > 0 {
		s.idle.Wait()
	}
	s.mu.Unlock()
}
