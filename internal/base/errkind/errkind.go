package errkind

import "fmt"

var (
	// ErrDamaged means that no node has a complete replica of the file. It lasts until the file is repaired.
	ErrDamaged = Errorf(Unavailable, "the file is damaged: no node has a complete replica of it")
	// ErrUnavailable means that no node can provide the content at present, although it is not known to be lost.
	ErrUnavailable = Errorf(Unavailable, "no node with a replica of the file is reachable")
)

// A FileError reports an attachment that may not be sent because of its content. The message is rejected permanently.
type FileError struct {
	Number int    // position among the extracted attachments, starting at 1
	File   string // file name
	Why    string // the reason, worded to follow the name: "has a virus: Eicar"

	DLPReason string // the scanner's words, if data loss prevention has blocked the file
}

// Error implements error.
func (e *FileError) Error() string { return fmt.Sprintf("%q %s", e.File, e.Why) }

// Unwrap returns the kind of the error.
func (e *FileError) Unwrap() error { return Invalid }

var (
	// ErrQuota means that the account has reached its storage quota.
	ErrQuota = Errorf(Full, "the account's quota is used up")
	// ErrNotScanned means that a virus scan is required but could not be completed.
	ErrNotScanned = Errorf(Unavailable, "not scanned for viruses")
	// ErrNotChecked means that the scanner for data loss prevention must pass a file, but has given no verdict.
	ErrNotChecked = Errorf(Unavailable, "not checked for data loss prevention")
	// ErrTryLater means that authentication, or the lookup of the outgoing mail server, is temporarily unavailable.
	ErrTryLater = Errorf(Unavailable, "try again later")
	// ErrDenied means that the account may not send mail, because it is disabled or a policy forbids it.
	ErrDenied = Invalidf("sending is not allowed")
)
