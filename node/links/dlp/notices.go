package dlp

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

// This file tells senders about versions that were blocked after they had shared them.

// noticePrefix is followed by the same as verdictPrefix.
const noticePrefix = "nBn"

const (
	noticeRetryPeriod = 3 * 24 * time.Hour
	maxFilesInNotice  = 100
)

// A notice is a pending email about a blocked version.
type notice struct {
	Account authz.AccountID `cbor:"1,keyasint"`
	Sender  authz.Address   `cbor:"2,keyasint"`
	Name    string          `cbor:"3,keyasint"` // as the link shows it
	File    authz.FileID    `cbor:"4,keyasint,omitempty"`
	Reason  string          `cbor:"5,keyasint"`
	At      time.Time       `cbor:"6,keyasint"`
	replication.Unknown

	key []byte
}

// DueNotices lists an email for each sender who does not know yet that a version is blocked.
func (c *Checker) DueNotices(_ context.Context, now time.Time) (due []notices.Notice, err error) {
	byAccount := map[authz.AccountID][]notice{}
	err = c.ledger.View(func(tx *replication.Tx) error {
		for key, value := range tx.Scan([]byte(noticePrefix), replication.PrefixEnd([]byte(noticePrefix))) {
			n := notice{key: bytes.Clone(key)}
			if err := replication.Unmarshal(value, &n); err != nil {
				return fmt.Errorf("notice about a blocked file: %w", err)
			}
			if len(byAccount[n.Account]) < maxFilesInNotice {
				byAccount[n.Account] = append(byAccount[n.Account], n)
			}
		}
		return nil
	})
	for _, blocked := range byAccount {
		due = append(due, notices.Notice{
			Key:           string(blocked[0].key),
			IsLastAttempt: now.Sub(blocked[0].At) >= noticeRetryPeriod,
			Send:          func(ctx context.Context) error { return c.sendNotice(ctx, blocked) },
			Record: func(tx *replication.Tx, outcome notices.Outcome) error {
				for _, n := range blocked {
					if outcome != notices.Postponed {
						tx.Delete(n.key)
					}
				}
				return nil
			},
		})
	}
	return due, err
}

func (c *Checker) sendNotice(ctx context.Context, blocked []notice) error {
	first := blocked[0]
	mail := mailbox.Notice{Lang: c.Language, Account: first.Account}
	err := c.ledger.View(func(tx *replication.Tx) error {
		if owner, err := authz.LoadAccount(tx, first.Account); err != nil || owner.Status != authz.Active {
			return nil // the sender has left, and the audit log has the event
		}
		for box, err := range authz.Mailboxes(tx, first.Account) {
			if err != nil {
				return err
			}
			if mail.To == "" || box.Address == first.Sender {
				mail.To = box.Address
			}
		}
		return nil
	})
	if err != nil || mail.To == "" {
		return err
	}

	var list strings.Builder
	for _, n := range blocked {
		fmt.Fprintf(&list, "\n    %s: %s\n    %s\n", i18n.Printable(n.Name), n.Reason, c.App().JoinPath("drive", string(n.File)))
	}
	mail.Sender = mail.To
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		return lang.T("mail.blocked.subject", "name", i18n.Printable(first.Name)), lang.T("mail.blocked.body", "files", list.String())
	}
	return c.Mailboxes.Notify(ctx, mail)
}
