package mailgw

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A filter port sits between two mail servers. In these tests, the client plays the server that passes mail to
// the filter, and a fakeHop is the next hop, to which the filter forwards it.

// The filter offers 8BITMIME, DSN and SMTPUTF8 only if its next hop does.
func TestFilterOffersOnlyNextHopExtensions(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		extensions []string
		want       []string
	}{
		"all":  {[]string{"8BITMIME", "DSN", "SMTPUTF8"}, []string{"8BITMIME", "DSN", "SMTPUTF8"}},
		"one":  {[]string{"DSN"}, []string{"DSN"}},
		"none": {[]string{"SIZE 1000"}, nil},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{extensions: tt.extensions})
			c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, Login: InReceived}))
			c.readReply()
			offer := c.expect("250", "EHLO client.example.org") + "\n"

			var got []string
			for _, keyword := range conditionalExtensions {
				if strings.Contains(offer, "-"+keyword+"\n") {
					got = append(got, keyword)
				}
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("%s\nin %s", diff, offer)
			}
		})
	}
}

// The next hop restarts after the first recipient. The replayed envelope must keep its DSN and SMTPUTF8 parameters.
func TestFilterForwardsParametersAcrossReconnect(t *testing.T) {
	t.Parallel()
	restarting := hopOptions{extensions: []string{"8BITMIME", "DSN", "SMTPUTF8"}}
	// The 421 follows the reply to RCPT, so the next command sees it.
	restarting.actions = map[string]string{"after RCPT": "421 4.3.2 restarting"}
	restarting.laterConns = []hopOptions{{extensions: restarting.extensions}}
	hop := newFakeHop(t, restarting)
	c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, Login: InReceived})).greet()

	c.expect("250", "MAIL FROM:<丽@例子.example> BODY=8BITMIME SIZE=100 RET=HDRS SMTPUTF8 ENVID=a>b")
	c.expect("250", "RCPT TO:<bob@example.net> NOTIFY=NEVER")
	c.expect("250", "RCPT TO:<王@例子.example> NOTIFY=SUCCESS,FAILURE ORCPT=utf-8;王@例子.example")
	c.sendDATA(simpleMessage)

	mail := "MAIL FROM:<丽@例子.example> BODY=8BITMIME RET=HDRS SMTPUTF8 ENVID=a>b"
	bob := "RCPT TO:<bob@example.net> NOTIFY=NEVER"
	wang := "RCPT TO:<王@例子.example> NOTIFY=SUCCESS,FAILURE ORCPT=utf-8;王@例子.example"
	want := strings.Join([]string{"EHLO gw.example.org", mail, bob, "EHLO gw.example.org", mail, bob, wang, "DATA"}, "\n")
	if got := hop.transcript(); !strings.HasPrefix(got, want) {
		t.Errorf("the next hop saw\n%s\nwant\n%s", got, want)
	}
	c.expect("553 5.6.7", "MAIL FROM:<丽@例子.example>") // without SMTPUTF8
}

func TestFilterBehindAProxyDefersAtEHLOWhenNextHopIsDown(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{actions: map[string]string{"greeting": "554 5.3.2 no service"}})
	c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, Login: InXClient}))
	c.readReply()
	c.expect("421 4.4.1", "EHLO client.example.org")
	c.waitClosed()
}

// Successive sessions share one connection, which is closed once it is idle.
func TestFilterPoolsNextHopConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hop := newPipeHop(t, hopOptions{laterConns: []hopOptions{{}, {}}})
		port := Port{Direction: Out, Login: InReceived, NextHop: smtpclient.NextHop{Addr: pipeHopAddr, TLS: authz.NoTLS}}
		setPoolIdleTimeout := func(c *Config) { c.Timeouts.Spare = 5 * time.Second }
		connect := servePipes(t, newFakeBackend(hop), hop, port, setPoolIdleTimeout)

		runSession := func(sendMessage bool) {
			t.Helper()
			c := connect().greet()
			c.expect("250", "EHLO once.more")
			if sendMessage {
				if got := c.sendEnvelope().sendDATA(simpleMessage); !strings.HasPrefix(got, "250") {
					t.Fatalf("got reply %q, want 250", got)
				}
			}
			c.expect("221", "QUIT")
			c.waitClosed()
		}

		for n, sendMessage := range []bool{false, true, true, false} {
			runSession(sendMessage)
			if hop.connCount() != 1 {
				t.Fatalf("%d connections after %d sessions, want 1", hop.connCount(), n+1)
			}
		}

		hop.hangUp() // simulate a server restart
		runSession(true)
		if hop.connCount() != 2 {
			t.Errorf("%d connections, want another for the one that was closed", hop.connCount())
		}

		// The gateway sends QUIT when the pooled connection times out.
		hop.waitFor("QUIT", 1)
		synctest.Wait()
		if hop.openConnCount() > 0 {
			t.Error("the unused connection stays open")
		}
	})
}
