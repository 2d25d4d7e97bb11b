package driveview

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// A Target is the destination of an upload: a free name in a folder, or an existing file. A drive is the file tree of
// an account or a shared folder.
type Target struct {
	DriveID  authz.AccountID // the folder's drive
	Folder   authz.FileID
	Name     string
	Existing *drivetree.Entry
}

// ErrTargetMoved means that a Target has moved to another drive since its content was encrypted. The content must be sent again.
var ErrTargetMoved = errkind.Errorf(errkind.Unavailable, "it was moved during the upload: try again")

// CurrentRoot returns the content of the existing file, or cid.Undef.
func (t Target) CurrentRoot() cid.Cid {
	if t.Existing == nil {
		return cid.Undef
	}
	root, _ := cid.Cast(t.Existing.Root)
	return root
}

// ResolveTarget finds a request's target, at r.Path relative to the folder r.In, and checks that the caller may write
// to it. A request that replaces a file must name the version that it is based on, in the precondition r.If. With
// r.Beside, it gets the next free name instead.
func ResolveTarget(tx authz.Reader, caller authtypes.Caller, r api.StoreRequest, now time.Time) (t Target, err error) {
	v := Of(tx, caller)
	if caller.Scope == authz.Adding { // an add-only token can neither see nor replace existing files
		r.If = nil
		r.Beside = true
	}
	if r.Path == "" && r.In != "" { // In may be the file to replace
		entry, err := v.Find(authz.FileID(r.In))
		if err != nil {
			return t, err
		}
		if !entry.Folder {
			if caller.Scope == authz.Adding {
				return t, ErrReadOnly
			}
			return v.fileTarget(entry, r, now)
		}
	}

	dir, name := path.Split(r.Path)
	t.Name = name
	if r.Path == "" || name == "" {
		return t, fmt.Errorf("%w: a file path is required, such as Projects/plan.pdf", filename.ErrInvalid)
	}
	folder, err := v.Lookup(FolderID(r.In), dir)
	if err != nil {
		return t, err
	}
	if err := folder.Require(drivetree.Write); err != nil {
		// The caller may still be an editor of that one file.
		file, findErr := v.Child(folder, name)
		if findErr == nil && !file.Folder && (r.If != nil || !r.Beside) {
			return v.fileTarget(file, r, now)
		}
		return t, err
	}
	live, err := drivetree.IsLive(tx, folder.ID)
	if err != nil {
		return t, err
	}
	if !live || !folder.Folder {
		return t, fmt.Errorf("%q is a file, or in the trash: %w", folder.Name, drivetree.ErrNotFound)
	}

	t.DriveID, t.Folder = folder.ChildLocation()
	existing, err := v.Child(folder, name)
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		// Is lists the versions from If-Match, so the client expects the file to exist.
		if r.If != nil && len(r.If.Is) > 0 {
			return t, errhint.Add(fmt.Errorf("%q: %w: it no longer exists", r.Path, api.ErrChanged),
				"omit If-Match to store it as a new file")
		}
		if _, err := drivetree.Child(tx, t.DriveID, t.Folder, name); err == nil && r.Beside { // a hidden entry has the name
			t.Name = drivetree.FreeName(tx, t.DriveID, t.Folder, name)
		}
		return t, filename.Check(name)
	case err != nil:
		return t, err
	case existing.Folder && caller.Scope != authz.Adding: // the error would reveal the folder
		return t, fmt.Errorf("%q: %w (a folder)", name, drivetree.ErrNameTaken)
	case r.If == nil && r.Beside:
		t.Name = drivetree.FreeName(tx, t.DriveID, t.Folder, name)
		return t, nil
	}
	return v.fileTarget(existing, r, now)
}

// fileTarget returns the target for a new version of an existing file, if the request's precondition allows one.
func (v View) fileTarget(file Entry, r api.StoreRequest, now time.Time) (Target, error) {
	t := Target{DriveID: file.Drive, Folder: file.Parent, Name: file.Name, Existing: &file.Entry}
	if err := v.RequireEditor(file); err != nil {
		return t, err
	}
	if _, _, err := filerecords.Newest(v.Tx, file.ID); err != nil { // fails if the file is in the trash
		return t, err
	}

	switch {
	case r.If == nil:
		err := errhint.As(fmt.Errorf("%q already exists, and no base version was given", file.Name), api.ErrChanged)
		return t, errhint.Add(err, `set If-Match to the version that yours is based on, or to "*" for any version`)
	case slices.Contains(r.If.IsNot, "*"): // If-None-Match: *
		err := errhint.As(fmt.Errorf("%q already exists", file.Name), api.ErrChanged)
		return t, errhint.Add(err, "names that differ only in case or Unicode normalisation are treated as the same")
	case !r.If.Allows(APIEntry(file.Entry).CID):
		return t, ChangedError(file.Entry)
	}
	return t, v.RequireUnlocked(file.Entry, now)
}

// AttributesOf converts a request's attributes to their stored form.
func AttributesOf(a api.Attributes) drivetree.Attributes {
	result := drivetree.Attributes{FromOutside: a.FromOutside, Recreated: a.Recreated}
	if !a.Modified.IsZero() {
		// The value 0 means unset, but archives often use the Unix epoch, so that time is stored as 1.
		result.Modified = cmp.Or(a.Modified.UnixNano(), 1)
		result.Executable = a.Executable
	}
	return result
}

// ChangedError returns the error for a request that is based on an outdated version of e.
func ChangedError(e drivetree.Entry) error {
	return errhint.Add(fmt.Errorf("%q: %w: its newest version is %s", e.Name, api.ErrChanged, APIEntry(e).CID),
		"review the newest version, then try again")
}

// CheckFolderNames validates the part of a path before its file name.
func CheckFolderNames(dir string) error {
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		if err := filename.Check(name); err != nil {
			return err
		}
	}
	return nil
}
