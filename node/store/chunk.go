package store

import (
	"io"

	"github.com/valise-mail/valise/internal/chunking"
	"github.com/valise-mail/valise/internal/pooled"
)

// chunkerID stands for the algorithm and the parameters of package chunking. Others are another id.
const chunkerID = 1

// A cutter cuts a stream where its content says so.
type cutter struct {
	r    io.Reader
	gear *chunking.Gear
	buf  []byte // from pooled.Get; the first n bytes are read and not cut yet
	n    int
	err  error // of r, io.EOF included
}

// newCutter reads up to chunking.Least bytes. A stream that ends there is at most one chunk, and single
// says so.
func newCutter(r io.Reader, key [32]byte) (c *cutter, single bool, err error) {
	c = &cutter{r: r, buf: pooled.Get(chunking.Least)}
	c.n, c.err = fill(r, c.buf)
	if c.err == io.EOF {
		return c, true, nil
	}
	if c.err != nil {
		c.close()
		return nil, false, c.err
	}
	c.gear = chunking.NewGear(key)
	head := c.buf
	c.buf = pooled.Get(chunking.Most)
	copy(c.buf, head)
	pooled.Put(head)
	return c, false, nil
}

// next returns the next chunk, from pooled.Get and the caller's, and io.EOF after the last.
func (c *cutter) next() ([]byte, error) {
	size := c.find()
	if c.err != nil && c.err != io.EOF || c.n == 0 {
		return nil, c.err
	}
	chunk, rest := c.buf[:size], c.buf[size:c.n]
	c.buf = nil
	if len(rest) > 0 || c.err == nil {
		c.buf = pooled.Get(chunking.Most)
		c.n = copy(c.buf, rest)
	} else {
		c.n = 0
	}
	return chunk, nil
}

// readStep is how much is read before the cut is looked for again. So a chunk goes on as soon as it is whole, is looked through
// while the processor's cache has it, and leaves little behind that must be copied.
const readStep = 128 << 10

// find reads until the next chunk's size is known.
func (c *cutter) find() int {
	if c.gear == nil {
		return c.n
	}
	for search := new(chunking.Search); ; {
		size, sure := c.gear.Search(search, c.buf[:c.n])
		if sure || c.err != nil {
			return size
		}
		var n int
		n, c.err = fill(c.r, c.buf[c.n:min(c.n+readStep, len(c.buf))])
		c.n += n
	}
}

// close gives the memory back.
func (c *cutter) close() {
	pooled.Put(c.buf)
	c.buf = nil
}

// fill reads until p is full or r ends, which is io.EOF. Unlike io.ReadFull it passes on a reader's
// own io.ErrUnexpectedEOF, which is how a broken upload looks.
func fill(r io.Reader, p []byte) (n int, err error) {
	for empty := 0; n < len(p) && err == nil; {
		var m int
		m, err = r.Read(p[n:])
		n += m
		if m > 0 {
			empty = 0
		} else if empty++; err == nil && empty == 100 {
			return n, io.ErrNoProgress
		}
	}
	if n == len(p) {
		return n, nil
	}
	return n, err
}
