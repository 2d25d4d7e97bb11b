package replication

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// This file recovers a cluster that has permanently lost its majority. Each recovery starts a new generation. Nodes
// present their generation in the handshake (hello), so that those from before the recovery cannot mix with the
// recovered cluster.

// Recovered describes the replica that Recover used, so that an operator can judge what may be missing. Anything
// committed after Last is lost.
type Recovered struct {
	Number uint64 // recoveries of this cluster so far, this one included

	// The entries up to Applied are known to be committed. The later ones up to Last are kept too, although some may
	// never have been acknowledged.
	Applied, AppliedTerm uint64
	Last, LastTerm       uint64
	// LastTime is when the entry at Last was appended, by its leader's clock. It is zero if a snapshot has emptied the
	// log.
	LastTime time.Time

	Servers []RecoveredServer // the last configuration known to this replica
}

// A RecoveredServer was a server of the cluster before it was recovered.
type RecoveredServer struct {
	ID    peer.ID
	Voter bool
}

// recoveredRecord is the stored form of Recovered. The last one is kept in Raft's stable store under keyRecovered.
type recoveredRecord struct {
	Number      uint64            `cbor:"1,keyasint"`
	At          uint64            `cbor:"2,keyasint"` // log index of the single-voter configuration
	Applied     uint64            `cbor:"3,keyasint"`
	AppliedTerm uint64            `cbor:"4,keyasint"`
	Last        uint64            `cbor:"5,keyasint"`
	LastTerm    uint64            `cbor:"6,keyasint"`
	LastTime    int64             `cbor:"7,keyasint,omitempty"` // ns since 1970; 0: unknown
	Servers     []recoveredServer `cbor:"8,keyasint"`
}

type recoveredServer struct {
	ID    string `cbor:"1,keyasint"`
	Voter bool   `cbor:"2,keyasint"`
}

const keyRecovered = "valise-recovered"

// Recover turns a stopped node's replica into a single-voter cluster, after a majority of the voters has been lost
// permanently. It keeps all entries and starts a new recovery generation. Former members that return are rejected, stop
// with a RecoveredError, and must join again.
//
// Call it on only one node, the one with the newest replica. If it is called on two, one of them stops when they
// connect. Recover is atomic, and repeating it only returns the report again.
//
// It returns ErrWhole if this node is already the only voter and can be opened. If Config.Network is set, it first probes
// the other servers, and returns ErrAlive if they have a leader.
func Recover(c Config) (Recovered, error) { return reportOffline(c, (*DB).recover) }

// Recoverable reports what Recover would keep of a stopped node's replica, without recovering it. Use it to choose the
// newest replica: the one with the highest LastTerm, and then the highest Last. An entry that is durable at two sites
// is in the newest replica of each site, but not necessarily in the others.
func Recoverable(c Config) (Recovered, error) { return reportOffline(c, (*DB).inspect) }

// ViewStopped is like View for the replica of a stopped node. After a crash, fn may see a state from before the last commits.
func ViewStopped(c Config, fn func(tx *Tx) error) error {
	return withOfflineDB(c, func(db *DB) error { return db.View(fn) })
}

// reportOffline calls fn with a stopped node's replica, and converts its result.
func reportOffline(c Config, fn func(*DB) (recoveredRecord, error)) (Recovered, error) {
	if c.Dir == "" || c.ID == "" {
		return Recovered{}, errors.New("replication: Recover needs Config.Dir and Config.ID")
	}

	var rec recoveredRecord
	err := withOfflineDB(c, func(db *DB) (err error) {
		rec, err = fn(db)
		return err
	})
	if err != nil {
		return Recovered{}, fmt.Errorf("recover ledger: %w", err)
	}
	return rec.report()
}

// withOfflineDB opens a stopped node's files without starting Raft, and calls fn.
func withOfflineDB(c Config, fn func(*DB) error) error {
	db := &DB{config: c.withDefaults(), self: c.ID.String()}
	db.ctx, db.cancel = context.WithCancel(context.Background())
	defer db.cancel()
	db.fatal = raftstore.NewFailure(db.config.Logger)
	defer db.fatal.UnparkAll()

	return db.runUntilDiskFailure(func() error {
		if err := db.openFiles(); err != nil {
			return err
		}
		err := fn(db)
		return errors.Join(err, db.closeFiles())
	})
}

// recover performs the recovery. It takes effect atomically, with the synced write in recoverLog.
func (db *DB) recover() (recoveredRecord, error) {
	conf, confIndex, err := db.lastConfiguration()
	if err != nil {
		return recoveredRecord{}, err
	}
	if isOnlyVoter(conf, db.self) && db.checkExcluded() == nil {
		return db.lastRecovery()
	}
	if db.othersHaveLeader(probeBeforeRecover, serversOf(conf), db.generation.current()) {
		return recoveredRecord{}, ErrAlive
	}

	rec, err := db.inspect()
	if err != nil {
		return rec, err
	}
	if db.log.Last == 0 { // the new entries must follow a snapshot without a gap
		if err := db.snapshotState(rec, conf, confIndex); err != nil {
			return rec, err
		}
	}

	supersededBy, err := getGeneration(db.log, keySupersededBy)
	if err != nil {
		return rec, err
	}
	next := raftnet.Generation{
		Number: max(db.generation.current().Number, supersededBy.Number) + 1,
		ID:     randomID(),
		At:     time.Now().UnixMilli(),
	}
	rec.Number = next.Number
	rec.At = rec.Last + 2 // the configuration is the second entry that recoverLog appends
	return rec, recoverLog(db.log, rec, db.generation.current(), next, db.self)
}

// Timeouts for probing the other servers for a leader.
const (
	probeBeforeRecover = 15 * time.Second
	probeBeforeOpen    = 5 * time.Second // before the first Open after a recovery
)

func serversOf(conf raft.Configuration) (ids []string) {
	for _, s := range conf.Servers {
		ids = append(ids, string(s.ID))
	}
	return ids
}

// othersHaveLeader reports whether one of the servers is a leader or belongs to a generation later than claimed.
// claimed is the generation from before the recovery. This node presents it in the handshake, because the recovery's
// new generation would make the servers stop.
func (db *DB) othersHaveLeader(wait time.Duration, servers []string, claimed raftnet.Generation) bool {
	if db.config.Network == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(db.ctx, wait)
	defer cancel()

	claimedHello := func() raftnet.Hello {
		h := db.ownHello()
		h.Recovery = claimed.Number
		h.GenerationID = []byte(claimed.ID)
		h.At = claimed.At
		return h
	}
	var sawLaterGeneration atomic.Bool
	checkHello := func(_ peer.ID, theirs raftnet.Hello) error {
		// A Fresh peer has an empty replica, so its generation proves nothing.
		if !theirs.Fresh && theirs.Generation().Compare(claimed) > 0 {
			sawLaterGeneration.Store(true)
		}
		return nil
	}
	caller := raftnet.NewCaller(db.config.Network, raftnet.NewHandshaker(claimedHello, checkHello, db.config.Logger))
	defer caller.Close()

	results := make(chan bool, len(servers))
	for _, server := range servers {
		go func() { results <- db.isRemoteLeader(ctx, caller, server) }()
	}

	for range servers {
		if <-results || sawLaterGeneration.Load() {
			return true
		}
	}
	return sawLaterGeneration.Load()
}

// isRemoteLeader reports whether server is another node and answers a read index request. Only a leader with a
// quorum can do so.
func (db *DB) isRemoteLeader(ctx context.Context, caller *raftnet.Caller, server string) bool {
	id, err := peer.Decode(server)
	if err != nil || id == db.config.ID {
		return false
	}
	request := append(raftnet.Frame(raftnet.RequestReadIndex, 1), raftnet.ReadIndexNow)
	status, _, err := caller.Call(ctx, id, raftnet.SealFrame(request), nil)
	return err == nil && status == raftnet.StatusOK
}

// keyPendingRecovery exists from Recover until the first Open. Its value is the previous generation, as a
// raftnet.GenerationRecord.
const keyPendingRecovery = "valise-unserved"

// openRecovered finalises a pending recovery at the first Open. It fails if the other servers have a leader by now,
// since the recovery was then unnecessary and has accepted no writes yet.
func (db *DB) openRecovered() error {
	_, err := db.log.Get([]byte(keyPendingRecovery))
	if errors.Is(err, raftstore.ErrStableMissing) {
		return nil
	}
	previousGen, genErr := getGeneration(db.log, keyPendingRecovery)
	rec, reportErr := db.lastRecovery()
	if err := errors.Join(err, genErr, reportErr); err != nil {
		return err
	}

	var servers []string
	for _, s := range rec.Servers {
		servers = append(servers, s.ID)
	}
	if db.othersHaveLeader(probeBeforeOpen, servers, previousGen) {
		return fmt.Errorf("this node was recovered by itself, and %w", ErrAlive)
	}
	db.generation.markOpened(time.Now())
	return nil
}

func randomID() string {
	id := make([]byte, 16)
	rand.Read(id)
	return string(id)
}

func isOnlyVoter(conf raft.Configuration, id string) bool {
	var voters []string
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	return len(voters) == 1 && voters[0] == id
}

// lastRecovery returns the report of the last Recover, or ErrWhole if there was none.
func (db *DB) lastRecovery() (rec recoveredRecord, err error) {
	stored, err := db.log.Get([]byte(keyRecovered))
	if errors.Is(err, raftstore.ErrStableMissing) {
		return rec, ErrWhole
	}
	if err != nil {
		return rec, err
	}
	err = codec.Unmarshal(stored, &rec)
	return rec, err
}

// lastConfiguration returns the newest Raft configuration in this replica, committed or not.
func (db *DB) lastConfiguration() (conf raft.Configuration, index uint64, err error) {
	st, err := db.states.acquire()
	if err != nil {
		return conf, 0, err
	}
	defer db.states.release(st)

	for _, key := range [][]byte{keySnapshot, keyConfig} {
		m, err := readMeta(pebbleutil.Unwrap(st.pdb), key)
		if err != nil {
			return conf, 0, err
		}
		if m != nil && m.ConfigurationIndex >= index {
			conf, index = m.Configuration, m.ConfigurationIndex
		}
	}

	// The log may have a newer configuration than the state.
	var l raft.Log
	for i := max(db.log.First, index+1); i > 0 && i <= db.log.Last; i++ {
		if err := db.log.Read(i, &l); err != nil {
			return conf, 0, err
		}
		if l.Type == raft.LogConfiguration {
			conf, index = raft.DecodeConfiguration(l.Data), i
		}
	}
	if index == 0 {
		return conf, 0, fmt.Errorf("this replica never belonged to a cluster: %w", ErrNoLedger)
	}
	return conf, index, nil
}

// inspect returns this replica's servers and last entry. If the log is empty, the last entry is the applied one.
func (db *DB) inspect() (recoveredRecord, error) {
	rec := recoveredRecord{
		Number:      db.generation.current().Number,
		Applied:     db.machine.applied.Load(),
		AppliedTerm: db.machine.term.Load(),
	}
	conf, _, err := db.lastConfiguration()
	if err != nil {
		return rec, err
	}
	for _, s := range conf.Servers {
		rec.Servers = append(rec.Servers, recoveredServer{string(s.ID), s.Suffrage == raft.Voter})
	}

	if db.log.Last == 0 {
		rec.Last = rec.Applied
		rec.LastTerm = rec.AppliedTerm
		return rec, nil
	}
	var l raft.Log
	if err := db.log.Read(db.log.Last, &l); err != nil {
		return rec, err
	}
	rec.Last = l.Index
	rec.LastTerm = l.Term
	rec.LastTime = max(l.AppendedAt.UnixNano(), 0) // the bootstrap entry has no time
	return rec, nil
}

// snapshotState marks the state as a snapshot, since it may be newer than the snapshot that emptied the log.
func (db *DB) snapshotState(rec recoveredRecord, conf raft.Configuration, confIndex uint64) error {
	st, err := db.states.acquire()
	if err != nil {
		return err
	}
	defer db.states.release(st)
	return markSnapshot(st, &raft.SnapshotMeta{
		Index:              rec.Last,
		Term:               rec.LastTerm,
		Configuration:      conf,
		ConfigurationIndex: confIndex,
	})
}

// recoverLog appends the new generation and a single-voter configuration in a new term, in one synced batch with the
// related stable values.
func recoverLog(log *raftstore.LogStore, rec recoveredRecord, previous, next raftnet.Generation, self string) error {
	term, err := log.GetUint64([]byte("CurrentTerm"))
	if err != nil && !errors.Is(err, raftstore.ErrStableMissing) {
		return err
	}
	term = max(term, rec.LastTerm) + 1

	nextGen, err := codec.Marshal(next.Record())
	if err != nil {
		return err
	}
	prevGen, err := codec.Marshal(previous.Record())
	if err != nil {
		return err
	}
	report, err := codec.Marshal(rec)
	if err != nil {
		return err
	}

	b := log.Pebble.NewBatch()
	defer b.Close()
	now := time.Now()
	entries := []*raft.Log{
		{Type: raft.LogCommand, Data: append([]byte{entryRecovered}, nextGen...)},
		{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(onlyVoter(self))},
	}
	for i, entry := range entries {
		entry.Index = rec.Last + 1 + uint64(i)
		entry.Term = term
		entry.AppendedAt = now
		err = errors.Join(err, b.Set(raftstore.LogKey(entry.Index), raftstore.EncodeLog(entry), nil))
	}

	stableKey := func(name string) []byte { return raftstore.StableKey([]byte(name)) }
	err = errors.Join(err,
		b.Set(stableKey("CurrentTerm"), binary.BigEndian.AppendUint64(nil, term), nil),
		b.Set(stableKey(keyOwnGeneration), nextGen, nil),
		b.Set(stableKey(keyRecovered), report, nil),
		b.Set(stableKey(keyPendingRecovery), prevGen, nil),
		b.Delete(stableKey(keyLostHistory), nil),
		b.Delete(stableKey(keyDiverged), nil),
		b.Delete(stableKey(keySupersededBy), nil))
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	if err != nil {
		log.Fatal.Park(fmt.Errorf("write ledger log: %w", err))
	}
	return nil
}

func (rec recoveredRecord) report() (Recovered, error) {
	r := Recovered{
		Number:      rec.Number,
		Applied:     rec.Applied,
		AppliedTerm: rec.AppliedTerm,
		Last:        rec.Last,
		LastTerm:    rec.LastTerm,
	}
	if rec.LastTime != 0 {
		r.LastTime = time.Unix(0, rec.LastTime)
	}
	for _, s := range rec.Servers {
		id, err := peer.Decode(s.ID)
		if err != nil {
			return r, fmt.Errorf("server %q of the old configuration: %w", s.ID, err)
		}
		r.Servers = append(r.Servers, RecoveredServer{id, s.Voter})
	}
	return r, nil
}
