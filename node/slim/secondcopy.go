package slim

import (
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// An attachment leaves the mailbox only once Valise has two copies of it: a second replica, or a backup on another file system.

// MakesSecondCopies implements archive.Redundancy.
func (s *Service) MakesSecondCopies(tx *replication.Tx) (bool, error) {
	if policy := s.Cluster.ReplicationPolicy(); min(policy.Wanted, policy.Nodes) >= 2 {
		return true, nil
	}
	return s.IsBackupContinuous(tx)
}

func (s *Service) isBackedUpContinuously() bool {
	return records.ViewOr(s.Cluster.Ledger, false, s.IsBackupContinuous)
}

// HasSecondCopy implements archive.Redundancy. A continuous backup counts, because backedUpArchive waits for it.
func (s *Service) HasSecondCopy(tx *replication.Tx, m blobs.StoredMessage) (bool, error) {
	if isContinuous, err := s.IsBackupContinuous(tx); err != nil || isContinuous {
		return isContinuous, err
	}
	if s.IsKeyBackedUp(tx, sentMessageKey(m)) {
		return true, nil
	}

	roots, err := rootsOf(m)
	lacksReplica := func(root cid.Cid) bool {
		holders, err := s.Blobs.Replicas.Holders(tx, root)
		return err != nil || len(holders) < 2
	}
	return err == nil && !slices.ContainsFunc(roots, lacksReplica), err
}

// sentMessageKey returns the key of a record that is written together with m and its files. Unlike m, no later run changes it.
func sentMessageKey(m blobs.StoredMessage) []byte { return append(authz.SentMessagePrefix(), m.ID...) }

// rootsOf returns the content of a message's attachments, and of its rest.
func rootsOf(m blobs.StoredMessage) (roots []cid.Cid, err error) {
	for _, encoded := range m.Roots {
		root, err := cid.Cast(encoded)
		if err != nil {
			return nil, err
		}
		roots = append(roots, root)
	}
	if len(m.Rest) == 0 {
		return roots, nil
	}
	rest, err := filerecords.DecodeContent(m.Rest)
	return append(roots, rest.Root), err
}
