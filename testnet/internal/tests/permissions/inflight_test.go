package permissions

import (
	"context"
	"crypto/sha256"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// bigFile is a size in bytes that far exceeds the buffers between a node and a slow client.
const bigFile = 64 << 20

// A slowDownload is a GET request in progress. Its buffers are small, so that the test controls its pace.
type slowDownload struct {
	resp      *http.Response
	sum       [32]byte // SHA-256 of the data read, set by finish
	bytesRead int64
	err       error // nil if the whole body was read
	end       time.Time
}

// startDownload requests a link from node i, and returns without reading the body.
func startDownload(t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, link string) *slowDownload {
	t.Helper()
	u, err := url.Parse(link)
	if err != nil {
		t.Fatal(err)
	}
	u.Host = cluster.Host(i).Config().Listen.Files
	return startDownloadAt(t, ctx, u.String(), nil)
}

// startDownloadAt is like startDownload for an arbitrary URL.
func startDownloadAt(t *testing.T, ctx context.Context, link string, header http.Header) *slowDownload {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		t.Fatal(err)
	}
	maps.Copy(req.Header, header)

	client := &http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true,
			ReadBufferSize:    4 << 10,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return conn, conn.(*net.TCPConn).SetReadBuffer(32 << 10)
			},
		},
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("%s returned %s", link, resp.Status)
	}
	return &slowDownload{resp: resp}
}

// finish reads until the body ends or fails. It reads 32 KiB per pace, or at full speed if pace is 0. If hook is not
// nil, it is called once, when hookOffset bytes have been read.
func (d *slowDownload) finish(hookOffset int64, hook func(), pace time.Duration) {
	defer func() { d.end = time.Now() }()
	var tick <-chan time.Time
	if pace > 0 {
		ticker := time.NewTicker(pace)
		defer ticker.Stop()
		tick = ticker.C
	}

	hash, buf := sha256.New(), make([]byte, 32<<10)
	for {
		n, err := io.ReadFull(d.resp.Body, buf)
		hash.Write(buf[:n])
		d.bytesRead += int64(n)
		if hook != nil && d.bytesRead >= hookOffset {
			hook()
			hook = nil
		}
		if err != nil {
			atEOF := err == io.EOF || err == io.ErrUnexpectedEOF
			if d.bytesRead != d.resp.ContentLength || !atEOF {
				d.err = err
			}
			hash.Sum(d.sum[:0])
			return
		}
		if tick != nil {
			<-tick
		}
	}
}

// A revocation through one node interrupts downloads in progress at every node, with or without a replica. A download
// of the same data through another link continues. The client reads only 3 MiB/s, so that it cannot finish before the
// revocation takes effect.
//
//test:endtoend
func TestRevocationInterruptsDownloads(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites: clustertest.ThreeNodesTwoSites,
		Dir:   t.TempDir(),
		Adjust: func(i int, c *node.Config) {
			clustertest.TwoReplicas(i, c)
			c.TestHooks.Listen = nil // the harness's wrapper hides the TCP connection, which the node must reset
		},
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	content := make([]byte, bigFile)
	clustertest.FillSeeded(content, 7)
	link := clustertest.PutFile(t, ctx, cluster, 0, user, "revoked.bin", content)
	other := clustertest.PutFile(t, ctx, cluster, 0, user, "stays.bin", content[:8<<20])
	cluster.ExpectFile(other, content[:8<<20])
	clustertest.WaitForLink(t, ctx, cluster, other)
	clustertest.WaitForLink(t, ctx, cluster, link)

	// Download both links at every node. The downloads of the first pause after 1 MiB, until it has been revoked.
	const pace = 10 * time.Millisecond
	var wg sync.WaitGroup
	revoked := make(chan struct{})
	started := make(chan struct{}, len(cluster.Hosts))
	revokedDownloads := make([]*slowDownload, len(cluster.Hosts))
	otherDownloads := make([]*slowDownload, len(cluster.Hosts))
	for i := range cluster.Hosts {
		revokedDownloads[i] = startDownload(t, ctx, cluster, i, link)
		otherDownloads[i] = startDownload(t, ctx, cluster, i, other)
		wg.Go(func() { otherDownloads[i].finish(0, nil, pace) })
		wg.Go(func() {
			revokedDownloads[i].finish(1<<20, func() {
				started <- struct{}{}
				<-revoked
			}, pace)
		})
	}
	for range cluster.Hosts {
		<-started
	}

	if _, err := cluster.Node(1).Admin().Revoke(ctx, api.RevokeRequest{Link: link}); err != nil {
		t.Error(err)
	}
	acked := time.Now()
	close(revoked)
	wg.Wait()

	for i, host := range cluster.Hosts {
		if d := revokedDownloads[i]; d.err == nil || d.bytesRead >= bigFile {
			t.Errorf("through %s: the revoked download was not interrupted: got %d bytes", host.Name, d.bytesRead)
		} else {
			t.Logf("through %s: broke after %d bytes, %s after the revocation: %v",
				host.Name, d.bytesRead, d.end.Sub(acked), d.err)
		}
		if d := otherDownloads[i]; d.err != nil || d.sum != sha256.Sum256(content[:8<<20]) {
			t.Errorf("through %s: the download of another link broke after %d bytes: %v", host.Name, d.bytesRead, d.err)
		}
		got := clustertest.Get(t, ctx, cluster, i, link, nil)
		if got.Status != http.StatusForbidden || got.Title() != "access denied" {
			t.Errorf("through %s, %s after the revocation: got %d %s",
				host.Name, time.Since(acked), got.Status, got.Title())
		}
	}
	clustertest.Verify(t, ctx, cluster)
}
