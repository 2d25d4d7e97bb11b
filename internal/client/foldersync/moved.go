package foldersync

import (
	"cmp"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
)

// When sync starts without a saved state, each local file is linked with its counterpart: the file in the drive of
// which it is a copy. match.go does that by path. This file handles the files that remain because they, or a folder
// above them, were moved in the drive. It works in three phases:
//   - selectUnmatched finds the local files and folders without a counterpart.
//   - collectCandidates searches the drive's history for entries that were once at their paths. Each such candidate has
//     the type occurrence, which describes the entry as it was at that time.
//   - assign chooses at most one candidate for each local file.
//
// An item is the sync state's record of a file or folder. Has(local) and Has(remote) report whether it exists on the
// disk and in the drive. Its Drive.ID is the ID of the server's entry.

// A moveMatcher holds the state of that search. A counterpart must have been at the local file's path, with its size
// and date. It may have been edited, deleted or moved out of the synced folder since.
type moveMatcher struct {
	matcher
	history history

	toVisit  map[itemID]bool              // the unmatched local entries and the folders above them
	searches []fileSearch                 // the unmatched local files that have candidates
	assigned map[string]bool              // by the drive's id: files that this matcher has assigned
	versions map[string][]api.FileVersion // by the drive's id
}

// A fileSearch is a local file and the files that the drive has had at its path.
type fileSearch struct {
	file       itemID
	candidates []occurrence
}

// matchMoved runs after all entries that are still at their paths have been matched.
func (m matcher) matchMoved() error {
	mm := moveMatcher{
		matcher:  m,
		toVisit:  map[itemID]bool{},
		assigned: map[string]bool{},
		versions: map[string][]api.FileVersion{},
	}
	filter := mm.selectUnmatched()
	if len(filter) == 0 {
		return nil
	}

	root, err := m.feed.client.Stat(m.ctx, m.marker.Folder, "")
	if err != nil {
		return err
	}
	since := root.Created.Unix()
	if root.Shared { // its entry can be newer than its content
		since = 0
	}
	mm.history, err = m.readHistory(since, filter)
	if err != nil {
		return err
	}

	if err := mm.collectCandidates(reconcile.Root, []string{m.marker.Folder}); err != nil {
		return err
	}
	return mm.assign()
}

// selectUnmatched fills toVisit, and returns a filter that selects the names and sizes of those entries.
func (m *moveMatcher) selectUnmatched() historyFilter {
	filter := historyFilter{}
	for localItem := range m.all() {
		if !m.isUnmatched(localItem) {
			continue
		}
		for localItem.ID > reconcile.Root && !m.toVisit[localItem.ID] { // add it and its ancestors
			m.toVisit[localItem.ID] = true
			filter.add(localItem.On[local])
			localItem = m.Get(localItem.On[local].Parent)
		}
	}
	return filter
}

// isUnmatched reports whether a local entry lacks a counterpart. A live or deleted file with the same name counts only
// if it has the same size and date, because the name may have been reused.
func (m matcher) isUnmatched(localItem syncItem) bool {
	if !localItem.Has(local) || localItem.Has(remote) || localItem.Disk.Problem != "" || localItem.Drive.Shared {
		return false
	}
	if !m.covers(localItem.ID) {
		return false
	}
	remoteItem := m.findRemoteByName(localItem, localItem.On[local].Parent)
	if localItem.Folder {
		return remoteItem.ID == 0 && !localItem.WasSynced()
	}
	// The item is compared with itself: if it is linked with a file in the trash, its remote fields hold that file's
	// size and date.
	matchesTrash := isCopyOf(localItem, localItem)
	return !isCopyOf(localItem, remoteItem) && !matchesTrash
}

// isCopyOf reports whether a local file has the size and date that an item has, or last had, in the drive.
func isCopyOf(localItem, other syncItem) bool {
	return other.Drive.ID != "" && hasSizeAndDate(localItem, other.On[remote].Size, other.Drive.Modified)
}

// collectCandidates adds a search for each unmatched file below a local folder. driveFolderIDs are the folders that the
// drive has had at its path.
func (m *moveMatcher) collectCandidates(folder itemID, driveFolderIDs []string) error {
	goneEntries, err := m.listGoneFolders(driveFolderIDs)
	if err != nil {
		return err
	}

	for localItem := range m.localChildren(folder) {
		noLongerShared := localItem.Drive.Shared && !localItem.Has(remote)
		if !m.toVisit[localItem.ID] || noLongerShared {
			continue
		}
		candidates := m.candidates(localItem, driveFolderIDs, goneEntries)
		switch {
		case localItem.Folder:
			err = m.orPostpone(localItem, func() error { return m.collectInSubfolder(localItem, candidates) })
		case len(candidates) > 0:
			m.searches = append(m.searches, fileSearch{localItem.ID, candidates})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// collectInSubfolder continues collectCandidates in a subfolder, with every drive folder that has had its path.
func (m *moveMatcher) collectInSubfolder(localItem syncItem, candidates []occurrence) error {
	var driveFolderIDs []string
	if localItem.Has(remote) { // a shared folder is joined under any name
		driveFolderIDs = append(driveFolderIDs, localItem.Drive.ID)
	}
	for _, candidate := range candidates {
		driveFolderIDs = append(driveFolderIDs, candidate.ID)
	}

	if len(driveFolderIDs) > 0 && m.isUnmatched(localItem) {
		m.markDeletedInDrive(localItem.ID)
		m.checkpoint()
	}
	slices.Sort(driveFolderIDs)
	return m.collectCandidates(localItem.ID, slices.Compact(driveFolderIDs))
}

// listGoneFolders returns the entries of the given folders that are now in the trash or outside the synced folder. The
// history alone would miss entries that have not changed for a long time.
func (m *moveMatcher) listGoneFolders(driveFolderIDs []string) (history, error) {
	entries := history{}
	for _, driveID := range driveFolderIDs {
		if folder := m.byDriveID(driveID); folder.Has(remote) {
			continue
		}
		for e, err := range m.feed.client.List(m.ctx, driveID) {
			if driveapi.IsGone(err) {
				break
			}
			if err != nil {
				return nil, err
			}
			where := locationOf(driveID, m.traits.Substitute(e.Name))
			entries[where] = append(entries[where], occurrence{DriveEntry: e})
		}
	}
	return entries, nil
}

// candidates returns the entries of a local entry's kind that have had its name in the folders, newest first.
func (m *moveMatcher) candidates(localItem syncItem, driveFolderIDs []string, goneEntries history) []occurrence {
	var found []occurrence
	for _, driveID := range driveFolderIDs {
		where := location{driveID, filename.Fold(localItem.On[local].Name)}
		found = append(found, m.history[where]...)
		found = append(found, goneEntries[where]...)
		folder := m.byDriveID(driveID)
		if !folder.Has(remote) {
			continue
		}
		for _, child := range m.Children(remote, folder.ID, localItem.On[local].Name) {
			found = append(found, occurrenceOf(m.Get(child)))
		}
	}

	slices.Reverse(found)
	return slices.DeleteFunc(found, func(candidate occurrence) bool { return candidate.Folder != localItem.Folder })
}

// occurrenceOf describes an item of the remote tree.
func occurrenceOf(remoteItem syncItem) occurrence {
	e := api.DriveEntry{ID: remoteItem.Drive.ID, Folder: remoteItem.Folder, Size: remoteItem.On[remote].Size}
	e.Modified = time.Unix(0, remoteItem.Drive.Modified)
	return occurrence{DriveEntry: e}
}

// assign gives each file of the drive to at most one local file. The local file at its present path has priority.
func (m *moveMatcher) assign() error {
	var unassigned []fileSearch
	for _, search := range m.searches {
		localItem := m.Get(search.file)
		driveIDAtPath := m.findRemoteByName(localItem, localItem.On[local].Parent).Drive.ID
		hasSamePath := func(candidate occurrence) bool { return candidate.ID == driveIDAtPath }
		candidate, err := m.choose(localItem, search.candidates, hasSamePath)
		if err != nil {
			return err
		}
		if candidate.ID == "" {
			unassigned = append(unassigned, search)
		} else {
			m.assigned[candidate.ID] = true // the planner joins the two
		}
	}

	for _, search := range unassigned {
		localItem := m.Get(search.file)
		if m.isPostponed(localItem.ID) {
			continue
		}
		candidate, err := m.choose(localItem, search.candidates, m.isUnassigned)
		// A file that was moved out of an excluded folder may have been downloaded again, and its old copy left behind.
		isDuplicate := err == nil && candidate.ID == "" && m.only != nil
		if isDuplicate {
			candidate, err = m.choose(localItem, search.candidates, func(occurrence) bool { return true })
		}
		if err != nil {
			return err
		}
		if candidate.ID != "" && !m.isPostponed(localItem.ID) {
			m.assigned[candidate.ID] = true
			m.linkOccurrence(localItem, candidate, isDuplicate)
		}
	}
	return nil
}

// isUnassigned reports whether a candidate is still available, that is, no other local file is known to be its copy.
func (m *moveMatcher) isUnassigned(candidate occurrence) bool {
	candidateItem := m.byDriveID(candidate.ID)
	switch {
	case m.assigned[candidate.ID], m.only != nil && candidateItem.WasSynced() && !candidateItem.Unverified:
		return false
	case candidateItem.Has(local):
		return m.isUnmatched(candidateItem) // then it was linked only by its path in the trash
	case candidateItem.Has(remote):
		where := candidateItem.On[remote].Place
		return !slices.ContainsFunc(m.Children(local, where.Parent, where.Name), func(id itemID) bool {
			return isCopyOf(m.Get(id), candidateItem)
		})
	}
	return true
}

// choose returns the first allowed candidate that had a local file's size and date, or the zero occurrence. It requests
// the versions of a file only if the history is incomplete, and only once.
func (m *moveMatcher) choose(
	localItem syncItem, candidates []occurrence, allowed func(occurrence) bool,
) (occurrence, error) {
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(candidate occurrence) bool { return !allowed(candidate) })
	var sameSize occurrence
	for _, candidate := range candidates {
		if hasSizeAndDate(localItem, candidate.Size, modifiedOf(candidate.DriveEntry)) {
			return candidate, nil
		}
		if candidate.Size == localItem.Disk.Size && sameSize.ID == "" {
			sameSize = candidate
		}
	}

	// If a file was at the path before the history begins, one of its earlier versions may match.
	for _, candidate := range candidates {
		if !candidate.predatesHistory {
			continue
		}
		var versions []api.FileVersion
		err := m.orPostpone(localItem, func() (err error) {
			versions, err = m.versionsOf(candidate.ID)
			return err
		})
		if err != nil || m.isPostponed(localItem.ID) {
			return occurrence{}, err
		}
		for _, v := range versions {
			candidate.Version = v.Version
			candidate.CID = v.CID
			candidate.Size = v.Size
			candidate.Modified = cmp.Or(v.Modified, v.Created)
			if hasSizeAndDate(localItem, candidate.Size, modifiedOf(candidate.DriveEntry)) {
				return candidate, nil
			}
			if candidate.Size == localItem.Disk.Size && sameSize.ID == "" {
				sameSize = candidate
			}
		}
	}

	if m.Copied { // copying a folder may change its dates
		return sameSize, nil
	}
	return occurrence{}, nil
}

func (m *moveMatcher) versionsOf(id string) ([]api.FileVersion, error) {
	if versions, cached := m.versions[id]; cached {
		return versions, nil
	}
	resp, err := m.feed.client.Versions(m.ctx, id)
	if err != nil && !driveapi.IsGone(err) {
		return nil, err
	}
	m.versions[id] = resp.Versions
	return resp.Versions, nil
}

// linkOccurrence links a local file with its counterpart, which counts as moved or deleted. The link is not marked as
// Guessed, because that would make the later verification compare the dates again, and the drive may have changed the
// version's date since.
func (m *moveMatcher) linkOccurrence(localItem syncItem, candidate occurrence, isDuplicate bool) {
	candidateItem := m.byDriveID(candidate.ID)
	m.unlink(localItem.ID)
	if candidateItem.Has(remote) && !isDuplicate {
		m.link(m.Get(localItem.ID), candidateItem)
		m.change(candidateItem.ID, func(localItem *syncItem) { localItem.Drive.Guessed = false })
		return
	}

	if candidateItem.Has(local) && !isDuplicate {
		m.unlink(candidateItem.ID)
	}
	m.change(localItem.ID, func(localItem *syncItem) {
		m.feed.updateMetadata(localItem, candidate.DriveEntry)
		localItem.Drive.Duplicate = isDuplicate
		localItem.Synced.Place = localItem.On[local].Place
	})
	m.checkpoint()
}

// unlink makes a local item forget its counterpart in the drive.
func (t *trees) unlink(id itemID) {
	t.change(id, func(localItem *syncItem) {
		localItem.On[remote] = reconcile.State{}
		localItem.Synced = reconcile.State{}
		localItem.Drive = reconcile.Drive{}
	})
}
