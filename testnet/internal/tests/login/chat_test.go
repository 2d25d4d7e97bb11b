//go:build external

package login

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Ann and Bob log in to an XMPP chat room through Dex, an OpenID Connect provider. Ann also logs in to Valise through
// Dex, and shares a file to the room from the command line and from the web page. The links work for Bob, who has no
// Valise account.
func TestShareLinkToChatRoom(t *testing.T) {
	t.Parallel()
	driver := apptest.StartChromeDriver(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Plain:  true,
		Dir:    t.TempDir(),
		Adjust: func(_ int, c *node.Config) { c.Mail.System = "valise@example.org" },
	})
	clustertest.AddUser(t, ctx, cluster, "valise@example.org") // the sender of verification codes
	provider := startDex(t, ctx, cluster, "ann@example.org", "bob@example.org")
	const botPassword = "of the bot"
	chatServer := startEjabberd(t, provider, botPassword)
	ann := chatServer.joinRoom(t, ctx, "ann@example.org", provider.idToken(t, "ann@example.org"))
	bob := chatServer.joinRoom(t, ctx, "bob@example.org", provider.idToken(t, "bob@example.org"))

	// The operator registers the room under the name "plans".
	runner := &proctest.Cluster{LogDir: t.TempDir()}
	binary := proctest.Binary(t)
	writeFile := func(name, content string) string {
		path := filepath.Join(runner.LogDir, name)
		must.OK(t, os.WriteFile(path, []byte(content+"\n"), 0o600))
		return path
	}
	runner.Run(t, ctx, "", binary, "chat", "add", "--dir", cluster.Host(0).Config().Dir, "--kind", "ejabberd",
		"--url-file", writeFile("url", "http://"+chatServer.api+"/api"),
		"--secret-file", writeFile("password", botPassword), "--from", chatBot, "--room", chatRoom, "plans")

	// Ann runs "valise login". In the browser she verifies her address, and then authorises the laptop.
	laptop := &device{t: t, binary: binary, home: t.TempDir()}
	login := laptop.start(ctx, "login", origin(cluster, 0))
	window := driver.Phone(t, "en")
	provider.logIn(window, login.waitForOutput(`http://\S+/authorize\?\S+`), "ann@example.org")
	window.Click(`form[action="/account/mailboxes"] button`) // prefilled with the address from Dex
	window.Type("#code",
		clustertest.MailedCodeAbout(t, ctx, cluster, 0, clustertest.ShortCode, "to the account of ann")+"\n")
	window.WaitForText("The address has been added to your mailboxes")
	window.Open(login.waitForOutput(`http://\S+/authorize\?\S+`))
	window.Click(`button[name="allow"][value="yes"]`)
	login.succeeds(`Logged in as ann <ann@example.org>`)

	// She uploads a file and shares it from the command line.
	content := clustertest.RandomBytes(300_000)
	stored := laptop.put(origin(cluster, 0), "site plan.pdf", content)
	laptop.start(ctx, "link", "--share-to", "plans", "--note", "as we said", stored.File).succeeds("Posted to plans")
	window.Open(origin(cluster, 0) + "/links") // share it again from the web page
	window.Click(".opens")
	window.Click(`details:has([name="chat"]) summary`)
	window.Type(`input[name="note"]`, "now from the page\n")
	window.WaitForText("Posted to the chat")

	// Both occupants receive both messages. Verify downloads their links.
	distinctLinks := map[string]bool{}
	for _, note := range []string{"as we said", "now from the page"} {
		for _, reader := range []*occupant{ann, bob} {
			message := reader.next("message")
			links := testnet.Links([]byte(message))
			if len(links) != 1 || !strings.Contains(message, "ann") || !strings.Contains(message, note) {
				t.Fatalf("got chat message %q, want Ann's name, the note %q and one link", message, note)
			}
			distinctLinks[links[0]] = true
			cluster.ExpectFile(links[0], content)
		}
	}
	if len(distinctLinks) != 2 {
		t.Errorf("got links %v, want a separate one for each message", distinctLinks)
	}

	ann.conn.Close()
	bob.conn.Close()
	clustertest.Verify(t, ctx, cluster)
}

// put uploads a file over HTTP with the device's token, as a script would.
func (d *device) put(site, name string, content []byte) (stored api.PutDone) {
	d.t.Helper()
	data, err := os.ReadFile(filepath.Join(d.home, "valise", "login.json"))
	must.OK(d.t, err)
	var login struct{ Token string }
	must.OK(d.t, json.Unmarshal(data, &login))

	r, err := http.NewRequestWithContext(d.t.Context(), http.MethodPut,
		site+"/api/v1/files?name="+strings.ReplaceAll(name, " ", "%20"), strings.NewReader(string(content)))
	must.OK(d.t, err)
	r.Header.Set("Authorization", "Bearer "+login.Token)
	resp, err := apptest.NoKeepAliveClient.Do(r)
	must.OK(d.t, err)
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&stored); err != nil || stored.File == "" {
		d.t.Fatalf("upload %s: %s, %v", name, resp.Status, err)
	}
	return stored
}
