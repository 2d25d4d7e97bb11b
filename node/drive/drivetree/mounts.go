package drivetree

import (
	"errors"
	"fmt"

	"github.com/valise-mail/valise/authz"
)

// This file decides where a user sees a shared folder. Those who can open the parent of a nested folder see it there. All
// other members have an entry of their own, as for any shared folder.
//
// A change further up can make that entry necessary or superfluous for thousands of members. It is corrected for one account
// at a time, before that account reads its drive. No right depends on it.

// MountPoint returns the entry under which an account sees a shared folder, or ErrNotFound.
func MountPoint(tx authz.Reader, drive, account authz.AccountID) (Entry, error) {
	member, err := MemberOf(tx, drive, account)
	if member.Entry != "" {
		return Find(tx, account, member.Entry)
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return Entry{}, err
	}
	folder, isNested := Nested(tx, drive)
	if !isNested || RightOf(tx, account, drive) == 0 || RightOf(tx, account, folder.Parent) == 0 {
		return Entry{}, fmt.Errorf("member of %s: %w", drive, ErrNotFound)
	}
	return Find(tx, folder.Parent, folder.Entry)
}

// IsShownTo reports whether an account that can open the folder of e sees e in it.
func IsShownTo(tx authz.Reader, e Entry, account authz.AccountID) bool {
	return LimitOf(tx, account, e.Resource()).Right > 0 && IsMountedFor(tx, e, account)
}

// IsMountedFor is IsShownTo without closures. It is false only for the entry of a nested folder.
func IsMountedFor(tx authz.Reader, e Entry, account authz.AccountID) bool {
	if e.Shared == "" || e.Drive == account {
		return true
	}
	mount, err := MountPoint(tx, e.Shared, account)
	return err == nil && mount.ID == e.ID
}

// VisibleFolders returns the shared folders that an account sees outside the trash, each after its parent. It needs a
// read-only transaction.
func VisibleFolders(tx authz.Reader, account authz.AccountID) (visible []authz.AccountID) {
	for _, drive := range SharedWith(tx, account) {
		folder, isNested := Nested(tx, drive)
		if !isNested || hasOwnEntry(tx, drive, account) && isLiveFolder(tx, folder) {
			visible = append(visible, drive)
		}
	}
	for i := 0; i < len(visible); i++ {
		for _, child := range NestedIn(tx, visible[i]) {
			folder, _ := Nested(tx, child)
			member, err := MemberOf(tx, child, account)
			if (err == nil || folder.Inherits()) && member.Entry == "" && isLiveFolder(tx, folder) {
				visible = append(visible, child)
			}
		}
	}
	return visible
}

func hasOwnEntry(tx authz.Reader, drive, account authz.AccountID) bool {
	member, _ := MemberOf(tx, drive, account)
	return member.Entry != ""
}

func isLiveFolder(tx authz.Reader, nested SharedFolder) bool {
	live, err := IsLive(tx, nested.Entry)
	return live || err != nil // a restore may be about to place its entry
}

func needsOwnEntry(tx authz.Reader, folder SharedFolder, account authz.AccountID) bool {
	return folder.Parent == "" || RightOf(tx, account, folder.Parent) == 0 && isLiveFolder(tx, folder)
}

// MisplacedFolders returns the shared folders for which an account needs Place. It needs a read-only transaction.
func MisplacedFolders(tx authz.Reader, account authz.AccountID) (misplaced []authz.AccountID) {
	for _, drive := range SharedWith(tx, account) {
		folder, _ := Nested(tx, drive)
		if needsOwnEntry(tx, folder, account) != hasOwnEntry(tx, drive, account) {
			misplaced = append(misplaced, drive)
		}
	}
	return misplaced
}

// Place adds or removes a member's own entry for a shared folder, if that is necessary. entryID must be unused.
func Place(tx authz.ReadWriter, drive, account authz.AccountID, entryID authz.FileID, actor Actor) error {
	folder, folderErr := LoadShared(tx, drive)
	member, err := MemberOf(tx, drive, account)
	if err := errors.Join(folderErr, err); err != nil || needsOwnEntry(tx, folder, account) == (member.Entry != "") {
		return err
	}
	if err := Remove(tx, member.Entry, actor); err != nil {
		return err
	}
	member.Entry = entryID
	if err := mount(tx, folder, &member, actor); err != nil {
		return err
	}
	putMember(tx, drive, member)
	return nil
}

// mount shows a shared folder to a member. It creates member.Entry in their root folder, or clears that field.
func mount(tx authz.ReadWriter, folder SharedFolder, member *Member, actor Actor) error {
	if !needsOwnEntry(tx, folder, member.Account) {
		member.Entry = ""
		// The member may have had access in another way. JoinPosition can now move forward, so their clients must list the
		// folder again.
		announce(tx, folder, member.Account, Gone, actor)
		announce(tx, folder, member.Account, Changed, actor)
		return nil
	}

	if current, err := Find(tx, folder.Parent, folder.Entry); err == nil {
		folder.Name = current.Name
	}
	_, err := Add(tx, Entry{
		ID:      member.Entry,
		Drive:   member.Account,
		Parent:  Top,
		Name:    FreeName(tx, member.Account, Top, folder.Name),
		Folder:  true,
		Shared:  folder.Drive,
		Created: actor.At,
		Changed: actor.At,
	}, actor)
	return err
}

// announceRight reports a shared folder in the feed of a member who becomes a viewer, or no longer is one. Their clients then
// change the permissions of its files.
func announceRight(tx authz.ReadWriter, folder SharedFolder, member Member, actor Actor) {
	e, err := Find(tx, member.Account, member.Entry)
	if member.Entry == "" {
		e, err = Find(tx, folder.Parent, folder.Entry)
	}
	if live, _ := IsLive(tx, e.ID); err == nil && live {
		e.Drive = member.Account
		actor.changesAccess = true
		appendChange(tx, e, Changed, actor, &prevState{Parent: string(e.Parent), Name: e.Name})
	}
}

// announce reports a nested folder's entry in the feed of one account, for whom it has appeared or disappeared.
func announce(tx authz.ReadWriter, folder SharedFolder, account authz.AccountID, kind Kind, actor Actor) {
	e, err := Find(tx, folder.Parent, folder.Entry)
	if err == nil && isLiveFolder(tx, folder) {
		e.Drive = account
		actor.changesAccess = true
		appendChange(tx, e, kind, actor, nil)
	}
}
