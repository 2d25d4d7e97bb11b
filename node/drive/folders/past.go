package folders

import (
	"cmp"
	"fmt"
	"iter"
	"path"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// A pastView is an account's view of its drives (its own and those of its shared folders) at an earlier time. The
// embedded view is the present one: only entries (files and folders) that the account may see now are visible in the
// past. Its scope, if set, is the one folder to which the caller's token is restricted.
type pastView struct {
	view
	ledger *replication.Tx
	at     time.Time
	index  uint64                                  // the last log entry that the transaction includes
	drives map[authz.AccountID]drivetree.PastState // the cache of driveState
}

var errPastUnavailable = api.WithCode(api.CodeNoHistory, errkind.Invalidf("the state at that time is not available"))

// at returns the view at an earlier time. The time must be recent enough that the trash and the change feed still cover
// everything since.
func (v view) at(tx *replication.Tx, at, now time.Time) (*pastView, error) {
	restored, err := links.LoadRestored(tx)
	if err != nil {
		return nil, err
	}
	restoredAt := timeline.Load(tx).Actual(restored.Origin(), now) // a rollback keeps the change feed
	retention, err := trashRetention(tx)
	if err != nil {
		return nil, err
	}

	retention = min(retention, ChangeRetention)
	switch {
	case at.After(now.Add(time.Hour)): // the caller's clock may be ahead
		return nil, fmt.Errorf("%w: %s is in the future", errPastUnavailable, at.Format(time.RFC3339))
	case now.Sub(at) > retention:
		return nil, fmt.Errorf("%w: history is kept for %d days", errPastUnavailable, retention/(24*time.Hour))
	case at.Before(restoredAt):
		return nil, fmt.Errorf("%w: the organisation's files were restored from a backup on %s",
			errPastUnavailable, restoredAt.Format(time.RFC3339))
	}
	return &pastView{view: v, ledger: tx, at: at, index: tx.Index(), drives: map[authz.AccountID]drivetree.PastState{}}, nil
}

// driveState returns the past state of a drive, and caches it.
func (pv *pastView) driveState(drive authz.AccountID) (state drivetree.PastState, err error) {
	s, err := drivetree.LoadShared(pv.Tx, drive)
	if outer, err := drivetree.LoadShared(pv.Tx, drivetree.Outermost(pv.Tx, drive)); err == nil && outer.Created.Before(s.Created) {
		s = outer // the folder was a part of that one before
	}
	if err == nil && pv.at.Before(timeline.Load(pv.Tx).Actual(s.Created, time.Now())) {
		return state, fmt.Errorf("%w: the folder was shared on %s; use its files' version history instead",
			errPastUnavailable, s.Created.Format(time.RFC3339))
	}
	drive = drivetree.Outermost(pv.Tx, drive)
	if cached, ok := pv.drives[drive]; ok {
		return cached, nil
	}
	start := func(drive authz.AccountID) drivetree.Position {
		return drivetree.HistoryStart(pv.ledger, drive, pv.Account)
	}
	state, err = drivetree.AsOf(pv.Tx, drive, pv.at, pv.index, start)
	if err == nil {
		pv.drives[drive] = state
	}
	return state, err
}

// lookup returns the entry that was at relPath below startFolder.
func (pv *pastView) lookup(startFolder authz.FileID, relPath string) (driveview.Entry, error) {
	entry, err := pv.find(startFolder)
	for name := range strings.SplitSeq(relPath, "/") {
		if err != nil {
			break
		}
		if name != "" {
			entry, err = pv.pastChild(entry, name)
		}
	}
	if err != nil && relPath != "" {
		err = fmt.Errorf("%q: %w", relPath, err)
	}
	return entry, err
}

// pastChild returns the entry that had the given name in parent.
func (pv *pastView) pastChild(parent driveview.Entry, name string) (driveview.Entry, error) {
	if !parent.Folder {
		return parent, fmt.Errorf("%w: %q was a file", drivetree.ErrNotFound, parent.Name)
	}
	drive, folder := parent.ChildLocation()
	past, err := pv.driveState(drive)
	if err != nil {
		return parent, err
	}
	pastEntry, err := past.Child(drive, folder, name)
	if err != nil {
		return parent, err
	}

	child, err := pv.view.Find(pastEntry.ID) // checks the present permissions
	if err != nil {
		return child, err
	}
	child.Entry, err = pv.withPastVersion(pastEntry)
	return child, err
}

// find returns the past state of an entry. The root folder and shared folders are returned as they are now.
func (pv *pastView) find(id authz.FileID) (driveview.Entry, error) {
	entry, err := pv.view.Find(id)
	if err != nil || entry.Shared != "" || entry.ID == drivetree.Top || entry.ID == drivetree.Attachments || entry.ID == drivetree.Trash {
		return entry, err
	}
	if entry.ID == driveview.SharedWithMeID || entry.Parent == driveview.SharedWithMeID {
		return entry, fmt.Errorf("%w: use the version history of the files that are shared with you", errPastUnavailable)
	}
	past, err := pv.driveState(entry.Drive)
	if err != nil {
		return entry, err
	}
	entry.Entry, err = past.Find(entry.ID)
	if err != nil || pv.IsOutOfReach(entry.Parent) {
		return entry, cmp.Or(err, drivetree.ErrNotFound)
	}
	entry.Entry, err = pv.withPastVersion(entry.Entry)
	return entry, err
}

// list yields a folder's past children.
func (pv *pastView) list(entry driveview.Entry, after string) iter.Seq2[drivetree.Entry, error] {
	return func(yield func(drivetree.Entry, error) bool) {
		drive, folder := entry.ChildLocation()
		past, err := pv.driveState(drive)
		if err != nil {
			yield(drivetree.Entry{}, err)
			return
		}
		for e, err := range pv.Filter(past.List(drive, folder, after)) {
			if err == nil && (e.Drive != drive || past.HasChanged(e.ID)) && pv.IsOutOfReach(e.ID) {
				continue
			}
			if err == nil && pv.Scope != "" {
				if _, err := pv.view.Find(e.ID); err != nil {
					continue // it has since been moved out of the token's folder
				}
			}
			if err == nil {
				e, err = pv.withPastVersion(e)
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// withPastVersion fills in the details of the version that a file had, unless that is still its newest. If the version
// was pruned, or the account may not see it, it uses the next one.
func (pv *pastView) withPastVersion(e drivetree.Entry) (drivetree.Entry, error) {
	if e.Folder {
		return e, nil
	}
	if file, _, err := filerecords.NewestIncludingTrash(pv.Tx, e.ID); err != nil || e.Root != nil && e.Version == file.Newest {
		return e, err
	}
	for v, err := range filerecords.Versions(pv.Tx, e.ID) {
		if err != nil {
			return e, err
		}
		if v.Number >= e.Version && filerecords.IsVisible(pv.Tx, pv.Account, e.ID, v) {
			e.Newest = drivetree.Newest{Version: v.Number, Size: v.Size, Root: v.Root.Bytes()}
			e.Changed = v.Created.UTC()
			return e, nil
		}
	}
	return e, fmt.Errorf("file %s, version %d: %w", e.ID, e.Version, filerecords.ErrNoVersion)
}

// entryWithPath converts an entry for the API, with the path that it had at the time.
func (pv *pastView) entryWithPath(entry driveview.Entry) (api.DriveEntry, error) {
	result := driveview.APIEntry(entry.Entry)
	if entry.Shared != "" {
		return pv.view.EntryWithPath(entry.Entry)
	}
	result.Path = entry.Name
	for parent := entry.Parent; entry.ID != pv.Scope && parent != "" && parent != drivetree.Top && parent != pv.Scope; {
		ancestor, err := pv.find(parent)
		if err != nil {
			return result, err
		}
		if ancestor.Shared != "" { // prepend its current path
			above, err := pv.view.EntryWithPath(ancestor.Entry)
			result.Path = path.Join(above.Path, result.Path)
			return result, err
		}
		result.Path = path.Join(ancestor.Name, result.Path)
		parent = ancestor.Parent
	}
	return result, nil
}

// listing is a lookupFunc for the past.
func (pv *pastView) listing(r api.LookupRequest) (api.Listing, error) {
	result := api.Listing{Entries: []api.DriveEntry{}}
	entry, err := pv.lookup(driveview.FolderID(r.In), r.Path)
	if err != nil {
		return result, err
	}
	result.Entry, err = pv.entryWithPath(entry)
	if err != nil || !entry.Folder {
		return result, err
	}
	err = pv.fillFolderPage(&result, r, entry, pv.list, withoutPath)
	return result, err
}
