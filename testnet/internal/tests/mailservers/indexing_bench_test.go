//go:build external

package mailservers

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// BenchmarkMailDuringIndexing restarts a node alternately without a search index, which deletes it, and with one. It
// reports the throughput of mail during the first indexing, relative to that without.
func BenchmarkMailDuringIndexing(b *testing.B) {
	const documents, rounds, period = 30_000, 4, 9 * time.Second
	ctx, sink, dir := b.Context(), startSink(b), b.TempDir()
	c := proctest.Start(b, ctx, []string{"berlin"})
	sender := (&processCluster{binary: c.Binary, dirs: []string{c.Daemons[0].Dir}}).addUser(b, ctx, "sender@example.org", sink.addr)
	client := c.DriveClient(b, ctx, sender)
	for i := range documents {
		var text []byte
		for len(text) < 4000 {
			text = fmt.Appendf(text, "w%d ", rand.IntN(1+rand.IntN(50_000)))
		}
		check(b, os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".txt")), text, 0o600))
	}
	check(b, proctest.UserCommand(b, c.Binary, client, "cp", "-r", dir, "drive:").Run())

	configFile := filepath.Join(c.Daemons[0].Dir, node.ConfigName)
	config := must.Value[[]byte](b)(os.ReadFile(configFile))
	config = regexp.MustCompile(`(?m)^#? ?(daily-\w+) =.*`).ReplaceAll(config, []byte("$1 = 0"))
	rate := func(count int, message func() []byte) float64 {
		source, sent, elapsed := startSource(b, c.Host(0).Config().Listen.SMTP, 4, sender), 0, time.Duration(0)
		for ; elapsed < period; sent += count {
			messages := make([][]byte, count)
			for i := range messages {
				messages[i] = message()
			}
			began := time.Now()
			source.send(b, sender.Address, messages)
			sink.wait(b, ctx, count)
			elapsed += time.Since(began)
		}
		return float64(sent) / elapsed.Seconds()
	}
	text, attachments := map[bool]float64{}, map[bool]float64{}
	for i := range 2 * rounds {
		isIndexing := i%2 == 1
		c.StopNode(b, 0)
		config = regexp.MustCompile(`(?m)^#? ?disable-index =.*`).ReplaceAll(config, fmt.Append(nil, "disable-index = ", !isIndexing))
		check(b, os.WriteFile(configFile, config, 0o600))
		c.StartNode(b, 0)
		c.WaitReady(b, ctx)
		text[isIndexing] += rate(500, func() []byte { return textMessage(sender.Address, 10<<10) })
		attachments[isIndexing] += rate(8, func() []byte { return attachmentMessage(sender.Address, 5<<20) })
		found := must.Value[api.SearchResult](b)(client.Search(ctx, api.SearchRequest{Words: "w1", Content: true}))
		if pending := found.Coverage.Pending; isIndexing != (pending > 0) || pending == documents {
			b.Fatalf("indexing did not run throughout: %d documents are pending", pending)
		}
	}
	b.ReportMetric(text[true]/text[false], "of-text-mail")
	b.ReportMetric(attachments[true]/attachments[false], "of-5MiB-mail")
}
