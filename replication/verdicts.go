package replication

import (
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// A verdict is the conclusion that a run of a peer has lost history. That peer stops at the first verdict that it hears,
// and then answers nobody. The nodes that share a history therefore pass their verdicts on in their hellos, so that each
// of them can tell the operator what has happened.

// verdicts returns this replica's verdicts on its servers, or nil if there are none.
func (d *divergences) verdicts() *raftnet.Verdicts {
	servers := d.servers()
	maps.DeleteFunc(servers, func(_ peer.ID, mustStop bool) bool { return !mustStop })
	if len(servers) == 0 {
		return nil
	}
	ids := slices.Sorted(maps.Keys(servers))
	verdicts := &raftnet.Verdicts{Runs: map[string]uint64{}, LastChange: d.db.lastChange()}
	verdicts.Fingerprint = uint32(d.db.appliedFingerprint(verdicts.LastChange))
	for _, id := range ids[:min(len(ids), raftnet.MaxVerdicts)] {
		if known, _ := d.get(id); known.MustStop {
			verdicts.Runs[id.String()] = known.Run
		}
	}
	return verdicts
}

// adoptVerdicts records the verdicts of a peer if this replica has all of that peer's changes. A verdict makes its holder
// the node to recover, and lets it stop others, so it is not enough that the two have found no difference yet.
func (d *divergences) adoptVerdicts(theirs *raftnet.History) {
	if theirs == nil || theirs.Verdicts == nil || !d.hasChangesOf(theirs) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for raftID, run := range theirs.Verdicts.Runs {
		id, err := peer.Decode(raftID)
		if err != nil || id == d.db.config.ID || run == 0 || d.ended[run] {
			continue
		}
		if known, _ := d.get(id); !known.MustStop {
			d.set(id, &divergence{Run: run, MustStop: true, Committed: true, noticed: time.Now()})
		}
	}
}

// hasChangesOf compares a peer's last change, or else its last entry, since an entry from a snapshot has no fingerprint.
// It cannot rely on the last entry alone, because empty entries at the end of a log are not pulled.
func (d *divergences) hasChangesOf(theirs *raftnet.History) bool {
	has := func(index uint64, fingerprint uint32) bool {
		return fingerprint != 0 && uint32(d.db.appliedFingerprint(index)) == fingerprint
	}
	return has(theirs.Verdicts.LastChange, theirs.Verdicts.Fingerprint) || has(theirs.Applied, theirs.Fingerprint)
}
