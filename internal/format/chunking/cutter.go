package chunking

import (
	"io"

	"github.com/valise-mail/valise/internal/base/bufpool"
)

// A Cutter splits a stream into content-defined chunks.
type Cutter struct {
	r        io.Reader
	gear     *Gear  // the rolling hash; nil if the stream is too short to be cut
	buf      []byte // from bufpool.Get; buf[:buffered] is read but not yet returned
	buffered int
	err      error // the last error from r, including io.EOF
}

// NewCutter reads up to MinSize bytes. single reports that the stream ended before that, and so has at most one chunk.
func NewCutter(r io.Reader, key [32]byte) (c *Cutter, single bool, err error) {
	c = &Cutter{r: r, buf: bufpool.Get(MinSize)}
	c.buffered, c.err = fill(r, c.buf)
	if c.err == io.EOF {
		return c, true, nil
	}
	if c.err != nil {
		c.Close()
		return nil, false, c.err
	}

	// The stream may have several chunks, so move its start to a full-size buffer.
	c.gear = NewGear(key)
	head := c.buf
	c.buf = bufpool.Get(MaxSize)
	copy(c.buf, head)
	bufpool.Put(head)
	return c, false, nil
}

// Next returns the next chunk, or io.EOF after the last. The caller owns the buffer, which comes from bufpool.Get.
func (c *Cutter) Next() ([]byte, error) {
	size := c.findChunkSize()
	readFailed := c.err != nil && c.err != io.EOF
	if readFailed || c.buffered == 0 {
		return nil, c.err
	}

	chunk, rest := c.buf[:size], c.buf[size:c.buffered]
	c.buf = nil
	if len(rest) > 0 || c.err == nil {
		c.buf = bufpool.Get(MaxSize)
		c.buffered = copy(c.buf, rest)
	} else {
		c.buffered = 0
	}
	return chunk, nil
}

// ReadStep is the number of bytes read between searches for a cut point. With small steps, a chunk is returned as soon
// as it is complete, the data is scanned while it is in the CPU cache, and little has to be copied to the next buffer.
const ReadStep = 128 << 10

// findChunkSize reads until the next chunk's size is known.
func (c *Cutter) findChunkSize() int {
	if c.gear == nil {
		return c.buffered
	}
	search := new(Search)
	for {
		size, final := c.gear.Search(search, c.buf[:c.buffered])
		if final || c.err != nil {
			return size
		}
		var n int
		n, c.err = fill(c.r, c.buf[c.buffered:min(c.buffered+ReadStep, len(c.buf))])
		c.buffered += n
	}
}

// Buffered returns how many bytes of the next chunk have been read, and whether the stream may have more.
func (c *Cutter) Buffered() (n int, more bool) { return c.buffered, c.err == nil }

// Discard drops the buffered bytes. The caller must advance the stream to the start of a chunk.
func (c *Cutter) Discard() { c.buffered = 0 }

// Close returns the buffer to the pool.
func (c *Cutter) Close() {
	bufpool.Put(c.buf)
	c.buf = nil
}

// fill reads until p is full, or returns io.EOF if r ends first. io.ReadFull would make that indistinguishable from r's
// own io.ErrUnexpectedEOF, which signals an interrupted upload.
func fill(r io.Reader, p []byte) (n int, err error) {
	const maxEmptyReads = 100
	emptyReads := 0
	for n < len(p) {
		count, err := r.Read(p[n:])
		n += count
		switch {
		case n == len(p):
			return n, nil
		case err != nil:
			return n, err
		case count > 0:
			emptyReads = 0
		default:
			emptyReads++
			if emptyReads == maxEmptyReads {
				return n, io.ErrNoProgress
			}
		}
	}
	return n, nil
}
