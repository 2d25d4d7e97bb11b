package heldmail

import (
	"context"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

const (
	// failoverTime lets the mail server try its other nodes before the sender is told. A quota is the same on all of them.
	failoverTime = 10 * time.Second

	maxSubject         = 200 // characters
	maxNamedRecipients = 10
)

// A notice tells a sender that a message is held. After a failure, the message's next deferral queues it again.
type notice struct {
	attempt mailreport.Attempt
	due     time.Time
}

// queueNotice needs s.mu.
func (s *Service) queueNotice(a mailreport.Attempt, heldSince time.Time) {
	n := notice{attempt: a, due: heldSince.Add(failoverTime)}
	if a.Cause == mailreport.CauseQuota {
		n.due = time.Time{}
	}
	s.notices[a.Key] = n
	lifecycle.Wake(s.noticeDue)
}

func (s *Service) noticeJob() lifecycle.Job {
	return lifecycle.Job{Name: "notices about held mail", Wait: s.waitForNotices, Run: s.sendDueNotices}
}

func (s *Service) waitForNotices(ctx context.Context) bool {
	var tick <-chan time.Time
	s.mu.Lock()
	if len(s.notices) > 0 {
		tick = time.After(time.Second)
	}
	s.mu.Unlock()
	select {
	case <-ctx.Done():
		return false
	case <-s.noticeDue:
	case <-tick:
	}
	return true
}

func (s *Service) sendDueNotices(ctx context.Context) error {
	due := s.takeDueNotices()
	if len(due) == 0 {
		return nil
	}
	s.exchange(ctx) // from here on, the reachable nodes agree on the claims
	for _, a := range due {
		lifecycle.Progress(ctx)
		if ctx.Err() != nil || !s.mustNotify(a.Key) {
			continue
		}
		if err := s.notify(ctx, a); err != nil {
			s.links.Cluster.Log.WarnContext(ctx, "cannot notify a sender of held mail", "account", a.Account, "err", err)
			continue
		}
		s.markNotified(a.Key)
	}
	return nil
}

func (s *Service) takeDueNotices() (due []mailreport.Attempt) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, n := range s.notices {
		if wait := n.due.Sub(now); wait <= 0 || wait > failoverTime { // or the clock has been set back
			due = append(due, n.attempt)
			delete(s.notices, key)
		}
	}
	return due
}

func (s *Service) mustNotify(key uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.table[key]
	return e.isHeld(s.now()) && !e.Notified && e.Claim.Node == s.nodeName()
}

func (s *Service) markNotified(key uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, exists := s.table[key]; exists {
		e.Notified = true
		s.update(key, e)
	}
}

// noteAccount lets the finding name the sender, which matters most if the notice fails.
func (s *Service) noteAccount(key uint64, account authz.AccountID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, exists := s.table[key]; exists && e.Account == "" {
		e.Account = string(account)
		s.update(key, e)
	}
}

func (s *Service) notify(ctx context.Context, a mailreport.Attempt) error {
	sender, err := authz.ParseAddress(a.From)
	if err != nil {
		return err
	}
	// The gateway looks up no account for a message that it defers unread.
	account, err := records.Read(s.links.Cluster.Ledger, func(tx *replication.Tx) (authz.AccountID, error) {
		return links.OwnerOfAddress(tx, sender), nil
	})
	if err != nil {
		return err
	}
	s.noteAccount(a.Key, account)

	recipients := strings.Join(a.To[:min(len(a.To), maxNamedRecipients)], ", ")
	if len(a.To) > maxNamedRecipients {
		recipients += ", …"
	}
	subject := []rune(i18n.Printable(a.Subject))
	subject = subject[:min(len(subject), maxSubject)]

	return s.links.Mailboxes.Notify(ctx, mailbox.Notice{
		Account:   account,
		Sender:    sender,
		To:        sender,
		Lang:      s.links.Config.Language,
		InReplyTo: a.MessageID,
		Send:      a.Notify,
		Compose: func(lang i18n.Lang) (string, string) {
			reason := lang.T("mail.held.fault")
			if a.Cause == mailreport.CauseQuota {
				reason = lang.T("mail.held.quota", "link", s.links.App().JoinPath("drive"))
			}
			return lang.T("mail.held.subject", "subject", string(subject)),
				lang.T("mail.held.body", "recipients", recipients, "reason", reason)
		},
	})
}
