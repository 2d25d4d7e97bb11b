package node

import (
	"context"
	"errors"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/replication"
)

func TestUndoWithoutQuorumIsFinishedAfterRestart(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	requireNoError(t, Init(t.Context(), c))
	n := startNode(t, c)
	sharing := prepareShare(t, n, addSender(t, n), "plan.txt", "the plan")
	_, err := n.links.Share(t.Context(), sharing)
	requireNoError(t, err)

	expired, cancel := context.WithTimeout(t.Context(), 0) // the ledger reports this as a missing quorum
	defer cancel()
	requireNoError(t, links.Publisher{Core: n.links}.Undo(expired, sharing.Sending.ID))
	requireNoError(t, n.Close())

	n = startNode(t, c)
	eventually(t, "the grant to be undone", func() bool {
		err := n.cluster.Ledger.View(func(tx *replication.Tx) error {
			_, err := authz.LoadSending(tx, sharing.Sending.ID)
			return err
		})
		return errors.Is(err, authz.ErrNotFound)
	})
}
