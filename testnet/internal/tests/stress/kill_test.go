//go:build long

package stress

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Real processes on real disks are killed with SIGKILL. They must restart without operator intervention, and serve
// everything that was acknowledged. The steps share one cluster of three nodes with the default configuration.
//
//test:soak
func TestKilledProcessesLoseNothing(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	cluster := proctest.Start(t, ctx, clustertest.ThreeNodesTwoSites)
	user := cluster.AddUser(t, ctx, "sender@example.org")
	firstLink := cluster.SendRandom(t, ctx, 0, user, "first.bin", 2<<20)

	// Each step is named after the node that is killed, and when.
	steps := []struct {
		name string
		run  func(*testing.T, context.Context, *proctest.Cluster, testnet.User)
	}{
		{"the node with the SMTP session, in the middle of DATA", killReceivingNode},
		{"a replica holder, in the middle of an upload through another node", killReplicaHolders},
		{"all at once, in the middle of DATA", killAllNodes},
		{"ten times during a stream of messages", killWhileSending},
	}
	for _, step := range steps {
		if !t.Run(step.name, func(t *testing.T) { step.run(t, ctx, cluster, user) }) {
			return
		}
		if err := cluster.VerifyFiles(ctx); err != nil {
			t.Fatal(err)
		}
	}

	for i, h := range cluster.Hosts {
		resp, _, err := cluster.Fetch(ctx, i, firstLink, http.Header{"Range": {"bytes=0-0"}})
		if err != nil || resp.StatusCode != http.StatusPartialContent {
			t.Errorf("first byte of the first file through %s: %v, %v", h.Name, resp, err)
		}
	}
	cluster.Finish(t, ctx)
}

// killHalfway returns a message with one attachment. Once half of it has been read, the victim nodes are killed.
func killHalfway(cluster *proctest.Cluster, name string, content []byte, victims ...int) io.Reader {
	return clustertest.Halfway(clustertest.LinkedMessage(name, content), func() { cluster.KillNodes(victims...) })
}

// killReceivingNode kills the node that is receiving a message. The message must not be delivered.
func killReceivingNode(t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User) {
	const victim = 0
	deliveredBefore := len(cluster.Mail.Messages())
	message := killHalfway(cluster, "never.bin", clustertest.RandomBytes(4<<20), victim)
	if err := cluster.SendFrom(ctx, victim, user, clustertest.Recipients, message); err == nil {
		t.Error("half a message was acknowledged")
	}

	cluster.StartNode(t, victim)
	cluster.WaitReady(t, ctx)
	if n := len(cluster.Mail.Messages()); n != deliveredBefore {
		t.Errorf("%d messages went out, want none", n-deliveredBefore)
	}
	cluster.SendRandom(t, ctx, victim, user, "after a.bin", 1<<20)
}

// killReplicaHolders kills each of the other nodes in turn while node 0 receives a message. The message must be
// either acknowledged and delivered, or rejected temporarily and not delivered.
func killReplicaHolders(t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User) {
	for victim := 1; victim <= 2; victim++ {
		deliveredBefore := len(cluster.Mail.Messages())
		content := clustertest.RandomBytes(6 << 20)
		message := killHalfway(cluster, fmt.Sprintf("holder %d.bin", victim), content, victim)
		err := cluster.SendFrom(ctx, 0, user, clustertest.Recipients, message)

		delivered := len(cluster.Mail.Messages()) - deliveredBefore
		switch {
		case err == nil && delivered == 1:
			cluster.ExpectFile(clustertest.OnlyLink(t, ctx, cluster.Cluster, deliveredBefore), content)
		case err == nil:
			t.Errorf("acknowledged, but %d messages went out", delivered)
		case clustertest.SMTPCode(err) != 451:
			t.Errorf("got %v, want 451 or success", err)
		case delivered != 0:
			t.Errorf("refused with %v, but %d messages went out", err, delivered)
		}

		cluster.StartNode(t, victim)
		cluster.WaitReady(t, ctx)
	}
}

// killAllNodes kills the whole cluster in the middle of a message, and restarts it.
func killAllNodes(t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User) {
	message := killHalfway(cluster, "all.bin", clustertest.RandomBytes(2<<20), 0, 1, 2)
	if err := cluster.SendFrom(ctx, 1, user, clustertest.Recipients, message); err == nil {
		t.Error("half a message was acknowledged")
	}

	for i := range cluster.Hosts {
		cluster.StartNode(t, i)
	}
	cluster.WaitReady(t, ctx)
	cluster.SendRandom(t, ctx, 2, user, "after c.bin", 1<<20)
}

// killSeed makes runs repeatable. It determines the message sizes, the victims, and the bytes sent between kills.
const killSeed = 20261123

// killWhileSending streams messages through all nodes and kills a node ten times. A killed node is restarted
// immediately, and may be killed again while it starts.
func killWhileSending(t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User) {
	const kills = 10
	rng := rand.New(rand.NewPCG(killSeed, 0))
	stream := &mailStream{
		cluster:    cluster,
		user:       user,
		contents:   map[string][]byte{},
		acked:      map[string]bool{},
		dueVictims: make(chan int, kills),
	}

	// Plan each kill: after how many bytes it happens, and which node it hits.
	offset := int64(0)
	for range kills {
		const minGap = 256 << 10
		maxExtra := rng.Int64N(12 << 20) // drawing twice favours short gaps
		offset += minGap + rng.Int64N(maxExtra+1)
		stream.killOffsets = append(stream.killOffsets, offset)
		stream.victims = append(stream.victims, rng.IntN(len(cluster.Hosts)))
	}

	deliveredBefore := len(cluster.Mail.Messages())
	sending, stop := context.WithCancel(ctx)
	defer stop()
	var senders sync.WaitGroup
	for n := range 2 {
		senders.Go(func() { stream.run(sending, n) })
	}

	// Carry out each kill when the senders reach its offset.
	for n := range kills {
		select {
		case victim := <-stream.dueVictims:
			if n%2 == 1 { // let the cluster make progress before every second kill
				if err := stream.waitForAck(sending); err != nil {
					stop()
					senders.Wait()
					t.Fatal(err)
				}
			}
			cluster.KillNodes(victim)
			cluster.StartNode(t, victim)
		case <-ctx.Done():
			stop()
			senders.Wait()
			t.Fatalf("timed out after %d kills: %v", n, context.Cause(ctx))
		}
	}

	cluster.WaitReady(t, ctx)
	stop()
	senders.Wait()
	stream.check(t, cluster.Mail.Messages()[deliveredBefore:])
}

// A mailStream sends messages continuously, and announces each planned kill when enough bytes have been sent.
type mailStream struct {
	cluster        *proctest.Cluster
	user           testnet.User
	killOffsets    []int64  // total bytes sent at each kill
	victims        []int    // the node to kill at each offset
	dueVictims     chan int // the next victims; buffered so that sends never block
	bytesSent      atomic.Int64
	killsTriggered atomic.Int64

	mu       sync.Mutex        // guards the fields below
	contents map[string][]byte // by attachment name
	acked    map[string]bool   // by attachment name
}

// run sends messages through each node in turn until ctx ends, and records which were acknowledged.
func (s *mailStream) run(ctx context.Context, sender int) {
	rng := rand.New(rand.NewPCG(killSeed, uint64(sender)+1))
	for n := 0; ctx.Err() == nil; n++ {
		name := fmt.Sprintf("s%d-%d.bin", sender, n)
		content := make([]byte, 300_000+rng.IntN(1_200_000))
		clustertest.FillSeeded(content, byte(rng.Uint32()))
		s.mu.Lock()
		s.contents[name] = content
		s.mu.Unlock()

		via := (n + sender) % len(s.cluster.Hosts)
		message := &killingReader{stream: s, message: bytes.NewReader(clustertest.LinkedMessage(name, content))}
		err := s.cluster.SendFrom(ctx, via, s.user, clustertest.Recipients, message)
		if err == nil {
			s.mu.Lock()
			s.acked[name] = true
			s.mu.Unlock()
			continue
		}
		select { // the node is down or not ready; the next message uses another
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// waitForAck waits until one more message is acknowledged.
func (s *mailStream) waitForAck(ctx context.Context) error {
	count := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.acked)
	}
	before := count()
	return s.cluster.Wait(ctx, "another acknowledged message", func() (bool, error) { return count() > before, nil })
}

// A killingReader counts the bytes sent, and triggers each kill when its offset is reached.
type killingReader struct {
	stream  *mailStream
	message io.Reader
}

func (kr *killingReader) Read(buf []byte) (int, error) {
	n, err := kr.message.Read(buf[:min(len(buf), 16<<10)])
	sent := kr.stream.bytesSent.Add(int64(n))
	for {
		next := kr.stream.killsTriggered.Load()
		if int(next) == len(kr.stream.killOffsets) || sent < kr.stream.killOffsets[next] {
			return n, err
		}
		// Several senders may pass the offset at once. Only one of them triggers the kill.
		if kr.stream.killsTriggered.CompareAndSwap(next, next+1) {
			kr.stream.dueVictims <- kr.stream.victims[next]
		}
	}
}

// check verifies that every acknowledged message was delivered exactly once. It also registers all delivered links for
// verification, because a link must work even if its sender got no acknowledgement.
func (s *mailStream) check(t *testing.T, received []testnet.ReceivedMessage) {
	delivered := map[string]bool{}
	for _, m := range received {
		links := testnet.Links(m.Data)
		if len(links) != 1 {
			t.Errorf("got links %q in\n%s", links, clustertest.Excerpt(m.Data))
			continue
		}
		name := path.Base(links[0])
		if s.contents[name] == nil || delivered[name] {
			t.Errorf("%q was delivered twice or was never sent", name)
			continue
		}
		delivered[name] = true
		s.cluster.ExpectFile(links[0], s.contents[name])
	}

	for name := range s.acked {
		if !delivered[name] {
			t.Errorf("%s was acknowledged but not delivered", name)
		}
	}
	t.Logf("%d messages tried, %d acknowledged, %d went out, %d bytes of the stream",
		len(s.contents), len(s.acked), len(delivered), s.bytesSent.Load())
}
