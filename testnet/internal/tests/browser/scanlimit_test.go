//go:build external

package browser

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
	"github.com/valise-mail/valise/internal/types/linktoken"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func TestUploadPageStatesTheScannersLimit(t *testing.T) {
	t.Parallel()
	phone, scanner := apptest.StartChromeDriver(t).Phone(t, "en"), icaptest.Start(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Plain: true, Adjust: func(_ int, c *node.Config) {
		c.Scan.ICAP = scanner.URL
		c.Scan.ICAPMaxSize = icaptest.Limit
	}})
	owner := clustertest.AddUser(t, ctx, cluster, "owner@example.org")
	request := api.PutRequest{Account: owner.Address, Name: "plan.txt", Terms: api.Terms{AllowReply: true}}
	sent, err := cluster.Node(0).Admin().Put(ctx, request, strings.NewReader("plan"))
	must.OK(t, err)
	token, err := linktoken.Of(sent.Link)
	must.OK(t, err)
	origin, _, _ := strings.Cut(sent.Link, "/a/")
	choose := func(name, content string) {
		path := filepath.Join(t.TempDir(), name)
		must.OK(t, os.WriteFile(path, []byte(content), 0o644))
		phone.Type("#files", path)
	}

	phone.Open(origin + linktypes.UploadPath(token))
	phone.WaitForText("Limit per file")
	choose("film.mp4", strings.Repeat("x", icaptest.Limit+1))
	phone.WaitForText("This file exceeds the limit of 1 MiB per file.")
	choose("locked.zip", samples.EncryptedZIP("a.txt", "text"))
	choose("infected.txt", icaptest.Virus)
	choose("offer.txt", "our offer")
	phone.Click("#upload button.button")
	phone.WaitForText("Some files were not uploaded")
	phone.WaitForText("The virus scanner cannot check this file.")
	phone.WaitForText("The virus scanner blocked this file.")
	phone.WaitForText("Uploaded")
	phone.Screenshot("upload-unscannable")
}
