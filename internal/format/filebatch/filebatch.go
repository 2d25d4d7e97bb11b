// Package filebatch implements the format that carries many files in one HTTP body.
//
// Each file is a line with a JSON object, followed by as many bytes as the object's "size" states. Empty lines between
// files are ignored.
package filebatch

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// MediaType is the Content-Type of a batch.
const MediaType = "application/vnd.valise.batch"

// MaxHeader is the maximum length of a file's line, in bytes.
const MaxHeader = 16 << 10

// ErrSyntax means that a batch is malformed or incomplete.
var ErrSyntax = errkind.Errorf(errkind.Malformed, "malformed batch")

// A Header is the JSON object that precedes a file.
type Header interface {
	// ContentSize returns the value of "size".
	ContentSize() int64
}

// Write writes one file, whose length must be the one in the header.
func Write(w io.Writer, header Header, content []byte) error {
	if err := json.NewEncoder(w).Encode(header); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}

// A Reader reads the files of a batch in order.
type Reader struct {
	// Strict rejects unknown fields, so that a misspelled precondition or checksum is not ignored.
	Strict bool

	in          *bufio.Reader
	number      int // of the current file, from 1
	headerBytes int
	remaining   int64 // bytes of the current file
	err         error // from reading content
}

// NewReader reads a batch from r.
func NewReader(r io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(r, MaxHeader)} }

// Next skips the rest of the current file, and decodes the next line into header, a pointer to a zero value. It returns
// io.EOF after the last file.
func (r *Reader) Next(header Header) error {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	r.number++
	line, err := r.nextLine()
	if err != nil {
		return err
	}
	r.headerBytes += len(line)

	decoder := json.NewDecoder(bytes.NewReader(line))
	if r.Strict {
		decoder.DisallowUnknownFields()
	}
	if err := decoder.Decode(header); err != nil {
		return r.syntaxError(fmt.Sprintf("invalid header, or wrong size of the previous file: %.200s", err))
	}
	if decoder.InputOffset() != int64(len(line)) {
		return r.syntaxError("the header must be followed by a line break")
	}
	if !utf8.Valid(line) { // the decoder has replaced the invalid bytes, which would alter a file's name
		return r.syntaxError("the header is not valid UTF-8")
	}
	if header.ContentSize() < 0 {
		return r.syntaxError("the size is negative")
	}
	r.remaining = header.ContentSize()
	return nil
}

// HeaderBytes returns the total length of the headers that have been read.
func (r *Reader) HeaderBytes() int { return r.headerBytes }

// nextLine returns the next line that is not empty.
func (r *Reader) nextLine() ([]byte, error) {
	for {
		line, err := r.in.ReadSlice('\n')
		line = bytes.TrimSpace(line)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return nil, r.syntaxError(fmt.Sprintf("the header is longer than %d bytes", MaxHeader))
		case err == io.EOF && len(line) > 0:
			return nil, r.syntaxError("incomplete header, or wrong size of the previous file")
		case err != nil || len(line) > 0:
			return line, err
		}
	}
}

// Read reads the content of the current file. After an error other than io.EOF, Next fails too.
func (r *Reader) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	if r.remaining == 0 {
		return 0, io.EOF
	}
	n, err := r.in.Read(p[:min(int64(len(p)), r.remaining)])
	r.remaining -= int64(n)
	if err != io.EOF {
		r.err = err
	} else if r.remaining > 0 {
		r.err = r.syntaxError(fmt.Sprintf("the last %d bytes are missing", r.remaining))
	}
	return n, r.err
}

func (r *Reader) syntaxError(reason string) error {
	return fmt.Errorf("%w: file %d: %s", ErrSyntax, r.number, reason)
}
