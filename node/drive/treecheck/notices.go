package treecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

// noticePrefix is followed by the account that is to be told.
const noticePrefix = "nin"

const (
	maxListed         = 200
	noticeRetryPeriod = 7 * 24 * time.Hour
)

// A notice is the pending email about all of a user's orphans that have returned.
type notice struct {
	Entries []authz.FileID `cbor:"1,keyasint"`           // the first maxListed
	More    int            `cbor:"2,keyasint,omitempty"` // the number of the others
	At      time.Time      `cbor:"3,keyasint"`
	replication.Unknown
}

func noticeKey(account authz.AccountID) []byte { return []byte(noticePrefix + string(account)) }

// queueNotices tells the authors of an entry that it has returned. If none of them is present, it tells those who manage its drive.
func queueNotices(tx *replication.Tx, e drivetree.Entry, authors []authz.AccountID, now time.Time) (err error) {
	users := slices.DeleteFunc(slices.Clone(authors), func(id authz.AccountID) bool { return !isPresent(tx, id) })
	if len(users) == 0 {
		users, err = managersOf(tx, e.Drive)
		if err != nil {
			return err
		}
	}

	for _, user := range users {
		n := notice{At: now}
		if _, err := records.Get(tx, noticeKey(user), &n); err != nil {
			return err
		}
		if len(n.Entries) < maxListed {
			n.Entries = append(n.Entries, e.ID)
		} else {
			n.More++
		}
		records.Put(tx, noticeKey(user), n)
	}
	return nil
}

// managersOf returns the owner of a personal drive, or the users whom a shared folder lists as its managers.
func managersOf(tx authz.Reader, drive authz.AccountID) (managers []authz.AccountID, _ error) {
	if isPresent(tx, drive) {
		return []authz.AccountID{drive}, nil
	}
	members, err := drivetree.AllGrantees(tx, drive)
	for _, m := range members {
		if m.Right == drivetree.Manage && m.Account != "" && !slices.Contains(managers, m.Account) {
			managers = append(managers, m.Account)
		}
	}
	return managers, err
}

// DueNotices lists the emails for package notices.
func (c *Checker) DueNotices(_ context.Context, now time.Time) (due []notices.Notice, _ error) {
	if !c.passMu.TryLock() { // one email covers a whole pass
		return nil, nil
	}
	defer c.passMu.Unlock()

	prefix := []byte(noticePrefix)
	err := c.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			var n notice
			if err := replication.Unmarshal(value, &n); err != nil {
				return fmt.Errorf("notice %q: %w", key, err)
			}
			account := authz.AccountID(key[len(prefix):])
			due = append(due, notices.Notice{
				Key:           string(key),
				IsLastAttempt: now.Sub(n.At) >= noticeRetryPeriod,
				Send:          func(ctx context.Context) error { return c.send(ctx, account, n) },
				Record: func(tx *replication.Tx, outcome notices.Outcome) error {
					if outcome == notices.Postponed {
						return nil
					}
					return dequeue(tx, account, n)
				},
			})
		}
		return nil
	})
	return due, err
}

// dequeue removes what an email has reported. More may have returned since.
func dequeue(tx *replication.Tx, account authz.AccountID, sent notice) error {
	var n notice
	if _, err := records.Get(tx, noticeKey(account), &n); err != nil {
		return err
	}
	n.Entries = slices.DeleteFunc(n.Entries, func(id authz.FileID) bool { return slices.Contains(sent.Entries, id) })
	n.More = max(0, n.More-sent.More)
	if len(n.Entries) == 0 {
		tx.Delete(noticeKey(account))
	} else {
		records.Put(tx, noticeKey(account), n)
	}
	return nil
}

// A listedEntry is one item of an email.
type listedEntry struct {
	path    string
	canOpen bool // otherwise path is only the name, because the folders are none of the user's business
	link    string
}

func (c *Checker) send(ctx context.Context, account authz.AccountID, n notice) error {
	mail := mailbox.Notice{Lang: c.Language, Closest: i18n.ForApp}
	var listed []listedEntry
	err := c.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		mail.Account = drivetree.CurrentAccount(tx, account)
		if !isPresent(tx, mail.Account) {
			return nil
		}
		mail.To, err = driveview.PrimaryAddress(tx, mail.Account)
		if err != nil {
			return err
		}
		listed, err = c.describe(driveview.View{Tx: tx, Account: mail.Account}, n.Entries)
		return err
	})
	if err != nil || mail.To == "" || len(listed) == 0 {
		return err
	}

	mail.Sender = mail.To
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		var list strings.Builder
		for _, e := range listed {
			fmt.Fprintf(&list, "\n    %s\n", i18n.Printable(e.path))
			switch {
			case !e.canOpen:
				fmt.Fprintf(&list, "    %s\n", lang.T("mail.returned.no_access"))
			case e.link != "":
				fmt.Fprintf(&list, "    %s\n", e.link)
			}
		}
		if n.More > 0 {
			fmt.Fprintf(&list, "\n    %s\n", lang.T("mail.returned.more", "count", n.More))
		}
		return lang.T("mail.returned.subject"), lang.T("mail.returned.body", "files", list.String())
	}
	return c.Mailboxes.Notify(ctx, mail)
}

// describe omits the entries that have been deleted permanently since.
func (c *Checker) describe(view driveview.View, ids []authz.FileID) (listed []listedEntry, _ error) {
	for _, id := range ids {
		e, err := drivetree.FindAny(view.Tx, id)
		if errors.Is(err, drivetree.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if drivetree.ContentRight(view.Tx, view.Account, e.Resource()) == 0 {
			listed = append(listed, listedEntry{path: e.Name})
			continue
		}

		item := listedEntry{path: e.Name, canOpen: true}
		if shown, err := view.EntryWithPath(e); err == nil { // the name is enough if a folder above is being moved
			item.path = shown.Path
		}
		if app := c.App(); app != nil {
			item.link = app.JoinPath("drive", string(e.Resource().ID)).String()
		}
		listed = append(listed, item)
	}
	return listed, nil
}
