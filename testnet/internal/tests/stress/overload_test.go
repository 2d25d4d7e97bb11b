//go:build long

package stress

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A connFlood holds many connections open to overload a node.
type connFlood struct {
	t    *testing.T
	mu   sync.Mutex // guards the field below
	held []net.Conn
}

func newConnFlood(t *testing.T) *connFlood {
	c := &connFlood{t: t}
	t.Cleanup(c.closeAll)
	return c
}

func (c *connFlood) closeAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.held {
		conn.Close()
	}
	c.held = nil
}

// open opens n connections to addr and writes payload(i) to each, without waiting for a response.
func (c *connFlood) open(addr string, n int, payload func(i int) string) {
	var wg sync.WaitGroup
	sem := make(chan struct{}, 32)
	for i := range n {
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			conn, err := net.DialTimeout("tcp", addr, 10*time.Second)
			if err != nil {
				return // the listen backlog may be full
			}
			c.mu.Lock()
			c.held = append(c.held, conn)
			c.mu.Unlock()
			if text := payload(i); text != "" {
				_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
				_, _ = io.WriteString(conn, text)
			}
		})
	}
	wg.Wait()
}

// footprint returns this process's goroutine count and memory use after a garbage collection.
func footprint() (goroutines int, heap uint64) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return runtime.NumGoroutine(), m.HeapAlloc + m.StackInuse
}

// Slow and idle unauthenticated clients occupy every port of a node, and exceed the files server's connection limit.
// New clients are told to retry, and are served once the node has closed some connections. Mail and downloads keep
// working through both nodes, and all resources are released afterwards.
//
// The test is not parallel, because it measures the whole process.
//
//test:soak
//test:alone
func TestOverloadDoesNotBlockOtherClients(t *testing.T) {
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin", "paris"}, Adjust: realPasswordHashes})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	content := clustertest.RandomBytes(400_000)
	link := clustertest.SendFile(t, ctx, cluster, 0, user, "before.bin", content)
	listen := cluster.Host(0).Config().Listen
	baseGoroutines, baseHeap := footprint()

	flood := newConnFlood(t)
	slow, idle := scaleToFDLimit(1000), scaleToFDLimit(3500) // together, more than a server's connection limit
	flood.open(listen.Files, slow, func(i int) string {      // headers that never end
		return fmt.Sprintf("GET /a/x/%d/y HTTP/1.1\r\nHost: %s\r\nX-Slow: %s", i, listen.Files, strings.Repeat("s", i%4000))
	})
	flood.open(listen.App, slow/2, func(int) string { return "POST / HTTP/1.1\r\nContent-Length: 1000000\r\n" })
	flood.open(listen.Files, idle, noPayload)
	flood.open(listen.Metrics, idle/4, noPayload)
	flood.open(listen.Libp2p, idle/4, noPayload)
	flood.open(listen.Ledger, idle/4, func(int) string { return "\x13/multistream/1.0.0\n" }) // the libp2p greeting

	// Each connection may cost only a little memory and a few goroutines.
	floodGoroutines, floodHeap := footprint()
	conns := len(flood.held)
	extraGoroutines := floodGoroutines - baseGoroutines
	extraHeap := int64(floodHeap) - int64(baseHeap)
	t.Logf("%d connections: %d goroutines more, %d KiB more", conns, extraGoroutines, extraHeap>>10)
	if perConn := extraHeap / int64(conns); perConn > 64<<10 {
		t.Errorf("%d bytes per connection, want at most 64 KiB", perConn)
	}
	if extraGoroutines > 4*conns {
		t.Errorf("%d goroutines for %d connections, want at most 4 each", extraGoroutines, conns)
	}

	err := cluster.Wait(ctx, "503 at the full files server", func() (bool, error) {
		// An overloaded server may respond before it has read the request, which the client reports as an error.
		resp, _, err := cluster.Fetch(ctx, 0, link, nil)
		return err == nil && asksToRetry(resp), err
	})
	if err != nil {
		t.Error(err)
	}
	checkServing(t, ctx, cluster, user, link, content)

	flood.closeAll()

	// Occupy all SMTP sessions with clients that stop after EHLO. The next client must be rejected immediately.
	flood.open(listen.SMTP, 1000, ehloPayload)
	waitCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err = cluster.Wait(waitCtx, "421 from the full SMTP server", func() (bool, error) {
		line, err := greeting(listen.SMTP)
		return strings.HasPrefix(line, "421 "), errors.Join(err, errors.New(line))
	})
	if err != nil {
		t.Error(err)
	}

	if got := clustertest.Get(t, ctx, cluster, 0, link, nil); got.Status != http.StatusOK {
		t.Errorf("download while the SMTP server is full: %d", got.Status)
	}
	cluster.ExpectFile(sendThrough(t, ctx, cluster, 1, user, content), content)

	// After the flood, resource use returns to about its earlier level.
	flood.closeAll()
	checkServing(t, ctx, cluster, user, link, content)
	err = cluster.Wait(ctx, "the connections' resources to be released", func() (bool, error) {
		goroutines, heap := footprint()
		if goroutines > baseGoroutines+100 || heap > baseHeap+64<<20 {
			return false, fmt.Errorf("%d goroutines, was %d; %d KiB, was %d", goroutines, baseGoroutines, heap>>10, baseHeap>>10)
		}
		return true, nil
	})
	if err != nil {
		t.Error(err)
	}
	clustertest.Verify(t, ctx, cluster)
}

// scaleToFDLimit reduces a number of connections if this process has a low limit on open files.
func scaleToFDLimit(n int) int {
	const sufficientFDs = 18_000
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur >= sufficientFDs {
		return n
	}
	return max(10, int(uint64(n)*limit.Cur/sufficientFDs))
}

// asksToRetry reports whether resp is the response of an overloaded server.
func asksToRetry(resp *http.Response) bool {
	return resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != ""
}

// greeting connects to an SMTP server and returns its first line.
func greeting(addr string) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	return bufio.NewReader(conn).ReadString('\n')
}

var lastFileNumber atomic.Int64

// sendThrough sends content under a unique name through node i, and returns its link. That must take at most 20
// seconds.
func sendThrough(
	t *testing.T, ctx context.Context, cluster *testnet.Cluster, i int, user testnet.User, content []byte,
) string {
	t.Helper()
	received := len(cluster.Mail.Messages())
	start := time.Now()
	err := cluster.Send(ctx, i, user, clustertest.Recipients,
		clustertest.Message(fmt.Sprintf("%d.bin", lastFileNumber.Add(1)), content))
	if err != nil {
		t.Fatalf("send through %s: %v", cluster.Host(i).Name, err)
	}
	if elapsed := time.Since(start); elapsed > 20*time.Second {
		t.Errorf("a message took %s", elapsed)
	}
	return clustertest.OnlyLink(t, ctx, cluster, received)
}

// checkServing sends a message and downloads a link through every node. Only the overloaded first node may need
// retries.
func checkServing(
	t *testing.T, ctx context.Context, cluster *testnet.Cluster, user testnet.User, link string, content []byte,
) {
	t.Helper()
	for i, h := range cluster.Hosts {
		cluster.ExpectFile(sendThrough(t, ctx, cluster, i, user, content), content)
		err := cluster.Wait(ctx, "a fetch through "+h.Name, func() (bool, error) {
			resp, data, err := cluster.Fetch(ctx, i, link, nil)
			if i == 0 && (err != nil || asksToRetry(resp)) {
				return false, errors.Join(err, errors.New("server is overloaded"))
			}
			if err != nil || resp.StatusCode != http.StatusOK || !bytes.Equal(data, content) {
				t.Errorf("fetch through %s: %v, %v, %d bytes", h.Name, resp, err, len(data))
			}
			return true, nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// Every port receives random bytes, other protocols, incomplete handshakes and huge headers. The node must respond with
// no more than a short rejection, close each connection, and keep working.
func TestGarbageAtEveryPortIsRejected(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin", "paris"}, Adjust: realPasswordHashes})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	content := clustertest.RandomBytes(300_000)
	link := clustertest.SendFile(t, ctx, cluster, 0, user, "before.bin", content)
	listen := cluster.Host(0).Config().Listen
	ports := map[string]string{
		"smtp":    listen.SMTP,
		"files":   listen.Files,
		"app":     listen.App,
		"metrics": listen.Metrics,
		"libp2p":  listen.Libp2p,
		"ledger":  listen.Ledger,
	}

	garbage := make([]byte, 200_000)
	_, _ = rand.Read(garbage)
	payloads := [][]byte{
		garbage,
		bytes.Repeat([]byte{0}, 100_000),
		[]byte("\r\n\r\n\r\n"),
		bytes.Repeat([]byte("A"), 1<<20),
		[]byte("GET / HTTP/1.1\r\nHost: x\r\nX: " + strings.Repeat("h", 1<<20) + "\r\n\r\n"), // a huge header
		[]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + string(garbage[:100])),                   // the HTTP/2 preface
		[]byte("\x16\x03\x01\x40\x00\x01" + string(garbage[:10000])),                         // an invalid ClientHello
		[]byte("\x13/multistream/1.0.0\n\x0b/noise/xyz\n" + string(garbage[:1000])),          // a bad libp2p handshake
		[]byte("BDAT 99999999999999999999 LAST\r\n" + string(garbage[:1000]) + "\r\n"),       // a huge SMTP chunk
	}

	var rejectedHeaders sync.Map // the names of the ports that responded with status 431
	var wg sync.WaitGroup
	for name, addr := range ports {
		for _, payload := range payloads {
			wg.Go(func() {
				reply := sendGarbage(t, name, addr, payload)
				if bytes.Contains(reply, []byte(" 431 ")) {
					rejectedHeaders.Store(name, true)
				}
			})
		}
		for _, alpn := range [][]string{nil, {"http/1.1"}, {"h2"}, {"libp2p"}, {"valise/other"}} {
			wg.Go(func() { probeTLS(t, name, addr, alpn) })
		}
	}
	wg.Wait()

	for _, name := range []string{"files", "app", "metrics"} {
		if _, ok := rejectedHeaders.Load(name); !ok {
			t.Errorf("the %s server did not reject a 1 MiB header with status 431", name)
		}
	}
	checkServing(t, ctx, cluster, user, link, content)
	clustertest.Verify(t, ctx, cluster)
}

// sendGarbage sends payload to the named port and returns the reply, which must end, be short, and contain no stack
// trace.
func sendGarbage(t *testing.T, name, addr string, payload []byte) []byte {
	conn, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(45 * time.Second))
	_, _ = conn.Write(payload)
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
	}

	reply, err := io.ReadAll(io.LimitReader(conn, 1<<20))
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		t.Errorf("%s kept the connection open after the client's EOF: %.20q", name, payload)
	}
	if len(reply) > 16<<10 || bytes.Contains(reply, []byte("goroutine ")) {
		t.Errorf("%s responded to garbage with %d bytes: %.200q", name, len(reply), reply)
	}
	return reply
}

// probeTLS attempts a TLS handshake without a member's certificate. It can complete only at the peer ports, which must
// then reject the client without sending any data.
func probeTLS(t *testing.T, name, addr string, alpn []string) {
	d := net.Dialer{Timeout: 10 * time.Second}
	conn, err := tls.DialWithDialer(&d, "tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: alpn})
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = io.WriteString(conn, "\x13/multistream/1.0.0\n")
	reply, err := io.ReadAll(io.LimitReader(conn, 1<<16))
	if err == nil || len(reply) > 0 {
		t.Errorf("%s responded to an unauthenticated TLS client (%q): %d bytes, %v", name, alpn, len(reply), err)
	}
}

// realPasswordHashes makes a failed login as expensive as it is in production.
func realPasswordHashes(_ int, c *node.Config) { c.TestHooks.InsecureHashes = false }
