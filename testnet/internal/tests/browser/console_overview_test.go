//go:build external

package browser

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
)

func TestOverviewAndClusterPagesOfOneNode(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{Sites: []string{"berlin"}})
	u.checkPage("overview-new", "/health")
	u.checkPage("cluster-one", "/admin/cluster")
	u.checkPage("cluster-add", "/admin/cluster/new")
	u.Type("input[name=site]", "paris\n")
	u.WaitForText("Copy this now")
	u.checkView("cluster-ticket")

	sender := must.Value[testnet.User](t)(u.cluster.AddUser(u.ctx, 0, "sender@example.org"))
	message := "From: sender@example.org\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n" +
		"--b\r\n\r\nHello\r\n--b\r\nContent-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n" +
		"Content-Disposition: attachment; filename=plan.bin\r\n\r\n" +
		strings.Repeat(strings.Repeat("plan", 19)+"\r\n", 30_000) + "--b--\r\n"
	must.OK(t, u.cluster.Send(u.ctx, 0, sender, []string{"bob@example.com"}, []byte(message)))
	u.Open(u.site + "/health?period=year")
	u.Click(`[aria-labelledby="messages"] summary`)
	u.checkView("overview-year")
}
