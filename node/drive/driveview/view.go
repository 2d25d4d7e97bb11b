// Package driveview shows the drives as one user sees them: which entries exist, under which paths, and with which rights.
// It only reads the ledger. See ../folders/DESIGN.md.
package driveview

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"path"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// A View is the folder tree that an account sees in one transaction: its own drive, with its shared folders mounted in
// it. Each shared folder is a drive of its own, and drives are identified by account IDs. A mount point is an entry in
// the member's drive whose Shared field names the other drive. Clients see it under the ID of that drive, which is the
// same for all members.
type View struct {
	Tx      authz.Reader
	Account authz.AccountID
	Scope   authz.FileID // the folder that the caller's token is restricted to, if any
}

// Of returns a caller's view.
func Of(tx authz.Reader, caller authtypes.Caller) View {
	return View{Tx: tx, Account: caller.Account, Scope: caller.Folder}
}

// A Entry is an entry together with the account's right to it.
type Entry struct {
	drivetree.Entry
	Right    drivetree.Right
	Withheld bool // the content is closed, so Require fails
}

// ErrReadOnly means that the caller may not write to a folder.
var ErrReadOnly = errkind.Errorf(errkind.Forbidden, "you have read-only access to this folder")

// ChildLocation returns the drive and the parent id under which a folder's children are stored.
func (e Entry) ChildLocation() (drive authz.AccountID, folder authz.FileID) {
	if e.Shared != "" {
		return e.Shared, drivetree.SharedTop(e.Shared)
	}
	return e.Drive, e.ID
}

// Require fails unless the account has at least the given right.
func (e Entry) Require(r drivetree.Right) error {
	switch {
	case e.Right == NoRight:
		return drivetree.ErrNotFound
	case e.Withheld:
		return drivetree.ErrWithheld
	case e.Right >= r:
		return nil
	case e.Parent == SharedWithMeID:
		return ErrNotOwner
	case r == drivetree.Manage:
		return ErrNotManager
	}
	return ErrReadOnly
}

// Find returns the entry with the given id. Entries that the account cannot access, or that are outside the token's
// scope, are reported as not found. For a restricted token, its folder is the root.
func (v View) Find(id authz.FileID) (Entry, error) {
	if v.Scope == "" {
		return v.FindUnscoped(id)
	}
	if id == drivetree.Top {
		id = v.Scope
	}
	if live, err := drivetree.IsLive(v.Tx, v.Scope); err == nil && !live {
		return Entry{}, fmt.Errorf("the folder of this token is in the trash: %w", drivetree.ErrNotFound)
	}

	entry, err := v.FindUnscoped(id)
	if err != nil {
		return entry, err
	}
	inside, err := v.InScope(entry.Entry)
	if err != nil {
		return entry, err
	}
	if !inside {
		return entry, fmt.Errorf("%s: %w", id, drivetree.ErrNotFound)
	}
	return entry, nil
}

// InScope reports whether e is the folder that the token is restricted to, is inside it, or was deleted from it.
func (v View) InScope(e drivetree.Entry) (bool, error) {
	if v.Scope == "" {
		return true, nil
	}
	for e.ID != v.Scope && authz.FileID(e.Shared) != v.Scope {
		if e.Parent == "" {
			return false, nil
		}
		parent, err := v.parentOf(e)
		if errors.Is(err, drivetree.ErrNotFound) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		e = parent
	}
	return true, nil
}

// parentOf returns the folder that e is in, or was deleted from. For a shared folder, that is its mount point.
func (v View) parentOf(e drivetree.Entry) (drivetree.Entry, error) {
	id := e.OriginalParent()
	if id == drivetree.SharedTop(e.Drive) {
		return v.MountPoint(e.Drive)
	}
	parent, err := drivetree.Find(v.Tx, e.Drive, id)
	if errors.Is(err, drivetree.ErrNotFound) { // it may have been shared since, and so be in another drive
		moved, err := v.ByID(id)
		return moved.Entry, err
	}
	return parent, err
}

// MountPoint returns the entry under which the account sees a shared folder: in its own drive, or in that folder's parent.
func (v View) MountPoint(shared authz.AccountID) (drivetree.Entry, error) {
	return drivetree.MountPoint(v.Tx, shared, v.Account)
}

// Sees reports whether the account sees an entry of one of its drives. A nested folder or a closed entry can be hidden.
func (v View) Sees(e drivetree.Entry) bool { return drivetree.IsShownTo(v.Tx, e, v.Account) }

// IsOutOfReach reports whether a file or folder is closed for the account, is now in a drive that it cannot open, or is other teams'
// history.
func (v View) IsOutOfReach(id authz.FileID) bool {
	if drivetree.IsHiddenInTrash(v.Tx, v.Account, id) {
		return true
	}
	if e, err := drivetree.FindAny(v.Tx, id); err == nil {
		return v.WithRight(e).Right == NoRight
	}
	_, err := drivetree.LoadShared(v.Tx, authz.AccountID(id))
	return err == nil && v.WithRight(SharedRoot(authz.AccountID(id))).Right == NoRight
}

// FindUnscoped is like find, but ignores the token's scope. It fails during a handover, that is, while the entry's
// folder is being converted to a shared folder.
func (v View) FindUnscoped(id authz.FileID) (Entry, error) {
	entry, err := v.ByID(id)
	if err != nil {
		return entry, err
	}
	return entry, drivetree.CheckNotInHandover(v.Tx, v.Account, entry.Entry)
}

// ByID looks up id in the account's own drive, then as a shared folder, inside its shared folders, and finally among
// the files that are shared with it.
func (v View) ByID(id authz.FileID) (Entry, error) {
	if id == SharedWithMeID {
		return v.SharedWithMe(), nil
	}
	if drivetree.IsHiddenInTrash(v.Tx, v.Account, id) {
		return Entry{}, fmt.Errorf("%s: %w", id, drivetree.ErrNotFound)
	}
	e, err := drivetree.Find(v.Tx, v.Account, id)
	if err == nil {
		return v.unlessClosed(e)
	}
	if !errors.Is(err, drivetree.ErrNotFound) {
		return Entry{}, err
	}

	e, err = v.MountPoint(authz.AccountID(id))
	if err == nil {
		return v.unlessClosed(e)
	}
	if !errors.Is(err, drivetree.ErrNotFound) {
		return Entry{}, err
	}

	e, err = drivetree.FindAny(v.Tx, id)
	if err != nil {
		return Entry{}, err
	}
	if !v.Sees(e) {
		return Entry{}, fmt.Errorf("%s: %w", id, drivetree.ErrNotFound)
	}
	entry := v.WithRight(e)
	if entry.Right == NoRight {
		return v.sharedFileByID(id)
	}
	return entry, nil
}

func (v View) unlessClosed(e drivetree.Entry) (Entry, error) {
	if drivetree.LimitOf(v.Tx, v.Account, e.Resource()).Right == NoRight {
		return Entry{}, fmt.Errorf("%s: %w", e.Resource().ID, drivetree.ErrNotFound)
	}
	return v.WithRight(e), nil
}

// WithRight adds the account's right to an entry of one of its drives.
func (v View) WithRight(e drivetree.Entry) Entry {
	return v.limited(e, drivetree.RightOf(v.Tx, v.Account, e.Resource().Drive))
}

// limited returns an entry with what its closures leave of a right.
func (v View) limited(e drivetree.Entry, right drivetree.Right) Entry {
	limit := drivetree.LimitOf(v.Tx, v.Account, e.Resource())
	return Entry{e, min(right, limit.Right), limit.Withheld}
}

// Lookup resolves a path relative to startFolder.
func (v View) Lookup(startFolder authz.FileID, path string) (Entry, error) {
	current, err := v.Find(startFolder)
	for name := range strings.SplitSeq(path, "/") {
		if err != nil {
			break
		}
		if name == "" {
			continue
		}
		if !current.Folder {
			err = fmt.Errorf("%w: %q is a file", drivetree.ErrNotFound, current.Name)
			break
		}
		current, err = v.Child(current, name)
	}
	if err != nil && path != "" {
		err = fmt.Errorf("%q: %w", path, err)
	}
	return current, err
}

// Child returns a folder's child with the given name.
func (v View) Child(parent Entry, name string) (Entry, error) {
	if parent.ID == SharedWithMeID {
		return v.sharedFileByName(name)
	}
	drive, folder := parent.ChildLocation()
	e, err := drivetree.Child(v.Tx, drive, folder, name)
	if errors.Is(err, drivetree.ErrNotFound) && folder == drivetree.Top && v.namesSharedWithMe(name) {
		return v.SharedWithMe(), nil
	}
	if err != nil {
		return Entry{}, err
	}
	if !v.Sees(e) {
		return Entry{}, drivetree.ErrNotFound
	}
	return v.WithRight(e), drivetree.CheckNotInHandover(v.Tx, v.Account, e)
}

// Children yields a folder's children that sort after a name, except for the built-in folders.
func (v View) Children(parent Entry, after string) iter.Seq2[drivetree.Entry, error] {
	if parent.ID == SharedWithMeID {
		return v.SharedFiles(after)
	}
	drive, folder := parent.ChildLocation()
	return v.Filter(drivetree.List(v.Tx, drive, folder, after))
}

// Filter omits the entries that the account does not see.
func (v View) Filter(entries iter.Seq2[drivetree.Entry, error]) iter.Seq2[drivetree.Entry, error] {
	return func(yield func(drivetree.Entry, error) bool) {
		isShown := drivetree.IsMountedFor
		if closure.MayExist(v.Tx, closure.Entry) {
			isShown = drivetree.IsShownTo
		}
		for e, err := range entries {
			if (err != nil || isShown(v.Tx, e, v.Account)) && !yield(e, err) {
				return
			}
		}
	}
}

// APIEntry converts an entry to its API form, without a path.
func APIEntry(e drivetree.Entry) api.DriveEntry {
	result := api.DriveEntry{
		ID:      string(e.ID),
		Parent:  string(e.Parent),
		Name:    e.Name,
		Folder:  e.Folder,
		Size:    e.Size,
		Version: e.Version,
		Created: e.Created,
		Changed: e.Changed,
	}
	if e.Shared != "" {
		result.ID = string(e.Shared)
		result.Shared = true
	}
	if root, err := cid.Cast(e.Root); err == nil {
		result.CID = root.String()
	}
	result.Attributes = APIAttributes(e.Attributes)
	if e.ReceivedIn != "" && e.ReceivedIn != drivetree.NotReceived { // old entries lack the attribute
		result.FromOutside = true
	}
	if !e.Deleted.IsZero() {
		result.Deleted = new(e.Deleted)
	}
	return result
}

// APIAttributes is the inverse of AttributesOf.
func APIAttributes(a drivetree.Attributes) (result api.Attributes) {
	result.Executable = a.Executable
	result.FromOutside = a.FromOutside
	result.Recreated = a.Recreated
	if a.Modified != 0 {
		result.Modified = time.Unix(0, a.Modified).UTC()
	}
	return result
}

// EntryWithPath is like APIEntry, but includes the path from the root of the view. It fails for an entry outside the
// token's scope.
func (v View) EntryWithPath(e drivetree.Entry) (api.DriveEntry, error) {
	if drivetree.RightOf(v.Tx, v.Account, e.Drive) == NoRight && e.Parent != SharedWithMeID {
		file, err := v.sharedFileByID(e.ID)
		if err != nil {
			return api.DriveEntry{}, err
		}
		e = file.Entry
	}
	if e.Parent == SharedWithMeID {
		e.Name = v.sharedFileNames(e.Name)[e.ID]
		return v.DescribeSharedFile(e), nil
	}

	if !v.Sees(e) { // in case the calling code did not check
		return api.DriveEntry{}, fmt.Errorf("%s: %w", e.ID, drivetree.ErrNotFound)
	}
	result := APIEntry(e)
	if e.Parent == drivetree.Trash && e.DeletedBy != "" {
		result.DeletedBy = DisplayName(v.Tx, e.DeletedBy)
	}
	var err error
	result.Path, err = drivetree.Path(v.Tx, e)
	if err != nil {
		return result, err
	}

	// For an entry in a shared folder, prepend the path at which the account has mounted that folder.
	if e.Drive != v.Account {
		result.Drive = string(e.Drive)
	}
	for drive := e.Drive; drive != v.Account; {
		mount, err := v.MountPoint(drive)
		if err != nil {
			return result, err
		}
		drive = mount.Drive
		mountPath, err := drivetree.Path(v.Tx, mount)
		result.Path = path.Join(mountPath, result.Path)
		if err != nil {
			return result, err
		}
	}
	if v.Scope == "" {
		return result, nil
	}

	// For a restricted token, make the path relative to its folder.
	if inside, err := v.InScope(e); err != nil || !inside { // in case the calling code did not check
		return api.DriveEntry{}, cmp.Or(err, fmt.Errorf("%s: %w", e.ID, drivetree.ErrNotFound))
	}
	scopeFolder, err := v.FindUnscoped(v.Scope)
	if err != nil {
		return result, err
	}
	unrestricted := View{Tx: v.Tx, Account: v.Account}
	base, err := unrestricted.EntryWithPath(scopeFolder.Entry)
	result.Path = strings.TrimPrefix(strings.TrimPrefix(result.Path, base.Path), "/")
	return result, err
}

// Drives returns the account's own drive, followed by those of its shared folders.
func (v View) Drives() []authz.AccountID {
	return append([]authz.AccountID{v.Account}, drivetree.VisibleFolders(v.Tx, v.Account)...)
}

// ErrNotManager means that an operation needs a manager of the shared folder.
var ErrNotManager = errhint.Add(errkind.Errorf(errkind.Forbidden, "only a manager of this folder can do that"),
	`"valise folder members" lists the managers; if there are none, an operator can add one with "valise cluster folders"`)

// FindLive is like view.find, but treats an entry in the trash as missing.
func (v View) FindLive(id authz.FileID) (Entry, error) {
	e, err := v.Find(id)
	if err != nil {
		return e, err
	}
	if live, err := drivetree.IsLive(v.Tx, e.ID); !live {
		return e, cmp.Or(err, drivetree.ErrNotFound)
	}
	return e, nil
}

// SharedRoot returns the top folder of a shared drive, which has no record.
func SharedRoot(drive authz.AccountID) drivetree.Entry {
	return drivetree.Entry{ID: drivetree.SharedTop(drive), Drive: drive, Folder: true}
}

// FolderID converts a folder ID from a request, where an empty ID means the root folder.
func FolderID(id string) authz.FileID {
	if id == "" {
		return drivetree.Top
	}
	return authz.FileID(id)
}

// NoRight is the right of a user without access. Giving it to a member removes them.
const NoRight drivetree.Right = 0

// FindShared returns one of the caller's shared folders, or drivetree.ErrNotFound.
func FindShared(tx authz.Reader, caller authtypes.Caller, folder string) (Entry, error) {
	entry, err := Of(tx, caller).Find(authz.FileID(folder))
	if err == nil && string(entry.Shared) != folder {
		err = fmt.Errorf("%s is not shared: %w", folder, drivetree.ErrNotFound)
	}
	return entry, err
}
