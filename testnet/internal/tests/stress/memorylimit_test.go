//go:build long

package stress

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// memoryLimit is the memory of a small node. It is used as GOMEMLIMIT, and as the hard limit.
const memoryLimit = 256 << 20

// A memoryWatcher kills a process that exceeds a memory limit, like the kernel's memory controller. It counts only
// anonymous and shared memory, because file-backed pages can be reclaimed.
type memoryWatcher struct {
	peak   atomic.Int64 // in bytes
	killed atomic.Bool
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// watchMemory samples the memory of p every 20 ms until the watcher is closed.
func watchMemory(p *os.Process, limit int64) *memoryWatcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &memoryWatcher{cancel: cancel}
	w.wg.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			used := anonymousMemory(p.Pid)
			w.peak.Store(max(w.peak.Load(), used))
			if used > limit && !w.killed.Swap(true) {
				_ = p.Kill() // it may have exited already
			}
		}
	})
	return w
}

func (w *memoryWatcher) close() {
	w.cancel()
	w.wg.Wait()
}

// anonymousMemory returns the bytes of a process's memory that no file backs, or 0 if the process has exited.
func anonymousMemory(pid int) (sum int64) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Fields(line)
		if len(f) > 1 && (f[0] == "RssAnon:" || f[0] == "RssShmem:") {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			sum += kib << 10
		}
	}
	return sum
}

// One of three nodes is limited to 256 MiB and receives 10,000 connections: 1,000 slow SMTP clients, 1,000 slow HTTP
// clients, and idle ones. It must stay within the limit and finish the transfers in progress. New clients are served or
// told to retry, the other nodes are unaffected, and nothing acknowledged is lost.
//
// The test is not parallel, because it uses most of the process's file descriptors.
//
//test:soak
func TestOverloadWithin256MiB(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	cluster := proctest.Start(t, ctx, clustertest.ThreeNodesTwoSites)
	user := cluster.AddUser(t, ctx, "sender@example.org")
	var slowUsers []testnet.User // several, because an account is limited to 50 concurrent sessions
	for i := range 10 {
		slowUsers = append(slowUsers, cluster.AddUser(t, ctx, fmt.Sprintf("slow-%d@example.org", i)))
	}
	largeLink := cluster.SendRandom(t, ctx, 1, user, "large.bin", 24<<20)
	smallLink := cluster.SendRandom(t, ctx, 1, user, "small.bin", 600_000)

	// Restart node 0 with the memory limit.
	cluster.KillNodes(0)
	cluster.Daemons[0].Env = []string{"GOMEMLIMIT=" + strconv.Itoa(memoryLimit)}
	cluster.StartNode(t, 0)
	cluster.WaitReady(t, ctx)
	watcher := watchMemory(cluster.Daemons[0].Cmd.Process, memoryLimit)
	defer watcher.close()
	t.Logf("idle: %d MiB", anonymousMemory(cluster.Daemons[0].Cmd.Process.Pid)>>20)

	checkMemory := func(when string) {
		t.Logf("%s: %d MiB now, %d MiB at most", when, anonymousMemory(cluster.Daemons[0].Cmd.Process.Pid)>>20,
			watcher.peak.Load()>>20)
		if watcher.killed.Load() {
			t.Fatalf("%s: the node held more than %d MiB, and was killed", when, memoryLimit>>20)
		}
	}

	// In the background, send a large message and download a large file. Each transfer signals reachedHalf at its
	// midpoint, and then continues very slowly until release is closed, so that both are in progress during the flood.
	release := make(chan struct{})
	var background sync.WaitGroup
	defer func() {
		cancel()
		background.Wait()
	}()
	content := clustertest.RandomBytes(12 << 20)
	received := len(cluster.Mail.Messages())
	var sendErr, fetchErr error
	reachedHalf := make(chan struct{}, 2)
	background.Go(func() {
		sendErr = cluster.SendFrom(ctx, 0, user, clustertest.Recipients,
			&slowReader{r: bytes.NewReader(clustertest.Message("meanwhile.bin", content)), reachedHalf: reachedHalf, release: release})
	})
	background.Go(func() { fetchErr = fetchSlowly(ctx, cluster.Cluster, 0, largeLink, 24<<20, reachedHalf, release) })
	for range 2 {
		<-reachedHalf
	}
	checkMemory("one sends, one fetches")

	flood := newConnFlood(t)
	floodAllListeners(t, flood, cluster.Host(0), slowUsers, largeLink, checkMemory)
	checkNewClientsRejected(t, ctx, cluster, flood)

	// Downloads and the other nodes still work.
	fetchWithRetry(t, ctx, cluster, 0, smallLink, 600_000)
	fetchWithRetry(t, ctx, cluster, 0, largeLink, 24<<20)
	for i := 1; i <= 2; i++ {
		cluster.SendRandom(t, ctx, i, user, fmt.Sprintf("beside %d.bin", i), 3<<20)
		fetchWithRetry(t, ctx, cluster, i, largeLink, 24<<20)
	}
	checkMemory("after normal requests")

	// The background transfers must have survived the flood.
	close(release)
	background.Wait()
	if sendErr != nil || fetchErr != nil {
		t.Errorf("background transfers: send: %v, download: %v", sendErr, fetchErr)
	}
	checkMemory("after the background transfers")
	if sendErr == nil {
		expectDeliveredFile(cluster, cluster.Mail.Messages()[received:], "meanwhile.bin", content)
	}

	// After the flood, the node accepts mail again.
	flood.closeAll()
	err := cluster.Wait(ctx, "the SMTP server to accept sessions again", func() (bool, error) {
		line, err := greeting(cluster.Host(0).Config().Listen.SMTP)
		return strings.HasPrefix(line, "220 "), errors.Join(err, errors.New(line))
	})
	if err != nil {
		t.Error(err)
	}
	cluster.SendRandom(t, ctx, 0, user, "afterwards.bin", 3<<20)
	checkMemory("at the end")
	watcher.close()
	cluster.Finish(t, ctx)
}

// noPayload and ehloPayload return the data that a flooding connection sends before it goes silent.
func noPayload(int) string   { return "" }
func ehloPayload(int) string { return "EHLO slow.example.net\r\n" }

// floodAllListeners opens stalled and idle connections to a node, and calls checkMemory after each stage.
func floodAllListeners(
	t *testing.T, flood *connFlood, host *testnet.Host, users []testnet.User, link string, checkMemory func(when string),
) {
	listen := host.Config().Listen

	// Start with transfers that stall midway.
	// scaleToFDLimit reduces a number of connections if this process has too few file descriptors.
	senders := scaleToFDLimit(400)
	flood.openSessions(listen.SMTP, senders, func(i int, conn net.Conn) error {
		return slowSender(conn, users[i%len(users)], i)
	})
	checkMemory(fmt.Sprintf("%d slow senders", senders))

	readers := scaleToFDLimit(600)
	flood.openSlowReaders(listen.Files, readers, func(int) string { return getRequest(t, listen.Files, link) })
	checkMemory(fmt.Sprintf("%d slow readers", readers))

	// Add SMTP sessions that stop after EHLO, and HTTP requests whose headers never end.
	flood.open(listen.SMTP, scaleToFDLimit(600), ehloPayload)
	flood.open(listen.Files, scaleToFDLimit(400), func(i int) string {
		return fmt.Sprintf("GET /a/x/%d/y HTTP/1.1\r\nHost: %s\r\nX-Slow: %s", i, listen.Files, strings.Repeat("s", 4000))
	})

	// Add idle connections to the other listeners.
	const libp2pGreeting = "\x13/multistream/1.0.0\n"
	flood.open(listen.Files, scaleToFDLimit(2500), noPayload)
	flood.open(listen.App, scaleToFDLimit(4300), noPayload)
	flood.open(listen.Metrics, scaleToFDLimit(500), noPayload)
	flood.open(listen.Libp2p, scaleToFDLimit(350), noPayload)
	flood.open(listen.Ledger, scaleToFDLimit(350), func(int) string { return libp2pGreeting })
	checkMemory(fmt.Sprintf("%d connections", len(flood.held)))
}

// checkNewClientsRejected checks that the flooded node 0 tells new clients to retry. The node keeps closing slow
// connections, so the flood is topped up until that happens.
func checkNewClientsRejected(t *testing.T, ctx context.Context, cluster *proctest.Cluster, flood *connFlood) {
	listen := cluster.Host(0).Config().Listen
	err := cluster.Wait(ctx, "421 from the full SMTP server", func() (bool, error) {
		line, err := greeting(listen.SMTP)
		if err == nil && strings.HasPrefix(line, "421 ") {
			return true, nil
		}
		flood.open(listen.SMTP, scaleToFDLimit(600), ehloPayload)
		return false, fmt.Errorf("%q, %v", line, err)
	})
	if err != nil {
		t.Error(err)
	}

	err = cluster.Wait(ctx, "503 at the full app server", func() (bool, error) {
		resp, err := http.Get("http://" + listen.App + "/")
		if err != nil {
			return false, err
		}
		resp.Body.Close()
		if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
			return true, nil
		}
		flood.open(listen.App, scaleToFDLimit(1000), noPayload)
		return false, errors.New(resp.Status)
	})
	if err != nil {
		t.Error(err)
	}
}

// expectDeliveredFile finds the link to the named file in messages, and registers it for the final check.
func expectDeliveredFile(cluster *proctest.Cluster, messages []testnet.ReceivedMessage, name string, content []byte) {
	for _, m := range messages {
		for _, link := range testnet.Links(m.Data) {
			if strings.HasSuffix(link, "/"+name) {
				cluster.ExpectFile(link, content)
			}
		}
	}
}

// fetchWithRetry downloads a link through node i, and retries while the node is overloaded. A full node responds with
// 503 and Retry-After. Node 0 is flooded, so it may do that before the request arrives, and net/http then returns an
// error instead of the response.
func fetchWithRetry(t *testing.T, ctx context.Context, cluster *proctest.Cluster, i int, link string, size int) {
	t.Helper()
	start := time.Now()
	err := cluster.Wait(ctx, "a fetch", func() (bool, error) {
		resp, data, err := cluster.Fetch(ctx, i, link, nil)
		if i == 0 && resp == nil {
			return false, err
		}
		if resp != nil && resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
			return false, errors.New("server is overloaded")
		}
		if err != nil || resp.StatusCode != http.StatusOK || len(data) != size {
			t.Errorf("fetch through %s: %v, %v, %d bytes", cluster.Host(i).Name, resp, err, len(data))
		}
		return true, nil
	})
	if err != nil {
		t.Errorf("fetch through %s: %v", cluster.Host(i).Name, err)
	}
	t.Logf("fetched %d bytes through %s in %s", size, cluster.Host(i).Name, time.Since(start).Round(time.Millisecond))
}

// fetchSlowly reads half of a file and signals reachedHalf. It then reads slowly until release is closed.
func fetchSlowly(
	ctx context.Context,
	cluster *testnet.Cluster,
	i int,
	link string,
	size int64,
	reachedHalf chan<- struct{},
	release <-chan struct{},
) error {
	conn, err := net.Dial("tcp", cluster.Host(i).Config().Listen.Files)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	u, err := url.Parse(link)
	if err != nil {
		return err
	}
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", u.EscapedPath(), cluster.Host(i).Config().Listen.Files)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		reachedHalf <- struct{}{}
		return err
	}

	total, err := io.CopyN(io.Discard, resp.Body, size/2)
	reachedHalf <- struct{}{}
	if err != nil {
		return err
	}

	// Read just fast enough to keep the connection, up to the last MiB.
	released := false
	for !released && total < size-(1<<20) {
		select {
		case <-release:
			released = true
		case <-time.After(100 * time.Millisecond):
			m, err := io.CopyN(io.Discard, resp.Body, 8<<10)
			total += m
			if err != nil {
				return err
			}
		}
	}
	m, err := io.Copy(io.Discard, resp.Body)
	if total+m != size {
		return fmt.Errorf("%d of %d bytes: %w", total+m, size, err)
	}
	return err
}

// A slowReader signals reachedHalf after half of its data, and then returns the rest slowly until release is closed.
type slowReader struct {
	r           *bytes.Reader
	reachedHalf chan<- struct{}
	release     <-chan struct{}
	signalled   bool
	released    bool
}

func (s *slowReader) Read(p []byte) (int, error) {
	if s.released || int64(s.r.Len()) > s.r.Size()/2 {
		return s.r.Read(p)
	}
	if !s.signalled {
		s.signalled = true
		s.reachedHalf <- struct{}{}
	}
	select {
	case <-s.release:
		s.released = true
	case <-time.After(200 * time.Millisecond):
	}
	return s.r.Read(p[:min(len(p), 8<<10)])
}

// openSessions opens n connections, runs session on each, and leaves them open.
func (c *connFlood) openSessions(addr string, n int, session func(i int, conn net.Conn) error) {
	var wg sync.WaitGroup
	sem := make(chan struct{}, 32)
	for i := range n {
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			conn, err := net.DialTimeout("tcp", addr, 10*time.Second)
			if err != nil {
				return
			}
			c.mu.Lock()
			c.held = append(c.held, conn)
			c.mu.Unlock()
			_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
			if err := session(i, conn); err != nil {
				c.t.Errorf("slow client %d: %v", i, err)
			}
		})
	}
	wg.Wait()
}

// openSlowReaders is like open, but uses tiny receive buffers and reads only the start of each response.
func (c *connFlood) openSlowReaders(addr string, n int, payload func(i int) string) {
	d := net.Dialer{Timeout: 10 * time.Second, Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 4<<10)
		})
	}}

	var wg sync.WaitGroup
	sem := make(chan struct{}, 32)
	for i := range n {
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			conn, err := d.Dial("tcp", addr)
			if err != nil {
				return
			}
			c.mu.Lock()
			c.held = append(c.held, conn)
			c.mu.Unlock()
			_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
			_, _ = io.WriteString(conn, payload(i))
			_, _ = io.ReadFull(conn, make([]byte, 1000)) // wait for the response to start
		})
	}
	wg.Wait()
}

// getRequest returns the text of an HTTP request for a link.
func getRequest(t *testing.T, host, link string) string {
	u, err := url.Parse(link)
	if err != nil {
		t.Error(err)
		return ""
	}
	return fmt.Sprintf("GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", u.EscapedPath(), host)
}

// slowSender sends the beginning of a large attachment and then nothing more.
func slowSender(conn net.Conn, user testnet.User, i int) error {
	r := bufio.NewReader(conn)
	login := base64.StdEncoding.EncodeToString([]byte("\x00" + user.Address + "\x00" + user.Password))
	steps := []struct {
		command string
		want    string
	}{
		{"", "220"}, // the greeting
		{"EHLO slow.example.net", "250 "},
		{"AUTH PLAIN " + login, "235"},
		{"MAIL FROM:<" + user.Address + ">", "250"},
		{"RCPT TO:<" + clustertest.Recipients[0] + ">", "250"},
		{"DATA", "354"},
	}
	for _, step := range steps {
		if step.command != "" {
			if _, err := io.WriteString(conn, step.command+"\r\n"); err != nil {
				return err
			}
		}
		for {
			line, err := r.ReadString('\n')
			if err != nil {
				return fmt.Errorf("%.4s: %w", step.command, err)
			}
			if strings.HasPrefix(line, step.want) {
				break
			}
			// A hyphen after the status code marks a reply that continues on the next line.
			if len(line) < 4 || line[3] != '-' {
				return fmt.Errorf("%.4s: %s", step.command, strings.TrimSpace(line))
			}
		}
	}

	m := clustertest.Message(fmt.Sprintf("slow %d.bin", i), clustertest.RandomBytes(1_500_000))
	_, _ = conn.Write(m[:len(m)*3/4]) // the node may disconnect a slow or waiting client midway
	return nil
}
