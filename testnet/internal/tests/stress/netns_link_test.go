//go:build long

package stress

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A wanLink simulates one direction of the link between two sites, which all connections share. Bytes leave its queue
// at a fixed rate, and arrive after a fixed delay.
type wanLink struct {
	mu           sync.Mutex // guards the fields below
	rate         int64      // bytes per second; 0 is unlimited
	delay        time.Duration
	maxQueueTime time.Duration // maximum queueing time, like a router's buffer
	emptyAt      time.Time     // when the queue will be empty
	bytes        int64         // queued since resetStats
	congested    time.Duration // time since resetStats during which the queue was more than half full
}

func (l *wanLink) set(rate int64, delay, maxQueueTime time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rate = rate
	l.delay = delay
	l.maxQueueTime = maxQueueTime
}

// packetSize returns the constant packetSize, or more for a link that is too fast to be filled with such packets.
func (l *wanLink) packetSize() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	const packetsPerSecond = 2000
	return max(packetSize, l.rate/packetsPerSecond)
}

// enqueue queues n bytes. It returns when they will arrive, and when the queue has space for more.
func (l *wanLink) enqueue(n int) (arrive, nextSend time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes += int64(n)
	now := time.Now()
	if l.emptyAt.Before(now) {
		l.emptyAt = now
	}
	if l.rate > 0 {
		transmitTime := time.Duration(n) * time.Second / time.Duration(l.rate)
		if l.emptyAt.Sub(now) > l.maxQueueTime/2 {
			l.congested += transmitTime
		}
		l.emptyAt = l.emptyAt.Add(transmitTime)
	}
	return l.emptyAt.Add(l.delay), l.emptyAt.Add(-l.maxQueueTime)
}

// resetStats returns the link's counters and resets them.
func (l *wanLink) resetStats() (bytes int64, congested time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	bytes, congested = l.bytes, l.congested
	l.bytes = 0
	l.congested = 0
	return bytes, congested
}

const (
	// packetSize is the most that a connection can queue at once.
	packetSize = 4 << 10
	// windowPackets limits a connection's packets in flight, to four times the bandwidth-delay product of a lab link.
	// Further data waits in the sender's kernel.
	windowPackets = 128
)

// A delayedPacket is data that arrives at a given time.
type delayedPacket struct {
	data []byte
	at   time.Time
}

// forward copies data between two connections over a pair of links, until either is closed or ctx ends.
func forward(ctx context.Context, a, b net.Conn, aToB, bToA *wanLink) {
	stop := context.AfterFunc(ctx, func() {
		a.Close()
		b.Close()
	})
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { pump(ctx, b, a, aToB) })
	wg.Go(func() { pump(ctx, a, b, bToA) })
	wg.Wait()
}

// pump copies data in one direction. It then closes both connections, because nodes never half-close one.
func pump(ctx context.Context, to, from net.Conn, link *wanLink) {
	inFlight := make(chan delayedPacket, windowPackets)
	done := make(chan struct{})
	var reader sync.WaitGroup
	// One goroutine reads packets as fast as the link's queue accepts them.
	reader.Go(func() {
		defer close(inFlight)
		for {
			buf := make([]byte, link.packetSize())
			n, err := from.Read(buf)
			if n > 0 {
				arrive, nextSend := link.enqueue(n)
				select {
				case inFlight <- delayedPacket{buf[:n], arrive}:
				case <-done:
					return
				}
				if !sleepUntil(ctx, nextSend) {
					return
				}
			}
			if err != nil {
				return
			}
		}
	})

	// This goroutine delivers each packet at its arrival time.
	for p := range inFlight {
		if !sleepUntil(ctx, p.at) {
			break
		}
		if _, err := to.Write(p.data); err != nil {
			break
		}
	}

	close(done)
	to.Close()
	from.Close()
	reader.Wait()
}

// sleepUntil waits until the given time. It returns false if ctx ends first.
func sleepUntil(ctx context.Context, at time.Time) bool {
	wait := time.Until(at)
	return wait <= 0 || clustertest.Sleep(ctx, wait)
}

// Three connections share one simulated link. Each sends its data and gets a six-byte reply, which must take at least
// the transmission time of all the data plus one round trip.
func TestWANLinkDelaysAndSharesBandwidth(t *testing.T) {
	t.Parallel()
	const (
		rate  = 2 << 20 // bytes per second
		delay = 30 * time.Millisecond
		size  = 256 << 10 // bytes per connection
	)
	out, back := &wanLink{}, &wanLink{}
	out.set(rate, delay, delay)
	back.set(rate, delay, delay)
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()

	start := time.Now()
	var wg sync.WaitGroup
	for range 3 {
		near, far := connectOver(t, ctx, out, back)
		wg.Go(func() {
			if _, err := near.Write(make([]byte, size)); err != nil {
				t.Error(err)
			}
		})
		wg.Go(func() {
			if _, err := io.ReadFull(far, make([]byte, size)); err != nil {
				t.Error(err)
			}
			if _, err := far.Write([]byte("got it")); err != nil {
				t.Error(err)
			}
			if _, err := io.ReadFull(near, make([]byte, 6)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	const transmitTime = 3 * size * time.Second / rate
	const atLeast = transmitTime + 2*delay
	if elapsed := time.Since(start); elapsed < atLeast {
		t.Errorf("3 connections took %s, want %s at least", elapsed, atLeast)
	}
	bytesOut, congested := out.resetStats()
	if bytesBack, _ := back.resetStats(); bytesOut != 3*size || bytesBack != 3*6 {
		t.Errorf("counted %d bytes out and %d back, want %d and %d", bytesOut, bytesBack, 3*size, 3*6)
	}
	if congested == 0 {
		t.Error("three concurrent connections did not congest the link")
	}
}

// connectOver returns both ends of a connection that uses the given links.
func connectOver(t *testing.T, ctx context.Context, out, back *wanLink) (near, far net.Conn) {
	t.Helper()
	near, a := loopPair(t)
	b, far := loopPair(t)
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { forward(ctx, a, b, out, back) })
	t.Cleanup(func() {
		cancel()
		done.Wait()
	})
	return near, far
}

// loopPair returns both ends of a TCP connection over loopback.
func loopPair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		a.Close()
		b.Close()
	})
	return a, b
}
