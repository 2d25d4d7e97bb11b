package session

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/web"
)

// An invitation is a single-use link at which a user sets or resets their password. This file serves its page.

// InvitationURL returns the URL at which an invited user sets their password.
func (auth *Authenticator) InvitationURL(id authz.AccountID, s authz.Secret) string {
	return strings.TrimSuffix(auth.config.Origin.String(), "/") + "/invitation/" + url.PathEscape(string(id)) +
		"/" + s.Reveal()
}

type invitationView struct {
	Address     string // the user name, for password managers
	Problem     string
	Credentials []credential
	Kept        map[string]bool // the credentials whose "keep" box is ticked

	PasswordManaged bool // by a directory, so the link only logs the user in
	NeedsCode       bool // of the second factor, which this invitation does not reset
}

// invitedAccount verifies the invitation in the request's path, and returns the account and its page.
func (pages *Pages) invitedAccount(r *http.Request) (id authz.AccountID, v invitationView, err error) {
	id = authz.AccountID(r.PathValue("account"))
	secret := authz.ParseSecret(r.PathValue("secret"))
	err = pages.auth.viewOrCatchUp(r.Context(), func(tx authz.Reader) error {
		_, err := authz.CheckInvitation(tx, id, secret, pages.auth.config.Clock())
		if err != nil {
			return err
		}
		v.PasswordManaged = pages.auth.hasDirectoryPassword(tx, id)
		v.NeedsCode = authz.ResetNeedsCode(tx, id)
		v.Address, err = firstAddress(tx, id)
		return err
	})
	return id, v, err
}

// firstAddress returns the address of an account's oldest mailbox, or "" if it has none.
func firstAddress(tx authz.Reader, id authz.AccountID) (string, error) {
	for m, err := range authz.Mailboxes(tx, id) {
		return string(m.Address), err
	}
	return "", nil
}

// showInvitation shows the form. It does not consume the invitation, because link scanners open links too.
func (pages *Pages) showInvitation(w http.ResponseWriter, r *http.Request) {
	id, v, err := pages.invitedAccount(r)
	if err != nil {
		pages.invitationError(w, r, err)
		return
	}
	pages.sendInvitation(w, r, http.StatusOK, id, v)
}

// sendInvitation renders the password form, with the account's existing credentials to keep or revoke.
func (pages *Pages) sendInvitation(
	w http.ResponseWriter, r *http.Request, status int, id authz.AccountID, v invitationView,
) {
	lang := pages.langOf(r)
	var isNewUser bool
	err := pages.auth.config.Ledger.View(func(tx authz.Reader) (err error) {
		_, loadErr := authz.LoadPassword(tx, id)
		isNewUser = errors.Is(loadErr, authz.ErrNotFound)
		v.Credentials, err = credentialsOf(tx, id, lang, web.TimeZone(r))
		return err
	})
	if err != nil {
		pages.fail(w, r, err)
		return
	}

	v.Kept = map[string]bool{}
	// A new user's only credential is the app password that came with the account. It is not suspect, so keep it by
	// default.
	for _, c := range v.Credentials {
		v.Kept[c.ID] = isNewUser && len(v.Credentials) == 1 && r.Method == http.MethodGet
	}
	for _, credentialID := range r.PostForm["keep"] {
		v.Kept[credentialID] = true
	}

	pages.send(w, r, status, pages.invitation, lang.T("invitation.title"), v)
}

func (pages *Pages) invitationError(w http.ResponseWriter, r *http.Request, err error) {
	if !errors.Is(err, authz.ErrBadCredentials) {
		pages.fail(w, r, err)
		return
	}
	if pages.auth.config.RequestPasswordReset != nil && pages.auth.hasSystemSender() && web.WantsPage(r) {
		pages.sendForgotPassword(w, r, http.StatusForbidden, forgotView{Expired: true})
		return
	}
	pages.reject(w, r, http.StatusForbidden, "not invited", i18n.Key("invitation.error.expired"))
}

// acceptInvitation handles the submitted form. It redirects to Pages.Home, or shows the form again if the user
// can correct the error.
func (pages *Pages) acceptInvitation(w http.ResponseWriter, r *http.Request) {
	id, v, err := pages.invitedAccount(r)
	if err != nil {
		pages.invitationError(w, r, err)
		return
	}

	revoked, err := pages.redeemInvitation(w, r, id, v)
	problem := pages.userMessage(pages.langOf(r), err)
	_, needsSecondStep := errors.AsType[*secondStep](err)
	switch {
	case needsSecondStep:
		pages.finishLogin(w, r, err)
	case err == nil && v.PasswordManaged:
		http.Redirect(w, r, "/account", http.StatusSeeOther)
	case err == nil && revoked > 0:
		http.Redirect(w, r, "/account?done=anew", http.StatusSeeOther) // confirms a password reset
	case err == nil && r.FormValue("next") != "":
		http.Redirect(w, r, safeRedirectPath(r.FormValue("next")), http.StatusSeeOther)
	case err == nil:
		http.Redirect(w, r, pages.Home+"?done=welcome", http.StatusSeeOther)
	case errors.Is(err, authz.ErrBadCredentials) || problem == "":
		pages.invitationError(w, r, err)
	default:
		v.Problem = problem
		pages.sendInvitation(w, r, rejectionStatus(w, err), id, v)
	}
}

// redeemInvitation sets the password, revokes existing sessions and all credentials that the user did not choose to
// keep, and logs the browser in. It uses one transaction, so an invitation works only once. It returns the number
// of revoked credentials. It sets no password if a directory manages that.
func (pages *Pages) redeemInvitation(
	w http.ResponseWriter, r *http.Request, id authz.AccountID, v invitationView,
) (revoked int, err error) {
	var hash string
	if !v.PasswordManaged {
		hash, err = pages.auth.hashNewPassword(r.Context(), r.PostFormValue("password"), pages.contextWords(v.Address)...)
		if err != nil {
			return 0, err
		}
	}
	method := "invitation"
	if v.NeedsCode {
		method, err = pages.auth.spendCode(r, id)
		if err != nil {
			return 0, err
		}
	}

	now := pages.auth.config.Clock()
	var isFactorReset bool
	err = pages.auth.passFirstFactor(w, r, id, method, func(tx authz.ReadWriter) error {
		_, err := authz.CheckInvitation(tx, id, authz.ParseSecret(r.PathValue("secret")), now)
		if err != nil {
			return err
		}
		if authz.ResetNeedsCode(tx, id) && !v.NeedsCode { // this node was behind
			return authz.ErrWrongCode
		}
		hadFactor := authz.HasSecondFactor(tx, id)
		var noException [32]byte
		if err := revokeSessions(tx, id, noException, now); err != nil {
			return err
		}
		revoked, err = revokeCredentials(tx, id, r.PostForm["keep"])
		if err != nil {
			return err
		}
		isFactorReset = hadFactor && !authz.HasSecondFactor(tx, id)
		if v.PasswordManaged {
			authz.RemoveInvitation(tx, id)
			return nil
		}
		return authz.SetPassword(tx, authz.Password{Account: id, PHC: hash, Changed: now})
	})
	if _, isRedeemed := errors.AsType[*secondStep](err); isFactorReset && (err == nil || isRedeemed) {
		pages.auth.config.Changed(id, "second-factor/end")
	}
	return revoked, err
}

// contextWords returns the words that an attacker would try first in this account's password.
func (pages *Pages) contextWords(address string) []string {
	local, domain, _ := strings.Cut(address, "@")
	return []string{local, domain, pages.organisation}
}

// revokeSessions revokes all of an account's browser sessions except one, and the email verifications of its addresses.
func revokeSessions(tx authz.ReadWriter, id authz.AccountID, except [32]byte, now time.Time) error {
	var sessions []authz.LogIn
	for l, err := range authz.LogIns(tx, id) {
		if err != nil {
			return err
		}
		if l.Kind == authz.Browser && l.Hash != except {
			sessions = append(sessions, l)
		}
	}

	for _, l := range sessions {
		if err := authz.RevokeLogIn(tx, id, l.Hash); err != nil {
			return err
		}
	}
	return authz.RevokeVerifications(tx, id, now)
}
