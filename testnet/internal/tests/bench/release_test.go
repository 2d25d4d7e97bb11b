//go:build long

package bench

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// BenchmarkSpeedHeadline needs no other program, so it suits a comparison with a release (RELEASE in "make bench").
func BenchmarkSpeedHeadline(b *testing.B) {
	const size = 1 << 30
	ctx := b.Context()
	cluster := proctest.Start(b, ctx, []string{"berlin", "paris"})
	dir := cluster.Daemons[0].Dir
	cluster.Run(b, ctx, "", cluster.Binary, "cluster", "replication", "--dir", dir, "--replicas", "1", "--write-quorum", "1")
	clustertest.Sleep(ctx, 5*time.Second) // let the placement table catch up
	user := cluster.AddUser(b, ctx, "sender@example.org")
	report := func(unit string, work func()) { b.ReportMetric(timeAfterSync(work).Seconds(), unit) }

	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
	contents := clustertest.RandomBytes(1000 * 100 << 10)
	report("1000-uploads-s", func() {
		clustertest.InParallel(b, 1000, 16, func(i int) error {
			address := fmt.Sprintf("http://%s/api/v1/files?name=%d", cluster.Host(0).Config().Listen.App, i)
			return putOverHTTP(ctx, client, user, address, contents[i*100<<10:][:100<<10])
		})
	})

	f := must.Value[*os.File](b)(os.Create(filepath.Join(b.TempDir(), "large.bin")))
	_, err := io.Copy(f, clustertest.RandomReader(size))
	must.OK(b, errors.Join(err, f.Close()))
	var stored struct{ Link string }
	report("store-s", func() {
		out := cluster.Run(b, ctx, "", cluster.Binary, "put", "--json", "--dir", dir, "--account", user.Address, f.Name())
		must.OK(b, json.Unmarshal([]byte(out), &stored))
	})
	report("hot-s", func() { download(b, client, cluster.Host(0).Config().Listen.Files, stored.Link, size) })
	report("cold-s", func() { download(b, client, cluster.Host(1).Config().Listen.Files, stored.Link, size) })
}
