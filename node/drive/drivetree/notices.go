package drivetree

import (
	"bytes"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// Notice is a pending email that tells a user that a folder or file was shared with them.
type Notice struct {
	Drive authz.AccountID // the id of the shared folder or file
	To    authz.Address
	By    authz.AccountID
	At    time.Time

	// Topic is set if it is about an administrator's change instead. About is the user whom that concerns, if any.
	Topic string
	About authz.AccountID
	Name  string // with TopicLockEnded: of the file, which the user may no longer find
}

func (n Notice) key() []byte {
	key := append(drivePrefix(noticeKeys, n.Drive), n.To...)
	if n.Topic == "" {
		return key
	}
	return fmt.Appendf(key, "\x00%s\x00%s", n.Topic, n.About)
}

// IsAboutLock reports whether the notice is for the holder of a file's lock.
func (n Notice) IsAboutLock() bool {
	return n.Topic == TopicLockBroken || n.Topic == TopicLockConflict || n.Topic == TopicLockEnded
}

// QueueNotice stores a notice for delivery.
func QueueNotice(tx authz.Writer, n Notice) {
	tx.Put(n.key(), encode(record{By: string(n.By), At: n.At, Name: n.Name}))
}

// DeleteNotice removes a notice from the queue.
func DeleteNotice(tx authz.Writer, n Notice) { tx.Delete(n.key()) }

// PendingNotices returns all notices.
func PendingNotices(tx authz.Reader) (notices []Notice, err error) {
	for k, data := range tx.Scan(noticeKeys, replication.PrefixEnd(noticeKeys)) {
		var r record
		if err := replication.Unmarshal(data, &r); err != nil {
			return nil, fmt.Errorf("notice %q: %w", k, err)
		}
		drive, to, _ := bytes.Cut(k[len(noticeKeys):], []byte{0})
		to, topic, _ := bytes.Cut(to, []byte{0})
		topic, about, _ := bytes.Cut(topic, []byte{0})
		notices = append(notices, Notice{
			Drive: authz.AccountID(drive),
			To:    authz.Address(to),
			By:    authz.AccountID(r.By),
			At:    r.At,
			Topic: string(topic),
			About: authz.AccountID(about),
			Name:  r.Name,
		})
	}
	return notices, nil
}

// The values of Notice.Topic, which are stored.
const (
	TopicQuota        = "quota"
	TopicManager      = "manager"
	TopicOutsideLinks = "links"
	TopicUndeleted    = "undeleted"
	TopicHandover     = "handover"

	// With this, Notice.Drive is the ID of a leaver's link that could not pass to the user.
	TopicLinkStopped = "stopped"

	// With these, Notice.Drive is a file that the user had locked.
	TopicLockBroken   = "broken"
	TopicLockConflict = "conflict"
	TopicLockEnded    = "ended"
)
