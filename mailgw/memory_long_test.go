//go:build long

package mailgw

import (
	"io"
	"strings"
	"testing"

	"github.com/d--j/go-milter"
)

// TestMemory checks that the gateway streams messages. It measures the heap while sending a 64 MiB attachment and then
// an endless header. It is not parallel, because all tests share the heap.
//
//test:norace
func TestMemory(t *testing.T) {
	hop := newFakeHop(t, hopOptions{discard: true})
	backend := newFakeBackend(hop)
	addr := startGateway(t, backend, func(c *Config) { c.Publisher = discardBackend{backend} })
	for _, method := range []string{"DATA", "BDAT"} {
		c := dial(t, addr).login()
		var got string
		used := peakHeap(func() { got = sendLarge(c, 64<<20, method) })
		if used > maxHeapGrowth {
			t.Errorf("64 MiB by %s: the heap grew by %d MiB, want at most %d", method, used>>20, maxHeapGrowth>>20)
		}
		if !strings.HasPrefix(got, "250") {
			t.Errorf("got reply %q, want 250", got)
		}
	}

	c := dial(t, addr).login().sendEnvelope()
	c.expect("354", "DATA")
	line := "X-Endless: " + strings.Repeat("header ", 1<<16) + "\r\n"
	const headerSize = 1 << 30
	used := peakHeap(func() {
		for range headerSize / len(line) {
			c.send(line)
		}
	})
	c.send(".\r\n")
	if got := c.readReply(); !strings.HasPrefix(got, "552 5.3.4") {
		t.Errorf("endless header: got reply %q, want 552 5.3.4", got)
	}
	if used > maxHeapGrowth {
		t.Errorf("endless header: the heap grew by %d MiB, want at most %d", used>>20, maxHeapGrowth>>20)
	}
}

// A 64 MiB attachment is also streamed when a mail server (MTA) presents it over the milter protocol. This test is not
// parallel either.
//
//test:norace
func TestMemoryOfMilter(t *testing.T) {
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	m := newMTA(t, startMilter(t, backend, func(c *Config) { c.Publisher = discardBackend{backend} })).login("ann")
	m.sendEnvelope("ann@example.org", "bob@example.net")
	startOfBody := m.sendHeader(messageHead)

	// Build the attachment from one repeated piece, so that the test itself needs little memory.
	const attachmentSize = 64 << 20
	const pieceSize = 57 << 14 // 57 bytes fill one base64 line
	piece := base64Lines(pieceSize)
	pieces := []io.Reader{strings.NewReader(startOfBody)}
	for range attachmentSize / pieceSize {
		pieces = append(pieces, strings.NewReader(piece))
	}
	pieces = append(pieces, strings.NewReader(messageFoot))
	m.mustContinue(m.session.HeaderEnd())

	used := peakHeap(func() {
		edits, act, err := m.session.BodyReadFrom(io.MultiReader(pieces...))
		if err != nil || act.Type != milter.ActionAccept || len(edits) != 2 {
			t.Errorf("%d edits, reply %v, %v; want a new Content-Type and body, and Accept", len(edits), act, err)
		}
	})
	if used > maxHeapGrowth {
		t.Errorf("the heap grew by %d MiB, want at most %d", used>>20, maxHeapGrowth>>20)
	}
}

// maxHeapGrowth limits the heap growth of the test process during a large transfer. It allows for the client's data, the
// spool's megabyte and buffers, but not for the attachment.
const maxHeapGrowth = 24 << 20
