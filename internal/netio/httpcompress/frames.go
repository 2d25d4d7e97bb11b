// Package httpcompress compresses listings with gzip, and the content of files with Zstandard (RFC 8878). Content is
// compressed only if a sample shrinks, and only while the link is slower than the compressor.
package httpcompress

import (
	"runtime"
	"sync"
	"time"

	"github.com/klauspost/compress"
	"github.com/klauspost/compress/zstd"
)

const (
	// Zstd is the name of the content coding.
	Zstd = "zstd"
	// MinSize is the size in bytes below which nothing is compressed.
	MinSize = 2 << 10

	sampleSize = 16 << 10
	// Content is a series of independent frames, so that a slow transfer holds no compressor.
	frameSize = 128 << 10
)

var encoder = sync.OnceValue(func() *zstd.Encoder {
	e, _ := zstd.NewWriter(nil, zstd.WithWindowSize(frameSize), zstd.WithEncoderConcurrency(min(4, runtime.GOMAXPROCS(0))))
	return e // the options are valid
})

// isCompressible looks at the end of a sample, because even compressed formats begin with a plain header.
func isCompressible(sample []byte) bool {
	tail := sample[max(0, len(sample)-MinSize):]
	return compress.ShannonEntropyBits(tail) < 7*len(tail)
}

// appendFrame encodes up to frameSize bytes.
func appendFrame(dst, plain []byte, meter *Meter) []byte {
	meter.Add(len(plain))
	if meter.IsSlow() && isCompressible(plain) {
		return encoder().EncodeAll(plain, dst)
	}
	// A frame with a window of 128 KiB and one raw block (RFC 8878, section 3.1.1).
	block := len(plain)<<3 | 1
	return append(append(dst, 0x28, 0xb5, 0x2f, 0xfd, 0, 7<<3, byte(block), byte(block>>8), byte(block>>16)), plain...)
}

// A Meter finds out whether a link is slow enough for compression. Above fastRate it tries without, and continues so
// while the rate holds. It is safe for concurrent use, and the zero value assumes a slow link.
type Meter struct {
	mu               sync.Mutex
	since, nextTrial time.Time
	bytes, total     int64
	isFast           bool
}

const (
	fastRate      = 20e6 // uncompressed bytes per second
	meterInterval = 200 * time.Millisecond
	trialInterval = 3 * time.Second
	// Once compressed, this much may fit into socket buffers, which make any link look fast.
	bufferedBytes = 16 << 20
)

// Add counts uncompressed bytes.
func (m *Meter) Add(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if elapsed := now.Sub(m.since); elapsed >= meterInterval {
		isFast := m.total > bufferedBytes && float64(m.bytes) > fastRate*elapsed.Seconds() && now.After(m.nextTrial)
		if m.isFast && !isFast && elapsed < 2*meterInterval { // and not merely idle
			m.nextTrial = now.Add(trialInterval)
		}
		m.isFast, m.since, m.bytes = isFast, now, 0
	}
	m.bytes += int64(n)
	m.total += int64(n)
}

// IsSlow reports whether to compress.
func (m *Meter) IsSlow() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.isFast || time.Since(m.since) > trialInterval
}
