package retention

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Mail decides which messages the organisation retains. A message is retained during the period for originals (or, if
// that is not set, for deleted files), and while its account or the drive of one of its files is under a legal hold.
// Nothing that is needed to rebuild it may be deleted then: its original, its files and their sent versions, the
// records of its links, and its account.
//
// The Check methods return an error that wraps filerecords.ErrHeld if a retained message forbids a deletion.
type Mail struct {
	tx           *replication.Tx
	now          time.Time
	period       time.Duration
	keepsDeleted bool // a period for deleted files is set
	holds        []filerecords.Hold
	err          error // from loading period and holds
}

// MailAt needs a read-only transaction, because a file can have more links than a write transaction may read.
func MailAt(tx *replication.Tx, now time.Time) Mail {
	periods, policyErr := loadPolicy(tx)
	holds, holdsErr := filerecords.Holds(tx)
	period := cmp.Or(periods.Originals, periods.deletedFiles)
	return Mail{tx: tx, now: now, period: period, keepsDeleted: periods.deletedFiles > 0, holds: holds, err: errors.Join(policyErr, holdsErr)}
}

// OnRequest returns the rules for a file or version that a user has chosen to delete. Only a legal hold or a period for
// deleted files takes that choice away; an organisation may have set the period for originals in order to keep less.
func (m Mail) OnRequest() Mail {
	if !m.keepsDeleted {
		m.period = 0
	}
	return m
}

func (m Mail) retainsNothing() bool { return m.period == 0 && len(m.holds) == 0 }

// CheckFile checks the deletion of a file with all its versions.
func (m Mail) CheckFile(file authz.FileID) error { return m.CheckVersion(file, cid.Undef) }

// CheckVersion checks the deletion of the version of a file that has the given root.
func (m Mail) CheckVersion(file authz.FileID, root cid.Cid) error {
	if m.retainsNothing() {
		return m.err
	}
	for g, err := range authz.GrantsOfFile(m.tx, file) {
		if err != nil {
			return err
		}
		if err := m.checkMessage(blobs.MessageKey(g.Account, g.SentMessage), root); err != nil {
			return err
		}
	}
	return nil
}

// CheckAccount checks the deletion of an account with its messages and files.
func (m Mail) CheckAccount(account authz.AccountID) error {
	if m.retainsNothing() {
		return m.err
	}
	prefix := blobs.MessageKey(account, "")
	for key := range m.tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		if err := m.checkMessage(key, cid.Undef); err != nil {
			return err
		}
	}
	for file, err := range filerecords.Files(m.tx, account) { // another account may have sent them
		if err != nil {
			return err
		}
		if err := m.CheckFile(file.ID); err != nil {
			return err
		}
	}
	return nil
}

// checkMessage checks the message under a blobs.MessageKey. If root is defined, it ignores a message without that root.
func (m Mail) checkMessage(key []byte, root cid.Cid) error {
	var message blobs.MessageRecord
	_, err := records.Get(m.tx, key, &message)
	if err := cmp.Or(m.err, err); err != nil {
		return err
	}
	isIntactInMailbox := message.Archived != nil && !message.IsSlimmed()
	isRoot := func(sent []byte) bool { return bytes.Equal(sent, root.Bytes()) }
	if len(message.Rest) == 0 || isIntactInMailbox || root.Defined() && !slices.ContainsFunc(message.Roots, isRoot) {
		return nil
	}

	original, err := filerecords.DecodeContent(message.Rest)
	if err != nil {
		return err
	}
	if until := timeline.Load(m.tx).AgeFrom(original.Created, m.now).Add(m.period); m.period > 0 && m.now.Before(until) {
		return fmt.Errorf("%w by a message that the organisation retains until %s", filerecords.ErrHeld, i18n.English.Day(until))
	}
	return m.checkHolds(blobs.SenderOf(key), message.Files)
}

func (m Mail) checkHolds(account authz.AccountID, files []string) error {
	if len(m.holds) == 0 {
		return nil
	}
	drives := map[authz.AccountID]bool{account: true}
	for _, id := range files {
		file, _, err := filerecords.NewestIncludingTrash(m.tx, authz.FileID(id))
		if err != nil && !errors.Is(err, filerecords.ErrNoFile) {
			return err
		}
		drives[file.Account] = true
	}
	if slices.ContainsFunc(m.holds, func(h filerecords.Hold) bool { return drives[h.Drive] }) {
		return fmt.Errorf("%w by a legal hold on a message", filerecords.ErrHeld)
	}
	return nil
}

// MustKeepFile reports whether retained or slimmed mail keeps a file from expiring in the trash or with its shared
// folder. It needs a read-only transaction.
func MustKeepFile(tx *replication.Tx, file authz.FileID, now time.Time) (bool, error) {
	if retained, err := isHeld(MailAt(tx, now).CheckFile(file)); err != nil || retained {
		return retained, err
	}
	return IsExemptFile(tx, file, now)
}

// mustKeepMessage reports whether the message under a blobs.MessageKey is retained, or its account is filerecords.Held.
func mustKeepMessage(ledger *replication.DB, key []byte, now time.Time) (bool, error) {
	return isHeld(ledger.View(func(tx *replication.Tx) error {
		if err := filerecords.CheckNotHeld(tx, blobs.SenderOf(key)); err != nil {
			return err
		}
		return MailAt(tx, now).checkMessage(key, cid.Undef)
	}))
}

func isHeld(err error) (bool, error) {
	if errors.Is(err, filerecords.ErrHeld) {
		return true, nil
	}
	return false, err
}
