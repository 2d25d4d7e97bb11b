//go:build long

package branches

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/netlab"
)

const (
	benchSize  = 20 << 20
	branchNode = 2
)

// BenchmarkBranchLink measures the traffic of a branch with a link of 20 Mbit/s, whose head office has two nodes. Byte
// counts include IP headers and ledger traffic, and run until all replicas exist.
func BenchmarkBranchLink(b *testing.B) {
	o := startOffices(b, layout{nodes: []string{"hq", "hq", "branch"}, voters: 3})
	o.lab.SetLink(b, "branch", netlab.Link{Up: 20 * netlab.Mbit, Down: 20 * netlab.Mbit})
	o.lab.Serve(b, "hq", o.lab.Address("hq")+":25", func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })

	b.Run("mail", func(b *testing.B) {
		for b.Loop() {
			message := clustertest.LinkedMessage("plan.bin", clustertest.RandomBytes(benchSize))
			ordinary := o.timeOrdinaryMail(b, message)
			elapsed, sent := o.measureMail(b, message)
			b.ReportMetric(sent/benchSize, "uplink/file")
			b.ReportMetric(ordinary.Seconds()/elapsed.Seconds(), "speed/ordinary")
			b.ReportMetric(0, "ns/op")
		}
	})

	b.Run("mail again", func(b *testing.B) {
		for b.Loop() {
			content := clustertest.RandomBytes(benchSize)
			o.measureMail(b, clustertest.LinkedMessage("plan.bin", content))
			_, sent := o.measureMail(b, clustertest.LinkedMessage("plan.bin", content))
			b.ReportMetric(100*sent/benchSize, "%-of-file")
			b.ReportMetric(0, "ns/op")
		}
	})

	b.Run("nine readers", func(b *testing.B) {
		_, err := o.admin(0).Drain(b.Context(), api.DrainRequest{Node: o.Host(branchNode).Name}) // so that it gets no replica
		must.OK(b, err)
		for b.Loop() {
			b.ReportMetric(o.measureReaders(b)/benchSize, "transfers")
			b.ReportMetric(0, "ns/op")
		}
	})
}

// timeOrdinaryMail sends a message to the head office over plain TCP, which no mail server could do faster.
func (o *offices) timeOrdinaryMail(b *testing.B, message []byte) time.Duration {
	conn, err := o.lab.Dial("branch", o.lab.Address("hq")+":25", time.Minute)
	must.OK(b, err)
	defer conn.Close()
	start := time.Now()
	_, err = conn.Write(message)
	must.OK(b, err)
	must.OK(b, conn.(*net.TCPConn).CloseWrite())
	_, err = io.ReadAll(conn)
	must.OK(b, err)
	return time.Since(start)
}

// measureMail submits a message at the branch. It returns the time until the reply, and the bytes on the uplink.
func (o *offices) measureMail(b *testing.B, message []byte) (elapsed time.Duration, sent float64) {
	before := o.lab.Sent("branch")
	start := time.Now()
	must.OK(b, o.Send(b.Context(), branchNode, o.user, clustertest.Recipients, message))
	elapsed = time.Since(start)
	o.waitForIdleLink(b)
	return elapsed, float64(o.lab.Sent("branch") - before)
}

// measureReaders returns the bytes that the branch receives when eight users download a new file together, and a ninth
// does so afterwards.
func (o *offices) measureReaders(b *testing.B) (received float64) {
	f := mustStore(b, o.upload, 0, benchSize)
	o.waitForIdleLink(b)
	before := o.lab.Received("branch")
	clustertest.InParallel(b, 8, 8, func(int) error { return o.download(b.Context(), branchNode, f) })
	must.OK(b, o.download(b.Context(), branchNode, f))
	o.waitForIdleLink(b)
	return float64(o.lab.Received("branch") - before)
}

// waitForIdleLink waits for all replicas, and then for a second in which the branch's link is almost unused.
func (o *offices) waitForIdleLink(b *testing.B) {
	o.waitForReplicas(b, branchNode)
	traffic := func() int64 { return o.lab.Sent("branch") + o.lab.Received("branch") }
	for {
		before := traffic()
		time.Sleep(time.Second)
		if traffic()-before < netlab.Mbit {
			return
		}
	}
}
