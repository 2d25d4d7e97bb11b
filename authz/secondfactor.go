package authz

import (
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/timeline"
)

// The values of LogIn.How for a session that needed a SecondFactor.
const (
	ByTOTP         = "totp"
	ByRecoveryCode = "recovery code"
)

// Errors of the second factor.
var (
	ErrSecondFactorRequired = errkind.Invalidf("the login needs a second factor")
	ErrWrongCode            = errkind.Invalidf("the code of the second factor is incorrect")
	ErrCodeUsed             = errkind.Invalidf("the code of the second factor has already been used")
)

// A SecondFactor is an account's authenticator app (TOTP, RFC 6238). While it exists, a password alone starts no session.
type SecondFactor struct {
	Unknown
	ID            string     `cbor:"1,keyasint"`           // random; the secret is bound to it
	Secret        Sealed     `cbor:"2,keyasint,omitzero"`  // zero if only an invitation can open the account
	RecoveryCodes [][32]byte `cbor:"3,keyasint,omitempty"` // the unused ones: Secret.Hash
	Created       time.Time  `cbor:"4,keyasint,omitzero"`
}

// LoadSecondFactor returns an account's second factor. Its ID is empty if there is none.
func LoadSecondFactor(r Reader, id AccountID) (f SecondFactor, err error) {
	err = loadIfPresent(r, idKey(secondFactorPrefix, id), &f, "second factor")
	return f, err
}

// HasSecondFactor reports whether an account has a second factor.
func HasSecondFactor(r Reader, id AccountID) bool {
	_, exists := r.Get(idKey(secondFactorPrefix, id))
	return exists
}

// PutSecondFactor adds or replaces an account's second factor.
func PutSecondFactor(w Writer, id AccountID, f SecondFactor) error {
	return save(w, idKey(secondFactorPrefix, id), &f)
}

// RemoveSecondFactor turns an account's second factor off, if it has one.
func RemoveSecondFactor(w Writer, id AccountID) {
	w.Delete(idKey(secondFactorPrefix, id))
	w.Delete(idKey(totpAttemptsPrefix, id))
}

// InheritSecondFactor gives an account without a second factor that of an account which is merged into it.
func InheritSecondFactor(rw ReadWriter, from, into AccountID) error {
	f, err := LoadSecondFactor(rw, from)
	if err != nil || f.ID == "" || HasSecondFactor(rw, into) {
		return err
	}
	return PutSecondFactor(rw, into, f)
}

// RestrictSecondFactor lets a restored account accept only the logins that it also accepts in a later state. It reports
// whether none are left, because the authenticator app was replaced in between.
func RestrictSecondFactor(rw ReadWriter, id AccountID, later SecondFactor) (isClosed bool, err error) {
	own, err := LoadSecondFactor(rw, id)
	switch {
	case err != nil || later.ID == "":
		return false, err
	case own.ID == "":
		own = later
	case own.ID != later.ID:
		isClosed = own.Secret.Box != nil
		own.Secret, own.RecoveryCodes = Sealed{}, nil
	default:
		own.RecoveryCodes = slices.DeleteFunc(own.RecoveryCodes, func(hash [32]byte) bool {
			return !slices.Contains(later.RecoveryCodes, hash)
		})
	}
	return isClosed, PutSecondFactor(rw, id, own)
}

// SpendRecoveryCode reports whether a recovery code is valid, and makes it invalid.
func SpendRecoveryCode(rw ReadWriter, id AccountID, code Secret) (isValid bool, err error) {
	f, err := LoadSecondFactor(rw, id)
	i := slices.IndexFunc(f.RecoveryCodes, code.Matches)
	if err != nil || i < 0 {
		return false, err
	}
	f.RecoveryCodes = slices.Delete(f.RecoveryCodes, i, i+1)
	return true, PutSecondFactor(rw, id, f)
}

// totpAttempts makes each TOTP code work once, and limits guessing, in the whole cluster. Only someone who has passed the
// first factor can cause it to be written.
type totpAttempts struct {
	Unknown
	LastStep uint64 `cbor:"1,keyasint,omitempty"` // the time step of the newest accepted code
	// Browsers that have logged in before have their own count, so that a thief of the password cannot lock the owner out.
	New   totpFailures `cbor:"2,keyasint,omitzero"`
	Known totpFailures `cbor:"3,keyasint,omitzero"`
}

type totpFailures struct {
	_     struct{} `cbor:",toarray"`
	Count int
	Last  int64 // Unix seconds
}

// Three of a million codes are valid at a time. Four attempts a day therefore succeed within a year with a chance of 0.5 %.
const freeTOTPAttempts = 5

var totpDelays = backoff.Policy{First: 30 * time.Second, Max: 6 * time.Hour}

// A TOTPAttempt is a TOTP code that a browser has submitted.
type TOTPAttempt struct {
	Step           uint64 // the time step at which the code is valid, or 0 if it is incorrect
	IsKnownBrowser bool
	At             time.Time
}

// A TOTPVerdict is the result of a TOTPAttempt. If both fields are zero, the code is accepted.
type TOTPVerdict struct {
	Wait     time.Duration // the attempt was ignored, because of too many failures
	Rejected error         // ErrWrongCode or ErrCodeUsed
}

// TryTOTP records an attempt. Commit the transaction whatever the verdict.
func TryTOTP(rw ReadWriter, id AccountID, attempt TOTPAttempt) (TOTPVerdict, error) {
	var attempts totpAttempts
	key := idKey(totpAttemptsPrefix, id)
	if err := loadIfPresent(rw, key, &attempts, "code attempts"); err != nil {
		return TOTPVerdict{}, err
	}
	failures := &attempts.New
	if attempt.IsKnownBrowser {
		failures = &attempts.Known
	}
	if last := time.Unix(failures.Last, 0); failures.Count >= freeTOTPAttempts && !timeline.IsFuture(last, attempt.At) {
		if wait := last.Add(totpDelays.Delay(failures.Count - freeTOTPAttempts)).Sub(attempt.At); wait > 0 {
			return TOTPVerdict{Wait: wait}, nil
		}
	}

	var verdict TOTPVerdict
	switch {
	case attempt.Step == 0:
		verdict.Rejected = ErrWrongCode
		*failures = totpFailures{Count: failures.Count + 1, Last: attempt.At.Unix()}
	case attempt.Step <= attempts.LastStep:
		return TOTPVerdict{Rejected: ErrCodeUsed}, nil
	default:
		attempts.LastStep = attempt.Step
		*failures = totpFailures{}
	}
	return verdict, save(rw, key, &attempts)
}

// StartSecondFactor replaces an account's second factor with a new one, whose first code was valid at a time step. It
// revokes any invitation, which would reset it.
func StartSecondFactor(w Writer, id AccountID, f SecondFactor, step uint64) error {
	RemoveInvitation(w, id)
	return errors.Join(PutSecondFactor(w, id, f), save(w, idKey(totpAttemptsPrefix, id), &totpAttempts{LastStep: step}))
}
