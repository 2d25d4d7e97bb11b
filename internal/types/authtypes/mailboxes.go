package authtypes

import "github.com/valise-mail/valise/internal/base/errkind"

// Errors of adding, verifying and removing a mailbox.
var (
	ErrNoCodes           = errkind.Invalidf("no mailbox is configured for sending verification codes")
	ErrCodesUsedUp       = errkind.Invalidf("the daily limit of verification codes was reached")
	ErrNotMailed         = errkind.Errorf(errkind.Unavailable, "the verification code could not be sent")
	ErrNoServer          = errkind.Invalidf("the mailbox's domain has no server")
	ErrServerUnreachable = errkind.Errorf(errkind.Unavailable, "the mailbox's server is unreachable")
	ErrLogInRefused      = errkind.Invalidf("the mailbox's server rejected the user name or password")
	ErrLastMailbox       = errkind.Invalidf("cannot remove the only mailbox of an account")
)
