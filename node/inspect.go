package node

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/tlscert"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/treecheck"
	"github.com/valise-mail/valise/replication"
)

// The methods in this file let consistency checks, the demo and fault-injection tests inspect a running node. A root is
// the CID that identifies a stored file (a blob), and the ledger is the replicated metadata database.

// ID returns the node's peer ID.
func (n *Node) ID() peer.ID { return n.Cluster.Identity.ID }

// Holders returns the names of the nodes that have a replica of root, according to the ledger.
func (n *Node) Holders(root string) ([]string, error) {
	c, err := cid.Decode(root)
	if err != nil {
		return nil, err
	}
	var names []string
	err = n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		ids, err := n.Blobs.Replicas.Holders(tx, c)
		names = nil
		for _, id := range ids {
			names = append(names, n.Cluster.Members.Label(id))
		}
		return err
	})
	return names, err
}

// Keeps reports whether root is stored durably on this node, as opposed to cached or marked for deletion.
func (n *Node) Keeps(root string) (bool, error) {
	c, err := cid.Decode(root)
	if err != nil {
		return false, err
	}
	return n.Blobs.Store.Has(c), nil
}

// Held returns the root of every blob in the ledger, with the nodes that are recorded as having a replica of it.
func (n *Node) Held() (map[cid.Cid][]peer.ID, error) {
	var held map[cid.Cid][]peer.ID
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		held = make(map[cid.Cid][]peer.ID)
		for root := range cluster.RootsIn(tx) {
			ids, err := n.Blobs.Replicas.Holders(tx, root)
			if err != nil {
				return fmt.Errorf("holders of %s: %w", root, err)
			}
			held[root] = ids
		}
		return nil
	})
	return held, err
}

// Digest catches up with the leader and returns a hash of every key and value in the ledger, with the index that it was
// computed at. Nodes at the same index must have the same hash.
func (n *Node) Digest(ctx context.Context) (index uint64, sum [32]byte, err error) {
	if err := n.Cluster.Ledger.ReadIndex(ctx); err != nil {
		return 0, sum, err
	}
	err = n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		h := sha256.New()
		for k, v := range tx.Scan(nil, nil) {
			for _, part := range [][]byte{k, v} {
				h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
				h.Write(part)
			}
			h.Write(binary.BigEndian.AppendUint64(nil, tx.ChangeIndex(k)))
		}
		index = tx.Index()
		h.Sum(sum[:0])
		return schema.CheckIfRequested(ctx, tx)
	})
	return index, sum, err
}

// VerifyTree returns treecheck.ErrOrphans if the drives have an entry that no root or trash leads to, or have ever had one.
func (n *Node) VerifyTree() error { return n.Cluster.Ledger.View(treecheck.Verify) }

// Age returns the time since the leader last confirmed that this node's ledger was current. It returns the maximum
// duration if that has never happened.
func (n *Node) Age() time.Duration {
	s := n.Cluster.Ledger.Status()
	if !s.Confirmed {
		return math.MaxInt64
	}
	return s.Age
}

// Abandon simulates a crash by aborting the messages in progress, which Close would wait for. Close must still be
// called.
func (n *Node) Abandon() { n.lifecycle.Abandon() }

// OrganisationKey returns the public key that verifies the member list and receipts.
func (n *Node) OrganisationKey() ed25519.PublicKey {
	return ed25519.PublicKey(n.Cluster.File.OrgKey)
}

// Disconnect closes every connection to other nodes. Together with TestHooks.Reach, it simulates a network partition.
func (n *Node) Disconnect() { n.Cluster.Disconnect() }

// Files lists an account's Attachments folder, sorted by name.
func (n *Node) Files(account string) ([]filerecords.File, error) { return n.Folders.FilesOf(account) }

// Certificate returns the TLS certificate of the servers.
func (n *Node) Certificate() *tlscert.Certificate { return n.servers.certificate }

// Backup adds the cluster's current state to a target and prunes it: one snapshot of the ledger,
// confirmed by a Raft read index, and every block that it refers to. Blocks that this node lacks are fetched from the
// others. If the directory holds an earlier backup, only new data is written.
func (n *Node) Backup(ctx context.Context, o backup.Options) (api.BackupDone, error) {
	return n.Backups.Write(ctx, o)
}

// RestoreFile restores files of one account from a backup in fs. The newest backed-up version of each becomes a new
// file or a new version. Nothing is overwritten or deleted, and no links are created.
func (n *Node) RestoreFile(
	ctx context.Context, fs vfs.FS, r api.RestoreFileRequest, progress func(api.BackupProgress),
) (api.RestoreFileDone, error) {
	return n.Backups.RestoreFile(ctx, fs, r, progress)
}
