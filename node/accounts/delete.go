package accounts

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Deleting an account takes many transactions of the ledger, the replicated metadata database. Its status is
// authz.Leaving while they run, and authz.Gone afterwards. The type departure (departure.go) holds the account and the
// audit details that the steps share.

// Delete completes a deletion that authz.BeginDeletion started. It removes the account's memberships, credentials,
// addresses and links, permanently deletes its files, and finally replaces its record with a tombstone. Every step is
// idempotent, so the leader or another request can resume an interrupted deletion.
func Delete(ctx context.Context, ledger *replication.DB, id authz.AccountID, at time.Time, actor string) error {
	return departure{ledger: ledger, account: id, at: at}.deleteAccount(ctx, actor)
}

// deleteAccount performs the steps that Delete describes. actor is recorded as the requester of the file deletions.
func (d departure) deleteAccount(ctx context.Context, actor string) error {
	ledger, id := d.ledger, d.account
	if err := d.removeMemberships(ctx, drivetree.RemoveMember); err != nil { // while the account still has its addresses
		return err
	}

	err := paging.UpdateUntilDone(ctx, ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		done, err := authz.EraseAccount(tx, id, blobs.DeleteBatchSize)
		return !done, err
	})
	if errors.Is(err, authz.ErrNotFound) { // a concurrent run has finished the deletion
		return nil
	}
	if err != nil {
		return fmt.Errorf("erase account %s: %w", id, err)
	}

	if err := blobs.DropMessages(ctx, ledger, id); err != nil {
		return fmt.Errorf("delete messages of account %s: %w", id, err)
	}
	err = blobs.DeleteDrive(ctx, ledger, id, d.at, actor, func(tx *replication.Tx) error {
		tx.Delete(provisioning.LDAPFailuresKey(id))
		tx.Delete(provisioning.MatchKey(id))
		if err := provisioning.DeleteUser(tx, id); err != nil {
			return err
		}
		return authz.FinishDeletion(tx, id)
	})
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	return err
}

// FinishDeletions resumes interrupted deletions of accounts, and removes users who have left from their groups and
// shared folders. It does nothing unless this node leads.
func (a *Accounts) FinishDeletions(ctx context.Context) error {
	if !a.Cluster.IsLeader() {
		return nil
	}

	deletionErr := a.resumeDeletions(ctx)
	departureErr := a.finishDepartures(ctx)
	return errors.Join(deletionErr, departureErr)
}

// resumeDeletions completes all deletions that have begun. It stops at the first error.
func (a *Accounts) resumeDeletions(ctx context.Context) error {
	var unfinished []authz.Account
	err := a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			if account.Status == authz.Leaving {
				unfinished = append(unfinished, account)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, account := range unfinished {
		d := a.departure(account.ID, a.Cluster.NewEvent(adminlog.FolderShared), reasonDeleted)
		d.at = account.Deleted
		if err := d.deleteAccount(ctx, "deletion of its account"); err != nil {
			return err
		}
	}
	return nil
}

// deleteTimeout limits how long one request works on a deletion. The CLI repeats the request until it is done.
const deleteTimeout = 10 * time.Second

// DeleteAccount starts or resumes the deletion of an account, works on it for up to deleteTimeout, and reports what
// remains. If r.Plan is set, it only reports what would be deleted.
func (a Admin) DeleteAccount(ctx context.Context, r api.DeleteAccountRequest) (api.AccountDeletion, error) {
	id, err := a.Account(ctx, r.Account)
	if errors.Is(err, authz.ErrGone) { // the leader has finished it since the previous request
		return api.AccountDeletion{Account: r.Account, Addresses: []string{}, Done: true}, nil
	}
	if err != nil {
		return api.AccountDeletion{}, err
	}
	if r.Plan {
		return a.deletionProgress(id)
	}

	now := a.Service.Cluster.Now()
	event := a.NewEvent(adminlog.AccountDeleted).Of(id)
	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error { return checkCanDelete(tx, id, now) })
	if err != nil {
		return api.AccountDeletion{}, err
	}
	err = a.Service.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		account, err := authz.LoadAccount(tx, id)
		if err != nil {
			return err
		}
		if account.Status == authz.Leaving {
			return nil // the deletion has already begun, and resumes below
		}
		if err := CheckNotOffboarding(tx, id); err != nil {
			return err
		}
		if err := overrideOthersLocks(tx, id, now); err != nil {
			return err
		}
		adminlog.Record(tx, event)
		return authz.BeginDeletion(tx, id, now)
	})
	if err != nil && !errors.Is(err, authz.ErrNotFound) { // ErrNotFound means that it has just finished
		return api.AccountDeletion{}, records.WithHint(err)
	}

	stepCtx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	err = a.Service.departure(id, event, reasonDeleted).deleteAccount(stepCtx, "deletion of its account")
	timedOut := stepCtx.Err() != nil && ctx.Err() == nil // not an error: the client repeats the request
	if err != nil && !timedOut {
		return api.AccountDeletion{}, errhint.Add(err,
			"the account's logins and links are already disabled; run the command again to delete the rest, "+
				"or wait for the cluster to resume within an hour")
	}
	return a.deletionProgress(id)
}

// checkCanDelete returns an error with a hint if the account cannot be deleted now.
func checkCanDelete(tx *replication.Tx, id authz.AccountID, now time.Time) error {
	if err := CheckNotOffboarding(tx, id); err != nil {
		return err
	}
	if err := filerecords.MayDeleteAll(tx, id, now); err != nil {
		return errhint.Add(err, `"valise account disable" disables the account and its links, and keeps its files`)
	}
	if err := retention.MailAt(tx, now).CheckAccount(id); err != nil {
		return errhint.Add(err, `keep the account offboarded or disabled while its mail is retained; `+
			`see "valise cluster retention" and "valise hold"`)
	}
	return nil
}

// deletionProgress counts what remains to be deleted.
func (a Admin) deletionProgress(id authz.AccountID) (progress api.AccountDeletion, err error) {
	now := a.Service.Cluster.Now()
	err = a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		account, err := authz.LoadAccount(tx, id)
		if err != nil {
			return err
		}
		status, err := statusOf(tx, account)
		if err != nil {
			return err
		}

		progress = api.AccountDeletion{
			Account:      string(id),
			Addresses:    status.Addresses,
			LogIns:       status.LogIns + status.Passkeys,
			AppPasswords: status.AppPasswords,
			Done:         account.Status == authz.Gone,
		}
		progress.Files, err = operator.Count(filerecords.Files(tx, id), nil)
		if err != nil {
			return err
		}
		progress.Slimmed, progress.SlimmedText, err = describeSlimmed(tx, id)
		if err != nil {
			return err
		}
		progress.Locks, err = othersLocksIn(tx, id, now)
		if err != nil {
			return err
		}
		isActiveLink := func(g authz.Grant) bool { return !g.Archived && g.Ended(now).IsZero() }
		progress.Links, err = operator.Count(authz.ListGrants(tx, id), isActiveLink)
		return err
	})
	return progress, err
}

// othersLocksIn describes the locks that other users hold on an account's files.
func othersLocksIn(tx authz.Reader, id authz.AccountID, now time.Time) (described []api.FileLock, _ error) {
	for _, indexed := range drivetree.IndexedLocks(tx, id) {
		locks := drivetree.FileLocks(tx, indexed.File, now)
		if len(locks) == 0 || locks[0].Account == id {
			continue
		}
		file, err := drivetree.FindAny(tx, indexed.File.ID)
		if err != nil {
			return nil, err
		}
		holder := auditlog.LabelOf(tx, string(locks[0].Account))
		described = append(described, api.FileLock{File: string(file.ID), Path: file.Name, By: holder, Since: locks[0].Since})
	}
	return described, nil
}

// overrideOthersLocks ends those locks, and tells their holders.
func overrideOthersLocks(tx *replication.Tx, id authz.AccountID, now time.Time) error {
	locks, err := drivetree.ReadAll(tx, func(tx authz.Reader) ([]api.FileLock, error) { return othersLocksIn(tx, id, now) })
	if err != nil {
		return err
	}
	for _, l := range locks {
		if err := drivetree.OverrideLocks(tx, authz.FileID(l.File), now); err != nil {
			return err
		}
	}
	return nil
}
