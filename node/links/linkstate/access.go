package linkstate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// A grant is the record behind a link: it names the sender's account and the files that were sent. This file decides
// what a link still serves after its sender's rights have changed, in particular after an offboarding, when the sender
// has left the organisation and a colleague has received their files.

// An Access describes what a link to a folder can currently read.
//
// It works only while its sender manages the folder. If an offboarded user's links were kept, they are frozen: they serve the
// files as the user left them, without the colleague's later work.
type Access struct {
	right    drivetree.Right // of the sender
	frozen   bool            // the sender was offboarded, so the link does not follow changes
	folder   authz.FileID    // the linked folder, if any
	snapshot string          // set if release 0.5.0 has moved that folder to another drive
	uploads  string          // the snapshot of the files that were added through the link, if it allows that

	message, passedOnFrom authz.SentMessageID // see drivetree.Withheld
}

// accessOf returns the access that a grant has to a drive.
func accessOf(tx authz.Reader, g *authz.Grant, driveID authz.AccountID) (Access, error) {
	if drivetree.StillHasAccess(tx, g.Account, driveID) {
		if drivetree.CurrentAccount(tx, driveID) == g.Account {
			driveID = g.Account
		}
		return Access{right: drivetree.RightOf(tx, g.Account, driveID)}, nil
	}
	if kept, err := drivetree.KeptLinkAtOffboarding(tx, g, driveID); err != nil || !kept {
		return Access{}, err
	}
	return Access{right: drivetree.Manage, frozen: true}, nil
}

// VisibleEntry returns an entry of a linked folder as the link shows it, or drivetree.ErrNotFound if the link does not
// serve it. A link never serves the files that the linked folder has received through other links, nor a shared folder
// inside it, unless that is nested and not restricted. It then returns that folder's root. It omits closed entries.
func (a Access) VisibleEntry(tx authz.Reader, e drivetree.Entry) (drivetree.Entry, error) {
	if e.Shared != "" && !drivetree.IsOpenSubfolder(tx, e) || drivetree.IsClosedBelow(tx, e.Resource(), a.folder) {
		return e, drivetree.ErrNotFound
	}
	visible, err := a.visibleEntry(tx, e)
	if err == nil && e.Shared != "" {
		visible = visible.SharedRoot()
	}
	return visible, err
}

func (a Access) visibleEntry(tx authz.Reader, e drivetree.Entry) (drivetree.Entry, error) {
	if own, err := a.ownUpload(tx, e); !errors.Is(err, drivetree.ErrNotFound) {
		return own, err
	}
	if drivetree.IsConflictCopy(e) {
		return e, drivetree.ErrNotFound
	}
	if receiver, err := a.OmitsReceived(tx, e); err != nil || receiver != "" {
		return e, cmp.Or(err, drivetree.ErrNotFound)
	}
	if a.snapshot != "" {
		return inSnapshot(tx, e, a.snapshot)
	}
	if !a.frozen {
		return a.unlessWithheld(tx, e)
	}

	// The colleague may have moved other files of the sender here, or restored them from the trash.
	inPlace, err := drivetree.UnmovedSinceOffboarding(tx, e.ID)
	if err != nil {
		return e, err
	}
	if !inPlace {
		return e, drivetree.ErrNotFound
	}
	if e.Folder {
		return e, nil
	}

	// The inherited version is the one that was newest at the offboarding.
	v, err := filerecords.InheritedVersion(tx, e.ID)
	return withVersion(e, v, err)
}

// unlessWithheld returns an entry with the version that the link has kept instead of restored content, or drivetree.ErrNotFound.
func (a Access) unlessWithheld(tx authz.Reader, e drivetree.Entry) (drivetree.Entry, error) {
	kept, isWithheld := a.withheld(e)
	switch {
	case !isWithheld:
		return e, nil
	case len(kept) == 0:
		return e, drivetree.ErrNotFound
	}
	v, err := versionWithRoot(tx, e.ID, kept)
	return withVersion(e, v, err)
}

func (a Access) withheld(e drivetree.Entry) (kept []byte, isWithheld bool) {
	if kept, isWithheld = e.Withheld[a.message]; isWithheld {
		return kept, true
	}
	kept, isWithheld = e.Withheld[a.passedOnFrom]
	return kept, isWithheld
}

// Withholds reports whether the link lacks an entry's current state until its owner includes that.
func (a Access) Withholds(e drivetree.Entry) bool {
	_, isWithheld := a.withheld(e)
	return isWithheld && !a.frozen && a.snapshot == ""
}

// Shared returns the part of an access that does not depend on the single link. It suffices for an entry that is withheld from none.
func (a Access) Shared() Access {
	a.message, a.passedOnFrom = "", ""
	return a
}

// NamesWithRoot returns the names of the files in a linked folder that the link serves with the given content.
func (f File) NamesWithRoot(tx authz.Reader, root cid.Cid) (names []string, _ error) {
	folder := f.Folder.Resource()
	drives := []authz.AccountID{folder.Drive}
	for _, drive := range drivetree.NestedBelow(tx, folder) {
		if nested, _ := drivetree.Nested(tx, drive); nested.Inherits() && slices.Contains(drives, nested.Parent) {
			drives = append(drives, drive)
		}
	}
	for _, drive := range drives {
		ids, err := filerecords.FilesWithRoot(tx, drive, root)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			e, err := f.Access.visibleAtAnyDepth(tx, id)
			if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
				return nil, err
			}
			if err == nil && bytes.Equal(e.Root, root.Bytes()) {
				names = append(names, e.Name)
			}
		}
	}
	return names, nil
}

// visibleAtAnyDepth is VisibleEntry for an entry whose folders have not been checked.
func (a Access) visibleAtAnyDepth(tx authz.Reader, id authz.FileID) (drivetree.Entry, error) {
	e, err := drivetree.FindAny(tx, id)
	if err != nil {
		return e, err
	}
	folders, err := drivetree.LinkableFolders(tx, e)
	depth := slices.Index(folders, a.folder)
	if err != nil || depth < 0 {
		return e, cmp.Or(err, drivetree.ErrNotFound)
	}
	for _, id := range folders[:depth] {
		folder, err := drivetree.EntryOfFolder(tx, id)
		if err != nil {
			return e, err
		}
		if _, err := a.VisibleEntry(tx, folder); err != nil {
			return e, err
		}
	}
	return a.VisibleEntry(tx, e)
}

// withVersion returns e with the version that a lookup has returned, or drivetree.ErrNotFound if that was deleted.
func withVersion(e drivetree.Entry, v filerecords.Version, err error) (drivetree.Entry, error) {
	if errors.Is(err, filerecords.ErrNoVersion) {
		return e, drivetree.ErrNotFound
	}
	if err != nil {
		return e, err
	}
	e.Newest = drivetree.Newest{Version: v.Number, Size: v.Size, Root: v.Root.Bytes(), Attributes: v.Attributes}
	e.Changed = v.Created
	return e, nil
}

// LiveFolder finds a folder that is not in the trash, in any drive. A shared folder is named by its drive.
func LiveFolder(tx authz.Reader, id authz.FileID) (drivetree.Entry, error) {
	errNoFolder := fmt.Errorf("folder %s: %w", id, filerecords.ErrNoFile)
	if s, err := drivetree.LoadShared(tx, authz.AccountID(id)); err == nil {
		root := drivetree.Entry{ID: drivetree.SharedTop(s.Drive), Drive: s.Drive, Name: s.Name, Folder: true}
		if s.Parent == "" {
			return root, nil
		}
		e, findErr := drivetree.FindAny(tx, s.Entry)
		root.Name = e.Name
		if live, err := drivetree.IsLive(tx, s.Entry); !live {
			return root, cmp.Or(findErr, err, errNoFolder)
		}
		return root, findErr
	}

	e, err := drivetree.FindAny(tx, id)
	live := false
	if err == nil {
		live, err = drivetree.IsLive(tx, id)
	}
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		return e, errNoFolder
	case err != nil:
		return e, err
	case !live || !e.Folder || e.Shared != "":
		return e, errNoFolder
	}
	return e, nil
}
