package mail_test

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A queueingServer plays an MTA that passes the mail of sender@example.org from its queue to the nodes' filters.
type queueingServer struct {
	t       *testing.T
	relay   *nodetest.FakeMailServer
	dir     string
	configs []node.Config
	nodes   []*nodetest.Node
	sender  authz.AccountID
	skipped atomic.Int64 // how far the nodes' clocks are ahead
}

func startQueueingServer(t *testing.T, nodes int) *queueingServer {
	q := &queueingServer{t: t, relay: nodetest.NewTrustedRelay(t), dir: t.TempDir()}
	addFilter := func(c *node.Config) {
		c.TestHooks.Clock = func() time.Time { return time.Now().Add(time.Duration(q.skipped.Load())) }
		c.Mail.Filters = []node.Filter{{
			Listen: "unix:" + q.socket(len(q.nodes)), Protocol: "lmtp", Direction: "out", Login: "received", NextHop: q.relay.Addr,
		}}
		c.Name = fmt.Sprint("node-", len(q.nodes))
		q.configs = append(q.configs, *c)
	}
	first := nodetest.Config(t)
	addFilter(&first)
	q.nodes = append(q.nodes, nodetest.InitAndStart(t, first))
	q.sender = nodetest.AddSender(t, q.nodes[0])
	_, err := q.nodes[0].Admin().ChangeSettings(t.Context(), api.SettingsChange{MaxExpiryDays: new(365)}) // no fallback
	must.OK(t, err)
	for len(q.nodes) < nodes {
		q.nodes = append(q.nodes, nodetest.JoinNode(t, q.nodes[0], addFilter))
	}
	return q
}

func (q *queueingServer) socket(i int) string { return filepath.Join(q.dir, fmt.Sprint(i)) }

// pass makes one attempt at node i, for the message with the given subject. It reports whether the node accepted it.
func (q *queueingServer) pass(i int, subject string) bool {
	q.t.Helper()
	client := smtp.NewClientLMTP(must.Value[net.Conn](q.t)(net.Dial("unix", q.socket(i))))
	defer client.Close()
	message := "Received: from pc\r\n\t(Authenticated sender: sender@example.org)\r\n\tby mail.example.org id 4F2A1; now\r\n" +
		"From: sender@example.org\r\nSubject: " + subject + "\r\nMessage-ID: <" + subject + "@example.org>\r\nX-Valise: link\r\n" +
		"MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=X\r\n\r\n--X\r\n\r\nOur offer.\r\n" +
		"--X\r\nContent-Type: application/pdf\r\nContent-Disposition: attachment; filename=a.pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n" +
		strings.Repeat("QUJDQUJDQUJD\r\n", 1000) + "--X--\r\n"
	err := client.SendMail("sender@example.org", []string{"buyer@example.net"}, strings.NewReader(message))
	if err != nil && !strings.Contains(err.Error(), "SMTP error 45") {
		q.t.Fatalf("got %v, want success or a temporary error", err)
	}
	return err == nil
}

// notices returns those about the message with the given subject.
func (q *queueingServer) notices(subject string) []string {
	q.relay.Mu.Lock()
	defer q.relay.Mu.Unlock()
	return slices.DeleteFunc(slices.Clone(q.relay.Mails), func(mail string) bool {
		return !strings.Contains(mail, "Subject: Message delayed: "+subject)
	})
}

func (q *queueingServer) waitForNotice(subject string) {
	q.t.Helper()
	nodetest.Eventually(q.t, "the notice about "+subject, func() bool { return len(q.notices(subject)) > 0 })
}

// flushNotices returns when node i has handled the notices that were due, which it does in rounds.
func (q *queueingServer) flushNotices(i int) {
	q.t.Helper()
	for round := range 2 {
		subject := fmt.Sprintf("Marker-%d-%d", i, round)
		q.pass(i, subject)
		q.waitForNotice(subject)
	}
}

func (q *queueingServer) waitForHeld(n *nodetest.Node, metric string) {
	q.t.Helper()
	nodetest.Eventually(q.t, metric, func() bool {
		_, metrics, _ := nodetest.HTTPGet(q.t, "http://"+n.Addrs.Metrics+"/metrics", "text/plain")
		return strings.Contains(string(metrics), "\nvalise_mail_held_messages"+metric+"\n")
	})
}

func TestHeldMailIsVisibleUntilItLeaves(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 2)
	nodetest.SetQuota(t, q.nodes[0], q.sender, "1KiB")
	nodetest.WantEqual(t, "accepted", q.pass(0, "Tender"), false)
	q.waitForNotice("Tender")
	if got := q.notices("Tender")[0]; !nodetest.ContainsAll(got, "buyer@example.net", "storage quota", "In-Reply-To: <Tender@") {
		t.Errorf("the notice is %q", got)
	}
	for _, n := range q.nodes {
		q.waitForHeld(n, `{cause="quota"} 1`)
		if got := mailFindings(t, n, "held mail"); !strings.HasPrefix(got, "warning: 1 message of sender@example.org held back") {
			t.Errorf("the finding is %q", got)
		}
		if got := decisionsAbout(t, n, "Tender@example.org"); len(got) != 1 || !got[0].Deferred || got[0].Reason != "quota" {
			t.Errorf("the decisions are %+v", got)
		}
	}

	nodetest.SetQuota(t, q.nodes[1], q.sender, "1GiB")
	nodetest.WantEqual(t, "accepted", q.pass(1, "Tender"), true)
	for _, n := range q.nodes {
		q.waitForHeld(n, `{cause="quota"} 0`)
		nodetest.WantEqual(t, "the findings", mailFindings(t, n, "held mail"), "")
	}
}

func TestSenderIsToldOnceByAllNodes(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 2)
	nodetest.SetQuota(t, q.nodes[1], q.sender, "1KiB")
	nodetest.SetQuota(t, q.nodes[0], q.sender, "1KiB")
	for range 2 {
		q.pass(0, "Tender")
		q.pass(1, "Tender")
	}
	q.waitForNotice("Tender")
	q.flushNotices(0)
	q.flushNotices(1)
	nodetest.WantEqual(t, "notices", len(q.notices("Tender")), 1)
}

func TestSenderIsNotToldAgainAfterARestart(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 1)
	nodetest.SetQuota(t, q.nodes[0], q.sender, "1KiB")
	q.pass(0, "Tender")
	q.pass(0, "Other")
	q.waitForNotice("Other")
	q.pass(0, "Later") // its round starts after the first notice has been recorded
	q.waitForNotice("Later")

	must.OK(t, q.nodes[0].Close())
	q.nodes[0] = nodetest.Start(t, q.configs[0])
	q.waitForHeld(q.nodes[0], `{cause="quota"} 3`)
	q.skipped.Add(int64(5 * time.Minute))
	q.pass(0, "Tender")
	q.flushNotices(0)
	nodetest.WantEqual(t, "notices", len(q.notices("Tender")), 1)
}

func TestMailThatAnotherNodeAcceptsIsNotHeld(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 2)
	q.relay.Reject(func(string, string) error {
		return &smtp.SMTPError{Code: 554, EnhancedCode: smtp.EnhancedCode{5, 7, 1}, Message: "Access denied"}
	})
	nodetest.WantEqual(t, "accepted", q.pass(0, "Tender"), false)
	q.relay.Reject(nil)
	nodetest.WantEqual(t, "accepted", q.pass(1, "Tender"), true)
	q.waitForHeld(q.nodes[0], `{cause="next-hop"} 0`)
}

func TestFindingNamesTheSenderOfMailThatIsDeferredUnread(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 1)
	q.relay.Reject(func(string, string) error {
		return &smtp.SMTPError{Code: 554, EnhancedCode: smtp.EnhancedCode{5, 7, 1}, Message: "Access denied"}
	})
	nodetest.WantEqual(t, "accepted", q.pass(0, "Tender"), false)
	q.skipped.Add(int64(time.Minute))
	nodetest.Eventually(t, "the sender in the finding", func() bool {
		return strings.Contains(mailFindings(t, q.nodes[0], "held mail"), "1 message of sender@example.org")
	})
}

func TestSenderIsToldWithoutAQuorum(t *testing.T) {
	t.Parallel()
	q := startQueueingServer(t, 2)
	must.OK(t, q.nodes[0].Close())
	nodetest.WantEqual(t, "accepted", q.pass(1, "Tender"), false)
	q.waitForHeld(q.nodes[1], `{cause="cluster"} 1`)
	q.skipped.Add(int64(time.Minute))
	q.waitForNotice("Tender")
}

func TestSenderIsToldThroughAConnector(t *testing.T) {
	t.Parallel()
	r, first := startRelay(t, "")
	second := nodetest.JoinNode(t, first, func(c *node.Config) {
		r.addConnector(c)
		c.Scan.Clamd = "unix:" + filepath.Join(t.TempDir(), "missing")
	})

	m := newQueuedMail("ann", "<tender@example.org>", "bob")
	nodetest.Eventually(t, "the deferral", func() bool {
		r.wantReply(1, m, "45")
		return strings.Contains(mailFindings(t, second, "held mail"), "virus scanner")
	})
	r.clockOffset.Add(int64(time.Minute))
	nodetest.Eventually(t, "the notice", func() bool { return len(r.inbox("ann")) > 0 })
	// Without the marker, the host would route the notice back to the connector.
	notice := r.inbox("ann")[0]
	if !nodetest.ContainsAll(notice, mailgw.MarkerField+": true", "Message delayed", "bob@example.net", "In-Reply-To: <tender@") {
		t.Errorf("the notice is %q", notice)
	}

	r.retryUntil(0, m)
	r.wantMessages(1, "bob", "ann")
	nodetest.Eventually(t, "the finding to clear", func() bool { return mailFindings(t, second, "held mail") == "" })
}
