package replication

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// snapshotStore implements raft.SnapshotStore without snapshot files. The state, which is the database that committed
// entries are applied to, serves as the snapshot and also stores its metadata, so the two cannot diverge. There are two
// kinds of snapshot:
//
//   - A local snapshot only flushes this node's state and writes the metadata into it.
//   - A received snapshot arrives as a stream that the leader generates from its state. It is unpacked into a new
//     state, and the file CURRENT is pointed at that state. It is then pending until Raft calls machine.Restore.
type snapshotStore struct {
	dir    *ledgerDir
	states *states
	fatal  *raftstore.Failure

	mu           sync.Mutex
	meta         *raft.SnapshotMeta // nil: none yet
	pendingID    string             // id of a received snapshot that raft has not restored
	pendingState *stateDB           // the unpacked pending snapshot; nil if the current state is newer
}

// snapshotRecord is keySnapshot's value.
type snapshotRecord struct {
	Index         uint64 `cbor:"1,keyasint"`
	Term          uint64 `cbor:"2,keyasint"`
	Configuration []byte `cbor:"3,keyasint"`
	ConfigIndex   uint64 `cbor:"4,keyasint"`
	Ahead         uint64 `cbor:"5,keyasint,omitempty"` // index of the state, if it was newer than a received snapshot
}

func encodeSnapshotMeta(m *raft.SnapshotMeta) ([]byte, error) {
	return codec.Marshal(recordOf(m))
}

func recordOf(m *raft.SnapshotMeta) snapshotRecord {
	return snapshotRecord{Index: m.Index, Term: m.Term, Configuration: raft.EncodeConfiguration(m.Configuration),
		ConfigIndex: m.ConfigurationIndex}
}

// snapshotCovers returns the index of the last entry that the snapshot includes, so that the log need not have it. It
// returns 0 if there is no snapshot.
func snapshotCovers(r pebble.Reader) (uint64, error) {
	var rec snapshotRecord
	err := readRecord(r, keySnapshot, &rec)
	return max(rec.Index, rec.Ahead), err
}

// readSnapshotMeta returns the snapshot metadata in r, or nil if there is none.
func readSnapshotMeta(r pebble.Reader) (*raft.SnapshotMeta, error) {
	return readMeta(r, keySnapshot)
}

func readMeta(r pebble.Reader, key []byte) (*raft.SnapshotMeta, error) {
	stored, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read ledger snapshot: %w", err)
	}
	defer closer.Close()
	var rec snapshotRecord
	if err := codec.Unmarshal(stored, &rec); err != nil {
		return nil, err
	}
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID(rec.Index, rec.Term), Index: rec.Index, Term: rec.Term,
		Configuration: raft.DecodeConfiguration(rec.Configuration), ConfigurationIndex: rec.ConfigIndex,
	}, nil
}

func snapshotID(index, term uint64) string { return fmt.Sprintf("%d-%d", term, index) }

// List returns the newest snapshot, if there is one.
func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.meta == nil {
		return nil, nil
	}
	m := *s.meta
	return []*raft.SnapshotMeta{&m}, nil
}

// Open implements raft.SnapshotStore. Raft opens a received snapshot once to restore it; that one is already unpacked,
// so its stream is empty. Otherwise Open streams the current state and returns that state's index, term and
// configuration, which may be newer than those of the requested snapshot.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	meta, pending := s.meta, s.pendingID
	s.mu.Unlock()
	if meta == nil || meta.ID != id {
		return nil, nil, fmt.Errorf("ledger snapshot %s is gone", id)
	}
	m := *meta
	if pending == id {
		return &m, io.NopCloser(eofReader{}), nil
	}

	st, err := s.states.acquire()
	if err != nil {
		return nil, nil, err
	}
	r := &snapshotReader{states: s.states, st: st, snap: pebbleutil.Unwrap(st.pdb).NewSnapshot()}
	if err := fillSnapshotMeta(r.snap, &m); err != nil {
		return nil, nil, errors.Join(err, r.releaseState())
	}
	var w *io.PipeWriter
	r.PipeReader, w = io.Pipe()
	r.done.Go(func() { w.CloseWithError(writeStream(w, r.snap)) })
	return &m, r, nil
}

// fillSnapshotMeta fills in m to match the state in r.
func fillSnapshotMeta(r pebble.Reader, m *raft.SnapshotMeta) (err error) {
	m.Index, m.Term, err = readApplied(r)
	if err != nil {
		return err
	}
	conf, err := readMeta(r, keyConfig)
	if err != nil {
		return err
	}
	if conf != nil {
		m.Configuration = conf.Configuration
		m.ConfigurationIndex = conf.ConfigurationIndex
	}
	m.Size, err = streamSize(r)
	return err
}

var errUnpack = errors.New("snapshot unpacking did not finish")

type eofReader struct{}

func (eofReader) Read([]byte) (int, error) { return 0, io.EOF }

// A snapshotReader reads the stream that a goroutine generates from a Pebble snapshot of the state.
type snapshotReader struct {
	*io.PipeReader
	states *states
	st     *stateDB
	snap   *pebble.Snapshot
	done   sync.WaitGroup
}

// Close ends the stream and frees the state it was reading.
func (r *snapshotReader) Close() error {
	r.PipeReader.Close()
	r.done.Wait()
	return r.releaseState()
}

func (r *snapshotReader) releaseState() error {
	err := r.snap.Close()
	r.states.release(r.st)
	return err
}

// Create returns a sink for a new snapshot. For a local snapshot, machineSnapshot.Persist then sets its localState. For
// a received one, Raft writes the stream to it.
func (s *snapshotStore) Create(_ raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	return &snapshotSink{store: s, meta: raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID(index, term), Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: confIndex,
	}}, nil
}

// A snapshotSink becomes a listed snapshot when it is closed.
type snapshotSink struct {
	store      *snapshotStore
	meta       raft.SnapshotMeta
	localState *stateDB // for a local snapshot, the state that it covers

	// For a received snapshot, a goroutine unpacks the data from pipe into receivedState.
	receivedState *stateDB
	pipe          *io.PipeWriter
	unpacking     sync.WaitGroup
	unpackedIndex uint64
	unpackErr     error
}

// ID returns the snapshot's ID.
func (s *snapshotSink) ID() string { return s.meta.ID }

// Write unpacks a received stream as it comes.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if s.pipe == nil {
		st, err := s.store.dir.newState()
		if err != nil {
			return 0, err
		}
		var r *io.PipeReader
		s.receivedState = st
		s.unpackErr = errUnpack // stays set if a disk failure ends the goroutine early
		r, s.pipe = io.Pipe()
		s.unpacking.Go(func() {
			s.unpackedIndex, s.unpackErr = unpackStream(r, pebbleutil.Unwrap(st.pdb))
			r.CloseWithError(s.unpackErr)
		})
	}
	return s.pipe.Write(p)
}

// Cancel drops what was received.
func (s *snapshotSink) Cancel() error {
	if s.pipe == nil {
		return nil
	}
	s.pipe.CloseWithError(errors.New("snapshot cancelled"))
	s.unpacking.Wait()
	return s.store.dir.discard(s.receivedState)
}

// Close makes the snapshot durable and lists it.
func (s *snapshotSink) Close() error {
	if s.localState != nil {
		return s.store.finishLocal(s)
	}
	if s.pipe == nil {
		return fmt.Errorf("ledger snapshot %s is empty", s.meta.ID)
	}

	s.pipe.Close()
	s.unpacking.Wait()
	if s.unpackErr == nil && s.unpackedIndex != s.meta.Index {
		s.unpackErr = fmt.Errorf("%w: index is %d, want %d", errStream, s.unpackedIndex, s.meta.Index)
	}
	if s.unpackErr != nil {
		return errors.Join(s.unpackErr, s.store.dir.discard(s.receivedState))
	}
	return s.store.finishReceived(s)
}

// markSnapshot flushes a state and then durably writes the snapshot metadata into it.
func markSnapshot(st *stateDB, m *raft.SnapshotMeta) error {
	return markSnapshotAhead(st, m, 0)
}

// markSnapshotAhead is markSnapshot for a state that is newer than the received snapshot m. Raft empties the log even
// then, so the state's applied index is recorded. Otherwise the next Open would conclude that the log has lost entries.
func markSnapshotAhead(st *stateDB, m *raft.SnapshotMeta, appliedIndex uint64) error {
	if err := pebbleutil.Unwrap(st.pdb).Flush(); err != nil {
		return fmt.Errorf("sync ledger state: %w", err)
	}
	rec := recordOf(m)
	rec.Ahead = appliedIndex
	data, err := codec.Marshal(rec)
	if err != nil {
		return err
	}
	return st.pdb.Set(keySnapshot, data, pebble.Sync)
}

// markReceivedSnapshot is markSnapshot for a received state. It also writes keyConfig, which the stream omits.
func markReceivedSnapshot(st *stateDB, m *raft.SnapshotMeta) error {
	rec, err := encodeSnapshotMeta(m)
	if err != nil {
		return err
	}
	if err := st.pdb.Set(keyConfig, rec, pebble.NoSync); err != nil {
		return err
	}
	return markSnapshot(st, m)
}

// finishLocal makes a snapshot of this node's own state durable and lists it.
func (s *snapshotStore) finishLocal(sink *snapshotSink) error {
	if err := markSnapshot(sink.localState, &sink.meta); err != nil {
		return err
	}
	current, err := s.states.acquire()
	if err != nil {
		return err
	}
	defer s.states.release(current)

	s.mu.Lock()
	defer s.mu.Unlock()
	if current != sink.localState || s.pendingID != "" {
		return fmt.Errorf("ledger snapshot %s was superseded by an installed one", sink.meta.ID)
	}
	s.meta = &sink.meta
	return nil
}

// finishReceived switches CURRENT to the unpacked state. If the current state is newer, it keeps that instead.
func (s *snapshotStore) finishReceived(sink *snapshotSink) error {
	current, err := s.states.acquire()
	if err != nil {
		return errors.Join(err, s.dir.discard(sink.receivedState))
	}
	defer s.states.release(current)
	applied, _, err := readApplied(pebbleutil.Unwrap(current.pdb))
	if err != nil {
		return errors.Join(err, s.dir.discard(sink.receivedState))
	}

	next := sink.receivedState
	if applied > sink.unpackedIndex {
		if err := s.dir.discard(sink.receivedState); err != nil {
			return err
		}
		next = nil
		err = markSnapshotAhead(current, &sink.meta, applied)
	} else {
		err = markReceivedSnapshot(next, &sink.meta)
		if err == nil {
			err = s.dir.setCurrent(next.name)
		}
	}
	if err != nil {
		// The switch may be half done, so it is unsafe to continue.
		s.fatal.Park(fmt.Errorf("install ledger snapshot %s: %w", sink.meta.ID, err))
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.meta = &sink.meta
	s.pendingID = sink.meta.ID
	s.pendingState = next
	return nil
}

// takePending hands the pending snapshot's state to machine.Restore. The state is nil if the current one is newer.
func (s *snapshotStore) takePending() (*stateDB, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingID == "" {
		return nil, errors.New("no ledger snapshot was received")
	}
	next := s.pendingState
	s.pendingID = ""
	s.pendingState = nil
	return next, nil
}

// close closes the state of a pending snapshot. It keeps the files, because CURRENT already names them.
func (s *snapshotStore) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingState == nil {
		return nil
	}
	next := s.pendingState
	s.pendingState = nil
	return next.pdb.Close()
}
