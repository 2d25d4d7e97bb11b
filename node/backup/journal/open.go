package journal

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup/compare"
	"github.com/valise-mail/valise/node/backup/reopening"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// This file completes a restore or a rollback: it compares the ledger with the later state, and opens the cluster.

// Compare applies the later state to a ledger. It changes nothing until it has read the whole journal. If it fails, call it again.
func (s Source) Compare(ctx context.Context, ledger *replication.DB, o compare.Options) (result api.OpenResult, err error) {
	err = ledger.View(func(tx *replication.Tx) error {
		later, err := s.read(tx, o.Deletions == compare.ListDeletions)
		if err != nil {
			return err
		}
		result, err = compare.Apply(ctx, ledger, tx, later, o)
		return err
	})
	if err == nil {
		result.Closed, err = records.Load(ledger, reopening.List, o.Now)
	}
	return result, err
}

// MarkOpened opens links, logins, mail and permanent deletion, unless they are open already.
func MarkOpened(ctx context.Context, ledger *replication.DB, how string, event adminlog.Event) error {
	return markOpened(ctx, ledger, how, event, nil)
}

func markOpened(ctx context.Context, ledger *replication.DB, how string, event adminlog.Event, digest []byte) error {
	return ledger.Update(ctx, func(tx *replication.Tx) error {
		restored, err := links.LoadRestored(tx)
		if err != nil || !restored.AwaitsJournal() {
			return err
		}
		restored.Opened = event.Time().Truncate(time.Second)
		restored.How = how
		restored.Digest = digest
		records.Put(tx, links.RestoredKey, restored)
		filerecords.ResumeDeletion(tx)
		adminlog.Record(tx, event.WithDetail("%s", how))
		return compare.RecordGap(tx, restored, restored.Backup, event.Time())
	})
}

// The values of links.RestoredRecord.How.
const (
	HowCompared = "compared with the journal"
	HowLost     = "journal lost"
)

// OpenLinks completes a restore, or decides on the deleted data that a rollback has brought back. The caller must either pass the
// journal or set r.Lost.
func (a Admin) OpenLinks(ctx context.Context, r api.OpenRequest, journal io.Reader) (api.OpenResult, error) {
	if (journal != nil) == r.Lost {
		return api.OpenResult{}, errkind.Invalidf("either send a revocation journal or confirm that it is lost")
	}
	a.Service.comparing.Lock()
	defer a.Service.comparing.Unlock()
	result, err := a.Service.open(ctx, journal, a.NewEvent(adminlog.LinksOpened))
	return result, records.WithHint(err)
}

func (j *Journal) open(ctx context.Context, journal io.Reader, event adminlog.Event) (result api.OpenResult, err error) {
	c := j.Cluster
	restored, err := records.Read(c.Ledger, links.LoadRestored)
	if err != nil {
		return result, err
	}
	hasDeletedData := restored.Rollback != nil && restored.Rollback.Deletions > 0

	how := HowLost
	switch {
	case journal != nil:
		how = HowCompared
		o := compare.Options{Now: c.Now()}
		if hasDeletedData {
			o.ComparedUntil = restored.Rollback.Until
		}
		result, err = j.source(journal).Compare(ctx, c.Ledger, o)
	case hasDeletedData:
		err = compare.KeepDeleted(ctx, c.Ledger, event)
	case !restored.AwaitsJournal():
		err = errkind.Invalidf("links are open already")
	}
	if err == nil && hasDeletedData {
		err = updateRollback(ctx, c.Ledger, func(r *links.Rollback) { r.Deletions = 0 })
	}
	if err != nil {
		return result, err
	}
	return result, MarkOpened(ctx, c.Ledger, how, event)
}

func (j *Journal) source(text io.Reader) Source {
	return Source{Text: text, Cluster: j.Cluster.File.Cluster, Keys: j.keys()}
}

// CompareRollback ends all logins, and compares the ledger with the abandoned history. It opens the cluster only if that history's
// journal is intact and was written continuously, because any other lacks the last revocations. The purpose of the rollback may have
// been to undo deletions, so deleted data is only closed. If it fails, call it again.
func (j *Journal) CompareRollback(ctx context.Context, journal io.Reader, isContinuous bool) (result api.OpenResult, err error) {
	j.comparing.Lock()
	defer j.comparing.Unlock()
	c := j.Cluster

	var restored links.RestoredRecord
	var wasUsed bool
	err = c.Ledger.View(func(tx *replication.Tx) (err error) {
		restored, err = links.LoadRestored(tx)
		wasUsed = hasChangedSince(tx, restored.Index)
		return err
	})
	if err != nil || !restored.AwaitsJournal() {
		return result, err
	}
	if err := compare.EndLogins(ctx, c.Ledger); err != nil {
		return result, err
	}

	result, err = j.source(journal).Compare(ctx, c.Ledger, compare.Options{Now: c.Now(), Deletions: compare.CloseDeleted})
	isDamaged := restored.Rollback.Damaged || errors.Is(err, errkind.Invalid)
	if err != nil && !errors.Is(err, errkind.Invalid) {
		return result, err
	}
	if err != nil {
		c.Log.WarnContext(ctx, "cannot use the revocation journal from before the rollback", "err", err)
	}

	if isContinuous && !isDamaged {
		var digest []byte
		if !wasUsed {
			digest = records.ViewOr(c.Ledger, nil, digestOf) // without it, undoing the rollback closes more
		}
		if err := updateRollback(ctx, c.Ledger, func(r *links.Rollback) { r.Deletions = len(result.Undeleted) }); err != nil {
			return result, err
		}
		return result, markOpened(ctx, c.Ledger, HowCompared, c.NewEvent(adminlog.LinksOpened), digest)
	}
	return result, updateRollback(ctx, c.Ledger, func(r *links.Rollback) {
		r.Compared, r.Damaged, r.Deletions = true, isDamaged, len(result.Undeleted)
	})
}

func updateRollback(ctx context.Context, ledger *replication.DB, change func(*links.Rollback)) error {
	return ledger.Update(ctx, func(tx *replication.Tx) error {
		marker, err := links.LoadRestored(tx)
		if err != nil || marker.Rollback == nil {
			return err
		}
		change(marker.Rollback)
		records.Put(tx, links.RestoredKey, marker)
		return nil
	})
}
