package folders

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/internal/drive/drivetx"
	"github.com/valise-mail/valise/node/internal/drive/driveview"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

const (
	maxFolderEvents = 100
	// maxEventScan limits how many of a drive's latest changes are searched for those of one folder.
	maxEventScan = 20_000
)

// FolderActivity lists the latest changes in a folder and its subfolders, newest first. It leaves out shared folders
// inside it, and the changes from before the caller became a member.
func (f *Folders) FolderActivity(ctx context.Context, caller authtypes.Caller, id string) (result apitypes.FolderEvents, err error) {
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		result.Events = []apitypes.FolderEvent{}
		v := viewOf(tx, caller)
		folder, err := v.FindLive(authz.FileID(id))
		if err != nil || !folder.Folder {
			return err
		}
		driveID, root := folder.ChildLocation()
		inside := subtree{tx: tx, drive: driveID, known: map[authz.FileID]bool{root: true, "": false}}
		scanned := 0
		for c, err := range drivetree.LatestChanges(tx, driveID, drivetree.JoinPosition(tx, driveID, caller.Account), tx.Index()) {
			scanned++
			if err != nil || scanned > maxEventScan || len(result.Events) == maxFolderEvents {
				return err
			}
			event, ok := inside.eventOf(c)
			if ok && !c.OnlyAccess && (driveID == caller.Account || !v.IsOutOfReach(c.Resource().ID)) {
				result.Events = append(result.Events, event)
			}
		}
		return nil
	})
	return result, err
}

// A subtree decides which folders are now in one folder, or were deleted from it.
type subtree struct {
	tx    authz.Reader
	drive authz.AccountID
	known map[authz.FileID]bool
}

func (s subtree) contains(folder authz.FileID) bool {
	if inside, ok := s.known[folder]; ok {
		return inside
	}
	s.known[folder] = false
	e, err := drivetree.Find(s.tx, s.drive, folder)
	s.known[folder] = err == nil && s.contains(e.OriginalParent())
	return s.known[folder]
}

// eventOf describes a change, if it concerns the subtree. It uses no name that the entry had outside of it.
func (s subtree) eventOf(c drivetree.Change) (apitypes.FolderEvent, bool) {
	isInside, wasInside := s.contains(c.OriginalParent()), s.contains(c.PreviousParent)
	if !isInside && !wasInside {
		return apitypes.FolderEvent{}, false
	}
	event := apitypes.FolderEvent{ID: driveview.APIEntry(c.Entry).ID, Name: c.Name, At: c.By.At}
	if c.By.Account != "" {
		event.By, event.ByAddress = driveview.NameAndAddress(s.tx, c.By.Account)
	}
	switch {
	case c.Kind == drivetree.Gone:
		event.Action = "deleted"
	case !isInside:
		event.Action = "moved"
		event.Name = c.PreviousName
	case c.MovedFrom == drivetree.Trash:
		event.Action = "restored"
	case c.MovedFrom != "":
		event.Action = "moved"
	case wasInside && c.PreviousName != c.Name:
		event.Action = "renamed"
		event.OldName = c.PreviousName
	case wasInside || c.Version > 1:
		event.Action = "updated"
	default:
		event.Action = "added"
	}
	return event, event.Name != ""
}
