package console_test

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/mail/outbox"
	"github.com/valise-mail/valise/replication"
)

// explain uploads a message with an attachment of about 2 MB.
func (c mailConsole) explain(values ...string) *nodetest.Tab {
	c.t.Helper()
	const header = "\ufeffFrom: ann@example.org\nTo: bob@example.net\nMIME-Version: 1.0\n" +
		"Content-Type: multipart/mixed; boundary=b\n\n--b\n\nHello\n" +
		"--b\nContent-Type: video/mp4; name=film.mp4\nContent-Transfer-Encoding: base64\n\n"
	message := header + strings.Repeat(strings.Repeat("QUJD", 19)+"\n", 35_000) + "--b--\n"
	return c.Open("/admin/mail/explain").Upload("/admin/mail/explain", "message", []byte(message), values...)
}

func TestMailExplainStoresNothing(t *testing.T) {
	t.Parallel()
	c := newMailConsole(t)
	page := c.explain().WantText("film.mp4").WantText("exceed the size threshold")
	files := must.Value[api.FilesResponse](t)(c.node.Admin().Files(t.Context(), api.FilesRequest{Account: mailAdmin}))
	nodetest.WantEqual(t, "files, including that of LogInAsAdmin", len(files.Files), 1)

	c.explain("to", "nobody").WantInvalid("to").WantText(`value="nobody"`)
	page.Upload("/admin/mail/explain", "message", []byte("%PDF-1.7")).WantInvalid("message")
	page.Submit("/admin/mail/explain").WantInvalid("message")
}

func TestMailTestMessageIsSentAndTraced(t *testing.T) {
	t.Parallel()
	c := newMailConsole(t)
	send := func(values ...string) *nodetest.Tab {
		defaults := []string{"from", mailAdmin, "to", "bob@example.net", "password", "secret"}
		return c.fill("/admin/mail/test", append(defaults, values...)...)
	}
	send().WantInvalid("from").WantText("Connect its domain")
	c.connect()
	nodetest.AddSender(t, c.node)
	send("from", "sender@example.org").WantInvalid("from")
	send("password", "").WantInvalid("password")
	c.wantHidden(send("password", "mistyped").WantInvalid("password"), "mistyped")
	id := send().WantText("accepted the test message").Location.Query().Get("sent")

	c.server.Mu.Lock()
	mails := c.server.Mails
	c.server.Mu.Unlock()
	link := regexp.MustCompile(`<(http[^>]*)>`).FindStringSubmatch(strings.Join(mails, ""))
	if len(mails) != 1 || link == nil {
		t.Fatalf("got %q, want one message with a link", mails)
	}
	nodetest.WantServed(t, link[1], "Test message from Valise\r\n")

	var trace *nodetest.Tab
	nodetest.Eventually(t, "the trace has the decision and the recipient", func() bool {
		trace = c.Open("/admin/mail/trace?id=" + url.QueryEscape("Message-ID: <"+id+">"))
		return nodetest.ContainsAll(trace.Page, "with links: 1", "bob@example.net")
	})
	c.wantHidden(trace, "valise-test", "Test message from", link[1][len(link[1])-16:])
	c.Open("/admin/mail/trace?all=1&id=unknown").WantText("No record")
	for query, want := range map[string]string{
		"to=Bob@example.net": "Delivery and downloads", "from=bob@example.net": "No record", "to=bob@example.net&day=2026-01-01": "No record",
		"to=bob@example.net&from=other@example.org": "No record", "to=bob": "not an email address",
	} {
		c.Open("/admin/mail/trace?" + query).WantText(want)
	}
	if !slices.ContainsFunc(nodetest.AuditEvents(t, c.node, api.AuditRequest{MessageID: id}), func(e api.AuditEvent) bool {
		return e.Action == "mail.traced" && e.ByAddress == mailAdmin
	}) {
		t.Error("the trace was not audited")
	}
}

func TestMailTestMessageUsesTheRelayOfAFilter(t *testing.T) {
	t.Parallel()
	relay := nodetest.NewTrustedRelay(t)
	c := newMailConsole(t,
		node.Filter{Listen: "127.0.0.1:0", Protocol: "smtp", Direction: "out", Login: "received", NextHop: relay.Addr})
	c.fill("/admin/mail/test", "from", mailAdmin, "to", mailAdmin).WantText("accepted the test message")
	nodetest.Eventually(t, "the checklist counts the server and the message", func() bool {
		return strings.Contains(c.Open("/health").Page, "2 of 7 done")
	})
	relay.Mu.Lock()
	defer relay.Mu.Unlock()
	if len(relay.Mails) != 1 || !nodetest.ContainsAll(relay.Mails[0], "<http", mailgw.MarkerField+": true") {
		t.Errorf("got %q, want one marked message with a link", relay.Mails)
	}
}

// queue adds deferred messages to the outbox. m0000 is the oldest.
func (c mailConsole) queue(count int) {
	account := nodetest.AddSender(c.t, c.node)
	now := c.node.Now()
	for start := 0; start < count; start += 100 {
		nodetest.WriteLedger(c.t, c.node, func(tx *replication.Tx) error {
			for i := start; i < min(start+100, count); i++ {
				name := fmt.Sprintf("m%04d", i)
				id := outbox.EntryIDOf(mailgw.MessageKey{}, []string{name})
				records.Put(tx, outbox.EntryKey(id), outbox.Entry{
					SentMessage: name, MessageID: name, Account: string(account), From: "sender@example.org", Released: true,
					Created: now.Add(time.Duration(i-count) * time.Second), Next: now.Add(20 * time.Minute), Until: now.Add(time.Hour),
				})
				records.Put(tx, outbox.RecipientKey(id, 1), outbox.RecipientRecord{
					To: name + "@example.net", Answer: "451 4.7.1 salaries.xlsx is being checked", Maybe: true,
				})
			}
			return nil
		})
	}
}

func TestMailOutboxIsPagedOldestFirst(t *testing.T) {
	t.Parallel()
	const drop = "/admin/mail/outbox/drop"
	c := newMailConsole(t)
	c.Open("/admin/mail/outbox").WantText("The outbox is empty")
	c.queue(1020)
	list := c.Open("/admin/mail/outbox").WantText("m0049@").WantText("Deferred (451 4.7.1)")
	c.wantHidden(list, "m0050@", "salaries")
	c.wantHidden(c.Open("/admin/mail/outbox?offset=1000").WantText("m1019@"), "m0999@")
	c.wantHidden(c.Open("/admin/mail/trace?id=m1019").WantText("m1019@"), "salaries")

	question := list.Submit(drop).WantText("sender is not notified")
	c.wantHidden(question.Submit(drop).WantText("m0050@"), "m0000@")
	c.wantAudited("dropped from the outbox")
	question.Submit(drop).WantText("no longer in the outbox")
	list.Submit("/admin/mail/outbox/retry", "id", "m0001").WantText("retried now: 1<")
}

func TestTraceOfObservedMailSaysThatNothingWasReplaced(t *testing.T) {
	t.Parallel()
	c := newMailConsole(t)
	c.node.MailStats.Record(mailreport.Report{
		MessageID: "observed@example.org", Observed: true, Files: []mailreport.File{{Size: 1}},
	})
	var trace *nodetest.Tab
	nodetest.Eventually(t, "the trace has the decision", func() bool {
		trace = c.Open("/admin/mail/trace?id=observed@example.org")
		return strings.Contains(trace.Page, "Forecast")
	})
	c.wantHidden(trace.WantText("sender is outside the pilot").WantText("otherwise become links: 1"), "replaced with links")
}

func TestTraceShowsMailAsHeldUntilItLeaves(t *testing.T) {
	t.Parallel()
	c := newMailConsole(t)
	c.node.MailStats.RecordDeferral(mailreport.Attempt{
		MessageID: "held@example.org", From: mailAdmin, To: []string{"bob@example.net"}, Cause: mailreport.CauseVirusScanner,
	})
	for _, query := range []string{"id=held@example.org", "from=" + mailAdmin, "to=bob@example.net"} {
		var trace *nodetest.Tab
		nodetest.Eventually(t, "the deferral in the trace with "+query, func() bool {
			trace = c.Open("/admin/mail/trace?" + query)
			return strings.Contains(trace.Page, "Deferred with a temporary error")
		})
		c.wantHidden(trace.WantText("The virus scanner is unavailable."), "replaced with links")
	}

	c.node.MailStats.Record(mailreport.Report{MessageID: "held@example.org", Files: []mailreport.File{{Size: 1}}})
	var trace *nodetest.Tab
	nodetest.Eventually(t, "the delivery in the trace", func() bool {
		trace = c.Open("/admin/mail/trace?id=held@example.org")
		return strings.Contains(trace.Page, "with links: 1")
	})
	c.wantHidden(trace.WantText("The virus scanner is unavailable."), "<h2>Deferred")
}
