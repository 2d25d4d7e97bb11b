package membership

import (
	"cmp"
	"context"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// A handover moves the contents of a private folder into the drive of a new shared folder, in several transactions.
const handoverBatch = 30 // entries and versions in one transaction, which may scan 1,000 keys

// convertToShared turns a folder that the caller owns or manages into a shared folder. The other members are added after
// the handover has moved all of its contents. It is restricted last, so that those who stay never lose access.
func (s *Members) convertToShared(
	ctx context.Context, caller authtypes.Caller, r api.ShareFolderRequest, members []drivetree.Invitation,
) (api.DriveEntry, error) {
	folder := authz.AccountID(r.Folder)
	err := s.handOverAndShare(ctx, caller, folder, members)
	lasting, cancel := s.outliveRequest(ctx)
	defer cancel()
	if err == nil && r.Restricted != nil {
		err = s.setRestricted(lasting, caller, folder, *r.Restricted)
	}
	if err == nil && r.ForbidOutsideLinks != nil {
		err = s.setOutsideLinks(lasting, caller, folder, *r.ForbidOutsideLinks)
	}
	if err != nil {
		return api.DriveEntry{}, records.WithHint(err)
	}
	var result api.DriveEntry
	err = drivetx.View(ctx, s.Cluster, func(tx *replication.Tx) (err error) {
		result, err = describeShared(tx, caller, folder)
		return err
	})
	return result, err
}

// handOverAndShare performs the conversion, or resumes an interrupted one. The ID of the private folder becomes the ID
// of the new drive.
func (s *Members) handOverAndShare(
	ctx context.Context, caller authtypes.Caller, folder authz.AccountID, members []drivetree.Invitation,
) error {
	now, entryID := s.Cluster.Now(), filerecords.NewFileID()
	event := operator.ForCaller(s.Cluster, caller).NewEvent(adminlog.FolderShared).Of(caller.Account)

	// An Update that writes nothing is confirmed too, so a retry needs no other transaction to be recognised.
	var source authz.AccountID
	var others []drivetree.Invitation
	err := drivetx.Update(ctx, s.Cluster, caller, func(tx *replication.Tx) error {
		isRetry := folder != caller.Account && drivetree.RightOf(tx, caller.Account, folder) > driveview.NoRight
		if isRetry {
			nested, _ := drivetree.Nested(tx, folder)
			source = cmp.Or(nested.Parent, caller.Account)
			others = members
			return nil
		}

		others = withoutAccount(tx, members, caller.Account) // the caller is or becomes a manager, whatever was requested
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			handover, err := s.BeginHandover(tx, caller, authz.FileID(folder), entryID, now)
			if err != nil {
				return err
			}
			source = handover.From
			return checkGroups(tx, others) // the conversion cannot be undone later
		})
	})
	if err != nil {
		return err
	}

	if err := s.finishHandovers(ctx, source); err != nil {
		return err
	}
	return s.changeMembers(ctx, caller, folder, others)
}

// BeginHandover makes a folder a shared one that is still empty, with its mount point at entryID.
func (s *Members) BeginHandover(
	tx authz.ReadWriter, caller authtypes.Caller, id, entryID authz.FileID, now time.Time,
) (drivetree.Handover, error) {
	folder, err := s.findShareable(driveview.Of(tx, caller), id)
	if err != nil {
		return drivetree.Handover{}, err
	}
	handover := drivetree.Handover{From: folder.Drive, To: authz.AccountID(id)}
	if folder.Drive != caller.Account {
		return handover, handover.BeginNested(tx, folder.Name, entryID, drivetx.ActorOf(tx, caller, now))
	}
	owner, err := createShared(tx, caller.Account, drivetree.SharedFolder{Drive: handover.To, Name: folder.Name, Created: now}, entryID)
	if err != nil {
		return handover, err
	}
	return handover, handover.Begin(tx, owner, drivetx.ActorOf(tx, caller, now))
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

// findShareable returns a folder that can be converted to a shared folder.
func (s *Members) findShareable(v driveview.View, id authz.FileID) (driveview.Entry, error) {
	folder, err := v.Find(id)
	if err != nil {
		return folder, err
	}
	if !folder.Folder || folder.Shared != "" {
		return folder, errkind.Errorf(errkind.Blocked, "%q cannot become a shared folder, because it is a file or already is one", folder.Name)
	}
	if err := folder.Require(drivetree.Manage); err != nil || folder.Drive != v.Account {
		return folder, err
	}

	for _, other := range drivetree.MountedBelow(v.Tx, folder.Resource()) {
		inner, err := v.Find(drivetree.SharedTop(other))
		if err != nil || inner.Drive != v.Account {
			continue
		}
		if !drivetree.MayNest(v.Tx, other, v.Account) {
			err := errkind.Errorf(errkind.Blocked, "the shared folder %q is inside %q, and is not yours to move into it", inner.Name, folder.Name)
			return folder, errhint.Add(err, "move it out first")
		}
	}
	return folder, nil
}

// finishHandovers completes the handover from a drive, or all handovers if that is empty. The leader also calls it, in
// case a node crashed during one.
func (s *Members) finishHandovers(ctx context.Context, source authz.AccountID) error {
	handovers, err := records.Read(s.Cluster.Ledger, func(tx *replication.Tx) ([]drivetree.Handover, error) {
		return drivetree.Handovers(tx), nil
	})
	if err != nil {
		return err
	}

	for _, h := range handovers {
		if source != "" && source != h.From {
			continue
		}
		for more := true; more; {
			actor := drivetree.Actor{Account: h.From, At: s.Cluster.Now()}
			lifecycle.Progress(ctx)
			err := s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) (err error) {
				more, err = filerecords.HandOver(tx, h, handoverBatch, actor)
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
