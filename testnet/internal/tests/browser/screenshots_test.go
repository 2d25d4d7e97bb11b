//go:build external

package browser

import (
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// sampleFiles are shown in the manual's screenshots. The pages show only their names and sizes.
var sampleFiles = []struct {
	path string
	size int
	sent bool
}{
	{path: "Drawings/Ground floor.dwg", size: 840_000},
	{path: "Site photos/North elevation.jpg", size: 910_000},
	{path: "Tender/Invitation.pdf", size: 120_000},
	{path: "Cost estimate.xlsx", size: 86_000, sent: true},
	{path: "Design proposal.pdf", size: 4_400_000, sent: true},
	{path: "Floor plans.zip", size: 12_900_000, sent: true},
	{path: "Kick-off meeting.docx", size: 41_000},
	{path: "Schedule.pdf", size: 310_000},
	{path: "South facade.jpg", size: 2_700_000},
}

// TestScreenshots opens the pages that the README and the manual show. "make screenshots" saves the pictures.
func TestScreenshots(t *testing.T) {
	t.Parallel()
	const project = "Harbour Street"
	u := newPageUser(t, testnet.Config{})
	u.shareFolder(u.addUser("sales@example.org"), "Sales")

	var attachments []string
	for _, file := range sampleFiles {
		entry := u.put(u.drive, path.Join(project, file.path), strings.Repeat("x", file.size))
		if file.sent {
			attachments = append(attachments, entry.ID)
		}
	}
	// The route "letters" sends the files by email.
	u.post(u.drive, "letters", api.Message{
		To:      []string{"client@example.net"},
		Subject: "Harbour Street: design proposal",
		Files:   attachments,
	})

	const viewport = `{"width": %d, "height": 640, "deviceScaleFactor": 1, "mobile": false}`
	folder, err := u.drive.Find(u.ctx, project)
	must.OK(t, err)
	u.cdp("Emulation.setDeviceMetricsOverride", viewport, 1100)
	u.logIn(pageAddress)
	u.visit(folder.ID)
	u.WaitForText("South facade.jpg")
	u.waitUntil(`[...document.querySelectorAll('#files .who')].some(cell => cell.textContent)`)
	u.Screenshot("drive")

	u.post(u.drive, "files/"+folder.ID+"/links", api.Terms{Password: "open sesame"})
	u.cdp("Emulation.setDeviceMetricsOverride", strings.Replace(viewport, "640", "760", 1), 1100)
	u.visit(folder.ID)
	u.click("Actions for Cost estimate.xlsx", "Share")
	u.WaitForText("Password-protected")
	u.Screenshot("share")

	// The notice about the shared folder can arrive before or after this message.
	messages := slices.DeleteFunc(u.cluster.Mail.Messages(), func(m testnet.ReceivedMessage) bool {
		return !slices.Contains(m.To, "client@example.net")
	})
	if len(messages) != 1 {
		t.Fatalf("the client got %d messages, want 1", len(messages))
	}
	u.cdp("Emulation.setDeviceMetricsOverride", viewport, 584)
	u.Open(testnet.Links(messages[0].Data)[0])
	u.WaitForText("Design proposal.pdf")
	u.WaitForText("Floor plans.zip")
	u.Screenshot("recipient")
}

// The figures in the README's overview come from mail that is sent while the nodes' clocks run through a month.
func TestScreenshotsOfConsole(t *testing.T) {
	t.Parallel()
	days := 30
	if os.Getenv("VALISE_PICTURES") == "" {
		days = 1
	}
	u := newPageUser(t, testnet.Config{Sites: []string{"berlin", "paris", "rome"}})
	u.ctx = t.Context() // the usual timeout is too short
	u.setRoles("administrator,auditor")
	sender := clustertest.AddUser(t, u.ctx, u.cluster, "sales@example.org")
	random := rand.New(rand.NewPCG(1, 2))
	for range days {
		clustertest.AdvanceClocks(u.cluster, 24*time.Hour)
		messages := 5 + random.IntN(6)
		if day := time.Now().Add(u.cluster.Host(0).ClockSkew()).UTC().Weekday(); day == time.Saturday || day == time.Sunday {
			messages = 1
		}
		for range messages {
			must.OK(t, u.sendFile(sender, "client@example.net", clustertest.RandomBytes(1+random.IntN(600_000))))
		}
		clustertest.Sleep(u.ctx, 2*time.Second) // for the daily storage measurement; a missed day only leaves a gap
	}

	operations := u.cluster.Node(0).Admin()
	_, err := u.cluster.Node(0).Backup(u.ctx, backup.Options{FS: vfs.NewMem(), Dir: "/backup"})
	must.OK(t, err)
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(u.ctx, operations))
	must.OK(t, operations.RestoreTested(u.ctx))

	u.logIn(pageAddress)
	u.Open(u.site + "/health")
	u.WaitForText("Kept out of mailboxes")
	height := u.Run(`return Math.round(document.querySelector('.charts').getBoundingClientRect().bottom) + 15`)
	u.cdp("Emulation.setDeviceMetricsOverride", `{"width": 1280, "height": %v, "deviceScaleFactor": 1, "mobile": false}`, height)
	u.Screenshot("console")
}
