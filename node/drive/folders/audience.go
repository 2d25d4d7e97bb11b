package folders

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/links/audience"
	"github.com/valise-mail/valise/replication"
)

// This file shows a caller the audiences of the entries in their view.

// Access reports who has access to the entry at a path relative to id.
func (f *Folders) Access(ctx context.Context, caller authtypes.Caller, id, path string) (result api.Access, err error) {
	f.catchUp(ctx) // a link may have just been created on another node
	err = f.View(ctx, caller, func(tx *Tx) error {
		e, err := tx.view.Lookup(driveview.FolderID(id), path)
		if err != nil {
			return err
		}
		result, err = tx.describeAccess(e)
		return err
	})
	return result, err
}

func (tx *Tx) audienceConditions() audience.Conditions {
	return tx.folders.audienceConditions(tx.Now)
}

func (f *Folders) audienceConditions(now time.Time) audience.Conditions {
	return audience.Conditions{Now: now, InternalDomains: f.Links.InternalDomains()}
}

func (tx *Tx) describeAccess(e driveview.Entry) (result api.Access, err error) {
	e.Deleted, err = drivetree.DeletedAt(tx, e.ID)
	if err != nil && e.ID != driveview.SharedWithMeID { // that folder has no record
		return result, err
	}
	result.Entry, err = tx.view.EntryWithPath(e.Entry)
	if err != nil {
		return result, err
	}
	result.Partial = e.Parent == driveview.SharedWithMeID
	result.Closed = drivetree.IsClosedBelow(tx, e.Resource(), "")
	result.OnlyInternalLinks = !result.Partial && !drivetree.MayLinkOutsiders(tx, tx.caller.Account, e.Resource().Drive)

	a, err := tx.view.audienceOf(audience.NewReader(tx, tx.audienceConditions()), e.Entry)
	if err != nil {
		return result, err
	}
	result.Audience, err = tx.viewer().Describe(a.Members, a.Links())
	if err != nil {
		return result, err
	}
	for i, l := range result.Links {
		result.Links[i].Inherited = l.Target != result.Entry.ID
	}

	if !result.Partial {
		result.Resumable, err = tx.describeResumable(e.ID)
		if err != nil {
			return result, err
		}
	}

	inside, complete, err := tx.omittedInside(e.Entry)
	result.Incomplete = !complete
	result.Omitted = tx.viewer().DescribeOmissions(append(inside, a.Omissions...))
	return result, err
}

func (tx *Tx) describeResumable(id authz.FileID) ([]api.AccessLink, error) {
	links, err := audience.NewReader(tx, tx.audienceConditions()).Resumable(id)
	if err != nil {
		return nil, err
	}
	described, err := tx.viewer().Describe(nil, links)
	return described.Links, err
}

// audienceOf returns as much of an entry's audience as the account may know. A member of a single file sees only its
// owner and its other members.
func (v view) audienceOf(r *audience.Reader, e drivetree.Entry) (*audience.Audience, error) {
	if e.ID == driveview.SharedWithMeID {
		return r.Of(drivetree.Entry{ID: drivetree.Top, Drive: v.Account, Folder: true})
	}
	if e.Parent != driveview.SharedWithMeID {
		return r.Of(e)
	}
	e, err := drivetree.FindAny(v.Tx, e.ID)
	if err != nil {
		return nil, err
	}
	a, err := r.Of(e)
	if err != nil {
		return nil, err
	}
	isHidden := func(m audience.Member) bool { return m.Through == api.ThroughFolder }
	return &audience.Audience{Members: slices.DeleteFunc(slices.Clone(a.Members), isHidden)}, nil
}

func (tx *Tx) viewer() audience.Viewer {
	return audience.Viewer{
		Tx:      tx.Tx,
		Account: tx.caller.Account,
		Path:    func(id authz.FileID) string { return tx.folders.FolderPath(tx.Tx, tx.caller.Account, id) },
		Member: func(g drivetree.Grantee) api.FolderMember {
			return membership.DescribeMembers(tx, []drivetree.Grantee{g}).Members[0]
		},
	}
}

// omittedInside returns what a link to e omits, whether or not one exists.
func (tx *Tx) omittedInside(e drivetree.Entry) (_ []audience.Omission, complete bool, err error) {
	if !e.Folder || e.Parent == "" || e.ID == drivetree.Attachments || e.ID == driveview.SharedWithMeID {
		return nil, true, nil
	}
	if e.Shared != "" {
		e = driveview.SharedRoot(e.Shared)
	}
	entries, complete, err := tx.view.subtree(e, maxImpactFiles, false)
	if err != nil {
		return nil, false, err
	}
	omissions, err := audience.OmittedFrom(tx, tx.audienceConditions(), e.ID, entries)
	return omissions, complete, err
}

// subtree returns top and up to limit of its descendants, breadth-first. Of shared folders, it enters only the nested ones,
// and restricted ones only if withRestricted is set. It includes all mount points, even beyond the limit.
func (v view) subtree(top drivetree.Entry, limit int, withRestricted bool) (entries []drivetree.Entry, complete bool, err error) {
	entries = []drivetree.Entry{top}
	for i := 0; i < len(entries); i++ {
		enters := entries[i].Shared == "" || withRestricted && entries[i].Drive != v.Account || drivetree.IsOpenSubfolder(v.Tx, entries[i])
		if !entries[i].Folder || !enters {
			continue
		}
		folder := entries[i].Resource()
		for e, err := range v.Filter(drivetree.List(v.Tx, folder.Drive, folder.ID, "")) {
			if err != nil {
				return nil, false, err
			}
			if len(entries) > limit {
				mounts, err := v.mountPointsBelow(top)
				return append(entries, mounts...), false, err
			}
			entries = append(entries, e)
		}
	}
	return entries, true, nil
}

func (v view) mountPointsBelow(folder drivetree.Entry) (mounts []drivetree.Entry, err error) {
	for _, shared := range drivetree.VisibleFolders(v.Tx, v.Account) {
		mount, err := v.MountPoint(shared)
		if err != nil {
			return nil, err
		}
		if slices.Contains(v.foldersAbove(shared), folder.Resource()) {
			mounts = append(mounts, mount)
		}
	}
	return mounts, nil
}

// A marker marks the entries of a list that outsiders can reach.
type marker struct {
	view      view
	audiences audience.Marker
	seesLinks bool
}

func (f *Folders) newMarker(tx *replication.Tx, caller authtypes.Caller, now time.Time) marker {
	return marker{
		view:      viewOf(tx, caller),
		audiences: audience.NewMarker(tx, f.audienceConditions(now)),
		seesLinks: caller.May(authz.List, authz.Grants),
	}
}

// mark returns the mark of the entry with an ID.
func (m marker) mark(id string) (api.Outsiders, error) {
	e, err := m.view.ByID(authz.FileID(id))
	if errors.Is(err, drivetree.ErrNotFound) {
		return api.Outsiders{}, nil
	}
	if err != nil {
		return api.Outsiders{}, err
	}
	return m.markOf(e.Entry)
}

func (m marker) markOf(e drivetree.Entry) (api.Outsiders, error) {
	if !m.seesLinks || e.Parent == driveview.SharedWithMeID {
		return api.Outsiders{}, nil
	}
	mark, err := m.audiences.Mark(e)
	if errors.Is(err, drivetree.ErrNotFound) { // "Shared with me", or a folder that is being handed over
		return mark, nil
	}
	return mark, err
}

// marking returns a converter that also sets the Outsiders field.
func (m marker) marking(convert converter) converter {
	return func(e drivetree.Entry) (api.DriveEntry, error) {
		entry, err := convert(e)
		if err == nil {
			entry.Outsiders, err = m.markOf(e)
		}
		return entry, err
	}
}

// markEntries sets the Outsiders field of some entries.
func (f *Folders) markEntries(caller authtypes.Caller, entries []api.DriveEntry) error {
	return f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		m := f.newMarker(tx, caller, f.Cluster.Now())
		for i, e := range entries {
			entries[i].Outsiders, err = m.mark(e.ID)
			if err != nil {
				return err
			}
		}
		return nil
	})
}
