package authz

import (
	"cmp"
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A LoginPolicy restricts how users log in with a browser. If Provider or Passkey is set, only the methods that are set
// are allowed. With SecondFactor, a password is not enough. The zero value allows all methods.
type LoginPolicy struct {
	Unknown
	Provider           bool `cbor:"1,keyasint,omitempty"`
	Passkey            bool `cbor:"2,keyasint,omitempty"`
	AdministratorsOnly bool `cbor:"3,keyasint,omitempty"` // other users are not restricted
	SecondFactor       bool `cbor:"4,keyasint,omitempty"`
}

// Errors for a login method that the LoginPolicy does not allow.
var (
	ErrProviderRequired          = errkind.Invalidf("the login policy requires an identity provider")
	ErrPasskeyRequired           = errkind.Invalidf("the login policy requires a passkey")
	ErrProviderOrPasskeyRequired = errkind.Invalidf("the login policy requires an identity provider or a passkey")
)

// enrolmentPeriod is how long a session from an invitation is exempt from the policy, so that its user can add a
// passkey or a provider.
const enrolmentPeriod = time.Hour

// LoginPolicyKey returns the key of the LoginPolicy, for watching.
func LoginPolicyKey() []byte { return []byte(loginPolicyKey) }

// LoadLoginPolicy returns the current policy.
func LoadLoginPolicy(r Reader) (p LoginPolicy, err error) {
	err = loadIfPresent(r, LoginPolicyKey(), &p, "login policy")
	return p, err
}

// PutLoginPolicy replaces the policy. It also applies to existing sessions.
func PutLoginPolicy(w Writer, p LoginPolicy) error { return save(w, LoginPolicyKey(), &p) }

func (p LoginPolicy) appliesTo(a Account) bool {
	return !p.AdministratorsOnly || a.AdminRoles&Administrator != 0
}

// ForbidsPasswords reports whether an account must log in with a provider or a passkey.
func (p LoginPolicy) ForbidsPasswords(a Account) bool {
	return (p.Provider || p.Passkey) && p.appliesTo(a)
}

func (p LoginPolicy) allows(l LogIn, now time.Time) bool {
	if l.ViaProvider {
		return p.Provider
	}
	switch l.How {
	case "password", ByTOTP, ByRecoveryCode:
		return false
	case "passkey":
		return p.Passkey
	case "invitation":
		return now.Sub(l.Created) < enrolmentPeriod
	}
	// This is an old record of a provider session, or one that was confirmed with an emailed code.
	return p.Provider
}

// checkLoginPolicy returns an error that matches ErrBadCredentials if the policy or the account's second factor does not allow a
// browser session.
func checkLoginPolicy(r Reader, a Account, l LogIn, now time.Time) error {
	if l.Kind != Browser {
		return nil
	}
	p, err := LoadLoginPolicy(r)
	if err != nil {
		return err
	}
	if !p.ForbidsPasswords(a) {
		return p.checkSecondFactor(r, a, l)
	}
	if p.allows(l, now) {
		return nil
	}

	reason := ErrProviderOrPasskeyRequired
	if !p.Passkey {
		reason = ErrProviderRequired
	} else if !p.Provider {
		reason = ErrPasskeyRequired
	}
	return fmt.Errorf("%w: %w", ErrBadCredentials, reason)
}

// checkSecondFactor rejects a session that rests on a password alone if the account has a second factor, and on a password or
// an invitation if the policy requires one that it lacks.
func (p LoginPolicy) checkSecondFactor(r Reader, a Account, l LogIn) error {
	isPassword := l.How == "password"
	if l.ViaProvider || !isPassword && l.How != "invitation" {
		return nil
	}
	var reason error
	switch isOn := HasSecondFactor(r, a.ID); {
	case isOn && isPassword, p.lacksSecondFactor(r, a):
		reason = ErrSecondFactorRequired
	case !isOn && isPassword && p.SecondFactor && p.appliesTo(a): // a thief of the password must not set up an app beside the passkey
		reason = ErrPasskeyRequired
	default:
		return nil
	}
	return fmt.Errorf("%w: %w", ErrBadCredentials, reason)
}

func (p LoginPolicy) lacksSecondFactor(r Reader, a Account) bool {
	return p.RequiresApp(r, a) && !HasSecondFactor(r, a.ID)
}

// RequiresApp reports whether an account must have a SecondFactor, because it has no passkey.
func (p LoginPolicy) RequiresApp(r Reader, a Account) bool {
	if !p.SecondFactor || !p.appliesTo(a) {
		return false
	}
	for range Passkeys(r, a.ID) {
		return false
	}
	return true
}

// CheckSecondFactorPolicy returns ErrSecondFactorRequired if an account has neither a second factor nor a passkey, but must.
func CheckSecondFactorPolicy(r Reader, id AccountID) error {
	a, accountErr := LoadAccount(r, id)
	p, err := LoadLoginPolicy(r)
	if err := cmp.Or(accountErr, err); err != nil || !p.lacksSecondFactor(r, a) {
		return err
	}
	return ErrSecondFactorRequired
}
