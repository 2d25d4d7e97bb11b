package folders

import (
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// noticeRetryPeriod is how long delivery of a shared-folder notification is retried.
const noticeRetryPeriod = 3 * 24 * time.Hour

// watchNotices emails users as soon as a folder is shared with them, while this node is the leader. Maintain retries
// failed deliveries.
func (f *Folders) watchNotices(ctx context.Context) error {
	for key, err := range f.Cluster.Ledger.Touched(ctx, drivetree.NoticePrefix()) {
		if err != nil {
			return cluster.WatchEnded(ctx, err)
		}
		if !f.Cluster.IsLeader() {
			continue
		}
		err := lifecycle.Contain(ctx, f.Cluster.Log, "drive notifications", func() error { return f.sendNotices(ctx, key, f.Cluster.Now()) })
		if err != nil && ctx.Err() == nil {
			f.Cluster.Log.WarnContext(ctx, "sending shared-folder notifications failed; retrying", "err", err)
		}
	}
	return nil
}

// sendNotices sends the pending notification with the given key, or all of them if key is nil. A failed delivery does
// not block the others.
func (f *Folders) sendNotices(ctx context.Context, key []byte, now time.Time) error {
	f.noticeMu.Lock()
	defer f.noticeMu.Unlock()

	var notices []drivetree.Notice
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		notices, err = drivetree.PendingNotices(tx, key)
		return err
	})
	if err != nil {
		return err
	}

	var lastErr error
	for _, n := range notices {
		err := f.sendNotice(ctx, n)
		if err != nil && !mailgw.Refused(err) && now.Sub(n.At) < noticeRetryPeriod {
			lastErr = err
			continue
		}
		if err != nil {
			f.Cluster.Log.InfoContext(ctx, "giving up on a shared-folder notification", "folder",
				string(n.Drive), "err", err)
		}

		err = f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			drivetree.DeleteNotice(tx, n)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return lastErr
}

// sendNotice emails a user that a folder or file was shared with them, unless they no longer have access to it.
func (f *Folders) sendNotice(ctx context.Context, n drivetree.Notice) error {
	var sender authz.Address
	var item sharedItem
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		item, err = itemOfNotice(tx, n)
		if err != nil {
			return err
		}
		sender, err = primaryAddress(tx, n.By)
		return err
	})
	if errors.Is(err, drivetree.ErrNotFound) {
		return nil
	}
	if err != nil || item.right == noRight || sender == "" {
		return err
	}

	appLink := ""
	if f.App != nil && f.App() != nil {
		appLink = "\n\n    " + f.App().JoinPath("drive", string(n.Drive)).String()
	}
	return f.Links.Mailboxes.Notify(ctx, mailbox.Notice{
		Account: n.By, Sender: sender, To: n.To, Lang: f.Links.Config.Language,
		Compose: func(lang i18n.Lang) (subject, text string) { return item.compose(lang, sender, appLink) },
	})
}

// A sharedItem is the folder or file of a notification, with the recipient's current right to it.
type sharedItem struct {
	name   string
	isFile bool
	right  drivetree.Right
}

func itemOfNotice(tx authz.Reader, n drivetree.Notice) (item sharedItem, err error) {
	var grantees []drivetree.Grantee
	if file, findErr := drivetree.FindAny(tx, authz.FileID(n.Drive)); findErr == nil {
		item = sharedItem{name: file.Name, isFile: true}
		grantees, err = drivetree.FileGrantees(tx, file.ID)
	} else {
		folder, loadErr := drivetree.LoadShared(tx, n.Drive)
		if loadErr != nil {
			return item, loadErr
		}
		item.name = folder.Name
		item.right = drivetree.RightOf(tx, accountAt(tx, n.To), n.Drive)
		if item.right != noRight { // avoid reading all members of a large folder
			return item, nil
		}
		grantees, err = drivetree.Grantees(tx, n.Drive)
	}

	account := accountAt(tx, n.To)
	for _, g := range grantees {
		if g.Includes(tx, account) || isInvitation(g) && g.Name == string(n.To) {
			item.right = max(item.right, g.Right)
		}
	}
	return item, err
}

func (item sharedItem) compose(lang i18n.Lang, sender authz.Address, link string) (subject, text string) {
	name := i18n.Printable(item.name)
	if item.isFile {
		subject = lang.T("mail.shared_file.subject", "file", name)
		if item.right == drivetree.Read {
			return subject, lang.T("mail.shared_file.body.viewer", "sender", sender, "file", name, "link", link)
		}
		return subject, lang.T("mail.shared_file.body.editor", "sender", sender, "file", name, "link", link)
	}

	access := lang.T("mail.shared_folder.access.editor")
	if item.right == drivetree.Read {
		access = lang.T("mail.shared_folder.access.viewer")
	}
	subject = lang.T("mail.shared_folder.subject", "folder", name)
	return subject, lang.T("mail.shared_folder.body", "sender", sender, "folder", name, "access", access, "link", link)
}
