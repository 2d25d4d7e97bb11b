//go:build external

package mailservers

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/s3test"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
)

// BenchmarkMailWithBackup measures a single node with a scheduled backup: its peak load, and the time until the SMTP reply at
// half of that. RELEASE in "make bench" compares it with a release.
func BenchmarkMailWithBackup(b *testing.B) {
	b.Run("directory", func(b *testing.B) { benchmarkWithBackup(b, b.TempDir()) })
	b.Run("bucket", func(b *testing.B) {
		bucket := s3test.Start(b).NewBucket(b)
		for _, variable := range bucket.Env() {
			name, value, _ := strings.Cut(variable, "=")
			b.Setenv(name, value)
		}
		benchmarkWithBackup(b, "s3://"+bucket.Name)
	})
}

func benchmarkWithBackup(b *testing.B, target string) {
	const clients, size, period = 8, 256 << 10, 40 * time.Second // two intervals between change sets in a bucket
	ctx := b.Context()
	sink := startSink(b)
	valise := startCluster(b, ctx, 1, "")
	dir := valise.dirs[0]
	config, err := os.ReadFile(filepath.Join(dir, node.ConfigName))
	check(b, err)
	before, section, _ := strings.Cut(string(config), "\n[backup]\n")
	section = strings.Replace(section, regexp.MustCompile(`(?m)^dir = .*`).FindString(section), "dir = "+strconv.Quote(target), 1)
	check(b, os.WriteFile(filepath.Join(dir, node.ConfigName), []byte(before+"\n[backup]\n"+section), 0o600))
	run(b, ctx, "", valise.binary, "reload", "--dir", dir)
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		if _, err := os.Stat(filepath.Join(dir, "backed-up")); !errors.Is(err, os.ErrNotExist) || time.Now().After(deadline) {
			check(b, err)
			break
		}
	}

	var users []testnet.User // one would reach the daily sending limit
	for client := range clients {
		users = append(users, valise.addUser(b, ctx, fmt.Sprint("sender", client, "@example.org"), sink.addr))
	}
	sendEvery := func(interval time.Duration) []time.Duration {
		latencies, start := make([][]time.Duration, clients), time.Now()
		var senders sync.WaitGroup
		for client, sender := range users {
			conn := startSource(b, valise.smtp, 1, sender).conns[0]
			senders.Go(func() {
				for i := client; time.Since(start) < period && !b.Failed(); i += clients {
					message := append([]byte("X-Valise: link\r\n"), attachmentMessage(sender.Address, size)...)
					time.Sleep(time.Until(start.Add(time.Duration(i) * interval)))
					began := time.Now()
					if err := sendOne(conn, sender.Address, message); err != nil {
						b.Error(err)
					}
					latencies[client] = append(latencies[client], time.Since(began))
				}
			})
		}
		senders.Wait()
		if b.Failed() {
			b.FailNow()
		}
		all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
		if delivered := sink.wait(b, ctx, len(all)); delivered > len(all)*size/2 {
			b.Fatal("the attachments were not replaced")
		}
		return all
	}
	peak := len(sendEvery(0))
	time.Sleep(30 * time.Second) // the target is still receiving the mail of the peak
	latencies := sendEvery(2 * period / time.Duration(peak))
	b.ReportMetric(float64(peak)/period.Seconds(), "peak-messages/s")
	b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(latencies[len(latencies)*95/100].Seconds()*1000, "p95-ms")
}
