package mail_test

import (
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

func TestContestedAddressGetsNoPasswordReset(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), api.SettingsChange{})
	nodetest.AcceptInvitation(t, c.node, nodetest.NewEmployee(t, c.node, "ann").Address)
	nodetest.AcceptInvitation(t, c.node, nodetest.NewEmployee(t, c.node, "bob").Address)
	must.OK(t, c.node.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		// Without a password, the server is never contacted, so the dispute remains.
		records.Put(tx, provisioning.LDAPServerKey, provisioning.LDAPServer{URLs: []string{"ldaps://127.0.0.1:1"}})
		records.Put(tx, provisioning.DisputeKey(annAddress), provisioning.Dispute{Name: annAddress, StopsMail: true})
		return nil
	}))

	for _, address := range []string{annAddress, "ann+tag@example.org", bobAddress} { // requests are handled in order
		nodetest.NewTab(t, c.node).Open("/login/forgot").Submit("/login/forgot", "address", address)
	}
	c.awaitMail(bobAddress, 0)
	nodetest.WantEqual(t, "mail to the contested address", len(c.inbox(annAddress)), 0)
}
