package session

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/boombuler/barcode/qr"
	"github.com/pquerna/otp/hotp"
	"golang.org/x/text/unicode/norm"

	"github.com/valise-mail/valise/authz"
)

// This file checks the codes of authenticator apps (TOTP, RFC 6238), with the parameters that all of them support: SHA-1, six
// digits and 30 seconds.

const (
	totpPeriod        = 30 // seconds
	recoveryCodeCount = 10
)

// SecondFactors stores the secrets of authenticator apps. It must be safe for concurrent use.
type SecondFactors interface {
	// Seal encrypts a secret for the ledger, and binds it to the ID of its authz.SecondFactor.
	Seal(factorID, secret string) (authz.Sealed, error)
	Open(factorID string, sealed authz.Sealed) (secret string, err error)
}

// totpStep returns the time step at which a code is valid, or 0. It allows for a clock that is off by one step.
func totpStep(secret, typed string, now time.Time) uint64 {
	code := strings.Join(strings.Fields(norm.NFKC.String(typed)), "")
	current := uint64(now.Unix() / totpPeriod)
	for _, step := range []uint64{current, current - 1, current + 1} {
		if hotp.Validate(code, step, secret) {
			return step
		}
	}
	return 0
}

// spendCode accepts the form's TOTP or recovery code once, and returns the method for the login.
func (auth *Authenticator) spendCode(r *http.Request, id authz.AccountID) (method string, err error) {
	typed := r.PostFormValue("code")
	attempt := authz.TOTPAttempt{IsKnownBrowser: auth.knownBrowser(r, id) != nil, At: auth.config.Clock()}
	var verdict authz.TOTPVerdict
	err = auth.config.Ledger.Update(r.Context(), func(tx authz.ReadWriter) error {
		method, verdict = authz.ByRecoveryCode, authz.TOTPVerdict{}
		if isValid, err := authz.SpendRecoveryCode(tx, id, authz.ParseSecret(typed)); err != nil || isValid {
			return err
		}

		factor, err := authz.LoadSecondFactor(tx, id)
		if err != nil {
			return err
		}
		secret, err := auth.config.SecondFactors.Open(factor.ID, factor.Secret)
		if err != nil {
			auth.config.Logger.WarnContext(r.Context(), "cannot read the secret of a second factor", "account", id, "err", err)
			return fmt.Errorf("%w: %w", errCodesUnavailable, err)
		}
		method = authz.ByTOTP
		attempt.Step = totpStep(secret, typed, attempt.At)
		verdict, err = authz.TryTOTP(tx, id, attempt)
		return err
	})
	switch {
	case err != nil:
		return "", err
	case verdict.Wait > 0:
		return "", &waitError{verdict.Wait, errThrottled}
	case verdict.Rejected != nil:
		auth.config.CodeRejected(id)
	}
	return method, verdict.Rejected
}

// newRecoveryCodes returns codes to show once, and the hashes to store.
func newRecoveryCodes() (codes []string, hashes [][32]byte) {
	for range recoveryCodeCount {
		code := authz.NewSecret()
		codes = append(codes, code.Reveal())
		hashes = append(hashes, code.Hash())
	}
	return codes, hashes
}

// A qrCode is drawn as an inline SVG path, because the pages' content security policy allows no data URLs.
type qrCode struct {
	Size int // in modules, with the margin
	Path string
}

func newQRCode(text string) (qrCode, error) {
	const margin = 4
	code, err := qr.Encode(text, qr.M, qr.Auto)
	if err != nil {
		return qrCode{}, fmt.Errorf("draw QR code: %w", err)
	}
	var path strings.Builder
	size := code.Bounds().Dx()
	for y := range size {
		for x := range size {
			if red, _, _, _ := code.At(x, y).RGBA(); red == 0 {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x+margin, y+margin)
			}
		}
	}
	return qrCode{Size: size + 2*margin, Path: path.String()}, nil
}
