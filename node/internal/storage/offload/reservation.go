package offload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// Replicas in one bucket are not independent. A pack mixes the blocks of many files, any of which may have no more
// replicas than the write quorum, now or after a later change of placement. A bucket is therefore reserved for one
// node, so that moving a pack never reduces the number of independent replicas.

const ledgerTimeout = 30 * time.Second

var errReserved = errors.New("another node stores its replicas in this bucket")

// A reservation is a ledger record. It lapses when its node leaves the cluster.
type reservation struct {
	replication.Unknown
	Node []byte `cbor:"1,keyasint"` // peer ID
}

// reservationKey omits the endpoint, because one server can have several addresses.
func reservationKey(bucket string) []byte { return []byte("nso" + bucket) }

// reserve returns nil if the cluster confirms that the bucket is reserved for this node.
func (m *Mover) reserve(ctx context.Context) error {
	self := m.Cluster.Identity.ID
	return m.updateReservation(ctx, func(tx *replication.Tx, key []byte, holder peer.ID) error {
		if holder == self {
			return nil
		}
		if _, isMember := tx.Get(cluster.MemberKey(holder)); isMember {
			return fmt.Errorf("%w: %s", errReserved, m.Cluster.Members.Label(holder))
		}
		records.Put(tx, key, reservation{Node: []byte(self)})
		return nil
	})
}

func (m *Mover) release(ctx context.Context) error {
	return m.updateReservation(ctx, func(tx *replication.Tx, key []byte, holder peer.ID) error {
		if holder == m.Cluster.Identity.ID {
			tx.Delete(key)
		}
		return nil
	})
}

func (m *Mover) updateReservation(ctx context.Context, update func(*replication.Tx, []byte, peer.ID) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	key := reservationKey(m.Location.Bucket)
	return m.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var r reservation
		if _, err := records.Get(tx, key, &r); err != nil {
			return err
		}
		return update(tx, key, peer.ID(r.Node))
	})
}
