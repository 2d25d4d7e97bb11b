package invitations

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/accounts"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

const (
	maxAttempts = 5
	maxUnsent   = 100
	sendTimeout = time.Minute
)

var errCancelled = errkind.Invalidf("the invitations were cancelled")

// Job sends the messages of the current request. After a crash, one user may get two, of which the second is valid.
func Job(service *accounts.Accounts, lang i18n.Lang) lifecycle.Job {
	return lifecycle.Job{
		Name: "invitations", Every: 2 * time.Second, Aligned: true, LeaderOnly: true, Retry: backoff.Policy{First: time.Minute},
		Failure: "cannot send an invitation; retrying",
		Run: func(ctx context.Context) error {
			s := sender{Admin: accounts.Admin{Operator: operator.Operator{Cluster: service.Cluster}, Service: service}, lang: lang}
			if err := s.run(ctx); !errors.Is(err, errCancelled) {
				return err
			}
			return nil
		},
	}
}

type sender struct {
	accounts.Admin
	lang i18n.Lang
}

func (s sender) run(ctx context.Context) error {
	var r Record
	var ids []authz.AccountID
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		if r, err = load(tx); r.ID != "" {
			ids, err = r.remaining(tx)
		}
		return err
	})
	if err != nil || r.ID == "" {
		return err
	}
	s.By = r.By
	s.Session = func(tx authz.Reader) error {
		current, err := load(tx)
		if current.ID != r.ID || current.Last != r.Last { // or another leader has continued
			return cmp.Or(err, errCancelled)
		}
		return nil
	}
	save := func(next Record) error {
		err := s.Update(ctx, func(tx *replication.Tx) error {
			records.Put(tx, recordKey, next)
			return nil
		})
		r = next
		return err
	}

	r.Total = r.Sent + r.Failed + len(ids)
	for _, id := range ids {
		lifecycle.Progress(ctx)
		sendErr := s.invite(ctx, id)
		if err := save(r.after(id, sendErr)); err != nil || r.Attempts > 0 {
			return cmp.Or(err, sendErr)
		}
		if sendErr != nil {
			s.Cluster.Log.WarnContext(ctx, "an invitation was not sent", "account", id, "err", sendErr)
		}
	}
	finished := r
	finished.ID = ""
	return save(finished)
}

// after returns the progress after an attempt.
func (r Record) after(id authz.AccountID, err error) Record {
	switch r.Attempts++; {
	case err == nil:
		r.Sent++
	case r.Attempts < maxAttempts && !mailgw.Refused(err) && !errors.Is(err, authz.ErrDisabled):
		return r
	default:
		if r.Failed++; r.Failed <= maxUnsent {
			r.Unsent = append(r.Unsent, id)
		}
	}
	r.Last, r.Attempts = id, 0
	return r
}

// invite sends a link that sets a password only to a user who has no other way to log in.
func (s sender) invite(ctx context.Context, id authz.AccountID) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	to, err := s.FirstAddress(id, "")
	if err != nil {
		return err
	}
	invitation, invited := s.Invitation(id)
	event := s.NewEvent(adminlog.AccountInvited).Of(id)
	var body message
	err = s.Update(ctx, func(tx *replication.Tx) (err error) {
		if body, err = messageFor(tx, id); body != setPassword {
			adminlog.Record(tx, event.WithDetail("link to the login page"))
			return err
		}
		adminlog.Record(tx, event)
		return authz.PutInvitation(tx, invitation)
	})
	if err != nil {
		return err
	}

	name := s.Service.Mailboxes.OrganisationName()
	welcome := s.Service.Config.Origin().JoinPath(authtypes.WelcomePath).String()
	compose := func(lang i18n.Lang) (subject, text string) {
		subject = lang.T("mail.invitation.subject", "organisation", name)
		switch body {
		case setPassword:
			link := invited.Link + "?next=" + authtypes.WelcomePath
			return subject, lang.T("mail.invitation.body", "organisation", name, "link", link, "date", lang.Time(invited.Expires))
		case logInDirectory:
			return subject, lang.T("mail.invitation.body_directory", "organisation", name, "link", welcome)
		}
		return subject, lang.T("mail.invitation.body_login", "organisation", name, "link", welcome)
	}
	return s.Service.Mailboxes.Notify(ctx, mailbox.Notice{To: to, Lang: s.lang, Compose: compose})
}

type message int

const (
	logIn message = iota
	logInDirectory
	setPassword
)

func messageFor(tx *replication.Tx, id authz.AccountID) (message, error) {
	account, accountErr := authz.LoadAccount(tx, id)
	policy, policyErr := authz.LoadLoginPolicy(tx)
	isRestricted := (policy.Provider || policy.Passkey) && (!policy.AdministratorsOnly || account.Office&authz.Administrator != 0)
	switch err := cmp.Or(accountErr, policyErr); {
	case err != nil || !account.CanLogIn():
		return logIn, cmp.Or(err, authz.ErrDisabled)
	case provisioning.HasLDAPPassword(tx, id) && !isRestricted:
		return logInDirectory, nil
	case authz.HasLoggedIn(tx, account), !accounts.MayMailFirstPassword(tx, id):
		return logIn, nil
	}
	for provider, err := range authz.Providers(tx) {
		if err != nil || provider.LinkByEmail && (!isRestricted || policy.Provider) {
			return logIn, err
		}
	}
	return setPassword, nil
}
