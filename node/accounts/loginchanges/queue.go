package loginchanges

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

// pendingPrefix, followed by an account's ID, is the key of its pending record.
const pendingPrefix = "nyl"

const retryPeriod = 7 * 24 * time.Hour

// A pending record has the changes that an account's user has yet to be told.
type pending struct {
	Changes []change  `cbor:"1,keyasint"` // each once, the newest last
	Last    time.Time `cbor:"2,keyasint"`
	replication.Unknown
}

func enqueue(tx authz.ReadWriter, id authz.AccountID, changes []change, now time.Time) error {
	key := []byte(pendingPrefix + id)
	var p pending
	if _, err := records.Get(tx, key, &p); err != nil {
		return err
	}
	p.Changes = slices.DeleteFunc(p.Changes, func(c change) bool { return slices.Contains(changes, c) })
	p.Changes = append(p.Changes, changes...)
	p.Last = now

	value, err := replication.Marshal(p)
	if err != nil {
		return err
	}
	tx.Put(key, value)
	return nil
}

// A Notifier sends the emails that Watch has queued.
type Notifier struct {
	Ledger    *replication.DB
	Mailboxes *mailbox.Mailboxes
	App       func() *url.URL // the web app's address
	Lang      i18n.Lang       // for users without a language
}

// DueNotices lists an email for each account whose login methods have changed.
func (n Notifier) DueNotices(_ context.Context, now time.Time) (due []notices.Notice, err error) {
	err = n.Ledger.View(func(tx *replication.Tx) error {
		for key, value := range tx.Scan([]byte(pendingPrefix), replication.PrefixEnd([]byte(pendingPrefix))) {
			notice, err := n.noticeOf(bytes.Clone(key), bytes.Clone(value), now)
			if err != nil {
				return err
			}
			due = append(due, notice)
		}
		return nil
	})
	return due, err
}

func (n Notifier) noticeOf(key, value []byte, now time.Time) (notices.Notice, error) {
	var p pending
	if err := replication.Unmarshal(value, &p); err != nil {
		return notices.Notice{}, err
	}
	id := authz.AccountID(key[len(pendingPrefix):])
	return notices.Notice{
		Key:           string(key),
		IsLastAttempt: now.Sub(p.Last) >= retryPeriod,
		Send:          func(ctx context.Context) error { return n.send(ctx, id, p) },
		Record: func(tx *replication.Tx, outcome notices.Outcome) error {
			// A change that was made meanwhile needs another email.
			if current, _ := tx.Get(key); outcome != notices.Postponed && bytes.Equal(current, value) {
				tx.Delete(key)
			}
			return nil
		},
	}, nil
}

func (n Notifier) send(ctx context.Context, id authz.AccountID, p pending) error {
	mail := mailbox.Notice{Account: id, Lang: n.Lang, Closest: i18n.ForApp}
	err := n.Ledger.View(func(tx *replication.Tx) (err error) {
		mail.To, err = recipient(tx, id)
		mail.Sender = n.Mailboxes.PreferSystemSender(tx, mail.To)
		return err
	})
	if err != nil || mail.To == "" {
		return err
	}

	organisation := n.Mailboxes.OrganisationName()
	link := n.App().JoinPath("account").String()
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		subject = lang.T("mail.login_change.subject", "organisation", organisation)
		text = lang.T("mail.login_change.body",
			"organisation", organisation, "date", lang.Time(p.Last), "changes", describe(p.Changes, lang), "link", link)
		return subject, text
	}
	return n.Mailboxes.Notify(ctx, mail)
}

// recipient returns an account's first address. It is empty if there is none, or if the user has left.
func recipient(tx authz.Reader, id authz.AccountID) (authz.Address, error) {
	account, err := authz.LoadAccount(tx, id)
	if errors.Is(err, authz.ErrNotFound) {
		return "", nil
	}
	if err != nil || account.Status != authz.Active {
		return "", err
	}
	for first, err := range authz.Mailboxes(tx, id) {
		return first.Address, err
	}
	return "", nil
}

var descriptions = map[change]i18n.Key{
	passwordSet:          "mail.login_change.password",
	passkeyAdded:         "mail.login_change.passkey_added",
	passkeyRemoved:       "mail.login_change.passkey_removed",
	providerAdded:        "mail.login_change.provider_added",
	providerRemoved:      "mail.login_change.provider_removed",
	secondFactorOn:       "mail.login_change.second_factor_on",
	secondFactorOff:      "mail.login_change.second_factor_off",
	secondFactorReplaced: "mail.login_change.second_factor_replaced",
	newRecoveryCodes:     "mail.login_change.recovery_codes",
}

// describe returns a line for each change. It skips those that only a newer release knows.
func describe(changes []change, lang i18n.Lang) string {
	var lines []string
	for _, c := range changes {
		if key, isKnown := descriptions[c]; isKnown {
			lines = append(lines, "    "+lang.T(key))
		}
	}
	return strings.Join(lines, "\n")
}
