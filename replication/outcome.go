package replication

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A verdict is the state machine's decision on an attempt, that is, on one proposed run of a transaction.
type verdict byte

// The possible results of an attempt.
const (
	verdictApplied     verdict = 1
	verdictConflict    verdict = 2 // the outcome's index is that of the conflicting entry
	verdictWriteOnce   verdict = 3
	verdictNotCounter  verdict = 4
	verdictOutOfBounds verdict = 5
)

// An outcome is a verdict and the log index at which it was reached. It is stored until the proposing node releases it,
// that is, reports that it no longer needs it.
type outcome struct {
	verdict verdict
	index   uint64
}

func (o outcome) encode() []byte {
	return binary.BigEndian.AppendUint64([]byte{byte(o.verdict)}, o.index)
}

func decodeOutcome(b []byte) (outcome, error) {
	if len(b) != 1+8 { // verdict and index
		return outcome{}, fmt.Errorf("%w: outcome of %d bytes", raftstore.ErrCorrupt, len(b))
	}
	return outcome{verdict(b[0]), binary.BigEndian.Uint64(b[1:])}, nil
}

// nodeOutcomes is what the state machine remembers about one proposing node, so that a resent attempt is applied only
// once. incarnation identifies the node's current run. outcomes is keyed by the attempt's sequence number, and the node
// has released all numbers less than releasedBelow. The same data is stored under keyNode and keyOutcome.
type nodeOutcomes struct {
	incarnation   uint64
	releasedBelow uint64
	outcomes      map[uint64]outcome
}

// advance updates n from the header of a group, which is a batch of attempts from the node. It returns false for a
// group from an earlier incarnation, which must not be applied.
func (n *nodeOutcomes) advance(b pebbleutil.Batch, g *codec.Group) (bool, error) {
	if g.Incarnation < n.incarnation {
		return false, nil
	}

	changed := false
	if g.Incarnation > n.incarnation {
		for seq := range n.outcomes {
			if err := b.Delete(keyOutcome(g.Node, seq), nil); err != nil {
				return false, err
			}
		}
		clear(n.outcomes)
		n.incarnation = g.Incarnation
		n.releasedBelow = 0
		changed = true
	}
	if g.Released > n.releasedBelow {
		if err := n.release(b, g.Node, g.Released); err != nil {
			return false, err
		}
		changed = true
	}
	if !changed {
		return true, nil
	}

	v := binary.AppendUvarint(binary.AppendUvarint(nil, n.incarnation), n.releasedBelow)
	return true, b.Set(keyNode(g.Node), v, nil)
}

// release forgets the outcomes below mark.
func (n *nodeOutcomes) release(b pebbleutil.Batch, node string, mark uint64) error {
	forget := func(seq uint64) error {
		if _, stored := n.outcomes[seq]; !stored || seq >= mark {
			return nil
		}
		delete(n.outcomes, seq)
		return b.Delete(keyOutcome(node, seq), nil)
	}

	// Iterate over whichever is smaller: the stored outcomes or the range of numbers.
	if mark-n.releasedBelow > uint64(len(n.outcomes)) {
		for seq := range n.outcomes {
			if err := forget(seq); err != nil {
				return err
			}
		}
	} else {
		for seq := n.releasedBelow; seq < mark; seq++ {
			if err := forget(seq); err != nil {
				return err
			}
		}
	}
	n.releasedBelow = mark
	return nil
}

func (n *nodeOutcomes) record(b pebbleutil.Batch, node string, seq uint64, o outcome) error {
	n.outcomes[seq] = o
	return b.Set(keyOutcome(node, seq), o.encode(), nil)
}

// loadOutcomes reads all nodes' outcomes from the state.
func loadOutcomes(r pebble.Reader) (map[string]*nodeOutcomes, error) {
	nodes := make(map[string]*nodeOutcomes)
	nodePrefix := []byte{spaceInternal, 'n'} // see keyNode
	err := scanPrefix(r, nodePrefix, func(key, value []byte) error {
		incarnation, n := binary.Uvarint(value)
		if n <= 0 {
			return fmt.Errorf("%w: node record", raftstore.ErrCorrupt)
		}
		released, n := binary.Uvarint(value[n:])
		if n <= 0 {
			return fmt.Errorf("%w: node record", raftstore.ErrCorrupt)
		}
		nodes[string(key)] = &nodeOutcomes{
			incarnation:   incarnation,
			releasedBelow: released,
			outcomes:      make(map[uint64]outcome),
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	outcomePrefix := []byte{spaceInternal, 'o'} // see keyOutcome
	err = scanPrefix(r, outcomePrefix, func(key, value []byte) error {
		// The key is the node's ID followed by an 8-byte sequence number.
		d := codec.Decoder{Rest: key}
		node := nodes[string(d.Bytes())]
		if node == nil || d.Err != nil || len(d.Rest) != 8 {
			return fmt.Errorf("%w: outcome key", raftstore.ErrCorrupt)
		}
		o, err := decodeOutcome(value)
		if err != nil {
			return err
		}
		node.outcomes[binary.BigEndian.Uint64(d.Rest)] = o
		return nil
	})
	return nodes, err
}

// scanPrefix calls fn for every key that has the prefix, passing the key without the prefix.
func scanPrefix(r pebble.Reader, prefix []byte, fn func(key, value []byte) error) error {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: PrefixEnd(prefix)})
	if err != nil {
		return fmt.Errorf("read ledger state: %w", err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		if err := fn(it.Key()[len(prefix):], it.Value()); err != nil {
			return errors.Join(err, it.Close())
		}
	}
	return it.Close()
}
