package dlp

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

// This file tells senders about blocked versions: on their links, and by email if they had shared them before.

// blockPrefix is followed by the same as verdictPrefix.
const blockPrefix = "nBn"

const (
	noticeRetryPeriod = 3 * 24 * time.Hour
	maxFilesInNotice  = 100
)

// A Block accompanies each verdict that blocks, so that those few can be listed.
type Block struct {
	Account  authz.AccountID `cbor:"1,keyasint"`
	Sender   authz.Address   `cbor:"2,keyasint"`
	Name     string          `cbor:"3,keyasint"` // as the link shows it
	File     authz.FileID    `cbor:"4,keyasint,omitempty"`
	Reason   string          `cbor:"5,keyasint"`
	At       time.Time       `cbor:"6,keyasint"`
	Revision string          `cbor:"7,keyasint,omitempty"` // of the settings
	IsKnown  bool            `cbor:"8,keyasint,omitempty"` // to the sender, so no email is pending
	replication.Unknown

	Root cid.Cid `cbor:"-"`
}

// Blocks returns the versions that are blocked for a sender under the current settings. Without an account, it returns all.
func Blocks(tx authz.Reader, account authz.AccountID) (blocks []Block, _ error) {
	settings, err := orgsettings.LoadDLP(tx)
	if err != nil || !settings.IsOn() {
		return nil, err
	}
	prefix := []byte(blockPrefix)
	if account != "" {
		prefix = Version{Account: account}.key(blockPrefix)
	}
	for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		var b Block
		_, root, _ := bytes.Cut(key, []byte{0})
		b.Root, err = cid.Cast(root)
		if err != nil {
			return nil, fmt.Errorf("blocked file: %w", err)
		}
		if err := replication.Unmarshal(value, &b); err != nil {
			return nil, fmt.Errorf("blocked file: %w", err)
		}
		if b.Revision == settings.Revision {
			blocks = append(blocks, b)
		}
	}
	return blocks, nil
}

func (b Block) key() []byte { return Version{Account: b.Account, Root: b.Root}.key(blockPrefix) }

// DueNotices lists an email for each sender who does not know yet that a version is blocked.
func (c *Checker) DueNotices(_ context.Context, now time.Time) (due []notices.Notice, err error) {
	all, err := records.Query(c.ledger, func(tx authz.Reader) ([]Block, error) { return Blocks(tx, "") })
	byAccount := map[authz.AccountID][]Block{}
	for _, b := range all {
		if !b.IsKnown && len(byAccount[b.Account]) < maxFilesInNotice {
			byAccount[b.Account] = append(byAccount[b.Account], b)
		}
	}
	for _, blocked := range byAccount {
		due = append(due, notices.Notice{
			Key:           string(blocked[0].key()),
			IsLastAttempt: now.Sub(blocked[0].At) >= noticeRetryPeriod,
			Send:          func(ctx context.Context) error { return c.sendNotice(ctx, blocked) },
			Record: func(tx *replication.Tx, outcome notices.Outcome) error {
				for _, b := range blocked {
					found, _ := records.Get(tx, b.key(), &b) // an unreadable one fails the next listing
					b.IsKnown = true
					if found && outcome != notices.Postponed {
						records.Put(tx, b.key(), b)
					}
				}
				return nil
			},
		})
	}
	return due, err
}

func (c *Checker) sendNotice(ctx context.Context, blocked []Block) error {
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
