package folders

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
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
)

// A view is the folder tree that an account sees in one transaction: its own drive, with its shared folders mounted in
// it. Each shared folder is a drive of its own, and drives are identified by account IDs. A mount point is an entry in
// the member's drive whose Shared field names the other drive. Clients see it under the ID of that drive, which is the
// same for all members.
type view struct {
	tx      authz.Reader
	account authz.AccountID
	scope   authz.FileID // the folder that the caller's token is restricted to, if any
}

func viewOf(tx authz.Reader, caller authtypes.Caller) view {
	return view{tx: tx, account: caller.Account, scope: caller.Folder}
}

// A viewEntry is an entry together with the account's right to it.
type viewEntry struct {
	drivetree.Entry
	right drivetree.Right
}

var errReadOnly = errkind.Errorf(errkind.Forbidden, "you have read-only access to this folder")

// childLocation returns the drive and the parent id under which a folder's children are stored.
func (e viewEntry) childLocation() (drive authz.AccountID, folder authz.FileID) {
	if e.Shared != "" {
		return e.Shared, drivetree.SharedTop(e.Shared)
	}
	return e.Drive, e.ID
}

// require fails unless the account has at least the given right.
func (e viewEntry) require(r drivetree.Right) error {
	switch {
	case e.right >= r:
		return nil
	case e.right == noRight:
		return drivetree.ErrNotFound
	case e.Parent == sharedWithMeID:
		return errNotOwner
	case r == drivetree.Manage:
		return errNotManager
	}
	return errReadOnly
}

// find returns the entry with the given id. Entries that the account cannot access, or that are outside the token's
// scope, are reported as not found. For a restricted token, its folder is the root.
func (v view) find(id authz.FileID) (viewEntry, error) {
	if v.scope == "" {
		return v.findUnscoped(id)
	}
	if id == drivetree.Top {
		id = v.scope
	}
	if live, err := drivetree.IsLive(v.tx, v.scope); err == nil && !live {
		return viewEntry{}, fmt.Errorf("the folder of this token is in the trash: %w", drivetree.ErrNotFound)
	}

	entry, err := v.findUnscoped(id)
	if err != nil {
		return entry, err
	}
	inside, err := v.inScope(entry.Entry)
	if err != nil {
		return entry, err
	}
	if !inside {
		return entry, fmt.Errorf("%s: %w", id, drivetree.ErrNotFound)
	}
	return entry, nil
}

// inScope reports whether e is the folder that the token is restricted to, is inside it, or was deleted from it.
func (v view) inScope(e drivetree.Entry) (bool, error) {
	if v.scope == "" {
		return true, nil
	}
	for e.ID != v.scope && authz.FileID(e.Shared) != v.scope {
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
func (v view) parentOf(e drivetree.Entry) (drivetree.Entry, error) {
	id := e.OriginalParent()
	if id == drivetree.SharedTop(e.Drive) {
		return v.mountPoint(e.Drive)
	}
	parent, err := drivetree.Find(v.tx, e.Drive, id)
	if errors.Is(err, drivetree.ErrNotFound) { // it may have been shared since, and so be in another drive
		moved, err := v.byID(id)
		return moved.Entry, err
	}
	return parent, err
}

// mountPoint returns the entry for a shared folder in the account's own drive.
func (v view) mountPoint(shared authz.AccountID) (drivetree.Entry, error) {
	member, err := drivetree.MemberOf(v.tx, shared, v.account)
	if err != nil {
		return drivetree.Entry{}, err
	}
	return drivetree.Find(v.tx, v.account, member.Entry)
}

// findUnscoped is like find, but ignores the token's scope. It fails during a handover, that is, while the entry's
// folder is being converted to a shared folder.
func (v view) findUnscoped(id authz.FileID) (viewEntry, error) {
	entry, err := v.byID(id)
	if err != nil {
		return entry, err
	}
	return entry, drivetree.CheckNotInHandover(v.tx, v.account, entry.Entry)
}

// byID looks up id in the account's own drive, then as a shared folder, inside its shared folders, and finally among
// the files that are shared with it.
func (v view) byID(id authz.FileID) (viewEntry, error) {
	if id == sharedWithMeID {
		return v.sharedWithMe(), nil
	}
	e, err := drivetree.Find(v.tx, v.account, id)
	if err == nil {
		return v.withRight(e), nil
	}
	if !errors.Is(err, drivetree.ErrNotFound) {
		return viewEntry{}, err
	}

	if m, err := drivetree.MemberOf(v.tx, authz.AccountID(id), v.account); err == nil {
		e, err := drivetree.Find(v.tx, v.account, m.Entry)
		return viewEntry{e, m.May}, err
	}

	e, err = drivetree.FindAny(v.tx, id)
	if err != nil {
		return viewEntry{}, err
	}
	entry := viewEntry{e, drivetree.RightOf(v.tx, v.account, e.Drive)}
	if entry.right == noRight {
		return v.sharedFileByID(id)
	}
	return entry, nil
}

// withRight adds the account's right to an entry of one of its drives.
func (v view) withRight(e drivetree.Entry) viewEntry {
	drive := e.Drive
	if e.Shared != "" {
		drive = e.Shared
	}
	return viewEntry{e, drivetree.RightOf(v.tx, v.account, drive)}
}

// lookup resolves a path relative to startFolder.
func (v view) lookup(startFolder authz.FileID, path string) (viewEntry, error) {
	current, err := v.find(startFolder)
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
		current, err = v.child(current, name)
	}
	if err != nil && path != "" {
		err = fmt.Errorf("%q: %w", path, err)
	}
	return current, err
}

// child returns a folder's child with the given name.
func (v view) child(parent viewEntry, name string) (viewEntry, error) {
	if parent.ID == sharedWithMeID {
		return v.sharedFileByName(name)
	}
	drive, folder := parent.childLocation()
	e, err := drivetree.Child(v.tx, drive, folder, name)
	if errors.Is(err, drivetree.ErrNotFound) && folder == drivetree.Top && v.namesSharedWithMe(name) {
		return v.sharedWithMe(), nil
	}
	if err != nil {
		return viewEntry{}, err
	}
	return v.withRight(e), drivetree.CheckNotInHandover(v.tx, v.account, e)
}

// children yields a folder's children that sort after a name, except for the built-in folders.
func (v view) children(parent viewEntry, after string) iter.Seq2[drivetree.Entry, error] {
	if parent.ID == sharedWithMeID {
		return v.sharedFiles(after)
	}
	drive, folder := parent.childLocation()
	return drivetree.List(v.tx, drive, folder, after)
}

// apiEntry converts an entry to its API form, without a path.
func apiEntry(e drivetree.Entry) apitypes.DriveEntry {
	result := apitypes.DriveEntry{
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
	result.Attributes = apiAttributes(e.Attributes)
	if !e.Deleted.IsZero() {
		result.Deleted = new(e.Deleted)
	}
	return result
}

func apiAttributes(a drivetree.Attributes) (result apitypes.Attributes) {
	result.Executable = a.Executable
	if a.Modified != 0 {
		result.Modified = time.Unix(0, a.Modified).UTC()
	}
	return result
}

// entryWithPath is like apiEntry, but includes the path from the root of the view. It fails for an entry outside the
// token's scope.
func (v view) entryWithPath(e drivetree.Entry) (apitypes.DriveEntry, error) {
	if drivetree.RightOf(v.tx, v.account, e.Drive) == noRight && e.Parent != sharedWithMeID {
		file, err := v.sharedFileByID(e.ID)
		if err != nil {
			return apitypes.DriveEntry{}, err
		}
		e = file.Entry
	}
	if e.Parent == sharedWithMeID {
		e.Name = v.sharedFileNames(e.Name)[e.ID]
		return v.describeSharedFile(e), nil
	}

	result := apiEntry(e)
	var err error
	result.Path, err = drivetree.Path(v.tx, e)
	if err != nil {
		return result, err
	}

	// For an entry in a shared folder, prepend the path at which the account has mounted that folder.
	if e.Drive != v.account {
		result.Drive = string(e.Drive)
		mount, err := v.mountPoint(e.Drive)
		if err != nil {
			return result, err
		}
		mountPath, err := drivetree.Path(v.tx, mount)
		result.Path = path.Join(mountPath, result.Path)
		if err != nil {
			return result, err
		}
	}
	if v.scope == "" {
		return result, nil
	}

	// For a restricted token, make the path relative to its folder.
	if inside, err := v.inScope(e); err != nil || !inside { // in case the calling code did not check
		return apitypes.DriveEntry{}, cmp.Or(err, fmt.Errorf("%s: %w", e.ID, drivetree.ErrNotFound))
	}
	scopeFolder, err := v.findUnscoped(v.scope)
	if err != nil {
		return result, err
	}
	unrestricted := view{tx: v.tx, account: v.account}
	base, err := unrestricted.entryWithPath(scopeFolder.Entry)
	result.Path = strings.TrimPrefix(strings.TrimPrefix(result.Path, base.Path), "/")
	return result, err
}

// FolderAt returns the ID of an account's folder at a path, for restricting a token to it. It returns "" for the root.
func (f *Folders) FolderAt(tx authz.Reader, id authz.AccountID, path string) (authz.FileID, error) {
	if !drivetree.Enabled(tx) {
		return "", drivetree.ErrNotEnabled
	}
	if strings.Trim(path, "/") == "" {
		return "", nil
	}
	entry, err := view{tx: tx, account: id}.lookup(drivetree.Top, path)
	if errors.Is(err, drivetree.ErrNotFound) || err == nil && (!entry.Folder || entry.ID == sharedWithMeID) {
		return "", fmt.Errorf("%q: %w", path, authtypes.ErrNoFolder)
	}
	if entry.Shared != "" {
		return authz.FileID(entry.Shared), err
	}
	return entry.ID, err
}

// FolderPath returns the current path of an account's folder, or "" if it cannot be found.
func (f *Folders) FolderPath(tx authz.Reader, id authz.AccountID, folder authz.FileID) string {
	v := view{tx: tx, account: id}
	entry, err := v.find(folder)
	if err != nil {
		return ""
	}
	result, err := v.entryWithPath(entry.Entry)
	if err != nil {
		return ""
	}
	return result.Path
}

// drives returns the account's own drive, followed by those of its shared folders.
func (v view) drives() []authz.AccountID {
	return append([]authz.AccountID{v.account}, drivetree.SharedWith(v.tx, v.account)...)
}

var errNotManager = errhint.Add(errkind.Errorf(errkind.Forbidden, "only a manager of this folder can do that"),
	`"valise folder members" lists the managers; if there are none, an operator can add one with "valise cluster folders"`)
