//go:build long

package mail

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// With per-recipient links, the gateway sends each recipient a separate copy of a message, and queues pending copies
// in its outbox. These tests check that the outbox survives crashes.

// A crashLoop sends messages, each to three recipients, through a node that crashes repeatedly. The client resends each
// message until it is accepted.
type crashLoop struct {
	cluster *testnet.Cluster
	user    testnet.User
	crashes int                             // so far
	crash   func(ctx context.Context) error // kills and restarts the node
}

// round sends one message, and crashes the node when trigger fires or all copies have arrived. It returns the
// recipients.
func (loop *crashLoop) round(t *testing.T, ctx context.Context, n int, trigger <-chan struct{}) []string {
	t.Helper()
	var to []string
	for i := range 3 {
		to = append(to, fmt.Sprintf("m%d-r%d@example.net", n, i))
	}
	msg := clustertest.Message("plan.pdf", clustertest.RandomBytes(300_000))

	var wg sync.WaitGroup
	var firstErr error
	sendReturned := make(chan struct{})
	wg.Go(func() {
		defer close(sendReturned)
		firstErr = loop.cluster.Send(ctx, 0, loop.user, to, msg)
	})
	allDelivered := make(chan struct{})
	wg.Go(func() {
		defer close(allDelivered)
		_ = loop.cluster.Wait(ctx, "all copies", func() (bool, error) { return loop.recipientWithoutCopy(to) == "", nil })
	})

	select {
	case <-trigger:
	case <-allDelivered:
	}
	if err := loop.crash(ctx); err != nil {
		t.Fatal(err)
	}
	loop.crashes++

	// Resend if the crash interrupted the submission.
	<-sendReturned
	if firstErr != nil {
		sendUntilAccepted(t, ctx, loop.cluster, 0, loop.user, to, msg)
	}
	wg.Wait()
	return to
}

// recipientWithoutCopy returns a recipient who has no copy yet, or "".
func (loop *crashLoop) recipientWithoutCopy(recipients []string) string {
	got := copiesByRecipient(loop.cluster)
	for _, to := range recipients {
		if got[to] == 0 {
			return to
		}
	}
	return ""
}

// checkDeliveries checks that every recipient gets a copy, with at most one duplicate per crash.
func (loop *crashLoop) checkDeliveries(t *testing.T, ctx context.Context, recipients []string) {
	t.Helper()
	err := loop.cluster.Wait(ctx, "all copies", func() (bool, error) {
		to := loop.recipientWithoutCopy(recipients)
		return to == "", fmt.Errorf("%s has none", to)
	})
	if err != nil {
		t.Fatal(err)
	}

	duplicates := len(loop.cluster.Mail.Messages()) - len(recipients)
	t.Logf("%d crashes, %d recipients, %d duplicates", loop.crashes, len(recipients), duplicates)
	if duplicates > loop.crashes {
		t.Errorf("%d duplicates after only %d crashes", duplicates, loop.crashes)
	}
}

// atStep returns a channel that is closed at node 0's nth disk operation from now, not counting reads.
func atStep(cluster *testnet.Cluster, n int) <-chan struct{} {
	trigger := make(chan struct{})
	var remaining atomic.Int64
	remaining.Store(int64(n))
	cluster.SetDiskFaults(0, func(op, _ string) testnet.DiskOutcome {
		if op != "read" && remaining.Add(-1) == 0 {
			close(trigger)
		}
		return testnet.DiskOutcome{}
	})
	return trigger
}

// Whenever power fails, no copy is lost, and only a lost reply causes a duplicate. Set VALISE_CHAOS to a duration to
// run more rounds.
func TestOutboxSurvivesPowerLoss(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Adjust: func(_ int, c *node.Config) { c.Mail.Links = "each" },
	})
	loop := &crashLoop{
		cluster: cluster,
		user:    clustertest.AddUser(t, ctx, cluster, "sender@example.org"),
		crash: func(ctx context.Context) error {
			if err := cluster.Kill(0); err != nil {
				return err
			}
			return cluster.Restart(ctx, 0)
		},
	}

	// Count the disk operations ("steps") that one message takes without a crash.
	var steps atomic.Int64
	cluster.SetDiskFaults(0, func(op, _ string) testnet.DiskOutcome {
		if op != "read" {
			steps.Add(1)
		}
		return testnet.DiskOutcome{}
	})
	recipients := []string{"one@example.net", "two@example.net", "three@example.net"}
	must.OK(t, cluster.Send(ctx, 0, loop.user, recipients,
		clustertest.Message("plan.pdf", clustertest.RandomBytes(300_000))))
	waitOutboxDrained(t, ctx, cluster, recipients)
	t.Logf("a message takes %d steps", steps.Load())

	// Each round cuts the power at a random step.
	const rounds = 12
	deadline := time.Now()
	if duration, err := time.ParseDuration(os.Getenv("VALISE_CHAOS")); err == nil {
		deadline = deadline.Add(min(duration, clustertest.Timeout/2))
	}
	for n := 0; n < rounds || time.Now().Before(deadline); n++ {
		trigger := atStep(cluster, 1+rand.IntN(int(steps.Load())))
		recipients = append(recipients, loop.round(t, ctx, n, trigger)...)
		cluster.SetDiskFaults(0, nil)
	}

	loop.checkDeliveries(t, ctx, recipients)
	waitOutboxDrained(t, ctx, cluster, recipients)
	clustertest.Verify(t, ctx, cluster)
}

// This is like TestOutboxSurvivesPowerLoss, but with kill -9 of the real binary.
//
//test:soak
func TestOutboxSurvivesKilledProcess(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	processes := proctest.Start(t, ctx, []string{"berlin", "paris"})
	user := processes.AddUser(t, ctx, "sender@example.org")

	// Enable per-recipient links on node 0, and restart it.
	configPath := filepath.Join(processes.Daemons[0].Dir, node.ConfigName)
	config, err := os.ReadFile(configPath)
	must.OK(t, err)
	config = regexp.MustCompile(`(?m)^links = .*`).ReplaceAll(config, []byte(`links = "each"`))
	must.OK(t, os.WriteFile(configPath, config, 0o600))
	processes.KillNodes(0)
	processes.StartNode(t, 0)
	processes.WaitReady(t, ctx)

	loop := &crashLoop{cluster: processes.Cluster, user: user, crash: func(context.Context) error {
		processes.KillNodes(0)
		processes.StartNode(t, 0)
		processes.WaitReady(t, ctx)
		return nil
	}}

	// Kill the node around the mail server's reply to the first, second or third copy.
	var recipients []string
	for n := range 4 {
		trigger := make(chan struct{})
		var seen atomic.Int64
		processes.Mail.BeforeReply(func(testnet.ReceivedMessage) {
			if seen.Add(1) == int64(n%3+1) {
				close(trigger)
			}
		})
		recipients = append(recipients, loop.round(t, ctx, n, trigger)...)
	}

	loop.checkDeliveries(t, ctx, recipients)
	processes.Finish(t, ctx)
}
