package mailgw

import (
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/mailreport"
)

const annLoggedIn = "\t(Authenticated sender: ann@example.org)\r\n"

var queueFilter = Port{Direction: Out, LMTP: true, Login: InReceived}

// recordAttempts must be called before the backend's gateway starts.
func recordAttempts(backend *fakeBackend) <-chan mailreport.Attempt {
	attempts := make(chan mailreport.Attempt, 100)
	backend.configure = func(c *Config) { c.Attempted = func(a mailreport.Attempt) { attempts <- a } }
	return attempts
}

func tender(received string) string {
	return received + "Message-ID: <tender@example.org>\r\n" + messageWithAttachment(300<<10)
}

// passOverLMTP passes a message for the recipients, which must all be accepted at RCPT, and returns their final replies.
func passOverLMTP(t *testing.T, addr, msg string, to ...string) (replies []string) {
	t.Helper()
	c := dial(t, addr).lhlo()
	c.expect("250", "MAIL FROM:<ann@example.org>")
	for _, recipient := range to {
		c.expect("250", "RCPT TO:<%s>", recipient)
	}
	replies = append(replies, c.sendDATA(msg))
	for range to[1:] {
		replies = append(replies, c.readReply())
	}
	return replies
}

func TestEveryDeferralOfQueuedMailNamesTheMessage(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		failAt  string
		err     error
		actions map[string]string
		want    mailreport.Cause
	}{
		"quota":          {failAt: "Put", err: errkind.ErrQuota, want: mailreport.CauseQuota},
		"full disk":      {failAt: "Put", err: syscall.ENOSPC, want: mailreport.CauseNoSpace},
		"virus scanner":  {failAt: "Put", err: errkind.ErrNotScanned, want: mailreport.CauseVirusScanner},
		"DLP scanner":    {failAt: "Grant", err: errkind.ErrNotChecked, want: mailreport.CauseDLPScanner},
		"no quorum":      {failAt: "Grant", err: ErrNoQuorum, want: mailreport.CauseCluster},
		"stale ledger":   {failAt: "Vouched", err: errkind.ErrTryLater, want: mailreport.CauseCluster},
		"no code sender": {failAt: "Grant", err: ErrNoCodeSender, want: mailreport.CauseSettings},
		"unknown error":  {failAt: "Grant", err: net.ErrClosed, want: mailreport.CauseOther},

		"next hop down":           {actions: map[string]string{"greeting": "554 5.3.2 no service"}, want: mailreport.CauseNextHop},
		"next hop full":           {actions: map[string]string{"MAIL": "452 4.3.1 no space"}, want: mailreport.CauseNextHop},
		"next hop wants TLS":      {actions: map[string]string{"MAIL": "530 5.7.0 use STARTTLS"}, want: mailreport.CauseNextHop},
		"next hop distrusts us":   {actions: map[string]string{"RCPT": "554 5.7.1 Access denied"}, want: mailreport.CauseNextHop},
		"next hop does not relay": {actions: map[string]string{"RCPT": "550 relay not permitted"}, want: mailreport.CauseNextHop},
		"next hop fails at last":  {actions: map[string]string{"end": "451 4.3.0 queue error"}, want: mailreport.CauseNextHop},
	}
	msg := tender(postfixReceived("laptop", annLoggedIn))
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	attempts := recordAttempts(backend)
	passOverLMTP(t, startFilter(t, backend, hop, queueFilter), msg, "bob@example.net")
	accepted := <-attempts
	if accepted.Cause != "" || accepted.Key == 0 {
		t.Fatalf("an accepted message is reported as %+v", accepted)
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{actions: tt.actions})
			backend := newFakeBackend(hop)
			backend.failAt = tt.failAt
			backend.failErr = tt.err
			attempts := recordAttempts(backend)
			to := []string{"bob@example.net", "eve@example.net"}
			for _, reply := range passOverLMTP(t, startFilter(t, backend, hop, queueFilter), msg, to...) {
				if !strings.HasPrefix(reply, "45") {
					t.Fatalf("got %q, want a temporary error", reply)
				}
			}
			got := <-attempts
			isSameMessage := got.Key == accepted.Key && got.MessageID == "tender@example.org" && slices.Equal(got.To, to)
			if got.Cause != tt.want || !isSameMessage || !got.Queued || got.Notify == nil || got.From != "ann@example.org" {
				t.Errorf("got %+v, want the cause %s and a sender to notify", got, tt.want)
			}
		})
	}
}

func TestSMTPFilterNamesTheMessageWhenItsNextHopFails(t *testing.T) {
	t.Parallel()
	for stage, reply := range map[string]string{"greeting": "554 5.3.2 no service", "MAIL": "530 5.7.0 use STARTTLS"} {
		hop := newFakeHop(t, hopOptions{actions: map[string]string{stage: reply}})
		backend := newFakeBackend(hop)
		attempts := recordAttempts(backend)
		c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InReceived})).greet().sendEnvelope()
		if got := c.sendDATA(tender(postfixReceived("laptop", annLoggedIn))); !strings.HasPrefix(got, "45") {
			t.Errorf("%s: got %q, want a temporary error", stage, got)
		}
		got := <-attempts
		if got.Cause != mailreport.CauseNextHop || got.MessageID != "tender@example.org" || got.Notify == nil {
			t.Errorf("%s: got %+v, want the message and a sender to notify", stage, got)
		}
	}
}

func TestOnlyProvenSendersOfQueuedMailAreNotified(t *testing.T) {
	t.Parallel()
	queued := postfixReceived("laptop", annLoggedIn)
	tests := map[string]struct {
		header string
		want   bool
	}{
		"after the queue":  {queued, true},
		"before the queue": {strings.Replace(queued, " id 4Xy1", "", 1), false},
		"no login":         {postfixReceived("laptop", ""), false},
		"automatic":        {queued + "Auto-Submitted: auto-generated\r\n", false},
	}
	for name, tt := range tests {
		hop := newFakeHop(t, hopOptions{actions: map[string]string{"end": "451 4.3.0 queue error"}})
		backend := newFakeBackend(hop)
		attempts := recordAttempts(backend)
		c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InReceived})).greet().sendEnvelope()
		c.sendDATA(tender(tt.header))
		if got := <-attempts; got.Cause == "" || (got.Notify != nil) != tt.want {
			t.Errorf("%s: got %+v, want a notice: %t", name, got, tt.want)
		}
	}
}

func TestPostponedRecipientDoesNotHoldBackTheOthers(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{rcptActions: map[string]string{"eve@example.net": "554 5.7.1 Access denied"}})
	backend := newFakeBackend(hop)
	attempts := recordAttempts(backend)
	msg := tender(postfixReceived("laptop", annLoggedIn))
	replies := passOverLMTP(t, startFilter(t, backend, hop, queueFilter), msg, "bob@example.net", "eve@example.net", "joe@example.net")
	for i, want := range []string{"250", "451", "250"} {
		if !strings.HasPrefix(replies[i], want) {
			t.Errorf("recipient %d: got %q, want %s", i+1, replies[i], want)
		}
	}
	if got := <-attempts; got.Cause != mailreport.CauseNextHop || !slices.Equal(got.To, []string{"eve@example.net"}) {
		t.Errorf("got %+v, want a deferral for eve", got)
	}
}

func TestRejectedAddressStaysPermanentOnAFilter(t *testing.T) {
	t.Parallel()
	for port, rejection := range map[*Port]string{
		&queueFilter: "550 5.1.1 User unknown in relay recipient table",
		{Direction: Out, LMTP: true, Login: InXClient}: "553 5.7.1 Sender address rejected: not owned by user",
	} {
		hop := newFakeHop(t, hopOptions{actions: map[string]string{"RCPT": rejection}})
		c := dial(t, startFilter(t, newFakeBackend(hop), hop, *port)).lhlo()
		c.expect("250", "MAIL FROM:<ann@example.org>")
		c.expect(rejection, "RCPT TO:<bob@example.net>")
	}
}

func TestWrongProtocolIsATemporaryError(t *testing.T) {
	t.Parallel()
	for greeting, isLMTP := range map[string]bool{"EHLO": true, "HELO": true, "LHLO": false} {
		hop := newFakeHop(t, hopOptions{})
		backend := newFakeBackend(hop)
		attempts := recordAttempts(backend)
		c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, LMTP: isLMTP, Login: InReceived}))
		c.readReply()
		c.expect("421 4.3.5", "%s mail.example.org", greeting)
		c.waitClosed()
		if got := <-attempts; got.Cause != mailreport.CauseClient || got.Client != "127.0.0.1" {
			t.Errorf("%s: got %+v, want a report about the client", greeting, got)
		}
	}
}
