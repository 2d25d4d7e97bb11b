package replication

import (
	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftnet"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// This file detects that two logs contradict each other, which Raft assumes to be impossible. It happens when a quorum
// is rolled back to a snapshot. See divergence.go for the consequences.

// position returns the index and term of the last applied entry, and the index of the Raft configuration there. It
// returns zeros while the ledger is closing.
func (db *DB) position() (index, term, configIndex uint64) {
	st, err := db.states.acquire()
	if err != nil {
		return 0, 0, 0
	}
	defer db.states.release(st)
	index, term, err = readApplied(pebbleutil.Unwrap(st.pdb))
	if err != nil {
		return 0, 0, 0
	}
	var config snapshotRecord
	if err := readRecord(pebbleutil.Unwrap(st.pdb), keyConfig, &config); err != nil {
		return 0, 0, 0
	}
	return index, term, config.ConfigIndex
}

// appliedFingerprint returns the fingerprint of an applied entry. It is 0 for other entries, and for those that arrived
// in a snapshot.
func (db *DB) appliedFingerprint(index uint64) raftstore.Fingerprint {
	applied, appliedTerm, _ := db.position()
	if index > applied {
		return 0
	}
	// While a snapshot is being installed, the log may still have uncommitted entries below the applied index.
	if term, _ := db.logCache.Identify(applied); term == appliedTerm {
		if _, fingerprint := db.logCache.Identify(index); fingerprint != 0 {
			return fingerprint
		}
	}
	return db.log.CompactedFingerprint(index)
}

// contradictsHello reports whether a peer has applied an entry that this log should have, but lacks.
func (db *DB) contradictsHello(theirs raftnet.History) bool {
	if db.appliedFingerprint(theirs.Applied).Contradicts(raftstore.Fingerprint(theirs.Fingerprint)) {
		return true
	}
	r := db.startedRaft.Load()
	if r == nil {
		return false
	}
	// A leader has every entry that was committed in its term or before.
	term := r.CurrentTerm()
	return theirs.Term <= term && db.leader.leadsTerm(term) && r.LastIndex() < theirs.Applied && db.leader.leadsTerm(term)
}

// contradictsEntries reports whether a request conflicts with the local log in a way that no correct leader's can.
func (db *DB) contradictsEntries(request *raft.AppendEntriesRequest, previous raftstore.Fingerprint) bool {
	last, _ := db.log.LastIndex()
	contradicts := func(index, term uint64, theirs raftstore.Fingerprint) bool {
		if index > last {
			return false
		}
		ownTerm, own := db.logCache.Identify(index)
		if ownTerm == term {
			return own.Contradicts(theirs)
		}
		// An entry of another term may replace an uncommitted one, or come from a leader that has been deposed.
		return db.appliedFingerprint(index).Contradicts(theirs) && request.Term >= db.raft.CurrentTerm()
	}

	for _, entry := range request.Entries {
		if contradicts(entry.Index, entry.Term, raftstore.FingerprintOf(entry)) {
			return true
		}
	}
	return contradicts(request.PrevLogEntry, request.PrevLogTerm, previous)
}

// CheckEntries implements raftnet.Histories.
func (d *divergences) CheckEntries(request *raft.AppendEntriesRequest, previous uint32) error {
	if !d.db.contradictsEntries(request, raftstore.Fingerprint(previous)) {
		return nil
	}
	if id, err := peer.Decode(string(request.ID)); err == nil {
		d.add(id)
	}
	return raftnet.ErrDiverged
}

// Fingerprint implements raftnet.Histories.
func (d *divergences) Fingerprint(index, term uint64) uint32 {
	if ownTerm, fingerprint := d.db.logCache.Identify(index); ownTerm == term {
		return uint32(fingerprint)
	}
	return 0
}
