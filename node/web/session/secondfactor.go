package session

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/web"
)

// This file serves the step after the first factor, in which a user enters a code or sets up an authenticator app. Package
// authz decides whether a session needs it.

const (
	secondStepPurpose = "second factor"
	secondStepTTL     = 30 * time.Minute // enough to install an app
	totpSecretSize    = 20               // bytes (RFC 4226, section 4)
)

var (
	errCodesUnavailable = errors.New("the secret of the second factor cannot be read")
)

// A secondStep is a login that has passed its first factor. The browser carries it sealed, in a form.
type secondStep struct {
	Account authz.AccountID `cbor:"1,keyasint"`
	Factors [32]byte        `cbor:"2,keyasint"`           // see factorsOf
	Secret  []byte          `cbor:"3,keyasint,omitempty"` // of the app that is to be set up
	LogIn   [32]byte        `cbor:"4,keyasint,omitzero"`  // the session that has asked to set it up, if any
}

func (*secondStep) Error() string { return authz.ErrSecondFactorRequired.Error() }

// factorsOf returns a value that changes with an account's password or second factor.
func factorsOf(tx authz.Reader, id authz.AccountID) ([32]byte, error) {
	password, err := authz.LoadPassword(tx, id)
	if errors.Is(err, authz.ErrNotFound) {
		err = nil
	}
	factor, factorErr := authz.LoadSecondFactor(tx, id)
	return sha256.Sum256([]byte(factor.ID + password.PHC)), cmp.Or(err, factorErr)
}

// check returns errNoLoginFlow if the owner or an administrator has intervened since the first factor.
func (step *secondStep) check(tx authz.Reader) error {
	factors, err := factorsOf(tx, step.Account)
	isRevoked := step.LogIn != [32]byte{} && !authz.HasLogIn(tx, step.Account, step.LogIn)
	if err == nil && (factors != step.Factors || isRevoked) {
		return errNoLoginFlow
	}
	return err
}

func newTOTPSecret() []byte {
	secret := make([]byte, totpSecretSize)
	rand.Read(secret)
	return secret
}

// passFirstFactor is like startSession. If the session needs a second factor, it commits only extra, and returns a *secondStep.
func (auth *Authenticator) passFirstFactor(
	w http.ResponseWriter, r *http.Request, id authz.AccountID, method string, extra func(authz.ReadWriter) error,
) error {
	err := auth.startSession(w, r, authz.NewSecret(), id, method, extra)
	if !errors.Is(err, authz.ErrSecondFactorRequired) {
		return err
	}

	step := &secondStep{Account: id}
	var isSetUp bool
	err = auth.config.Ledger.Update(r.Context(), func(tx authz.ReadWriter) (err error) {
		if err := auth.updateAccount(tx, id, extra); err != nil {
			return err
		}
		isSetUp = authz.HasSecondFactor(tx, id)
		step.Factors, err = factorsOf(tx, id)
		return err
	})
	if err != nil {
		return err
	}
	if !isSetUp {
		step.Secret = newTOTPSecret()
	}
	return step
}

// A secondStepView is the data of the page that asks for a code, and of the one that shows recovery codes.
type secondStepView struct {
	State, Next, Problem string

	QR       qrCode // these four only while an app is being set up
	Key      string
	URL      template.URL
	Required bool

	RecoveryCodes []string
}

// askForCode shows the form of a second step. v.State is empty the first time.
func (pages *Pages) askForCode(w http.ResponseWriter, r *http.Request, status int, step *secondStep, v secondStepView) {
	config := &pages.auth.config
	var err error
	if v.State == "" {
		v.State, err = config.Sealer.Write(secondStepPurpose, config.Clock().Add(secondStepTTL), step)
	}
	if err == nil && step.Secret != nil {
		v.Required = step.LogIn == [32]byte{}
		v.Key, v.URL, err = pages.totpKey(step)
	}
	if err == nil && step.Secret != nil {
		v.QR, err = newQRCode(string(v.URL))
	}
	if err != nil {
		pages.fail(w, r, err)
		return
	}
	pages.send(w, r, status, pages.secondStep, pages.langOf(r).T("second_factor.title"), v)
}

// totpKey returns a new secret in the two forms that apps accept.
func (pages *Pages) totpKey(step *secondStep) (text string, link template.URL, err error) {
	var address string
	err = pages.auth.config.Ledger.View(func(tx authz.Reader) (err error) {
		address, err = firstAddress(tx, step.Account)
		return err
	})
	if err != nil {
		return "", "", err
	}
	key, err := totp.Generate(totp.GenerateOpts{Issuer: "Valise", AccountName: cmp.Or(address, pages.organisation), Secret: step.Secret})
	if err != nil {
		return "", "", err
	}
	return key.Secret(), template.URL(key.URL()), nil
}

// finishSecondStep logs the browser in if the form's code is correct.
func (pages *Pages) finishSecondStep(w http.ResponseWriter, r *http.Request) {
	v := secondStepView{State: r.PostFormValue("state"), Next: safeRedirectPath(cmp.Or(r.PostFormValue("next"), pages.Home))}
	step := &secondStep{}
	var method string
	var err error
	switch {
	case web.WasDone(r):
		http.Redirect(w, r, "/account?done=before", http.StatusSeeOther)
		return
	case pages.auth.config.Sealer.Read(secondStepPurpose, v.State, step) != nil:
		err = errNoLoginFlow
	case step.Secret != nil:
		v.RecoveryCodes, err = pages.setUpSecondFactor(w, r, step)
	default:
		method, err = pages.auth.logInWithSecondFactor(w, r, step)
	}

	_, mustWait := errors.AsType[*waitError](err)
	switch {
	case err == nil && v.RecoveryCodes != nil:
		pages.showRecoveryCodes(w, r, v)
	case err == nil && method == authz.ByRecoveryCode && v.Next == pages.Home:
		http.Redirect(w, r, "/account?done=recovered", http.StatusSeeOther)
	case mustWait || errors.Is(err, authz.ErrWrongCode) || errors.Is(err, authz.ErrCodeUsed) || errors.Is(err, errCodesUnavailable):
		again := secondStepView{State: v.State, Next: v.Next, Problem: pages.userMessage(pages.langOf(r), err)}
		pages.askForCode(w, r, rejectionStatus(w, err), step, again)
	default:
		pages.finishLogin(w, r, err)
	}
}

func (auth *Authenticator) logInWithSecondFactor(w http.ResponseWriter, r *http.Request, step *secondStep) (method string, err error) {
	if err := auth.config.Ledger.Fresh(r.Context(), step.check); err != nil { // an outdated form must not use up attempts
		return "", err
	}
	method, err = auth.spendCode(r, step.Account)
	if err != nil {
		return "", err
	}
	return method, auth.startSession(w, r, authz.NewSecret(), step.Account, method, func(tx authz.ReadWriter) error { return step.check(tx) })
}

// setUpSecondFactor turns a step's app on, replaces all of the account's sessions with a new one, and returns the recovery codes.
func (pages *Pages) setUpSecondFactor(w http.ResponseWriter, r *http.Request, step *secondStep) ([]string, error) {
	config := &pages.auth.config
	secret, _, err := pages.totpKey(step)
	if err != nil {
		return nil, err
	}
	factor := authz.SecondFactor{ID: authz.NewID(), Created: config.Clock()}
	firstStep := totpStep(secret, r.PostFormValue("code"), factor.Created)
	if firstStep == 0 {
		return nil, authz.ErrWrongCode
	}
	factor.Secret, err = config.SecondFactors.Seal(factor.ID, secret)
	if err != nil {
		return nil, err
	}

	var codes []string
	codes, factor.RecoveryCodes = newRecoveryCodes()
	err = pages.auth.startSession(w, r, authz.NewSecret(), step.Account, authz.ByTOTP, func(tx authz.ReadWriter) error {
		if err := step.check(tx); err != nil {
			return err
		}
		var noException [32]byte
		err := revokeSessions(tx, step.Account, noException, factor.Created)
		if err != nil {
			return err
		}
		return authz.StartSecondFactor(tx, step.Account, factor, firstStep)
	})
	if err != nil {
		return nil, err
	}
	config.Changed(step.Account, "second-factor")
	return codes, nil
}

func (pages *Pages) showRecoveryCodes(w http.ResponseWriter, r *http.Request, v secondStepView) {
	web.MarkDone(w, r)
	pages.send(w, r, http.StatusOK, pages.secondStep, pages.langOf(r).T("second_factor.recovery.title"), v)
}

// beginSecondFactor shows the form in which a logged-in user sets up an app, or replaces it.
func (pages *Pages) beginSecondFactor(w http.ResponseWriter, r *http.Request) {
	caller, err := pages.auth.callerFromCookie(r)
	if err != nil {
		pages.AskToLogIn(w, r, err)
		return
	}
	if !pages.auth.AuthenticatedRecently(caller) {
		http.Redirect(w, r, "/login?again=1&next="+url.QueryEscape(r.URL.Path), http.StatusSeeOther)
		return
	}

	step := &secondStep{Account: caller.Account, Secret: newTOTPSecret(), LogIn: caller.LogIn}
	err = pages.auth.config.Ledger.View(func(tx authz.Reader) (err error) {
		step.Factors, err = factorsOf(tx, caller.Account)
		return err
	})
	if err != nil {
		pages.accountError(w, r, caller, err)
		return
	}
	pages.askForCode(w, r, http.StatusOK, step, secondStepView{Next: "/account"})
}

func (pages *Pages) replaceRecoveryCodes(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	if !pages.auth.AuthenticatedRecently(caller) {
		return "", authtypes.ErrReauthRequired
	}
	codes, hashes := newRecoveryCodes()
	err := pages.updateAs(r, caller, func(tx authz.ReadWriter) error {
		factor, err := authz.LoadSecondFactor(tx, caller.Account)
		if factor.ID == "" {
			return cmp.Or(err, errNoLoginFlow)
		}
		factor.RecoveryCodes = hashes
		return authz.PutSecondFactor(tx, caller.Account, factor)
	})
	if err == nil {
		pages.showRecoveryCodes(w, r, secondStepView{Next: "/account", RecoveryCodes: codes})
	}
	return "", err
}

func (pages *Pages) removeSecondFactor(_ http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	if !pages.auth.AuthenticatedRecently(caller) {
		return "", authtypes.ErrReauthRequired
	}
	return "factor-off", pages.updateAs(r, caller, func(tx authz.ReadWriter) error {
		authz.RemoveSecondFactor(tx, caller.Account)
		return authz.CheckSecondFactorPolicy(tx, caller.Account)
	})
}

// A secondFactorItem is the second factor on the account page.
type secondFactorItem struct {
	Available     bool   // the user logs in with a password
	Since         string // empty if it is off
	RecoveryCodes int
	Required      bool // so it cannot be turned off
}

func (v *accountView) loadSecondFactor(tx authz.Reader, account authz.Account, since func(time.Time) string) error {
	factor, factorErr := authz.LoadSecondFactor(tx, account.ID)
	policy, err := authz.LoadLoginPolicy(tx)
	v.SecondFactor.Available = (v.HasPassword || v.PasswordManaged || factor.ID != "") && !policy.ForbidsPasswords(account)
	if factor.ID != "" {
		v.SecondFactor.Since = since(factor.Created)
		v.SecondFactor.RecoveryCodes = len(factor.RecoveryCodes)
		v.SecondFactor.Required = policy.RequiresApp(tx, account)
	}
	return cmp.Or(factorErr, err)
}
