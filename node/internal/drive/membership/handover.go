package membership

import (
	"context"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/drive/drivetx"
	"github.com/valise-mail/valise/node/internal/drive/driveview"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// A handover moves the contents of a private folder into the drive of a new shared folder, in several transactions.
const handoverBatch = 30 // entries and versions in one transaction, which may scan 1,000 keys

// convertToShared turns one of the caller's private folders into a shared folder. The other members are added after the
// handover has moved all of its contents.
func (s *Members) convertToShared(
	ctx context.Context, caller authtypes.Caller, folder string, members []drivetree.Invitation,
) (apitypes.DriveEntry, error) {
	if err := s.handOverAndShare(ctx, caller, authz.AccountID(folder), members); err != nil {
		return apitypes.DriveEntry{}, records.WithHint(err)
	}
	var result apitypes.DriveEntry
	err := drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) (err error) {
		result, err = describeShared(tx, caller, authz.AccountID(folder))
		return err
	})
	return result, err
}

// handOverAndShare performs the conversion, or resumes an interrupted one. The ID of the private folder becomes the ID
// of the new drive.
func (s *Members) handOverAndShare(
	ctx context.Context, caller authtypes.Caller, folder authz.AccountID, members []drivetree.Invitation,
) error {
	now, entryID := s.Cluster.Now(), drive.NewFileID()
	event := operator.ForCaller(s.Cluster, caller).NewEvent(adminlog.FolderShared).Of(caller.Account)

	// List the caller's shared folders in advance, because there may be more than a write transaction can scan.
	var shared []authz.AccountID
	var isRetry bool
	_ = s.Cluster.CatchUp(ctx)
	err := drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) error {
		shared = drivetree.SharedWith(tx, caller.Account)
		isRetry = slices.Contains(shared, folder)
		if !isRetry { // the caller becomes the manager, so ignore any right that was requested for them
			members = withoutAccount(tx, members, caller.Account)
		}
		return nil
	})
	if err != nil {
		return err
	}

	begin := func(tx *replication.Tx) error {
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			if err := BeginHandover(tx, caller, authz.FileID(folder), shared, entryID, now); err != nil {
				return err
			}
			return checkGroups(tx, members) // the conversion cannot be undone later
		})
	}
	if !isRetry {
		if err := drivetx.Update(ctx, s.Cluster, caller, begin); err != nil {
			return err
		}
	}

	if err := s.finishHandovers(ctx, caller.Account); err != nil {
		return err
	}
	return s.changeMembers(ctx, caller, folder, members)
}

// BeginHandover makes a private folder a shared one that is still empty, with its mount point at entryID. shared lists
// the caller's shared folders.
func BeginHandover(
	tx authz.ReadWriter, caller authtypes.Caller, folder authz.FileID, shared []authz.AccountID, entryID authz.FileID, now time.Time,
) error {
	private, err := findShareable(driveview.Of(tx, caller), folder, shared)
	if err != nil {
		return err
	}
	record := drivetree.SharedFolder{Drive: authz.AccountID(folder), Name: private.Name, Created: now}
	owner, err := createShared(tx, caller.Account, record, entryID)
	if err != nil {
		return err
	}
	handover := drivetree.Handover{From: caller.Account, To: record.Drive}
	return handover.Begin(tx, owner, drivetx.ActorOf(tx, caller, now))
}

// checkGroups checks that a folder can be shared with each of the groups among members.
func checkGroups(tx authz.Reader, members []drivetree.Invitation) error {
	for _, m := range members {
		if !isGroup(m) {
			continue
		}
		if err := checkGroup(tx, string(m.Address)); err != nil {
			return err
		}
	}
	return nil
}

// findShareable returns a folder that can be converted to a shared folder. Shared folders cannot be nested.
func findShareable(v driveview.View, id authz.FileID, shared []authz.AccountID) (driveview.Entry, error) {
	folder, err := v.Find(id)
	if err != nil {
		return folder, err
	}
	if !folder.Folder || folder.Drive != v.Account {
		err := errkind.Errorf(errkind.Blocked,
			"%q cannot become a shared folder, because it is a file or is already inside one", folder.Name)
		return folder, err
	}

	v.Scope = folder.ID // from here on, v finds only entries inside the folder
	for _, other := range shared {
		if inner, err := v.Find(drivetree.SharedTop(other)); err == nil {
			err := errkind.Errorf(errkind.Blocked, "the shared folder %q is inside %q", inner.Name, folder.Name)
			return folder, errhint.Add(err, "move it out first")
		}
	}
	return folder, nil
}

// finishHandovers completes an account's handover, or all handovers if account is empty. The leader also calls it, in
// case a node crashed during one.
func (s *Members) finishHandovers(ctx context.Context, account authz.AccountID) error {
	var handovers []drivetree.Handover
	err := s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		handovers = drivetree.Handovers(tx)
		return nil
	})
	if err != nil {
		return err
	}

	for _, h := range handovers {
		if account != "" && account != h.From {
			continue
		}
		for more := true; more; {
			actor := drivetree.Actor{Account: h.From, At: s.Cluster.Now()}
			lifecycle.Progress(ctx)
			err := s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) (err error) {
				more, err = drive.HandOver(tx, h, handoverBatch, actor)
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
