package drivetree

import (
	"bytes"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// An orphan is an entry to which no root and no trash leads. This file finds the topmost ones: the entries inside an orphaned folder
// are not orphans themselves.
//
// The entries of one folder have adjacent keys and share their fate, so the search reads one key for each folder, however many files
// that has. Every verdict comes from a single snapshot, so concurrent changes cannot cause a false one.

// orphanPageSize is the number of folders and orphans after which a page ends.
const orphanPageSize = 1000

// Orphans returns all orphans. It needs a read-only transaction. A nested folder that has lost its entry appears as that entry,
// without a Parent. Entries that a running transfer, handover, merge or deletion has yet to reach are not orphans.
func Orphans(tx authz.Reader) (orphans []Entry, _ error) {
	for from := []byte(nil); ; {
		page, next, err := OrphanPage(tx, from)
		if err != nil {
			return nil, err
		}
		orphans = append(orphans, page...)
		if next == nil {
			return orphans, nil
		}
		from = next
	}
}

// OrphanPage is a bounded part of Orphans, for paging.Pages. from is nil for the first page, and next is nil after the last.
func OrphanPage(tx authz.Reader, from []byte) (orphans []Entry, next []byte, err error) {
	s := newOrphanSearch(tx)
	switch {
	case from == nil:
		next, err = s.scanEntries(entryKeys)
	case bytes.HasPrefix(from, entryKeys):
		next, err = s.scanEntries(from)
	default:
		next, err = s.scanNested(from)
	}
	return s.found, next, err
}

// An orphanSearch reads one page.
type orphanSearch struct {
	tx        authz.Reader
	transfers []authz.FileID
	acyclic   map[authz.FileID]bool // folders whose ancestors are known to end
	budget    int
	found     []Entry
}

func newOrphanSearch(tx authz.Reader) *orphanSearch {
	return &orphanSearch{tx: tx, transfers: Transfers(tx, ""), acyclic: map[authz.FileID]bool{}, budget: orphanPageSize}
}

// scanEntries examines the folders whose entries start at a key, and returns the start of the next page.
func (s *orphanSearch) scanEntries(from []byte) (next []byte, _ error) {
	for ; s.budget > 0; s.budget-- {
		key, value, found := firstInRange(s.tx, from, replication.PrefixEnd(entryKeys))
		if !found {
			return slices.Clone(sharedKeys), nil
		}
		e, err := DecodeEntry(key, value)
		if err != nil {
			return nil, err
		}

		isCutOff, err := s.isCutOff(e.Drive, e.Parent)
		if err != nil {
			return nil, err
		}
		if isCutOff {
			s.found = append(s.found, e)
			from = append(slices.Clone(key), 0)
			continue
		}

		if folder := entryOf(s.tx, e.Parent); s.headsCycle(folder) {
			head, err := FindAny(s.tx, folder)
			if err != nil {
				return nil, err
			}
			s.found = append(s.found, head)
		}
		from = replication.PrefixEnd(folderPrefix(e.Drive, e.Parent))
	}
	return from, nil
}

// scanNested examines the shared folders that start at a key, and returns the start of the next page.
func (s *orphanSearch) scanNested(from []byte) (next []byte, _ error) {
	for key, data := range s.tx.Scan(from, replication.PrefixEnd(sharedKeys)) {
		if s.budget == 0 {
			return slices.Clone(key), nil
		}
		s.budget--

		folder, err := decodeShared(authz.AccountID(key[len(sharedKeys):]), data)
		if err != nil {
			return nil, err
		}
		if s.hasLostEntry(folder) {
			s.found = append(s.found, folder.missingEntry())
		}
	}
	return nil, nil
}

func (s *orphanSearch) hasLostEntry(folder SharedFolder) bool {
	if folder.Parent == "" {
		return false
	}
	_, hasEntry := s.tx.Get(locationKey(folder.Entry))
	return !hasEntry && !isBeingErased(s.tx, folder.Parent)
}

func (s SharedFolder) missingEntry() Entry {
	return Entry{ID: s.Entry, Drive: s.Parent, Name: s.Name, Folder: true, Shared: s.Drive, Created: s.Created, Changed: s.Created}
}

// isCutOff reports whether a drive's entries that name a parent are orphans, because the drive has no such folder.
func (s *orphanSearch) isCutOff(drive authz.AccountID, parent authz.FileID) (bool, error) {
	switch parent {
	case Top, Attachments:
		return !isAccount(s.tx, drive), nil
	case Trash:
		return !isAccount(s.tx, drive) && !isShared(s.tx, drive), nil
	case SharedTop(drive):
		return !isShared(s.tx, drive), nil
	}

	folder, err := FindAny(s.tx, parent)
	switch {
	case err == nil && folder.Drive == drive:
		return !folder.Folder || folder.Shared != "", nil
	case err == nil:
		return !s.willFollow(drive, parent, folder.Drive), nil
	case !errors.Is(err, ErrNotFound):
		return false, err
	case isShared(s.tx, authz.AccountID(parent)):
		return !s.willFollow(drive, parent, authz.AccountID(parent)), nil
	}
	return !isBeingErased(s.tx, drive), nil
}

// willFollow reports whether a handover or a transfer has yet to move a folder's entries to the drive that it is now in.
func (s *orphanSearch) willFollow(from authz.AccountID, folder authz.FileID, to authz.AccountID) bool {
	if _, isPending := s.tx.Get(Handover{To: to}.pendingKey(folder)); isPending {
		return true
	}
	return slices.ContainsFunc(s.transfers, func(id authz.FileID) bool {
		_, hasBacklog := s.tx.Get(Backlog{Transfer: Transfer{ID: id}, Folder: folder, In: from}.key())
		return hasBacklog
	})
}

// entryOf returns the ID of a folder's entry. Only that of a nested folder differs from the folder's own.
func entryOf(tx authz.Reader, folder authz.FileID) authz.FileID {
	if nested, isNested := Nested(tx, authz.AccountID(folder)); isNested {
		return nested.Entry
	}
	return folder
}

// headsCycle reports whether an entry is its own ancestor, and has the lowest ID among those.
func (s *orphanSearch) headsCycle(id authz.FileID) bool {
	var path []authz.FileID
	for current := id; !s.acyclic[current]; {
		if slices.Contains(path, current) {
			return current == id && slices.Min(path) == id
		}
		path = append(path, current)
		loc, err := loadLocation(s.tx, current)
		if err != nil { // a root, a trash, or the missing parent of an orphan
			break
		}
		current = entryOf(s.tx, authz.FileID(loc.Parent))
	}
	for _, folder := range path {
		s.acyclic[folder] = true
	}
	return false
}

// isAccount reports whether a drive belongs to an account whose deletion is not complete.
func isAccount(tx authz.Reader, drive authz.AccountID) bool {
	account, err := authz.LoadAccount(tx, drive)
	return !errors.Is(err, authz.ErrNotFound) && account.Status != authz.Gone
}

// isBeingErased reports whether Erase may be working on a drive. It deletes a folder before the entries in it.
func isBeingErased(tx authz.Reader, drive authz.AccountID) bool {
	if folder, err := LoadShared(tx, drive); err == nil {
		return !folder.AbandonedAt.IsZero()
	}
	account, err := authz.LoadAccount(tx, drive)
	return err == nil && account.Status == authz.Leaving
}
