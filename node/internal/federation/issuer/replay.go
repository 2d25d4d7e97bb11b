package issuer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/internal/federation/protocol"
	"github.com/valise-mail/valise/node/internal/state/partners"
	"github.com/valise-mail/valise/replication"
)

const (
	// storedNonceLifetime exceeds nonceLifetime to allow for clock differences between our own nodes.
	storedNonceLifetime = time.Hour
	nonceCleanupBatch   = 20
)

// rejectReplayAtAnyNode records a request's nonce in the ledger, and fails if it is already there. Other nonces are
// only remembered by the node that received them, because downloads must work without a quorum.
func (s *Server) rejectReplayAtAnyNode(ctx context.Context, c *call) error {
	keyAt := func(t time.Time) []byte {
		return binary.BigEndian.AppendUint64(slices.Clone(partners.NoncePrefix), uint64(t.Unix()))
	}
	digest := sha256.Sum256([]byte(c.partner.ID + c.signature.Nonce))
	key := append(keyAt(c.signature.Created), digest[:]...)
	expiredBefore := keyAt(time.Now().Add(-storedNonceLifetime))

	err := s.cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if _, seen := tx.Get(key); seen {
			return protocol.ErrReplayed
		}
		var expired [][]byte
		for old := range tx.Scan(partners.NoncePrefix, expiredBefore) {
			expired = append(expired, slices.Clone(old))
			if len(expired) == nonceCleanupBatch {
				break
			}
		}
		for _, old := range expired {
			tx.Delete(old)
		}
		tx.Put(key, []byte{})
		return nil
	})
	if err != nil && !errors.Is(err, protocol.ErrReplayed) {
		return fmt.Errorf("%w: %w", linktypes.ErrStale, err)
	}
	return err
}
