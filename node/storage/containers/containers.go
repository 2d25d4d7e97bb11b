// Package containers finds the parts of a file that a scanner cannot be assumed to have read.
//
// Scanners pass what they cannot open, and mostly do not say so: encrypted files, unknown archives, and the parts of an
// archive that exceed their limits. An [Inspector] therefore unpacks a file itself. It opens ZIP, tar, gzip, bzip2, mail
// and Office files. The decoders of other archives allocate as much memory as a file demands, so those stay closed, and
// are always reported.
package containers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/valise-mail/valise/internal/base/spoolfile"
	"github.com/valise-mail/valise/internal/format/units"
)

// A Kind is a container that a scanner may or may not read. The ledger stores its value.
type Kind string

// The containers that an Inspector can open.
const (
	ZIP     Kind = "ZIP" // also the format of most documents
	Tar     Kind = "tar"
	Gzip    Kind = "gzip"
	Bzip2   Kind = "bzip2"
	Mail    Kind = "mail"
	Outlook Kind = "Outlook"    // a message with attachments
	Nested  Kind = "nested ZIP" // stands for any container within another, up to MaxDepth
)

// All returns every Kind.
func All() []Kind { return []Kind{ZIP, Tar, Gzip, Bzip2, Mail, Outlook, Nested} }

// These limits are within ClamAV's defaults.
const (
	// MaxDepth is the number of containers that may enclose a file.
	MaxDepth = 5

	maxFiles       = 10_000
	unpackedFactor = 4 // all unpacked files together may have this multiple of Inspector.MaxSize
)

const maxInMemory = 1 << 20 // bytes of one unpacked file

// An Inspector describes a scanner. It is safe for concurrent use.
type Inspector struct {
	Reads    []Kind
	MaxSize  int64  // the scanner's limit in bytes, which also applies to each unpacked file
	SpoolDir string // for large unpacked files, which are encrypted there
}

// An obstacle says why a scanner cannot read all of a file.
type obstacle string

func (o obstacle) Error() string { return string(o) }

const (
	errEncrypted  obstacle = "it is encrypted, or contains an encrypted file"
	errDamaged    obstacle = "it is damaged, or contains a file that cannot be unpacked"
	errTooComplex obstacle = "it contains too many files, or archives that are nested too deeply"
)

// An inspection is the state of one call of Inspect.
type inspection struct {
	Inspector
	depth, files int
	unpacked     int64 // bytes
	failure      error // of the storage or the spool, which a decoder would report as damage
}

// Inspect returns the reason why the scanner cannot read all of a file, or "" if it finds none. An error is not the file's
// fault, so a later attempt may succeed.
func (i Inspector) Inspect(ctx context.Context, file io.ReaderAt, size int64) (reason string, _ error) {
	in := &inspection{Inspector: i}
	if size > i.MaxSize {
		return "it exceeds the scanner's limit of " + units.FormatBinary(i.MaxSize), nil
	}
	err := in.inspect(ctx, in.watch(file, size))
	switch found, isObstacle := errors.AsType[obstacle](err); {
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	case in.failure != nil:
		return "", fmt.Errorf("inspect a file: %w", in.failure)
	case isObstacle:
		return string(found), nil
	case err != nil:
		return string(errDamaged), nil
	}
	return "", nil
}

// enter checks that the scanner opens a container at the current depth.
func (in *inspection) enter(kind Kind) error {
	switch {
	case !slices.Contains(in.Reads, kind):
		return untested(string(kind))
	case in.depth > 0 && !slices.Contains(in.Reads, Nested):
		return untested("nested")
	}
	return nil
}

func untested(format string) obstacle {
	return obstacle("the scanner is not known to read " + format + " containers")
}

// inspectMember unpacks a file of a container, and inspects it.
func (in *inspection) inspectMember(ctx context.Context, content io.Reader) error {
	in.files++
	if in.files > maxFiles || in.depth == MaxDepth {
		return errTooComplex
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	in.depth++
	defer func() { in.depth-- }()

	content = &countedReader{content: content, in: in}
	start, err := io.ReadAll(io.LimitReader(content, maxInMemory))
	if err != nil {
		return err
	}
	if len(start) < maxInMemory {
		return in.inspect(ctx, io.NewSectionReader(bytes.NewReader(start), 0, int64(len(start))))
	}

	spool, err := spoolfile.New(in.SpoolDir)
	if err != nil {
		in.failure = err
		return err
	}
	defer spool.Close()
	size, err := io.Copy(watchedWriter{spool, in}, io.MultiReader(bytes.NewReader(start), content))
	if err != nil {
		return err
	}
	return in.inspect(ctx, in.watch(spool, size))
}

// A countedReader applies the limits on size to an unpacked file, whatever size its container declares.
type countedReader struct {
	content io.Reader
	in      *inspection
	size    int64
}

func (r *countedReader) Read(p []byte) (int, error) {
	n, err := r.content.Read(p)
	r.size += int64(n)
	r.in.unpacked += int64(n)
	if r.size > r.in.MaxSize || r.in.unpacked/unpackedFactor > r.in.MaxSize {
		return 0, obstacle("unpacked, it exceeds the scanner's limit of " + units.FormatBinary(r.in.MaxSize))
	}
	return n, err
}

// watch returns a reader whose errors become the inspection's failure.
func (in *inspection) watch(file io.ReaderAt, size int64) *io.SectionReader {
	return io.NewSectionReader(watchedReader{file, in}, 0, size)
}

type watchedReader struct {
	file io.ReaderAt
	in   *inspection
}

func (r watchedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.file.ReadAt(p, offset)
	if err != nil && n < len(p) {
		r.in.failure = err
	}
	return n, err
}

type watchedWriter struct {
	spool io.Writer
	in    *inspection
}

func (w watchedWriter) Write(p []byte) (int, error) {
	n, err := w.spool.Write(p)
	if err != nil {
		w.in.failure = err
	}
	return n, err
}
