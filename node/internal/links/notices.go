package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// This file emails the owner of a link about its first download and about uploads. Pending notices are in the ledger, and
// the leader sends them. If it fails just after sending one, the next leader sends it again.

// noticePrefix, followed by a kind and a grant's ID, is the key of a notice.
var noticePrefix = []byte("nj")

const (
	downloadNotice = 'd'
	uploadNotice   = 'u'
	quoteNotice    = 'q' // its key ends with a hash, because a link can have several

	noticeInterval    = 5 * time.Second
	noticeRetryDelay  = 15 * time.Minute
	noticeRetryPeriod = 3 * day
	// Uploads are reported together, once they have paused or have gone on for a while.
	uploadPause    = 2 * time.Minute
	maxUploadDelay = time.Hour
	maxNoticeFiles = 20
)

type notice struct {
	Files     []authz.FileID `cbor:"1,keyasint"` // the first maxNoticeFiles
	Count     int            `cbor:"2,keyasint"`
	Recipient [32]byte       `cbor:"3,keyasint,omitzero"` // the authz.RecipientHash of the person who downloaded, if known
	Created   time.Time      `cbor:"4,keyasint"`
	Due       time.Time      `cbor:"5,keyasint"`
	Quote     *quote         `cbor:"6,keyasint,omitempty"`
	replication.Unknown
}

func noticeKey(kind byte, id authz.GrantID) []byte {
	return slices.Concat(noticePrefix, []byte{kind}, id[:])
}

// queueDownloadNotice queues a notice if the owner has asked for one, and uses include a download by a person. A direct
// fetch may come from a link scanner, so it only counts if it needed a password.
func queueDownloadNotice(tx *replication.Tx, file usedFile, uses []authz.Use, now time.Time) error {
	g, err := authz.LoadGrant(tx, file.grant)
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	i := slices.IndexFunc(uses, func(u authz.Use) bool { return u.Downloads > 0 || u.Fetched > 0 && g.Password != "" })
	if err != nil || !g.Notify || i < 0 {
		return err
	}

	n := notice{Files: []authz.FileID{file.file}, Count: 1, Recipient: uses[i].Recipient, Created: now, Due: now}
	records.Put(tx, noticeKey(downloadNotice, g.ID), n)
	settings := g.Settings()
	settings.Notify = false
	return authz.EditGrant(tx, g.ID, settings, g.Revision)
}

// RecordUpload counts a file that was received through a link, and queues a notice. Call it in the transaction that stores
// the file.
func (l *Links) RecordUpload(tx *replication.Tx, id authz.GrantID, file authz.FileID, now time.Time) error {
	authz.CountFinishedUpload(tx, id)
	n := notice{Created: now, Due: now}
	if _, err := records.Get(tx, noticeKey(uploadNotice, id), &n); err != nil {
		return err
	}
	n.Count++
	if len(n.Files) < maxNoticeFiles {
		n.Files = append(n.Files, file)
	}
	if now.Sub(n.Created) < maxUploadDelay && !l.Config.ShortIntervals {
		n.Due = now.Add(uploadPause)
	}
	records.Put(tx, noticeKey(uploadNotice, id), n)
	return nil
}

// NoticeJob sends the notices that are due.
func (l *Links) NoticeJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "link notifications", Every: noticeInterval, Aligned: true, LeaderOnly: true,
		Failure: "sending link notifications failed",
		Run:     func(ctx context.Context) error { return errors.Join(l.sendDueNotices(ctx), l.notifyOfLostLinks(ctx)) },
	}
}

func (l *Links) sendDueNotices(ctx context.Context) error {
	now := l.Cluster.Now()
	due := map[string]notice{}
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for key, value := range tx.Scan(noticePrefix, replication.PrefixEnd(noticePrefix)) {
			var n notice
			if err := replication.Unmarshal(value, &n); err != nil {
				return err
			}
			if timeline.IsDue(n.Due, now, noticeRetryDelay) {
				due[string(key)] = n
			}
		}
		return nil
	})
	for key, n := range due {
		lifecycle.Progress(ctx)
		err = errors.Join(err, l.deliverNotice(ctx, []byte(key), n, now))
	}
	return err
}

// deliverNotice first postpones a notice, so that it is not sent over and over if the ledger cannot be written.
func (l *Links) deliverNotice(ctx context.Context, key []byte, sent notice, now time.Time) error {
	if err := l.updateNotice(ctx, key, func(n *notice) { n.Due = now.Add(noticeRetryDelay) }); err != nil {
		return err
	}
	sendErr := l.sendNotice(ctx, key[len(noticePrefix)], authz.GrantID(key[len(noticePrefix)+1:]), sent)
	mayWorkLater := !mailgw.Refused(sendErr) || errors.Is(sendErr, mailbox.ErrNoSystemRoute)
	if sendErr != nil && mayWorkLater && now.Sub(sent.Created) < noticeRetryPeriod {
		backoff := min(max(now.Sub(sent.Created), time.Minute), noticeRetryDelay)
		return errors.Join(sendErr, l.updateNotice(ctx, key, func(n *notice) { n.Due = now.Add(backoff) }))
	}
	return errors.Join(sendErr, l.updateNotice(ctx, key, func(n *notice) { // more files may have arrived meanwhile
		n.Count -= sent.Count
		n.Files = n.Files[min(len(sent.Files), len(n.Files)):]
		n.Created = now
		n.Due = now
	}))
}

// updateNotice changes a notice, and deletes it if it has nothing left to report.
func (l *Links) updateNotice(ctx context.Context, key []byte, change func(*notice)) error {
	return l.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var n notice
		if _, err := records.Get(tx, key, &n); err != nil {
			return err
		}
		change(&n)
		if n.Count > 0 {
			records.Put(tx, key, n)
		} else {
			tx.Delete(key)
		}
		return nil
	})
}

// sendNotice does nothing if the link is gone, or if its address no longer reaches its owner.
func (l *Links) sendNotice(ctx context.Context, kind byte, id authz.GrantID, n notice) error {
	if n.Quote != nil {
		return l.sendQuoteNotice(ctx, *n.Quote)
	}
	mail := mailbox.Notice{Lang: l.Config.Language}
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, id)
		if err != nil {
			return err
		}
		owner, err := authz.LoadAccount(tx, g.Account)
		if err != nil || owner.Status != authz.Active {
			return err
		}
		if _, err := authz.MailboxOf(tx, g.Account, g.Sender); err != nil {
			return err
		}

		mail.Account = g.Account
		mail.Sender = g.Sender
		mail.To = g.Sender
		if kind == uploadNotice {
			mail.Compose = l.uploadNoticeText(tx, &g, n)
			return nil
		}
		mail.Compose, err = l.downloadNoticeText(tx, &g, n)
		return err
	})
	if errors.Is(err, authz.ErrNotFound) || errors.Is(err, authz.ErrNotYours) {
		return nil
	}
	if err != nil || mail.Compose == nil {
		return err
	}
	return l.Mailboxes.Notify(ctx, mail)
}

type noticeText = func(i18n.Lang) (subject, text string)

func (l *Links) downloadNoticeText(tx *replication.Tx, g *authz.Grant, n notice) (noticeText, error) {
	status, err := StatusOf(tx, g, n.Created)
	i := slices.IndexFunc(g.Files, func(f authz.GrantFile) bool { return slices.Contains(n.Files, f.File) })
	if err != nil || i < 0 {
		return nil, err
	}
	name := i18n.Printable(g.Files[i].Name)

	return func(lang i18n.Lang) (subject, text string) {
		who := lang.T("mail.downloaded.anyone")
		if len(status.To) > 0 {
			who = lang.T("mail.downloaded.link_of", "recipients", strings.Join(status.To, ", "))
		}
		for _, address := range status.To {
			if authz.RecipientHash(g.ID, authz.Address(address)) == n.Recipient {
				who = address
			}
		}
		return lang.T("mail.downloaded.subject", "name", name),
			lang.T("mail.downloaded.body", "who", who, "name", name, "date", lang.Time(n.Created), "link", l.App().JoinPath("links"))
	}, nil
}

// pathOfUpload returns the path of a received file, starting with the folders that were uploaded with it, and the folder in
// which that path starts.
func pathOfUpload(tx authz.Reader, e drivetree.Entry) (name string, parent authz.FileID) {
	name = e.Name
	for {
		folder, err := drivetree.Find(tx, e.Drive, e.Parent)
		if err != nil || folder.ReceivedIn == "" {
			return name, e.Parent
		}
		name = folder.Name + "/" + name
		e = folder
	}
}

func (l *Links) uploadNoticeText(tx authz.Reader, g *authz.Grant, n notice) noticeText {
	var list strings.Builder
	folder := l.App().JoinPath("drive")
	for _, id := range n.Files {
		if e, err := drivetree.FindAny(tx, id); err == nil && drivetree.RightOf(tx, g.Account, e.Drive) > 0 {
			name, parent := pathOfUpload(tx, e)
			fmt.Fprintf(&list, "\n    %s", i18n.Printable(name))
			folder = l.App().JoinPath("drive", string(parent))
		}
	}
	if n.Count > len(n.Files) {
		list.WriteString("\n    …")
	}
	name := i18n.Printable(g.Files[0].Name)
	repliedTo := cmp.Or(i18n.Printable(l.subjectOf(tx, g.Sending)), name)

	return func(lang i18n.Lang) (subject, text string) {
		subject = lang.T("mail.received.subject_reply", "name", repliedTo)
		if g.UploadOnly {
			subject = lang.T("mail.received.subject", "name", name)
		}
		return subject, lang.T("mail.received.body", "count", n.Count, "files", list.String(), "link", folder)
	}
}
