package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A DB is this node's replica of the ledger, a key-value database that Raft replicates. It consists of two Pebble
// databases: the Raft log, and the state, to which committed entries are applied. It is safe for concurrent use.
type DB struct {
	config   settings
	self     string // config.ID as a Raft server ID
	openedAt time.Time

	openedIndex      uint64    // applied index at Open
	lastAppendAtOpen time.Time // append time of the last log entry at Open

	disk       *diskWatch
	stalled    atomic.Bool // a disk call is blocked
	dir        *ledgerDir
	logDB      pebbleutil.DB
	log        *raftstore.LogStore
	logCache   *raftstore.LogCache
	states     *states
	snapshots  *snapshotStore
	machine    *machine           // the Raft state machine
	fatal      *raftstore.Failure // collects errors that stop this replica
	generation *localGeneration   // identifies the last disaster recovery
	handshaker *raftnet.Handshaker
	diverged   *divergences

	streams     *raftnet.StreamLayer
	transport   *raftnet.Transport
	raft        *raft.Raft
	startedRaft atomic.Pointer[raft.Raft] // same as raft, but safe to read from Raft's goroutines during start-up
	leader      *leader                   // serves requests while this node leads
	leadership  *leadership               // tracks which node leads
	caller      *raftnet.Caller           // sends requests to a remote leader
	responder   *raftnet.Responder        // receives other nodes' requests
	proposer    *proposer                 // queues this node's writes
	reads       readIndexer
	applied     indexWait // lets callers wait until an index is applied
	missed      missedChanges
	watchers    watchers
	recorders   recorders
	lastLeader  atomic.Pointer[cachedLeader]
	reruns      atomic.Uint64 // Updates run again after a conflict

	interceptor atomic.Pointer[Interceptor] // nil except in tests
	slowdown    atomic.Int64                // see extended
	removalWait atomic.Value                // string: why a server cannot be removed yet

	ctx    context.Context // ends when the ledger closes or fails
	cancel context.CancelFunc
	loops  sync.WaitGroup // background goroutines
	ops    sync.WaitGroup // API calls in progress

	mu             sync.Mutex // guards the fields below
	closed         bool
	done           chan struct{}     // closed at the end of Close
	servers        []Server          // from SetServers
	sites          map[string]string // site of each server, by Raft ID
	serversChanged chan struct{}     // buffered

	ageMu       sync.Mutex // guards the fields below
	confirmedAt time.Time  // when this replica was last known to be up to date
	isConfirmed bool       // confirmedAt is set
}

// Create durably creates an empty ledger in c.Dir. If bootstrap is set, the ledger is a single-node cluster. Otherwise
// it waits to be added by a leader. Create returns ErrExists if there is already a ledger. An interrupted Create may be
// repeated.
func Create(c Config, bootstrap bool) error {
	if c.Dir == "" || c.ID == "" {
		return errors.New("replication: Create needs Config.Dir and Config.ID")
	}
	config := c.withDefaults()

	fatal := raftstore.NewFailure(config.Logger)
	defer fatal.UnparkAll()
	created := make(chan error, 1)
	dir := &ledgerDir{fs: config.FS, dir: config.Dir, cache: config.Cache, fatal: fatal}
	go func() { created <- dir.create(c.ID, bootstrap) }() // if the disk fails, this blocks until UnparkAll
	select {
	case err := <-created:
		return err
	case err := <-fatal.Failed:
		return err
	}
}

// Open starts the ledger in c.Dir, or returns ErrNoLedger if there is none. On error nothing is left running, except
// Pebble goroutines that are blocked on a failed disk.
func Open(ctx context.Context, c Config) (*DB, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	db := &DB{
		config:         c.withDefaults(),
		self:           c.ID.String(),
		openedAt:       time.Now(),
		done:           make(chan struct{}),
		serversChanged: make(chan struct{}, 1),
	}
	db.ctx, db.cancel = context.WithCancel(context.Background())
	db.fatal = raftstore.NewFailure(db.config.Logger)

	if err := db.runUntilDiskFailure(db.open); err != nil {
		db.cancel()
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	db.startLoops()
	return db, nil
}

// open opens the databases and starts Raft.
func (db *DB) open() error {
	if err := db.openFiles(); err != nil {
		return err
	}
	if err := db.checkExcluded(); err != nil {
		return errors.Join(err, db.closeFiles())
	}
	if err := db.openRecovered(); err != nil {
		return errors.Join(err, db.closeFiles())
	}
	if err := db.openRaft(); err != nil {
		return errors.Join(err, db.closeFiles())
	}
	return nil
}

// runUntilDiskFailure runs fn, and cleans up if the disk fails meanwhile. A goroutine whose write fails is parked: it
// blocks until UnparkAll makes it exit. Close normally calls UnparkAll, but the caller of Open has no DB to close yet,
// so this function does it.
//
// On a failure, fatal.Down is closed and fatal.Failed delivers the error.
func (db *DB) runUntilDiskFailure(fn func() error) error {
	result := make(chan error, 1)
	go func() {
		defer close(result) // a parked goroutine exits without sending a result
		result <- fn()
	}()
	select {
	case err := <-result:
		return err
	case <-db.fatal.Down:
	}

	db.fatal.UnparkAll()
	select {
	case err, ok := <-result:
		if ok && err == nil {
			return nil // the failure did not affect fn; Fatal reports it
		}
		if db.transport != nil {
			db.transport.Close()
		}
		db.abandonFiles()
	case <-time.After(abandonTimeout): // the goroutine is stuck in Pebble; leak it
	}
	return <-db.fatal.Failed
}

// startLoops starts the background goroutines and registers the protocol handlers.
func (db *DB) startLoops() {
	for range numSenders {
		db.loops.Go(func() { db.proposer.run(db.ctx) })
	}
	db.loops.Go(func() { db.leader.followUpLoop(db.ctx) })
	db.loops.Go(db.leaderReadyLoop)
	db.loops.Go(db.configLoop)
	db.loops.Go(func() { db.confirmLoop(db.ctx) })
	db.loops.Go(func() { db.stateSyncLoop(db.ctx) })
	db.loops.Go(db.adaptTimeoutsLoop)
	db.loops.Go(func() { (&puller{db: db}).run(db.ctx) })
	db.loops.Go(db.diskWatchLoop)
	db.loops.Go(db.stopOnFailure)

	db.config.Network.Handle(raftnet.ProtoRaft, func(s network.Stream) { db.streams.Serve(s) })
	db.config.Network.Handle(raftnet.ProtoLedger, func(s network.Stream) { db.responder.Serve(s) })
}

// stopOnFailure waits for a fatal error, and then withdraws the node from the cluster.
func (db *DB) stopOnFailure() {
	select {
	case <-db.fatal.Down:
		db.streams.Kill() // a node that cannot write must stop sending heartbeats
		db.cancel()
		db.proposer.close()
	case <-db.ctx.Done():
	}
}

// leaderReadyLoop prepares this node to serve as leader each time it is elected.
func (db *DB) leaderReadyLoop() {
	for {
		if db.leader.becomeReady(db.ctx) {
			db.wakeConfigLoop()
		}
		select {
		case <-db.raft.LeaderCh():
		case <-time.After(lifecycle.UntilTick(db.config.Heartbeat)):
		case <-db.ctx.Done():
			return
		}
	}
}

// onApplied is called by the state machine when a batch of entries has become visible.
func (db *DB) onApplied(index uint64, changed []changedKey, ownAttempts []proposalResult) {
	db.watchers.notify(changed)
	db.recorders.add(changed)
	db.reportOutcomes(ownAttempts)
	db.applied.advanceTo(index)
}

// onSnapshotInstalled is called by the state machine when a snapshot has replaced the state.
func (db *DB) onSnapshotInstalled(index uint64, ownAttempts []proposalResult) {
	db.watchers.resetAll()
	db.recorders.skipTo(index)
	db.reportOutcomes(ownAttempts)
	db.applied.advanceTo(index)
}

// reportOutcomes passes the results of this node's write attempts to the Update calls that await them. An attempt that
// the proposer does not know means that the node was restored from an older copy. The node then starts a new
// incarnation (a new series of attempt IDs), so that no ID is used twice.
func (db *DB) reportOutcomes(ownAttempts []proposalResult) {
	if !db.proposer.deliverOutcomes(ownAttempts) {
		db.startIncarnation(db.machine.incarnation)
	}
}

// beginOp registers an API call. On success the caller must call db.ops.Done.
func (db *DB) beginOp() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed {
		return raftnet.ErrClosed
	}
	db.ops.Add(1)
	return nil
}

// Fatal returns a channel that delivers one error when this replica can no longer be written, and is then closed. The
// node must stop. Until Close, only View still works.
func (db *DB) Fatal() <-chan error { return db.fatal.Failed }

// TransferLeadership hands leadership to another voter. It returns nil if this node is not the leader afterwards.
func (db *DB) TransferLeadership(ctx context.Context) error { return db.transfer(ctx, "") }

// TransferLeadershipTo is like TransferLeadership but names the new leader.
func (db *DB) TransferLeadershipTo(ctx context.Context, id peer.ID) error {
	return db.transfer(ctx, id.String())
}

// transfer hands leadership to the server with the given ID, or to any voter if to is empty.
func (db *DB) transfer(ctx context.Context, to string) error {
	if err := db.beginOp(); err != nil {
		return err
	}
	defer db.ops.Done()

	if db.raft.State() != raft.Leader {
		return nil
	}
	err := db.leader.transferLeadership(ctx, to)
	if db.raft.State() != raft.Leader {
		return nil
	}
	if err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}
