package nodetest

import (
	"errors"
	"testing"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/treecheck"
	"github.com/valise-mail/valise/replication"
)

// ReadLedger returns the result of read on the node's ledger (its metadata database), and fails the test on an error.
func ReadLedger[T any](t *testing.T, n *Node, read func(*replication.Tx) (T, error)) (value T) {
	t.Helper()
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		value, err = read(tx)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// WriteLedger runs write in a transaction, and fails the test on an error.
func WriteLedger(t *testing.T, n *Node, write func(*replication.Tx) error) {
	t.Helper()
	if err := n.Cluster.Ledger.Update(t.Context(), write); err != nil {
		t.Fatal(err)
	}
}

// LedgerWritesDuring returns the number of ledger entries written while fn runs, including the node's background
// writes.
func LedgerWritesDuring(n *Node, fn func()) int {
	before := n.Cluster.Ledger.Status().Last
	fn()
	return int(n.Cluster.Ledger.Status().Last - before)
}

// Close closes the node. It also fails, on every call, if the ledger had a key that the schema does not declare or an
// orphan, or if the node has recovered from a panic.
func (n *Node) Close() error {
	n.ledgerCheck.Do(func() {
		err := n.Cluster.Ledger.View(func(tx *replication.Tx) error { return schema.Check(tx) })
		if errors.Is(err, schema.ErrViolation) && !n.AllowUndeclaredKeys { // a test may have broken the ledger on purpose
			n.ledgerErr = err
		}
		if err := n.VerifyTree(); errors.Is(err, treecheck.ErrOrphans) && !n.AllowOrphans {
			n.ledgerErr = errors.Join(n.ledgerErr, err)
		}
	})
	err := errors.Join(n.ledgerErr, n.Node.Close())
	if n.Cluster.Lifecycle.Panics() > 0 && !n.AllowPanics {
		return errors.Join(err, lifecycle.ErrPanic)
	}
	return err
}

// PutClosure closes something, as a restore does.
func PutClosure(t *testing.T, n *Node, c closure.Closure) {
	t.Helper()
	c.Since = n.Now()
	WriteLedger(t, n, func(tx *replication.Tx) error { return closure.Put(tx, c) })
}
