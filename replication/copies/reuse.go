package copies

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/copies/internal/records"
)

// PartitionOf returns the partition of a recorded root, for BeginIn.
func PartitionOf(tx Reader, root cid.Cid) (uint16, error) {
	rec, err := records.GetRoot(tx, root)
	if err != nil {
		return 0, err
	}
	return rec.Partition, nil
}

// MayOmit reports whether the upload can leave out the blocks of a file with these holders, because it can meet its
// write quorum with them and is not being sent to any other reachable node. Each node still confirms that it has the
// omitted blocks. MayOmit may be called concurrently with Add.
func (u *Upload) MayOmit(holders []peer.ID) bool {
	var targets []peer.ID
	if u.inReplicaSet {
		targets = append(targets, u.c.cfg.Self)
	}
	for _, node := range u.activePushes() {
		if !u.c.ranks.Down(node.ID) {
			targets = append(targets, node.ID)
		}
	}
	lacksBlocks := func(id peer.ID) bool { return !slices.Contains(holders, id) }
	return len(targets) >= u.quorum && !slices.ContainsFunc(targets, lacksBlocks)
}
