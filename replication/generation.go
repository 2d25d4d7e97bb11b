package replication

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A RecoveredError means that the cluster was recovered without this node, so this replica's history has diverged. The
// node must join again.
type RecoveredError struct {
	Number uint64 // the cluster's number of recoveries
	Here   uint64 // the number of recoveries known to this replica
}

func (e *RecoveredError) Error() string {
	return fmt.Sprintf("the cluster was recovered without this node (the cluster is at recovery %d, "+
		"this node at recovery %d): join it again",
		e.Number, e.Here)
}

// Keys in Raft's stable store. Each value is a raftnet.GenerationRecord (see localGeneration). The strings are on disk,
// so they keep their older wording.
const (
	keyOwnGeneration      = "valise-lineage" // this replica's generation
	keySupersededBy       = "valise-left"    // the later generation that superseded it
	keyRejectedGeneration = "valise-away"    // the highest generation rejected because this side kept its quorum
)

// localGeneration holds this replica's recovery generation. Each Recover starts a new generation, and nodes of
// different generations must not exchange Raft messages. It is stored next to the Raft log, because it is needed before
// any entry is applied.
type localGeneration struct {
	log            *raftstore.LogStore
	isEmpty        func() bool                      // reports whether the replica is empty and may adopt any generation
	hadQuorumAfter func(time.Time) (yes, sure bool) // sure is false if it is too early to tell; nil until Raft starts

	mu  sync.Mutex                         // serialises writers; held forever if the disk fails
	own atomic.Pointer[raftnet.Generation] // atomic, so that readers never wait for mu
}

// openGeneration loads this replica's generation: the later of appliedGen and the one in the stable store.
func openGeneration(log *raftstore.LogStore, appliedGen raftnet.Generation, isEmpty func() bool) (*localGeneration, error) {
	g := &localGeneration{log: log, isEmpty: isEmpty}
	g.own.Store(&appliedGen)
	stored, err := getGeneration(log, keyOwnGeneration)
	if err != nil {
		return g, err
	}
	order := stored.Compare(appliedGen)
	storedIsLater := order > 0 || (order == 0 && stored.At > appliedGen.At)
	if storedIsLater {
		g.own.Store(&stored)
	}
	return g, nil
}

// checkSuperseded returns a RecoveredError if a later generation has superseded this replica.
func (g *localGeneration) checkSuperseded() error {
	later, err := getGeneration(g.log, keySupersededBy)
	if err != nil {
		return err
	}
	if later.Compare(g.current()) > 0 {
		return &RecoveredError{Number: later.Number, Here: g.current().Number}
	}
	return nil
}

// markOpened records the first Open after a recovery as the time of that recovery (Generation.At). Nodes that were left
// out may reject the recovery only if they still had a quorum after this time.
func (g *localGeneration) markOpened(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	own := g.current()
	own.At = now.UnixMilli()
	setGeneration(g.log, keyOwnGeneration, own)
	g.own.Store(&own)
	g.log.Drop(keyPendingRecovery)
}

func (g *localGeneration) current() raftnet.Generation { return *g.own.Load() }

// checkPeer compares this replica's generation with a peer's, and returns nil if the two may communicate.
//
// If the peer's generation is later, an empty replica adopts it, and a replica that still had a quorum after the
// recovery rejects it. Any other replica is superseded. Each decision is durable before checkPeer returns.
func (g *localGeneration) checkPeer(theirs raftnet.Generation, peerIsEmpty bool) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	order := theirs.Compare(g.current())
	switch {
	case order == 0:
		return nil
	case order < 0 && peerIsEmpty: // the peer will adopt this generation
		return nil
	case order < 0:
		return raftnet.ErrOtherGeneration
	case g.isEmpty():
		setGeneration(g.log, keyOwnGeneration, theirs)
		g.own.Store(&theirs)
		return nil
	}

	// The peer's generation is later, and this replica has data.
	rejected, err := getGeneration(g.log, keyRejectedGeneration)
	if err != nil || theirs.Compare(rejected) <= 0 {
		return errors.Join(err, raftnet.ErrUnnecessaryRecovery)
	}
	if g.hadQuorumAfter != nil && theirs.At > 0 {
		hadQuorum, sure := g.hadQuorumAfter(time.UnixMilli(theirs.At))
		switch {
		case hadQuorum:
			setGeneration(g.log, keyRejectedGeneration, theirs)
			return raftnet.ErrUnnecessaryRecovery
		case !sure: // decide at a later handshake
			return raftnet.ErrOtherGeneration
		}
	}

	setGeneration(g.log, keySupersededBy, theirs)
	return &RecoveredError{theirs.Number, g.current().Number}
}

// Supersede permanently stops this replica with a RecoveredError, because a cluster with more recoveries has removed its
// node. That holds even if this side has a quorum. It returns the error, or nil if recoveries is not higher than
// Status.Recovery.
func (db *DB) Supersede(recoveries uint64) error {
	if err := db.beginOp(); err != nil {
		return err
	}
	defer db.ops.Done()
	g := db.generation
	g.mu.Lock()
	defer g.mu.Unlock()
	if recoveries <= g.current().Number {
		return nil
	}
	setGeneration(g.log, keySupersededBy, raftnet.Generation{Number: recoveries})
	err := &RecoveredError{recoveries, g.current().Number}
	db.fatal.Stop(err)
	return err
}

func getGeneration(s *raftstore.LogStore, key string) (raftnet.Generation, error) {
	stored, err := s.Get([]byte(key))
	if errors.Is(err, raftstore.ErrStableMissing) {
		return raftnet.Generation{}, nil
	}
	if err != nil {
		return raftnet.Generation{}, fmt.Errorf("read ledger %s: %w", key, err)
	}
	var rec raftnet.GenerationRecord
	if err := codec.Unmarshal(stored, &rec); err != nil {
		return raftnet.Generation{}, fmt.Errorf("read ledger %s: %w", key, err)
	}
	return rec.Generation(), nil
}

// setGeneration durably stores gen under key.
func setGeneration(s *raftstore.LogStore, key string, gen raftnet.Generation) {
	data, err := codec.Marshal(gen.Record())
	if err != nil {
		panic(fmt.Sprintf("replication: encode recovery generation: %v", err))
	}
	s.Set([]byte(key), data)
}
