package redact

import "io"

const (
	// maxExpansion bounds the growth of a secret in maxLayers encodings. Each can triple it, and add line breaks.
	maxExpansion = 32
	// stepSize is the number of new bytes that a reader searches at a time.
	stepSize = 32 << 10
)

type reader struct {
	redactor *Redactor
	source   io.Reader
	overlap  int // bytes that are held back, because they may be the start of a secret

	buffer  []byte
	pending []byte // the part of buffer that has not been returned yet
	err     error
}

// Reader returns a reader that redacts source, using a constant amount of memory.
func (r *Redactor) Reader(source io.Reader) io.Reader {
	overlap := r.longest * maxExpansion
	return &reader{redactor: r, source: source, overlap: overlap, buffer: make([]byte, overlap+stepSize)}
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if len(r.pending) <= r.overlap && r.err == nil {
		r.fill()
	}
	if len(r.pending) == 0 {
		return 0, r.err
	}
	ready := r.pending
	if r.err == nil {
		ready = ready[:len(ready)-r.overlap]
	}
	n := copy(p, ready)
	r.pending = r.pending[n:]
	return n, nil
}

// fill does not use io.ReadFull, which would make a truncated message look like the end of a complete one.
func (r *reader) fill() {
	filled := copy(r.buffer, r.pending)
	for filled < len(r.buffer) && r.err == nil {
		var n int
		n, r.err = r.source.Read(r.buffer[filled:])
		filled += n
	}
	r.pending = r.buffer[:filled]
	r.redactor.Overwrite(r.pending)
}
