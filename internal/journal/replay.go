package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/accounts"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/links"
	"github.com/valise-mail/valise/internal/records"
	"github.com/valise-mail/valise/internal/trail"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/replication"
)

// Replay revokes and deletes what the journal names, as far as it is there.
func Replay(ctx context.Context, ledger *replication.DB, cluster string, journal io.Reader, now time.Time) (out api.Replayed, err error) {
	last := map[string]*member{}  // by account: whether it is disabled counts as it was at the end
	holders := map[string]Entry{} // the last line of each shared folder and group
	_, err = Read(journal, cluster, func(e Entry) error {
		if e.At.After(out.Until) {
			out.Until = e.At
		}
		if e.hasHolders() {
			holders[e.key()] = e
			return nil
		}
		if e.Member != nil {
			last[e.Account] = e.Member
			ended, err := replayWays(ctx, ledger, e)
			out.Ended += ended
			return err
		}
		did, err := replayEntry(ctx, ledger, e, now)
		switch {
		case err != nil:
			return fmt.Errorf("replay the journal: %w", err)
		case did && e.Left != "":
			out.Accounts++
		case e.Erased != "":
		case did && e.Deleted != "":
			out.Deleted++
		case did:
			out.Revoked++
		}
		return nil
	})
	for _, e := range holders {
		if err == nil {
			var ended int
			ended, err = replayHolders(ctx, ledger, e)
			out.Ended += ended
		}
	}
	for account, m := range last {
		if err == nil {
			err = replayState(ctx, ledger, authz.AccountID(account), m)
		}
	}
	return out, err
}

// replayWays ends what got into an account when the backup was made, and not any more when that line was written.
func replayWays(ctx context.Context, ledger *replication.DB, e Entry) (ended int, err error) {
	id := authz.AccountID(e.Account)
	gone := func(tx authz.Reader) (all []authz.Way, err error) {
		if all, err = authz.Ways(tx, id); err != nil {
			return nil, err
		}
		return slices.DeleteFunc(all, func(w authz.Way) bool {
			return slices.Contains(e.Member.Ways, w.Digest) || !w.Made.Before(e.At.Add(-time.Second)) // it is younger; times are in whole seconds
		}), nil
	}
	var found []authz.Way
	if err := ledger.View(func(tx *replication.Tx) (err error) {
		found, err = gone(tx)
		return err
	}); err != nil || len(found) == 0 {
		return 0, err
	}
	return len(found), ledger.Update(ctx, func(tx *replication.Tx) error {
		found, err := gone(tx)
		for _, w := range found {
			if err == nil {
				err = w.End(tx)
			}
		}
		return err
	})
}

// replayState disables an account again that a backup brought back, and takes back its offices.
func replayState(ctx context.Context, ledger *replication.DB, id authz.AccountID, m *member) error {
	return ledger.Update(ctx, func(tx *replication.Tx) error {
		a, err := authz.LoadAccount(tx, id)
		if errors.Is(err, authz.ErrNotFound) {
			return nil
		}
		if err != nil || a.Status != authz.Active && a.Status != authz.Disabled {
			return err
		}
		before := a.Status
		if m.Disabled {
			a.Status = authz.Disabled
		}
		office := a.Office
		left, err := authz.ParseOffice(cmp.Or(m.Office, "none"))
		if err != nil {
			return err
		}
		a.Office &= left
		if a.Status == before && a.Office == office {
			return nil
		}
		return authz.PutAccount(tx, a)
	})
}

func replayEntry(ctx context.Context, ledger *replication.DB, e Entry, now time.Time) (did bool, err error) {
	if e.Left != "" {
		return replayLeaving(ctx, ledger, e)
	}
	if e.Deleted != "" {
		return replayDeletion(ctx, ledger, e)
	}
	if e.Erased != "" {
		return trail.EraseAgain(ctx, ledger, e.Erased, e.At)
	}
	id, err := authz.ParseGrantID(e.Revoked)
	if err != nil {
		return false, err
	}
	// Most of a journal is older than the backup: looking costs no entry of the log.
	err = ledger.View(func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, id)
		if errors.Is(err, authz.ErrNotFound) {
			return nil
		}
		did = err == nil && g.RevokedAt.IsZero() && !slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool {
			return string(f.File) == e.File && !f.RevokedAt.IsZero()
		})
		return err
	})
	if err != nil || !did {
		return false, err
	}
	return true, ledger.Update(ctx, func(tx *replication.Tx) error {
		if e.File != "" {
			return authz.RevokeGrantFile(tx, id, authz.FileID(e.File), e.At, e.Why)
		}
		return authz.RevokeGrant(tx, id, e.At, e.Why)
	})
}

// replayDeletion deletes a file again that a backup brought back.
func replayDeletion(ctx context.Context, ledger *replication.DB, e Entry) (did bool, err error) {
	id := authz.FileID(e.Deleted)
	err = ledger.View(func(tx *replication.Tx) error {
		_, _, err := drive.Stored(tx, id)
		did = err == nil
		if errors.Is(err, drive.ErrNoFile) {
			return nil
		}
		return err
	})
	if err != nil || !did {
		return false, err
	}
	err = ledger.Update(ctx, func(tx *replication.Tx) error {
		_, err := drive.Delete(tx, authz.AccountID(e.Account), id, e.At, "journal of revocations")
		return err
	})
	if err == nil {
		_, err = contents.FinishDeletion(ctx, ledger, id)
	}
	return true, err
}

// replayLeaving deletes an account again that a backup brought back.
func replayLeaving(ctx context.Context, ledger *replication.DB, e Entry) (did bool, err error) {
	id := authz.AccountID(e.Left)
	err = ledger.View(func(tx *replication.Tx) error {
		a, err := authz.LoadAccount(tx, id)
		did = err == nil && a.Status != authz.Gone
		if errors.Is(err, authz.ErrNotFound) {
			return nil
		}
		return err
	})
	if err != nil || !did {
		return false, err
	}
	err = ledger.Update(ctx, func(tx *replication.Tx) error { return authz.BeginLeaving(tx, id, e.At) })
	if err == nil {
		err = accounts.Delete(ctx, ledger, id, e.At, "journal of revocations")
	}
	return true, err
}

// OpenLinks replays a journal, nil where it is lost, and opens the links. Cut short, it is to be done
// again: what was done stays done. The journal may be of any length: it is replayed while it is read.
func OpenLinks(ctx context.Context, ledger *replication.DB, cluster string, journal io.Reader, opened acts.Act) (out api.Replayed, err error) {
	how, now := "journal lost", opened.Time().Truncate(time.Second)
	if journal != nil {
		how = "journal replayed"
		if out, err = Replay(ctx, ledger, cluster, journal, now); err != nil {
			return out, err
		}
	}
	return out, ledger.Update(ctx, func(tx *replication.Tx) error {
		var r links.RestoredRecord
		ok, err := records.Get(tx, links.RestoredKey, &r)
		if err != nil || !ok || !r.Opened.IsZero() {
			return err
		}
		r.Opened, r.How = now, how
		records.Put(tx, links.RestoredKey, r)
		acts.Record(tx, opened.Saying("%s", how))
		return nil
	})
}

// OpenLinks implements api.Admin.
func (a Admin) OpenLinks(ctx context.Context, r api.OpenRequest, journal io.Reader) (api.Replayed, error) {
	if (journal == nil) == !r.Lost {
		return api.Replayed{}, errors.New("either a journal, or that it is lost")
	}
	if !a.All.Links.AreClosed() && r.Lost {
		return api.Replayed{}, errors.New("links are open: there is nothing to end")
	}
	out, err := OpenLinks(ctx, a.All.Cluster.Ledger, a.All.Cluster.File.Cluster, journal, a.All.Cluster.Act(acts.LinksOpened))
	return out, hint.Ledger(err)
}
