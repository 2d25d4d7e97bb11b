package mailhooks

import (
	"context"
	"io"
)

// An AttachedFile is a file that stays in its message.
type AttachedFile struct {
	Account     string
	Sender      string // address
	SentMessage string
	MessageID   string
	Number      int // its position among the message's attachments, from 1; 0 stands for the whole message
	Name        string
}

// A Scanner applies the virus policy for stored files to files that stay attached.
// A file that must not be sent yields an *errkind.FileError. All other errors are temporary.
type Scanner interface {
	// Scans reports whether a virus scanner is configured. Otherwise, the other methods must not be called.
	Scans() bool
	// Scan checks the content of f. It needs neither the store nor a quorum.
	Scan(ctx context.Context, f AttachedFile, content io.Reader) error
	// SkipTooLarge applies the policy for incomplete scans to a message that is too large to be read.
	SkipTooLarge(f AttachedFile) error
}

// DLP applies data loss prevention to files that stay attached. It must be safe for concurrent use.
type DLP interface {
	// NeedsDLP reports whether DLP is on, and a recipient is an outsider. Without recipients, it assumes that one is.
	NeedsDLP(from string, recipients []string) bool
	// CheckAttached is like Scanner.Scan. content is nil for a message that cannot be read.
	CheckAttached(ctx context.Context, f AttachedFile, size int64, content io.Reader) error
}
