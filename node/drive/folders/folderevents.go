package folders

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/replication"
)

const maxFolderEvents = 100

// FolderActivity lists the latest changes in a folder and its subfolders, newest first. It leaves out the shared folders
// inside a private one, and the changes from before the caller became a member.
func (f *Folders) FolderActivity(ctx context.Context, caller authtypes.Caller, id string) (result api.FolderEvents, err error) {
	result.Events = []api.FolderEvent{}
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		v := viewOf(tx, caller)
		folder, err := v.FindLive(authz.FileID(id))
		if err != nil || !folder.Folder {
			return err
		}
		inside := subtree{view: v, feeds: v.feedsOf(folder.Resource()), known: map[authz.FileID]bool{folder.Resource().ID: true, "": false}}
		var events []feedEvent
		for _, feed := range inside.feeds {
			events, err = inside.addEvents(ctx, tx, events, feed)
			if err != nil {
				return err
			}
		}
		for _, e := range events {
			result.Events = append(result.Events, e.FolderEvent)
		}
		return nil
	})
	return result, err
}

// feedsOf returns the drives whose feeds have changes in a folder: its own, those of the nested folders inside it, and those
// that it was a part of before it became nested.
func (v view) feedsOf(folder drivetree.Resource) []authz.AccountID {
	if folder.Drive == v.Account {
		return []authz.AccountID{v.Account}
	}
	enclosing := drivetree.Enclosing(v.Tx, folder.Drive)
	return slices.DeleteFunc(drivetree.VisibleFolders(v.Tx, v.Account), func(drive authz.AccountID) bool {
		return !slices.Contains(enclosing, drive) && !slices.Contains(v.foldersAbove(drive), folder)
	})
}

type feedEvent struct {
	api.FolderEvent
	position drivetree.Position
}

// A subtree decides which folders are now in one folder, or were deleted from it.
type subtree struct {
	view
	feeds []authz.AccountID
	known map[authz.FileID]bool
}

// addEvents merges the changes in a drive's feed into events, and returns the newest maxFolderEvents.
func (s subtree) addEvents(ctx context.Context, tx *replication.Tx, events []feedEvent, drive authz.AccountID) ([]feedEvent, error) {
	since := drivetree.JoinPosition(tx, drive, s.Account)
	if start := drivetree.HistoryStart(tx, drive, s.Account); start.Index() > since.Index() {
		since = start
	}
	if len(events) == maxFolderEvents && events[maxFolderEvents-1].position.Index() > since.Index() {
		since = events[maxFolderEvents-1].position
	}
	added := 0
	for c, err := range drivetree.LatestChanges(tx, drive, since, tx.Index()) {
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		event, ok := s.eventOf(c)
		if !ok || c.OnlyAccess {
			continue
		}
		if s.MayName(c.Entry) {
			events = append(events, feedEvent{event, c.Position})
			added++
		}
		if added == maxFolderEvents {
			break
		}
	}
	slices.SortFunc(events, func(a, b feedEvent) int { return bytes.Compare(b.position[:], a.position[:]) })
	return events[:min(len(events), maxFolderEvents)], nil
}

func (s subtree) contains(folder authz.FileID) bool {
	if inside, ok := s.known[folder]; ok {
		return inside
	}
	s.known[folder] = false
	e, err := drivetree.FindAny(s.Tx, folder)
	if err != nil { // it may be the root of a nested folder
		e, err = s.MountPoint(authz.AccountID(folder))
		if e.Drive == s.Account {
			return false
		}
	}
	s.known[folder] = err == nil && s.contains(e.OriginalParent())
	return s.known[folder]
}

// eventOf describes a change, if it concerns the subtree. It uses no name that the entry had outside of it.
func (s subtree) eventOf(c drivetree.Change) (api.FolderEvent, bool) {
	isInside, wasInside := s.contains(c.OriginalParent()), s.contains(c.PreviousParent)
	wasInside = wasInside && (c.OtherDrive == "" || drivetree.RightOf(s.Tx, s.Account, c.OtherDrive) > driveview.NoRight)
	if !isInside && !wasInside {
		return api.FolderEvent{}, false
	}
	event := api.FolderEvent{ID: driveview.APIEntry(c.Entry).ID, Name: c.Name, At: c.By.At}
	if c.By.Account != "" {
		event.By, event.ByAddress = driveview.NameAndAddress(s.Tx, c.By.Account)
	}
	switch {
	case c.Kind == drivetree.Gone && c.OtherDrive != "":
		event.Action = "moved"
		return event, !slices.Contains(s.feeds, c.OtherDrive) // otherwise its arrival is listed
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
