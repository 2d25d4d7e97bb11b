//go:build external

package browser

import (
	"net/url"
	"testing"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

func TestMailFromTheDriveIsTracedAndShownInLocalTime(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{})
	files := []string{u.put(u.drive, "a.txt", "a").ID, u.put(u.drive, "b.txt", "b").ID}
	u.post(u.drive, "letters", api.Message{To: []string{"p@example.net"}, Subject: "Plans", Files: files})
	u.checkPage("trace-search", "/admin/mail/trace?to=p@example.net&from="+url.QueryEscape(pageAddress))
	u.WaitForText("with links: 2")

	u.cdp("Emulation.setTimezoneOverride", `{"timezoneId": "Asia/Tokyo"}`)
	u.Open(u.site + "/login?again=1")
	u.Open(u.site + "/links")
	u.click("Plans")
	u.WaitForText("JST")

	messages := u.cluster.Mail.Messages()
	links := testnet.Links(messages[len(messages)-1].Data)
	u.Open(links[len(links)-1])
	u.WaitForText("b.txt")
	u.WaitForText("GMT+9")
}
