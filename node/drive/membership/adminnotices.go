package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/mailbox/notices"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file tells users what an administrator has changed, and what has happened to their locks. One email covers all of their folders that wait for it.

const maxChangesInNotice = 500

// QueueAdminNotice queues a copy of n for each of some users, except for the one who has made the change.
func QueueAdminNotice(tx authz.ReadWriter, n drivetree.Notice, users []authz.AccountID) (err error) {
	for _, user := range users {
		if user == "" || user == n.By {
			continue
		}
		n.To, err = driveview.PrimaryAddress(tx, user)
		if err != nil {
			return err
		}
		if n.To != "" {
			drivetree.QueueNotice(tx, n)
		}
	}
	return nil
}

// DueAdminNotices lists the notices for package notices.
func (s *Members) DueAdminNotices(_ context.Context, now time.Time) (due []notices.Notice, err error) {
	pending, err := records.Read(s.Cluster.Ledger, func(tx *replication.Tx) ([]drivetree.Notice, error) { return drivetree.PendingNotices(tx) })
	type email struct {
		to          authz.Address
		isAboutLock bool
	}
	byEmail := map[email][]drivetree.Notice{}
	for _, n := range pending {
		if key := (email{n.To, n.IsAboutLock()}); n.Topic != "" && len(byEmail[key]) < maxChangesInNotice {
			byEmail[key] = append(byEmail[key], n)
		}
	}
	for key, changes := range byEmail {
		due = append(due, notices.Notice{
			Key:           fmt.Sprint("administrator ", key),
			IsLastAttempt: now.Sub(changes[0].At) >= noticeRetryPeriod,
			Send:          func(ctx context.Context) error { return s.sendAdminNotice(ctx, key.to, changes) },
			Record: func(tx *replication.Tx, outcome notices.Outcome) error {
				for _, n := range changes {
					if outcome != notices.Postponed {
						drivetree.DeleteNotice(tx, n)
					}
				}
				return nil
			},
		})
	}
	return due, err
}

func (s *Members) sendAdminNotice(ctx context.Context, to authz.Address, changes []drivetree.Notice) error {
	mail := mailbox.Notice{Sender: to, To: to, Lang: s.Language, Closest: i18n.ForApp}
	var lines []func(i18n.Lang) string
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		mail.Account = driveview.AccountAt(tx, to)
		account, _ := authz.LoadAccount(tx, mail.Account)
		for _, n := range changes {
			if n.Topic == drivetree.TopicLockEnded && account.CanLogIn() {
				lines = append(lines, func(lang i18n.Lang) string { return lang.T("mail.lock.ended", "name", i18n.Printable(n.Name)) })
				continue
			}
			if n.IsAboutLock() {
				file, err := driveview.View{Tx: tx, Account: mail.Account}.Find(authz.FileID(n.Drive))
				if err == nil && account.CanLogIn() {
					lines = append(lines, describeLock(n.Topic, file.Name, driveview.DisplayName(tx, n.By)))
				}
				continue
			}
			if n.Topic == drivetree.TopicLinkStopped {
				if line := describeStoppedLink(tx, n); line != nil && account.CanLogIn() {
					lines = append(lines, line)
				}
				continue
			}
			// The user may have left a folder since, or the address may have a new owner.
			isConcerned := n.Topic == drivetree.TopicUndeleted || drivetree.RightOf(tx, mail.Account, n.Drive) > driveview.NoRight
			if account.CanLogIn() && isConcerned {
				lines = append(lines, s.describeChange(tx, n))
			}
		}
		return nil
	})
	if err != nil || len(lines) == 0 {
		return err
	}
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		var texts []string
		for _, line := range lines {
			texts = append(texts, line(lang))
		}
		slices.Sort(texts)
		if changes[0].IsAboutLock() {
			return lang.T("mail.lock.subject"), strings.Join(texts, "\n\n")
		}
		return lang.T("mail.admin_change.subject"), strings.Join(texts, "\n\n")
	}
	return s.Mailboxes.Notify(ctx, mail)
}

func describeLock(topic, file, user string) func(i18n.Lang) string {
	return func(lang i18n.Lang) string {
		if topic == drivetree.TopicLockBroken {
			return lang.T("mail.lock.broken", "user", user, "name", i18n.Printable(file))
		}
		return lang.T("mail.lock.conflict", "user", user, "name", i18n.Printable(file))
	}
}

// describeStoppedLink returns nil if the link has been deleted since.
func describeStoppedLink(tx authz.Reader, n drivetree.Notice) func(i18n.Lang) string {
	id, _ := authz.ParseGrantID(string(n.Drive))
	g, err := authz.LoadGrant(tx, id)
	if err != nil {
		return nil
	}
	to, _ := linkstate.Addressees(tx, g.SentMessage) // the notice is useful without them
	user, name := driveview.DisplayName(tx, n.About), i18n.Printable(g.Files[0].Name)
	return func(lang i18n.Lang) string {
		recipients := cmp.Or(strings.Join(operator.AddressStrings(to), ", "), lang.T("drive.links.anyone"))
		return lang.T("mail.admin_change.link_stopped", "user", user, "name", name, "recipients", recipients)
	}
}

func (s *Members) describeChange(tx *replication.Tx, n drivetree.Notice) func(i18n.Lang) string {
	shared, _ := drivetree.LoadShared(tx, n.Drive)
	if e, err := drivetree.FindAny(tx, shared.Entry); err == nil { // the folders above may be hidden from the user
		shared.Name = e.Name
	}
	folder, user := i18n.Printable(shared.Name), driveview.DisplayName(tx, n.About)
	quota, _ := blobs.QuotaOf(tx, n.Drive)
	var by, link string
	if n.By != "" {
		by = driveview.DisplayName(tx, n.By)
	}
	if s.App != nil && s.App() != nil {
		link = "\n\n    " + s.App().JoinPath("closed").String()
	}

	return func(lang i18n.Lang) string {
		admin := cmp.Or(by, lang.T("mail.admin_change.operator"))
		switch {
		case n.Topic == drivetree.TopicManager:
			return lang.T("mail.admin_change.manager", "admin", admin, "user", user, "folder", folder)
		case n.Topic == drivetree.TopicHandover:
			return lang.T("mail.admin_change.handover", "admin", admin, "user", user, "folder", folder)
		case n.Topic == drivetree.TopicOutsideLinks:
			return lang.T("mail.admin_change.outside_links", "admin", admin, "folder", folder)
		case n.Topic == drivetree.TopicUndeleted:
			return lang.T("mail.admin_change.undeleted", "admin", admin, "user", user, "link", link)
		case quota == 0:
			return lang.T("mail.admin_change.no_quota", "admin", admin, "folder", folder)
		}
		return lang.T("mail.admin_change.quota", "admin", admin, "folder", folder, "quota", lang.Size(quota))
	}
}
