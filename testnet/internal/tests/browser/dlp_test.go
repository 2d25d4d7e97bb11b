//go:build external

package browser

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func TestRecipientWaitsForDataLossPrevention(t *testing.T) {
	t.Parallel()
	phone, scanner := apptest.StartChromeDriver(t).Phone(t, "en"), icaptest.Start(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Plain: true})
	admin := cluster.Node(0).Admin()
	file := api.PutRequest{Account: clustertest.AddUser(t, ctx, cluster, "sender@example.org").Address, Name: "plan.txt"}
	stored, err := admin.Put(ctx, file, strings.NewReader(icaptest.Mark))
	must.OK(t, err)
	_, err = admin.DLP(ctx, api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit}, func(api.ScannerTest) error { return nil })
	must.OK(t, err)

	release := scanner.Hold(t)
	phone.Open(stored.Link)
	phone.WaitForText("Being checked")
	phone.Screenshot("recipient-being-checked")
	release()
	phone.WaitForText("Blocked by the sender's organisation")
	phone.Screenshot("recipient-blocked")
}

func TestSenderSeesThatALinkIsBlocked(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{})
	file := u.put(u.drive, "plan.txt", icaptest.Mark).ID
	u.post(u.drive, "letters", api.Message{To: []string{"p@example.net"}, Subject: "Plans", Files: []string{file}})
	request := api.DLPRequest{URL: icaptest.Start(t).URL, MaxSize: icaptest.Limit}
	must.Value[api.DLP](t)(u.cluster.Node(0).Admin().DLP(t.Context(), request, func(api.ScannerTest) error { return nil }))
	messages := u.cluster.Mail.Messages()
	u.Open(testnet.Links(messages[len(messages)-1].Data)[0])
	u.WaitForText("Blocked by the sender's organisation")

	must.OK(t, u.cluster.Wait(t.Context(), "the stored verdict", func() (bool, error) {
		u.Open(u.site + "/links")
		return u.Run(`return document.body.innerText.includes("Blocked")`) == true, nil
	}))
	u.click("Plans")
	u.WaitForText(icaptest.Rule)
	u.Screenshot("sent-blocked")
	u.visit("top")
	sharingUser{pageUser: u.pageUser}.command("plan.txt", "Share")
	u.WaitForText(icaptest.Rule)
	u.Screenshot("drive-blocked")
}
