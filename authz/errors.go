package authz

import (
	"errors"
	"fmt"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// The outcomes of opening a link that an unauthenticated client may learn. The detailed reason is only logged.
//
// A link's signed token refers to a grant, the record that lists the shared files. Decide checks the token, and then
// runs steps named S301 and S302 (the sender), S303 (the grant and the recipient) and S304 (the requested file).
var (
	// ErrAccessDenied is the uniform response to a bad token and to failures in steps S301 to S303 of Decide.
	ErrAccessDenied = errkind.Errorf(errkind.Forbidden, "access denied")
	// ErrInvalidAccess means that a valid recipient requested a file that is not in the grant (step S304).
	ErrInvalidAccess = errors.New("invalid access")
	// ErrUnknownGrant means that the token is authentic, but its grant is not in this node's copy of the ledger. This
	// is not a denial, because the node may be lagging. Wait for a Raft read index and retry; if the grant is still
	// unknown, it has been deleted.
	ErrUnknownGrant = errors.New("grant not found on this node")
)

// Reasons for a denial, as found in Refusal.Reason.
var (
	ErrBadToken         = errkind.Invalidf("invalid token")
	ErrWider            = errkind.Invalidf("allows more than the original link")
	ErrUnknownKey       = errkind.Invalidf("signed with an unknown key")
	ErrDistrustedKey    = errkind.Invalidf("signed with a distrusted key and not recorded before the cut-off")
	ErrExpired          = errkind.Invalidf("expired")
	ErrNoSender         = errkind.Invalidf("the grant has no sender")
	ErrUnknownSender    = errkind.Invalidf("unknown sender")
	ErrDisabled         = errkind.Invalidf("the account is disabled")
	ErrNotReceiver      = errkind.Invalidf("not a recipient's token")
	ErrRevoked          = errkind.Invalidf("revoked")
	ErrNotVerified      = errkind.Invalidf("the recipient's address is not verified")
	ErrPasswordRequired = errkind.Invalidf("the link requires a password")
	ErrUploadOnly       = errkind.Invalidf("the link is only for uploads")
	ErrNoSuchFile       = errkind.Invalidf("the grant has no such file under that name")
	ErrBadCredentials   = errkind.Errorf(errkind.Unauthenticated, "bad credentials")
	ErrWrongSecret      = errors.New("no such password for that address")
	errRevokedFile      = fmt.Errorf("granted file: %w", ErrRevoked)
	errOtherAccount     = errors.New("the address belongs to another account")
)

// Errors from the functions that modify records. Retrying does not help until the records change.
var (
	// ErrNotFound means that there is no such record.
	ErrNotFound = errkind.Errorf(errkind.NotFound, "not found")
	// ErrAddressTaken means that the address, or the address it is a +tag of, belongs to another mailbox.
	ErrAddressTaken = errkind.Errorf(errkind.Duplicate, "the address is taken")
	// ErrExists means that a record with this ID already exists.
	ErrExists = errkind.Errorf(errkind.Duplicate, "already exists")
	// ErrGone means that the account has been deleted or is being deleted.
	ErrGone = errkind.Invalidf("the account was deleted")
	// ErrTooMany means that the limit for this kind of record has been reached.
	ErrTooMany = errkind.Invalidf("too many")
	// ErrNotYours means that the address does not belong to the account.
	ErrNotYours = errkind.Invalidf("the address does not belong to this account")
	// ErrInvalid means that validation failed. The wrapping error gives the details.
	ErrInvalid = errkind.Invalidf("invalid")
	// ErrNotReshareable means that a token cannot be narrowed because its issuer did not allow resharing.
	ErrNotReshareable = errkind.Invalidf("resharing is not allowed")
	// ErrNewer means that a newer release wrote a record and marked it as incompatible with this one.
	ErrNewer = errors.New("written by a newer version")
)

// A Refusal is a denial of access. Its Error text includes the reason and is meant for the log. Only Answer may be
// shown to the client.
type Refusal struct {
	Step   string // "token", "S301", "S302", "S303" or "S304"
	Answer error  // ErrAccessDenied or ErrInvalidAccess
	Reason error
}

func (r *Refusal) Error() string { return r.Answer.Error() + ": " + r.Step + ": " + r.Reason.Error() }

// Unwrap lets errors.Is match both Answer and Reason.
func (r *Refusal) Unwrap() []error { return []error{r.Answer, r.Reason} }

func denied(step string, reason error) error {
	return &Refusal{Step: step, Answer: ErrAccessDenied, Reason: reason}
}
