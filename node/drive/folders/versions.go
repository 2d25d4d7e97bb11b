package folders

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/replication"
)

// This file lists, restores, deletes and prunes the versions of files. The content of a version is identified by
// its root, a hash that the API calls its CID.

// Versions lists the versions of a file, newest first.
func (f *Folders) Versions(
	ctx context.Context, caller authtypes.Caller, file string,
) (result api.FileVersions, err error) {
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		result = api.FileVersions{Versions: []api.FileVersion{}}
		owner, err := driveview.CheckReadable(tx, caller, file)
		if err != nil {
			return err
		}

		isManager := drivetree.RightOf(tx, caller.Account, owner) == drivetree.Manage
		for v, err := range filerecords.Versions(tx, authz.FileID(file)) {
			if err != nil {
				return err
			}
			if !filerecords.IsVisible(tx, caller.Account, authz.FileID(file), v) {
				if isManager {
					result.Hidden = append(result.Hidden, api.HiddenVersion{Version: v.Number, Size: v.Size})
				}
				continue
			}
			author := driveview.DisplayName(tx, cmp.Or(v.By, owner))
			result.Versions = append(result.Versions, api.FileVersion{
				Version:  v.Number,
				CID:      v.Root.String(),
				Size:     v.Size,
				Created:  v.Created.UTC(),
				By:       author,
				With:     v.With, // the device that saved it
				Name:     v.Name,
				Modified: driveview.APIAttributes(v.Attributes).Modified,
			})
		}
		slices.Reverse(result.Versions)
		slices.Reverse(result.Hidden)
		return nil
	})
	return result, err
}

// findWritableFile returns a file that the caller may change and that is not in the trash.
func findWritableFile(tx *replication.Tx, caller authtypes.Caller, file string) (driveview.Entry, error) {
	if _, _, err := filerecords.Newest(tx, authz.FileID(file)); err != nil {
		return driveview.Entry{}, err
	}
	v := viewOf(tx, caller)
	e, err := v.Find(authz.FileID(file))
	if err != nil {
		return e, err
	}
	return e, v.RequireEditor(e)
}

// Restore adds a copy of an older version as the file's newest, if the file meets the precondition c.
func (f *Folders) Restore(
	ctx context.Context, caller authtypes.Caller, file string, number uint32, c *api.Condition,
) (result api.DriveEntry, err error) {
	now, id := f.Cluster.Now(), authz.FileID(file)
	err = drivetx.Update(ctx, f.Cluster, caller, func(tx *replication.Tx) error {
		e, err := findWritableFile(tx, caller, file)
		if err != nil {
			return err
		}
		if c != nil && !c.Allows(driveview.APIEntry(e.Entry).CID) {
			return driveview.ChangedError(e.Entry)
		}
		if err := viewOf(tx, caller).RequireUnlocked(e.Entry, now); err != nil {
			return err
		}
		if _, err := filerecords.VisibleVersion(tx, caller.Account, id, number); err != nil {
			return err
		}
		if err := filerecords.RestoreVersion(tx, e.Drive, id, number, drivetx.ActorOf(tx, caller, now)); err != nil {
			return err
		}

		v := viewOf(tx, caller)
		e, err = v.Find(id)
		if err != nil {
			return err
		}
		result, err = v.EntryWithPath(e.Entry)
		return err
	})
	if err == nil {
		root, _ := cid.Decode(result.CID)
		f.auditReplaced(caller.Account, id, root, result.Size)
	}
	return result, records.WithHint(err)
}

// NameVersion labels a version, which exempts it from pruning.
func (f *Folders) NameVersion(ctx context.Context, caller authtypes.Caller, file string, number uint32, name string) error {
	if len(name) > maxVersionName {
		return errkind.Invalidf("the name is %d bytes long, but the limit is %d", len(name), maxVersionName)
	}
	if i18n.Printable(name) != name {
		return errkind.Invalidf("%q: the name contains non-printable characters", name)
	}
	err := drivetx.Update(ctx, f.Cluster, caller, func(tx *replication.Tx) error {
		e, err := findWritableFile(tx, caller, file)
		if err != nil {
			return err
		}
		// The editor of a single file must not expose the owner's versions to pruning.
		if err := e.Require(drivetree.Write); err != nil {
			return err
		}
		if _, err := filerecords.VisibleVersion(tx, caller.Account, e.ID, number); err != nil {
			return err
		}
		return filerecords.NameVersion(tx, authz.FileID(file), number, name)
	})
	return records.WithHint(err)
}

const maxVersionName = 200 // bytes

var errVersionLinked = errkind.Errorf(errkind.Blocked, "an active link serves this version")

// DeleteVersion permanently deletes an older version, unless an active link serves it. The caller need not see it.
func (f *Folders) DeleteVersion(ctx context.Context, caller authtypes.Caller, file string, number uint32) error {
	now, id := f.Cluster.Now(), authz.FileID(file)
	var root cid.Cid // set by authorize
	authorize := func(tx *replication.Tx) error {
		e, err := findWritableFile(tx, caller, file)
		if err != nil {
			return err
		}
		if err := caller.Check(tx); err != nil {
			return err
		}
		if err := e.Require(drivetree.Manage); err != nil {
			return err
		}
		v, err := filerecords.VersionByNumber(tx, id, number)
		if err != nil {
			return err
		}
		root = v.Root
		return filerecords.MayDeleteVersion(tx, e.Drive, v, now)
	}

	err := drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		if err := authorize(tx); err != nil {
			return err
		}
		if err := checkVersionNotOnlyCopy(tx, id, root); err != nil {
			return err
		}
		if err := retention.MailAt(tx, now).OnRequest().CheckVersion(id, root); err != nil {
			return err
		}
		return checkNotLinked(tx, id, root, now)
	})
	if err != nil {
		return records.WithHint(err)
	}
	recheck := func(tx *replication.Tx) error {
		if err := authorize(tx); err != nil {
			return err
		}
		return recheckNotOnlyCopy(tx, id, root)
	}
	if err := f.deleteVersion(ctx, id, number, recheck); err != nil {
		return records.WithHint(err)
	}

	f.AuditLog.Record(auditchain.Event{
		Action:  adminlog.VersionDeleted,
		Account: string(caller.Account),
		Files:   []string{file},
		Content: root.Bytes(),
	})
	return nil
}

// checkNotLinked fails if an active link was sent with the version that has the given root, and still serves it. A
// grant is the record behind a link.
func checkNotLinked(tx authz.Reader, id authz.FileID, root cid.Cid, now time.Time) error {
	now = timeline.Load(tx).Confirmed(now)
	for g, err := range authz.GrantsOfFile(tx, id) {
		if err != nil {
			return err
		}
		if !linkstate.Shares(&g, id, now) {
			continue
		}
		switch linkstate.UseOf(&g, id, root) {
		case linkstate.ServedAsPinned:
			return errhint.Add(errVersionLinked, `revoke it first with "valise revoke LINK"`)
		case linkstate.OfferedAsSent:
			return errhint.Add(errVersionLinked, `withdraw it first with "valise revoke --as-sent LINK"`)
		}
	}
	return nil
}

// deleteVersion permanently deletes a version at a user's request. It leaves a tombstone, so that no restore brings
// the version back.
func (f *Folders) deleteVersion(
	ctx context.Context, id authz.FileID, number uint32, authorize func(tx *replication.Tx) error,
) error {
	plan, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) (filerecords.DropPlan, error) {
		return filerecords.PlanDrop(tx, id, number)
	})
	if err != nil {
		return err
	}

	now := f.Cluster.Now()
	return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if err := authorize(tx); err != nil {
			return err
		}
		v, err := filerecords.VersionByNumber(tx, id, number)
		if err != nil {
			return err
		}
		if err := f.Blobs.DropVersions(tx, id, plan); err != nil {
			return err
		}

		at := now
		if at.Before(v.Created) { // the node that stored it had a faster clock
			at = v.Created
		}
		filerecords.NoteVersionDeleted(tx, id, v.Root, at)
		return nil
	})
}

// pruneVersions thins out the old versions of all files whose check is due.
func (f *Folders) pruneVersions(ctx context.Context, now time.Time) error {
	for {
		files, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) ([]authz.FileID, error) {
			return filerecords.DueForPruning(tx, now, batchSize), nil
		})
		if err != nil || len(files) == 0 {
			return err
		}

		for _, id := range files {
			lifecycle.Progress(ctx)
			if err := f.pruneFile(ctx, id, now); err != nil {
				return err
			}
		}
	}
}

// pruneFile thins out the old versions of one file, and schedules its next check.
func (f *Folders) pruneFile(ctx context.Context, id authz.FileID, now time.Time) error {
	var plans []filerecords.DropPlan
	var nextCheck time.Time
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		plans, nextCheck, err = filerecords.PlanPruning(tx, id, now)
		return err
	})
	if err != nil {
		return err
	}

	for batch := range slices.Chunk(plans, batchSize) {
		err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			if err := filerecords.CheckStillPrunable(tx, id, batch, now); err != nil {
				return err
			}
			return f.Blobs.DropVersions(tx, id, batch...)
		})
		if err != nil {
			return err
		}
	}

	return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		filerecords.SchedulePrune(tx, id, nextCheck)
		return nil
	})
}
