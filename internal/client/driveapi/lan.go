package driveapi

import (
	"sync"
	"sync/atomic"
	"time"
)

// On a fast local network, compression costs more time than it saves. The speed of compressed transfers cannot show that,
// because the processor limits it. A client whose node is near therefore times a request with padding.

const (
	maxLANRoundTrip = 5 * time.Millisecond
	lanTestValidity = 5 * time.Minute
	firstLANTest    = 2 << 20 // compressible bytes; the amount grows after each negative result
)

// The first request spares a slow link the second, which takes longer than its limit at 100 Mbit/s.
var lanTests = []lanTest{{128 << 10, 45 * time.Millisecond}, {1 << 20, 80 * time.Millisecond}}

type lanTest struct {
	padding uint32
	limit   time.Duration
}

// passes repeats a near miss, because a busy processor delays requests too.
func (t lanTest) passes(send func(padding uint32) error) bool {
	for end := time.Now().Add(4 * t.limit); time.Now().Before(end); {
		began := time.Now()
		if err := send(t.padding); err != nil || time.Since(began) <= t.limit {
			return err == nil
		}
	}
	return false
}

// A lanDetector is safe for concurrent use.
type lanDetector struct {
	isNear       atomic.Bool
	fastUntil    atomic.Int64 // Unix seconds
	compressible atomic.Int64 // bytes since the last positive result

	mu       sync.Mutex // held during a test, so that further transfers do not compete with it
	nextTest int64      // a value of compressible
}

// noteResponse forgets the network after an error, because the computer may have moved.
func (d *lanDetector) noteResponse(after time.Duration, err error) {
	if err != nil {
		d.isNear.Store(false)
		d.fastUntil.Store(0)
	} else if after < maxLANRoundTrip {
		d.isNear.Store(true)
	}
}

func (d *lanDetector) isKnownFast() bool { return time.Now().Unix() < d.fastUntil.Load() }

// isFast calls send if a test is due.
func (d *lanDetector) isFast(send func(padding uint32) error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	amount := d.compressible.Load()
	if d.isKnownFast() || !d.isNear.Load() || amount < max(firstLANTest, d.nextTest) {
		return d.isKnownFast()
	}
	for _, test := range lanTests {
		if !test.passes(send) {
			d.nextTest = amount + min(32*amount, 1<<30)
			return false
		}
	}
	d.nextTest = 0
	d.compressible.Store(0)
	d.fastUntil.Store(time.Now().Add(lanTestValidity).Unix())
	return true
}
