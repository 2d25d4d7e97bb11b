package mailgw

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// These tests send bad input to a filter port, through which a mail server (the MTA) passes its mail. The client
// plays the MTA, and a fakeHop is the server to which the filter forwards. A fakeBackend stands in for the store,
// and records a grant for each message whose attachments become links.

// Every pipelined command, valid or not, gets one reply, and a complete message among them is delivered.
func TestFilterHandlesPipelinedGarbage(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{lmtp: true})
	c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, LMTP: true, Login: InReceived})).lhlo()

	steps := []struct{ input, wantCodes string }{
		{"XFORWARD\x00", "500"},
		{"XCLIENT", "451"}, // not enabled on this port
		{"RCPT TO:<a@example.net>", "502"},
		{"MAIL FROM:<ann@example.org>", "250"},
		{"LHLO again", "250"}, // resets the transaction
		{"DATA", "502"},
		{"MAIL FROM:<ann@example.org>", "250"},
		{"XFORWARD HELO=x", "503"}, // not allowed after MAIL
		{"RCPT TO:<a@example.net>", "250"},
		{"RCPT TO:<b@example.net>", "250"},
		{"DATA", "354"},
		{dotStuff(simpleMessage) + ".", "250 250"}, // one reply per recipient
		{"NOOP", "250"},
	}
	var pipelined strings.Builder
	for _, step := range steps {
		pipelined.WriteString(step.input + "\r\n")
	}
	c.send(pipelined.String())

	for _, step := range steps {
		for _, want := range strings.Fields(step.wantCodes) {
			if got := c.readReply(); !strings.HasPrefix(got, want) {
				t.Errorf("%q: got %q, want %s", step.input, got, want)
			}
		}
	}
	wantTo := []string{"a@example.net", "b@example.net"}
	if mails := hop.mails(); len(mails) != 1 || !slices.Equal(mails[0].to, wantTo) {
		t.Errorf("delivered %v, want one message to %v", mails, wantTo)
	}
}

// If the MTA disconnects in the middle of a message, no partial message or grant remains, and a retry succeeds.
func TestFilterCleansUpAfterDisconnect(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{lmtp: true})
	backend := newFakeBackend(hop)
	addr := startFilter(t, backend, hop, Port{Direction: In, LMTP: true})
	msg := externalMessage(300 << 10)

	truncatedInputs := []string{
		"DATA\r\n" + msg[:len(msg)/2],
		"DATA\r\n" + msg + ".",
		fmt.Sprintf("BDAT %d LAST\r\n%s", len(msg)+1, msg),
	}
	for _, sent := range truncatedInputs {
		c := dial(t, addr).lhlo()
		c.expect("250", "MAIL FROM:<bob@example.net>")
		c.expect("250", "RCPT TO:<ann@example.org>")
		c.send(sent)
		c.Close()
	}

	// Wait until the filter has cleaned up, which closes its outgoing connections.
	for hop.openConnCount() > 0 {
		runtime.Gosched()
	}

	if grants, _ := backend.grantCounts(); grants != 0 || len(hop.mails()) != 0 {
		t.Errorf("%d grants, %d messages; want none", grants, len(hop.mails()))
	}

	got := dial(t, addr).lhlo().sendLMTP("bob@example.net", msg, "ann@example.org")
	if got[0] != "250 2.0.0 ann@example.org has it" {
		t.Errorf("retry: got %q, want 250", got)
	}
}

func TestFilterDetectsMailLoop(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, Login: InReceived})).greet().sendEnvelope()
	got := c.sendDATA(strings.Repeat("Received: from a by b; now\r\n", 101) + simpleMessage)
	if !strings.HasPrefix(got, "554 5.4.6") {
		t.Errorf("got reply %q, want 554 5.4.6", got)
	}
}
