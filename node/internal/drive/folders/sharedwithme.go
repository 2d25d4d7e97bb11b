package folders

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
)

// This file implements "Shared with me", a read-only folder that exists only in views. It has the files that were
// shared individually with the account, from drives that it cannot otherwise read. Their entries have this folder as
// their parent, so that nothing reveals where they are stored.

const sharedWithMeID authz.FileID = apitypes.DriveSharedWithMe

var errNotOwner = errkind.Errorf(errkind.Forbidden,
	`files in "Shared with me" can be renamed, moved, deleted or shared only by their owners`)

// sharedWithMe returns the folder. Its name is numbered if the account has a real entry of that name.
func (v view) sharedWithMe() viewEntry {
	name := drivetree.FreeName(v.tx, v.account, drivetree.Top, apitypes.SharedWithMeName)
	folder := drivetree.Entry{ID: sharedWithMeID, Drive: v.account, Parent: drivetree.Top, Name: name, Folder: true}
	return viewEntry{folder, drivetree.Read}
}

// hasSharedWithMe reports whether the folder has a path, which is the case once a file is shared with the account.
func (v view) hasSharedWithMe() bool {
	for range drivetree.FilesSharedWith(v.tx, v.account, "") {
		return v.scope == ""
	}
	return false
}

// namesSharedWithMe reports whether a name in the root folder refers to the folder.
func (v view) namesSharedWithMe(name string) bool {
	isSimilar := strings.HasPrefix(filename.Fold(name), filename.Fold(apitypes.SharedWithMeName))
	return isSimilar && v.hasSharedWithMe() && filename.Same(name, v.sharedWithMe().Name)
}

// sharedFileNames returns the listed names of the files that are shared with the account. See FilesSharedWith for
// similarTo.
func (v view) sharedFileNames(similarTo string) map[authz.FileID]string {
	if v.scope != "" {
		return nil
	}
	names := maps.Collect(drivetree.FilesSharedWith(v.tx, v.account, similarTo))
	markDuplicates(names)
	return names
}

// markDuplicates adds the start of the file's id to each name that several files have. None of them keeps the plain
// name, so that a client that saves to it cannot write to another owner's file.
func markDuplicates(names map[authz.FileID]string) {
	const markLength = 8
	unmarked := map[string][]authz.FileID{}
	var ambiguous []string
	for id, name := range names {
		folded := filename.Fold(name)
		unmarked[folded] = append(unmarked[folded], id)
		if len(unmarked[folded]) == 2 {
			ambiguous = append(ambiguous, folded)
		}
	}
	for i := 0; i < len(ambiguous); i++ {
		for _, id := range unmarked[ambiguous[i]] {
			names[id] = filename.Marked(names[id], fmt.Sprintf("%.*s", markLength, id))
			ambiguous = append(ambiguous, filename.Fold(names[id])) // another file may have that as its plain name
		}
		delete(unmarked, ambiguous[i])
	}
}

// sharedFileByID returns a file of the folder. Its name is not marked, because finding duplicates needs a scan.
func (v view) sharedFileByID(id authz.FileID) (viewEntry, error) {
	right, name := drivetree.SharedFileRight(v.tx, v.account, id)
	if right == noRight || v.scope != "" {
		return viewEntry{}, fmt.Errorf("%s: %w", id, drivetree.ErrNotFound)
	}
	return v.sharedFile(id, name)
}

// sharedFileByName returns the file that the folder lists under a name.
func (v view) sharedFileByName(name string) (viewEntry, error) {
	for id, listed := range v.sharedFileNames(name) {
		if filename.Same(listed, name) {
			return v.sharedFile(id, listed)
		}
	}
	return viewEntry{}, drivetree.ErrNotFound
}

// sharedFile returns a file's entry with the given name, or ErrNotFound if it does not belong in the folder. The entry's
// right is Read even for an editor: only requireEditor considers the right to the file itself.
func (v view) sharedFile(id authz.FileID, name string) (viewEntry, error) {
	e, err := drivetree.FindAny(v.tx, id)
	if err != nil {
		return viewEntry{}, err
	}
	right, _ := drivetree.SharedFileRight(v.tx, v.account, id)
	if right == noRight || drivetree.RightOf(v.tx, v.account, e.Drive) != noRight {
		return viewEntry{}, drivetree.ErrNotFound
	}
	e.Parent = sharedWithMeID
	e.Name = name
	return viewEntry{e, drivetree.Read}, nil
}

// sharedFiles yields the files of the folder that sort after a name, like drivetree.List.
func (v view) sharedFiles(after string) iter.Seq2[drivetree.Entry, error] {
	return func(yield func(drivetree.Entry, error) bool) {
		names := v.sharedFileNames("")
		byName := map[string]authz.FileID{}
		start := filename.Fold(after)
		for id, name := range names {
			if folded := filename.Fold(name); folded > start {
				byName[folded] = id
			}
		}
		for _, folded := range slices.Sorted(maps.Keys(byName)) {
			id := byName[folded]
			file, err := v.sharedFile(id, names[id])
			if !errors.Is(err, drivetree.ErrNotFound) && !yield(file.Entry, err) {
				return
			}
		}
	}
}

// describeSharedFile converts an entry of the folder for the API.
func (v view) describeSharedFile(e drivetree.Entry) apitypes.DriveEntry {
	result := apiEntry(e)
	result.Path = v.sharedWithMe().Name + "/" + result.Name
	result.May = drivetree.ContentRight(v.tx, v.account, e.Resource()).String()
	if _, err := authz.LoadAccount(v.tx, e.Drive); err == nil {
		result.Owner, result.OwnerAddress = nameAndAddress(v.tx, e.Drive)
	}
	return result
}

// requireEditor fails unless the account may add versions to a file.
func (v view) requireEditor(file viewEntry) error {
	if file.right >= drivetree.Write || !file.Folder && drivetree.ContentRight(v.tx, v.account, file.Resource()) >= drivetree.Write {
		return nil
	}
	if file.Parent == sharedWithMeID {
		return errFileReadOnly
	}
	return errReadOnly
}

var errFileReadOnly = errkind.Errorf(errkind.Forbidden, "you have read-only access to this file")
