package mail

import (
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

func TestOnlyOutgoingMailIsRewrittenForPartners(t *testing.T) {
	t.Parallel()
	next, err := testnet.NewMailSink()
	must.OK(t, err)
	defer next.Close()
	dir := proctest.PublicTempDir(t) // short enough for the path of a socket
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")

	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Adjust: func(_ int, c *node.Config) {
		c.Mail.Filters = []node.Filter{
			{Listen: "unix:" + out, Protocol: "smtp", Direction: "out", Login: "received", NextHop: next.Addr()},
		}
	}})
	partner := clustertest.StartPartner(t, cluster, func(c *node.Config) {
		c.Mail.Filters = []node.Filter{{Listen: "unix:" + in, Protocol: "lmtp", Direction: "in", NextHop: next.Addr()}}
	})
	sender := clustertest.AddUser(t, ctx, cluster, "ann@example.org")
	recipient := clustertest.AddUser(t, ctx, partner, "bob@example.net")

	login := "Received: from laptop (laptop [192.0.2.7])\r\n\t(Authenticated sender: ann@example.org)\r\n" +
		"\tby mail.example.org (Postfix) with ESMTPSA id 1\r\n"
	sent := clustertest.ThroughFilter(t, out, false, next, sender.Address, recipient.Address, login,
		clustertest.RandomBytes(300<<10))
	if links := testnet.Links(sent); len(links) != 1 || links[0] != clustertest.AtPartner(partner, links[0]) {
		t.Errorf("outgoing mail has the links %q, want one at the partner", links)
	}

	direct := clustertest.PutFile(t, ctx, cluster, 0, sender, "plan.pdf", []byte("content"))
	incoming := "From: ann@example.org\r\nTo: bob@example.net\r\n\r\n" + direct + "\r\n"
	conn, err := net.Dial("unix", in)
	must.OK(t, err)
	client := smtp.NewClientLMTP(conn)
	defer client.Close()
	must.OK(t, client.SendMail(sender.Address, []string{recipient.Address}, strings.NewReader(incoming)))
	received, err := next.Next(ctx, 1)
	must.OK(t, err)
	if !strings.HasSuffix(string(received.Data), incoming) {
		t.Errorf("incoming mail was changed:\n%s", received.Data)
	}
}
