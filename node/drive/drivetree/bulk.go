package drivetree

import (
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// This file lets a write transaction handle more records than it can scan or write.

// A bulkTx is a replication.Tx, or a type that embeds one.
type bulkTx interface {
	WithoutScanLimit(func() error) error
	WithoutConflictDetection(func() error) error
	InBatches(int, func(*replication.Tx, int) error) error
}

var _ bulkTx = (*replication.Tx)(nil)

// ReadAll runs read without a limit on the keys that it scans. A concurrent change to anything that it reads makes the transaction
// run again. Each key that it gets singly adds to the transaction's size, so those must not exceed a few thousand.
func ReadAll[T any](tx authz.Reader, read func(authz.Reader) (T, error)) (result T, err error) {
	ledger, ok := tx.(bulkTx)
	if !ok {
		return read(tx)
	}
	err = ledger.WithoutScanLimit(func() (err error) {
		result, err = read(tx)
		return err
	})
	return result, err
}

// ReadUnchecked runs read without any limit, and without conflict detection. State beside each call what excludes a concurrent
// writer. Usually, the caller also reads one record or index that every such writer changes.
func ReadUnchecked[T any](tx authz.Reader, read func(authz.Reader) (T, error)) (result T, err error) {
	ledger, ok := tx.(bulkTx)
	if !ok {
		return read(tx)
	}
	err = ledger.WithoutConflictDetection(func() (err error) {
		result, err = read(tx)
		return err
	})
	return result, err
}

// allIDsWithPrefix is idsWithPrefix for any number of keys. A failed read fails the transaction.
func allIDsWithPrefix(tx authz.Reader, prefix []byte) []authz.AccountID {
	ids, _ := ReadAll(tx, func(tx authz.Reader) ([]authz.AccountID, error) { return idsWithPrefix(tx, prefix), nil })
	return ids
}

// lastMoveKeys is the key prefix of an empty record that is rewritten whenever an entry of a drive gets another parent.
var lastMoveKeys = []byte("tV")

func lastMoveKey(drive authz.AccountID) []byte { return append(slices.Clone(lastMoveKeys), drive...) }

// ConflictWithMoves makes a transaction run again if an entry of the drive gets another parent meanwhile. The transaction can
// then use ReadUnchecked to find out which existing entries are inside a folder.
func ConflictWithMoves(tx authz.Reader, drive authz.AccountID) { tx.Get(lastMoveKey(drive)) }

// RestrictEach calls restrict for each item, under the conditions of replication.Tx.InBatches.
func RestrictEach[T any](tx authz.ReadWriter, items []T, restrict func(authz.ReadWriter, T) error) error {
	if ledger, ok := tx.(bulkTx); ok && len(items) > replication.InlineSteps {
		return ledger.InBatches(len(items), func(tx *replication.Tx, i int) error { return restrict(tx, items[i]) })
	}
	for _, item := range items {
		if err := restrict(tx, item); err != nil {
			return err
		}
	}
	return nil
}
