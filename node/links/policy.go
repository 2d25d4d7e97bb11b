package links

import (
	"cmp"
	"context"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// This file applies the organisation's sharing policy. Every new link passes through Terms.prepare.

const day = 24 * time.Hour

// expiryGrace lets a user choose the end of the last permitted day.
const expiryGrace = day

// PolicyFor returns the policy as it applies to an account.
func PolicyFor(tx authz.Reader, account authz.AccountID) (api.LinkPolicy, error) {
	p, err := orgsettings.LoadPolicy(tx)
	mayCreatePublicLinks := !p.RestrictPublicLinks || drivetree.IsInGroup(tx, p.PublicLinksGroup, account)
	return api.LinkPolicy{
		DefaultExpiryDays:   cmp.Or(p.DefaultExpiryDays, p.MaxExpiryDays),
		MaxExpiryDays:       p.MaxExpiryDays,
		RequireVerification: p.Require == api.ProtectionVerification || !mayCreatePublicLinks,
		RequirePassword:     p.Require == api.ProtectionPassword,
		RequireEither:       p.Require == api.ProtectionEither,
	}, err
}

// Policy returns the sharing policy as it applies to an account.
func (l *Links) Policy(account authz.AccountID) (api.LinkPolicy, error) {
	return records.Load(l.Cluster.Ledger, PolicyFor, account)
}

// LinkPolicy returns the sharing policy as it applies to the caller.
func (s UserService) LinkPolicy(_ context.Context, caller authtypes.Caller) (api.LinkPolicy, error) {
	return s.Core.Policy(caller.Account)
}

// applyPolicy adds the default expiry, and email verification if that is required and the recipients are known. It fails
// if the terms still violate the policy.
func (t *Terms) applyPolicy(p api.LinkPolicy, now time.Time) error {
	if t.Expires.IsZero() && !t.noExpiry && p.DefaultExpiryDays > 0 {
		t.Expires = now.Add(time.Duration(p.DefaultExpiryDays) * day)
	}
	if t.Origin == OutgoingMail { // a mail client cannot choose options, so its message is adjusted instead of rejected
		if latest := now.Add(time.Duration(p.MaxExpiryDays) * day); p.MaxExpiryDays > 0 && t.Expires.After(latest) {
			t.Expires = latest
		}
		p.RequireVerification = p.RequireVerification || p.RequirePassword
		p.RequirePassword = false
	}
	hasPassword := t.password != ""
	if len(t.To) > 0 && !t.Reshare && (p.RequireVerification || p.RequireEither && !hasPassword) {
		t.Verification = true
	}
	if err := checkExpiryPolicy(p, t.Expires, now); err != nil {
		return err
	}
	return checkProtectionPolicy(p, t.Verification, hasPassword)
}

// MailNeedsVerification reports whether applyPolicy adds email verification to the links of outgoing mail.
func MailNeedsVerification(p api.LinkPolicy) bool {
	return p.RequireVerification || p.RequirePassword || p.RequireEither
}

func policyError(format string, args ...any) error {
	return errkind.Errorf(api.ErrPolicy, "your organisation requires "+format, args...)
}

func checkExpiryPolicy(p api.LinkPolicy, expires, now time.Time) error {
	latest := now.Add(time.Duration(p.MaxExpiryDays)*day + expiryGrace)
	if p.MaxExpiryDays > 0 && (expires.IsZero() || !expires.Before(latest)) {
		return policyError("links to expire within %s", errhint.Plural(p.MaxExpiryDays, "day", "days"))
	}
	return nil
}

func checkProtectionPolicy(p api.LinkPolicy, hasVerification, hasPassword bool) error {
	switch {
	case p.RequireVerification && !hasVerification:
		return errhint.Add(policyError("email verification for links"), "name the recipients, and do not allow resharing")
	case p.RequirePassword && !hasPassword:
		return policyError("a password for links")
	case p.RequireEither && !hasVerification && !hasPassword:
		return errhint.Add(policyError("a password or email verification for links"),
			"set a password, or create a link for named recipients")
	}
	return nil
}

// ExpiryFor returns when a link with the given options would expire if an account created it now, or zero.
func (l *Links) ExpiryFor(account authz.AccountID, options api.Terms) (time.Time, error) {
	p, err := l.Policy(account)
	if options.Expires == 0 && !options.NoExpiry {
		options.Expires = time.Duration(p.DefaultExpiryDays) * day
	}
	if options.Expires == 0 {
		return time.Time{}, err
	}
	return l.Cluster.Now().Add(options.Expires), err
}

// CheckSharingPolicyKnown fails while a restore has closed a setting that governs links or outgoing mail.
func CheckSharingPolicyKnown(tx authz.Reader) error {
	return closure.CheckPolicy(tx, schema.SharingPolicy, errkind.ErrTryLater)
}
