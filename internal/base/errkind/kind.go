package errkind

import (
	"context"
	"errors"
	"os"
)

// A Kind says what a client can do about an error. An error has a kind if it wraps one; see [Errorf].
type Kind string

// Error implements error.
func (k Kind) Error() string { return string(k) }

// The kinds of errors in a request.
const (
	Malformed       Kind = "malformed request" // it cannot be parsed, or fails its checksum
	Unsupported     Kind = "unsupported content type"
	Invalid         Kind = "invalid request" // it is understood but rejected, and no other kind applies
	InvalidName     Kind = "invalid name"    // of a file or folder
	TooLarge        Kind = "the file exceeds the account's storage limit"
	Unauthenticated Kind = "not logged in"
	Forbidden       Kind = "permission denied"
)

// The kinds of errors that depend on stored data.
const (
	NotFound  Kind = "not found" // or the caller may not know that it exists
	Gone      Kind = "the file was permanently deleted"
	Duplicate Kind = "already exists"       // an account, an address or a similar record
	Conflict  Kind = "conflict"             // with another file or request
	Blocked   Kind = "invalid location"     // by a rule of the drive, such as a legal hold
	Changed   Kind = "the file has changed" // a precondition does not hold
	Locked    Kind = "locked"
	Full      Kind = "not enough storage"
)

// The kinds of server errors. The operation may have happened.
const (
	Unavailable Kind = "temporarily unavailable"
	Unconfirmed Kind = "not confirmed" // a message may have been sent, so a client must not retry by itself
	Internal    Kind = "internal error"
)

// Of returns the kind of err. If it has several, the outermost applies, and then the first of a join. An error that
// declares none is Unavailable if it is a cancellation or a timeout, and otherwise Internal.
func Of(err error) Kind {
	if kind, ok := errors.AsType[Kind](err); ok {
		return kind
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return Unavailable
	}
	return Internal
}
