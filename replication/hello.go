package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// Every stream between two nodes begins with an exchange of hello messages. The nodes communicate only if their hellos
// are compatible. A hello contains:
//
//   - the log formats that the node can read (Lowest to Highest);
//   - the format that its ledger uses (Active), and the first release that can read it (Program);
//   - its generation, which is the number (Recovery), ID (Lineage) and time (At) of the last disaster recovery in its
//     history;
//   - whether its replica is still empty (Fresh);
//   - its last applied entry (History), and its clock (Now).

// errOldRelease rejects a peer whose release is older than the previous one, or cannot read the active format.
var errOldRelease = errors.New("peer's release is too old")

// ownHello returns this node's handshake message.
func (db *DB) ownHello() raftnet.Hello {
	activeFormat := db.machine.activeFormat()
	generation := db.generation.current()
	return raftnet.Hello{
		Lowest:       firstFormat,
		Highest:      db.machine.maxFormat,
		Active:       activeFormat.Format,
		Program:      activeFormat.Program,
		Recovery:     generation.Number,
		GenerationID: []byte(generation.ID),
		At:           generation.At,
		Fresh:        db.isFresh(),
		Now:          time.Now().UnixMilli(),
	}
}

// checkHello decides whether a peer's replica is compatible with this one. If the hello shows that this replica is
// superseded or that this release is too old, the error is also reported as fatal.
func (db *DB) checkHello(id peer.ID, theirs raftnet.Hello) error {
	if theirs.Highest < max(PreviousFormat, db.machine.activeFormat().Format) {
		return fmt.Errorf("%w: install %s there", errOldRelease, releaseOf(db.machine.maxFormat))
	}
	if theirs.Fresh && db.hasVote(id) {
		return errWiped
	}

	err := db.generation.checkPeer(generationByLocalClock(theirs), theirs.Fresh)
	if errors.Is(err, raftnet.ErrOtherGeneration) {
		return err // reject the peer, but keep running
	}
	if err != nil {
		db.fatal.Stop(err)
		return err
	}

	// This node must be able to read the peer's active format.
	theirFormat := formatRecord{Format: theirs.Active, Program: theirs.Program}
	if err := theirFormat.check(db.machine.maxFormat); err != nil {
		db.fatal.Stop(err)
		return err
	}

	err = db.diverged.checkPeer(id, theirs)
	if errors.Is(err, ErrLostHistory) {
		db.fatal.Stop(err)
	}
	if err == nil {
		db.diverged.adoptVerdicts(theirs.History)
	}
	return err
}

// generationByLocalClock returns a peer's generation, with its time corrected if the two clocks clearly differ.
func generationByLocalClock(theirs raftnet.Hello) raftnet.Generation {
	generation := theirs.Generation()
	skew := time.Since(time.UnixMilli(theirs.Now))
	if theirs.Now != 0 && generation.At != 0 && skew.Abs() > time.Minute {
		generation.At += skew.Milliseconds()
	}
	return generation
}

// quorumLostFactor times Config.SiteLive is how long a node must be without a quorum before it considers the quorum
// lost. It is generous, because a busy node can lose contact for a while and this conclusion may stop the node
// permanently.
const quorumLostFactor = 10

// hadQuorumAfter detects an unnecessary disaster recovery. Another node was recovered at recoveredAt, on the assumption
// that the cluster had lost its quorum. hadQuorumAfter reports whether this replica still had a quorum after that time.
// A quorum that was down then and restarted later does not count. sure is false if it is too early to answer no.
func (db *DB) hadQuorumAfter(recoveredAt time.Time) (yes, sure bool) {
	// A sole voter may be the result of another recovery, unless it is the only server of the primary site.
	isPrimary := slices.ContainsFunc(db.wantedServers(), func(s Server) bool { return s.ID == db.config.ID && s.Primary })
	if conf := db.machine.servers.Load(); conf == nil || isOnlyVoter(*conf, db.self) && !isPrimary {
		return false, true
	}
	// This node has restarted since the recovery, so only the entries appended before the restart count.
	if db.openedAt.After(recoveredAt) {
		clockWentBack := db.lastAppendAtOpen.Sub(db.openedAt) > time.Minute
		return db.lastAppendAtOpen.After(recoveredAt) && !clockWentBack, true
	}

	lostAfter := quorumLostFactor * db.config.SiteLive
	db.ageMu.Lock()
	defer db.ageMu.Unlock()
	if !db.isConfirmed { // there may be a quorum that has not confirmed this replica yet
		return false, time.Since(db.openedAt) > lostAfter
	}
	return db.confirmedAt.After(recoveredAt), time.Since(db.confirmedAt) > lostAfter
}

// errWiped rejects a voter that has lost its replica. Raft would let it vote for any candidate, even one that lacks
// entries that it had acknowledged. The node can return as a non-voter: an unresponsive voter is replaced, and an empty
// non-voter is brought up to date.
var errWiped = errors.New("peer has a vote and lost its ledger")

// hasVote reports whether id is a voter in this node's configuration.
func (db *DB) hasVote(id peer.ID) bool {
	return slices.ContainsFunc(db.latestConfiguration().Servers, func(s raft.Server) bool {
		return s.Suffrage == raft.Voter && string(s.ID) == id.String()
	})
}

// isFresh reports whether this replica is empty and waiting to be added to a cluster.
func (db *DB) isFresh() bool {
	last, _ := db.log.LastIndex()
	listed, _ := db.snapshots.List()
	return last == 0 && len(listed) == 0 && db.machine.applied.Load() == 0
}
