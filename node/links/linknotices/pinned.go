package linknotices

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/replication"
)

const (
	pinPause        = 10 * time.Second // to report a burst of saves together
	maxPinsInNotice = 500
)

// DuePinNotices lists an email for each user whose live links have been pinned or closed, and one for restored files that their
// folder links lack.
func (s *Notifier) DuePinNotices(_ context.Context, now time.Time) (due []notices.Notice, err error) {
	type email struct {
		to        authz.AccountID
		withholds bool
	}
	byEmail := map[email][]filerecords.PinNotice{}
	err = s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for n, err := range filerecords.PinNotices(tx) {
			if err != nil {
				return err
			}
			if key := (email{n.Account, n.Withholds}); len(byEmail[key]) < maxPinsInNotice {
				byEmail[key] = append(byEmail[key], n)
			}
		}
		return nil
	})
	for _, pins := range byEmail {
		if !s.Core.Config.ShortIntervals && !timeline.IsDue(pins[0].At.Add(pinPause), now, notices.MaxRetryDelay) {
			continue
		}
		due = append(due, notices.Notice{
			Key:           string(pins[0].Key()),
			IsLastAttempt: now.Sub(pins[0].At) >= noticeRetryPeriod,
			Send:          func(ctx context.Context) error { return s.sendPinNotice(ctx, pins) },
			Record: func(tx *replication.Tx, outcome notices.Outcome) error {
				for _, n := range pins {
					if outcome != notices.Postponed {
						tx.Delete(n.Key())
					}
				}
				return nil
			},
		})
	}
	return due, err
}

// sendPinNotice names the files as the links do, since their owner may be unable to open them by now.
func (s *Notifier) sendPinNotice(ctx context.Context, pins []filerecords.PinNotice) error {
	mail := mailbox.Notice{Lang: s.Core.Config.Language, Account: pins[0].Account}
	var list strings.Builder
	var first string
	err := s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, n := range pins {
			g, _ := authz.LoadGrant(tx, n.Link) // a deleted link needs no notice
			for _, f := range g.Files {
				if f.File != n.File {
					continue
				}
				if n.Withholds { // a rewind may have restored what the link has offered after all
					if entries, err := links.WithheldFrom(tx, f.File, drivetree.Messages{g.SentMessage}); err != nil {
						return err
					} else if len(entries) == 0 {
						continue
					}
				}
				fmt.Fprintf(&list, "\n    %s\n    %s\n", i18n.Printable(f.Name), s.Core.App().JoinPath("drive", string(f.File)))
				if owner, _ := authz.LoadAccount(tx, g.Account); first == "" && owner.Status == authz.Active {
					first = i18n.Printable(f.Name)
					mail.To = currentAddress(tx, g.Account, g.Sender)
				}
			}
		}
		return nil
	})
	if err != nil || mail.To == "" {
		return err
	}
	mail.Sender = mail.To
	if pins[0].Withholds {
		mail.Closest = i18n.ForApp
	}
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		if pins[0].Withholds {
			return lang.T("mail.withheld.subject", "name", first), lang.T("mail.withheld.body", "folders", list.String())
		}
		return lang.T("mail.pinned.subject", "name", first), lang.T("mail.pinned.body", "files", list.String())
	}
	return s.Core.Mailboxes.Notify(ctx, mail)
}
