//go:build !windows

package localfs

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// Yield returns f. On this system, an open file does not keep other programs from opening it.
func Yield(f *os.File) (*os.File, error) { return f, nil }

// Content returns f.
func Content(f *os.File) io.ReaderAt { return f }

// IsLocked is false on this system.
func IsLocked(error) bool { return false }

// IsDiskFull reports whether err means that a disk is full.
func IsDiskFull(err error) bool { return errors.Is(err, syscall.ENOSPC) }
