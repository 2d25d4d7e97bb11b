package message

import (
	"encoding/binary"
	"io"
)

// changes says where the normal form has other octets than came: a space for a bare CR, a CR in front of a bare LF. With them a file in
// plain text is had as it came. A file may have one in every line, so they lie in a spool of their own.
type changes struct {
	spool spool // for each the distance from the one before, doubled, and 1 more for a bare LF; a varint
	last  int64 // offset of the last
}

// note adds the change at an offset of the normal form.
func (c *changes) note(at int64, lf bool) error {
	n := uint64(at-c.last) << 1
	if lf {
		n++
	}
	c.last = at
	_, err := c.spool.Write(binary.AppendUvarint(nil, n))
	return err
}

// A mark is a place among changes.
type mark struct {
	read int64 // octets of the spool
	at   int64 // offset of the change before it
}

// from returns what undoes changes, from a mark on.
func (c *changes) from(m mark) *undoer { return &undoer{c: c, mark: m} }

// An undoer walks over changes once. More of them may come while it does.
type undoer struct {
	c *changes
	mark
	some [512]byte // of the spool, from read on
	left []byte    // of it, what was not used yet
}

// peek finds the next change, if there is one yet.
func (u *undoer) peek() (at int64, lf, ok bool) {
	if len(u.left) < binary.MaxVarintLen64 && u.read+int64(len(u.left)) < u.c.spool.size {
		n, _ := u.c.spool.ReadAt(u.some[:], u.read) // an error is met by whoever reads the message, too
		u.left = u.some[:n]
	}
	n, size := binary.Uvarint(u.left)
	return u.at + int64(n>>1), n&1 == 1, size > 0
}

// pass goes on behind the next change.
func (u *undoer) pass() {
	n, size := binary.Uvarint(u.left)
	u.left = u.left[size:]
	u.read += int64(size)
	u.at += int64(n >> 1)
}

// skip passes over all changes before an offset, and returns the place behind them.
func (u *undoer) skip(to int64) mark {
	for {
		if at, _, ok := u.peek(); !ok || at >= to {
			return u.mark
		}
		u.pass()
	}
}

// undo returns the octets that came for raw, which stands at an offset of the normal form, and whether they are others.
func (u *undoer) undo(raw []byte, off int64) (came []byte, changed bool) {
	u.skip(off)
	for {
		at, lf, ok := u.peek()
		if !ok || at >= off+int64(len(raw)) {
			break
		}
		came, changed = append(came, raw[:at-off]...), true
		if !lf {
			came = append(came, '\r')
		}
		raw, off = raw[at-off+1:], at+1
		u.pass()
	}
	if !changed {
		return raw, false
	}
	return append(came, raw...), true
}

// past returns the place behind all changes before an offset.
func (c *changes) past(m mark, to int64) mark {
	if m.read == c.spool.size {
		return m
	}
	return c.from(m).skip(to)
}

// originalReader reads octets of the normal form as they came.
type originalReader struct {
	r   io.Reader
	was *undoer
	at  int64
	buf []byte
	out []byte // of buf, or what came for it
}

// Read implements io.Reader.
func (a *originalReader) Read(p []byte) (int, error) {
	if len(a.out) == 0 {
		if a.buf == nil {
			a.buf = make([]byte, 32<<10)
		}
		n, err := a.r.Read(a.buf)
		if n == 0 {
			return 0, err
		}
		a.out, _ = a.was.undo(a.buf[:n], a.at)
		a.at += int64(n)
	}
	n := copy(p, a.out)
	a.out = a.out[n:]
	return n, nil
}
