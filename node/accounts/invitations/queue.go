package invitations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

const (
	maxAttempts = 5
	maxUnsent   = 100
	sendTimeout = time.Minute
)

var errCancelled = errkind.Invalidf("the invitations were cancelled")

// Queue returns the messages of the current request, for package notices. After a crash, one user may get two, of which the
// second is valid.
func Queue(service *accounts.Accounts, lang i18n.Lang) notices.Queue {
	s := sender{Admin: accounts.Admin{Operator: operator.Operator{Cluster: service.Cluster}, Service: service}, lang: lang}
	return func(ctx context.Context, _ time.Time) iter.Seq2[notices.Notice, error] {
		return func(yield func(notices.Notice, error) bool) {
			if err := s.yieldRemaining(ctx, yield); err != nil {
				yield(notices.Notice{}, err)
			}
		}
	}
}

type sender struct {
	accounts.Admin
	lang i18n.Lang
}

// yieldRemaining stops at an invitation that was not recorded as done, because the record has only the last such account.
func (s sender) yieldRemaining(ctx context.Context, yield func(notices.Notice, error) bool) error {
	var r Record
	var ids []authz.AccountID
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		if r, err = load(tx); r.ID != "" {
			ids, err = r.remaining(tx, s.Service.Mailboxes)
		}
		return err
	})
	if err != nil || r.ID == "" {
		return err
	}

	request, total := r.ID, r.Sent+r.Failed+len(ids)
	for _, id := range ids {
		r.Total = total
		if !yield(s.noticeFor(r, id), nil) {
			return nil
		}
		r, err = records.Query(s.Cluster.Ledger, load)
		if err != nil || r.ID != request || r.Last != id {
			return err
		}
	}
	finished := r
	finished.ID, finished.Total = "", total
	return s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error { return r.replace(tx, finished) })
}

// noticeFor returns the invitation that is next after the progress r.
func (s sender) noticeFor(r Record, id authz.AccountID) notices.Notice {
	s.By = r.By
	s.Session = r.checkCurrent
	return notices.Notice{
		Key:           "invitation " + r.ID + string(id),
		IsLastAttempt: r.Attempts+1 >= maxAttempts,
		Send: func(ctx context.Context) error {
			err := s.invite(ctx, id)
			if errors.Is(err, authz.ErrDisabled) || errors.Is(err, errCancelled) {
				return fmt.Errorf("%w: %w", notices.ErrUndeliverable, err)
			}
			return err
		},
		Record: func(tx *replication.Tx, outcome notices.Outcome) error { return r.replace(tx, r.after(id, outcome)) },
	}
}

// checkCurrent fails if the request was cancelled, or another leader has continued it.
func (r Record) checkCurrent(tx authz.Reader) error {
	current, err := load(tx)
	if current.ID != r.ID || current.Last != r.Last {
		return cmp.Or(err, errCancelled)
	}
	return nil
}

// replace stores the next progress, unless r is outdated.
func (r Record) replace(tx *replication.Tx, next Record) error {
	err := r.checkCurrent(tx)
	if errors.Is(err, errCancelled) {
		return nil
	}
	records.Put(tx, recordKey, next)
	return err
}

// after returns the progress after an attempt.
func (r Record) after(id authz.AccountID, outcome notices.Outcome) Record {
	switch outcome {
	case notices.Sent:
		r.Sent++
	case notices.Postponed:
		r.Attempts++
		return r
	case notices.GivenUp:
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
		if err := invitation.CheckIssuer(tx); err != nil { // the link would not work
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
	isRestricted := policy.ForbidsPasswords(account)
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
