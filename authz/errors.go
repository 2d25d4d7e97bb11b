package authz

import (
	"errors"
	"fmt"
)

// The outcomes of opening a link that an unauthenticated client may learn. The detailed reason is only logged.
//
// A link's signed token refers to a grant, the record that lists the shared files. Decide checks the token, and then
// runs steps named S301 and S302 (the sender), S303 (the grant and the recipient) and S304 (the requested file).
var (
	// ErrAccessDenied is the uniform response to a bad token and to failures in steps S301 to S303 of Decide.
	ErrAccessDenied = errors.New("access denied")
	// ErrInvalidAccess means that a valid recipient requested a file that is not in the grant (step S304).
	ErrInvalidAccess = errors.New("invalid access")
	// ErrUnknownGrant means that the token is authentic, but its grant is not in this node's copy of the ledger. This
	// is not a denial, because the node may be lagging. Wait for a Raft read index and retry; if the grant is still
	// unknown, it has been deleted.
	ErrUnknownGrant = errors.New("grant not found on this node")
)

// Reasons for a denial, as found in Refusal.Reason.
var (
	ErrBadToken         = errors.New("invalid token")
	ErrWider            = errors.New("allows more than the original link")
	ErrUnknownKey       = errors.New("signed with an unknown key")
	ErrDistrustedKey    = errors.New("signed with a distrusted key and not recorded before the cut-off")
	ErrExpired          = errors.New("expired")
	ErrNoSender         = errors.New("the grant has no sender")
	ErrUnknownSender    = errors.New("unknown sender")
	ErrDisabled         = errors.New("the account is disabled")
	ErrNotReceiver      = errors.New("not a recipient's token")
	ErrRevoked          = errors.New("revoked")
	ErrNotVerified      = errors.New("the recipient's address is not verified")
	ErrPasswordRequired = errors.New("the link requires a password")
	ErrUploadOnly       = errors.New("the link is only for uploads")
	ErrNoSuchFile       = errors.New("the grant has no such file under that name")
	ErrBadCredentials   = errors.New("bad credentials")
	ErrWrongSecret      = errors.New("no such password for that address")
	errRevokedFile      = fmt.Errorf("granted file: %w", ErrRevoked)
	errOtherAccount     = errors.New("the address belongs to another account")
)

// Errors from the functions that modify records. Retrying does not help until the records change.
var (
	// ErrNotFound means that there is no such record.
	ErrNotFound = errors.New("not found")
	// ErrAddressTaken means that the address, or the address it is a +tag of, belongs to another mailbox.
	ErrAddressTaken = errors.New("the address is taken")
	// ErrExists means that a record with this ID already exists.
	ErrExists = errors.New("already exists")
	// ErrGone means that the account has been deleted or is being deleted.
	ErrGone = errors.New("the account was deleted")
	// ErrTooMany means that the limit for this kind of record has been reached.
	ErrTooMany = errors.New("too many")
	// ErrNotYours means that the address does not belong to the account.
	ErrNotYours = errors.New("the address does not belong to this account")
	// ErrInvalid means that validation failed. The wrapping error gives the details.
	ErrInvalid = errors.New("invalid")
	// ErrNotReshareable means that a token cannot be narrowed because its issuer did not allow resharing.
	ErrNotReshareable = errors.New("resharing is not allowed")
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
