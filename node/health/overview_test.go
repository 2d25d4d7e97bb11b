package health_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/health/growth"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

const (
	day      = 24 * time.Hour
	noServer = "No mail server is set"
)

func logIn(t *testing.T, n *nodetest.Node) *nodetest.Tab {
	return nodetest.NewTab(t, n).LogInAsAdmin("boss@example.org")
}

// awaitText reloads a page until it contains text.
func awaitText(t *testing.T, tab *nodetest.Tab, path, text string) *nodetest.Tab {
	t.Helper()
	nodetest.Eventually(t, text, func() bool {
		tab = tab.Open(path)
		return strings.Contains(tab.Page, text)
	})
	return tab
}

func wantNoText(t *testing.T, tab *nodetest.Tab, text string) {
	t.Helper()
	if strings.Contains(tab.Page, text) {
		t.Errorf("%s contains %q", tab.Location, text)
	}
}

// recordStorage waits for the node's first measurement, and records it.
func recordStorage(t *testing.T, n *nodetest.Node) growth.History {
	t.Helper()
	nodetest.Eventually(t, "a measurement", func() bool {
		_, measured := n.Cluster.CurrentDiskUsage(n.ID())
		return measured
	})
	history := growth.History{Cluster: n.Cluster, Reporter: n.Reporter}
	must.OK(t, history.Record(t.Context()))
	return history
}

func TestChecklistFollowsTheSetupOfOneSite(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	admin, ctx := f.Node.Admin(), t.Context()
	tab := logIn(t, f.Node).Open("/health").WantText("0 of 7 done").WantText(noServer)
	tab.WantText(`href="/admin/backups">Review backups`)

	domain := api.DomainRequest{Domain: "example.org", NextHop: f.StartMailServer().Addr, TLS: "none"}
	must.Value[api.DomainStatus](t)(admin.AddDomain(ctx, domain))
	wantNoText(t, tab.Open("/health").WantText("1 of 7 done"), noServer)
	f.Node.MailStats.Record(mailreport.Report{Reason: mailreport.NoAttachments})
	tab.Open("/health").WantText("2 of 7 done")
	const sender = "/admin/mail/sender"
	tab.Open(sender).Submit(sender, "address", "valise@example.org", "password", smtptest.Password)
	tab.Open("/health").WantText("3 of 7 done") // its account is not a user
	nodetest.NewEmployee(t, f.Node, "ann")
	tab.Open("/health").WantText("4 of 7 done")
	f.Backup()
	tab.Open("/health").WantText("4 of 7 done") // it counts only together with its keys
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, admin))
	wantNoText(t, tab.Open("/health").WantText("Kept out of mailboxes"), "Finish setting up")
}

func TestChecklistAcceptsTheServerOfAMailbox(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	tab := logIn(t, n).Open("/health").WantText(noServer)
	must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt("boss@example.org", nodetest.NewFakeMailServer(t).Addr)))
	wantNoText(t, awaitText(t, tab, "/health", "1 of 7 done"), noServer)
}

func TestOverviewWithAFilterOnANodeThatHangsAndStops(t *testing.T) {
	t.Parallel()
	berlin := nodetest.New(t)
	tab := logIn(t, berlin)
	paris := nodetest.JoinNode(t, berlin, func(c *node.Config) {
		c.Mail.Filters = []node.Filter{{Listen: "127.0.0.1:0", Protocol: "milter", Direction: "out"}}
	})
	awaitText(t, tab, "/admin/cluster", `paris</bdi> <span class="badge good">Connected`)
	awaitText(t, tab, "/admin/cluster", "changes: 2 of 2").WantText("too few voters remain")
	awaitText(t, tab, "/health", "Add a third node") // so the second site does not count as done
	wantNoText(t, awaitText(t, tab, "/health", "1 of 7 done"), noServer)

	paris.Cluster.Net.Bulk().Handle("mailstats/1", dht.Member, func(s network.Stream) {
		<-paris.Cluster.Lifecycle.Context().Done()
		_ = s.Reset()
	})
	tab.Open("/health").WantText("Recent mail from 1 node may be missing")

	must.OK(t, paris.Close())
	awaitText(t, tab, "/admin/cluster", "This node has no quorum")
	awaitText(t, tab, "/admin/cluster", `paris</bdi> <span class="badge bad">Not connected`)
	tab.Open("/health").WantText("paris is unreachable").WantText("Measurements are missing for paris")
}

func TestChartsKeepPeriodsAndTheForecastApart(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	recordStorage(t, n)
	report := mailreport.Report{
		Recipients: 2, Files: []mailreport.File{{Size: 1e6}}, Parts: []mailreport.Part{{Linked: true, EncodedSize: 1.5e6}},
	}
	n.MailStats.Record(report)
	advance(300 * day)
	report.Observed = true
	report.Recipients = 5
	n.MailStats.Record(report)

	tab := logIn(t, n).Open("/health")
	tab.WantText(`7.5 MB</strong> <span class="small soft">forecast from observe mode`).WantText("sent, 0 with links")
	tab.WantText(`aria-labelledby="setup"><details>`) // folded after 30 days
	nodetest.WantEqual(t, "rows of two mail tables, and one measurement", strings.Count(tab.Page, `scope="row"`), 2*30+1)

	tab = tab.Open("/health?period=year").WantText("sent, 1 with links").WantText("another 7.5 MB")
	tab.WantText("<td>" + i18n.English.Size(3e6) + "</td><td>0 bytes</td>")
	nodetest.WantEqual(t, "rows for 12 months", strings.Count(tab.Page, `scope="row"`), 2*12+2)
}

func TestOverviewNamesTheDateOnWhichTheDiskIsFull(t *testing.T) {
	t.Parallel()
	var days atomic.Int64
	noon, started := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC), time.Now()
	c := nodetest.Config(t)
	c.TestHooks.Clock = func() time.Time { return noon.AddDate(0, 0, int(days.Load())).Add(time.Since(started)) }
	c.TestHooks.Free = func() (int64, error) { return int64(c.Store.Reserve) + 61.5e9 - days.Load()*1e9, nil }
	n := nodetest.InitAndStart(t, c)
	recordStorage(t, n)
	days.Store(10)
	awaitText(t, logIn(t, n), "/health", "Full around 1 Jul 2030").WantText("last 10 days")
	nodetest.Eventually(t, "the node to record the new day", func() bool {
		return nodetest.ReadLedger(t, n, func(tx *replication.Tx) (bool, error) {
			_, recorded := tx.Get([]byte("niv2030-05-11"))
			return recorded, nil
		})
	})
}

func TestStorageHistoryIsLimitedAndRestored(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	nodetest.WriteLedger(t, f.Node, func(tx *replication.Tx) error {
		for i := range 410 {
			date := time.Date(2020, 1, 1+i, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
			tx.Put(fmt.Append(nil, "niv", date), []byte{0xa0}) // an empty record
		}
		return nil
	})
	recordStorage(t, f.Node)
	f.Backup()
	journal, _ := f.Journals()
	restored := growth.History{Cluster: f.Restore(journal).Cluster}
	since := must.Value[api.StorageGrowth](t)(restored.Growth(time.Time{})).Since
	nodetest.WantEqual(t, "the oldest day", since.Format(time.DateOnly), "2020-01-12")
}

// The policy promises a replica at the new site, but its disk cannot take any yet.
//
//test:norace it needs a count that is quick enough not to be cached
func TestSiteLossCountsTheReplicasThatExist(t *testing.T) {
	t.Parallel()
	berlin := nodetest.New(t)
	tab := logIn(t, berlin).Open("/admin/cluster").WantText("Files are lost")
	tab.Submit("/health/drain").WantText("Add a node first")

	var free atomic.Int64
	nodetest.JoinNode(t, berlin, func(c *node.Config) {
		c.Store.Reserve = 1 << 30
		free.Store(1 << 29)
		c.TestHooks.Free = func() (int64, error) { return free.Load(), nil }
	})
	awaitText(t, tab, "/admin/cluster", "Replicas repaired: ")
	awaitText(t, tab, "/admin/cluster", "only here")
	free.Store(1 << 40)
	nodetest.Eventually(t, "paris to hold every file", func() bool {
		page := tab.Open("/admin/cluster").Page
		return strings.Contains(page, "No repair needed") && !strings.Contains(page, "only here")
	})
}

func TestOverviewNamesAFolderWithoutAManager(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	folder := ann.NewSharedFolder("Dismissals", nodetest.NewEmployee(t, n, "bob").Address, "write")
	ann.ChangeAccount(api.ChangeAccountRequest{Status: "disabled"})
	awaitText(t, logIn(t, n), "/health", folder.ID).WantText("valise cluster folders").WantText("Dismissals")
}

func TestChecklistAsksTwoSitesForATieBreaker(t *testing.T) {
	t.Parallel()
	berlin, _, _ := nodetest.StartPair(t, nil)
	nodetest.Eventually(t, "two voters", func() bool {
		return must.Value[api.Status](t)(berlin.Admin().Status(t.Context())).Ledger.Voters == 2
	})
	wantNoText(t, logIn(t, berlin).Open("/health").WantText("uploads stop if either site fails"), "Add a second site")
}
