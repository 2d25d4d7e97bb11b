package folders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// Arrange implements api.Drive.
func (f *Folders) Arrange(ctx context.Context, by session.Caller, steps []api.DriveStep) (out api.Arranged, err error) {
	ids := make([][]authz.FileID, len(steps)) // of the folders to be made: a transaction may run twice
	for i, s := range steps {
		ids[i] = newIDs(min(strings.Count(s.Make, "/"), tree.MaxDepth+1) + 1)
	}
	var deleted []tree.Entry
	err = f.Update(ctx, by, func(tx *Tx) error {
		out = api.Arranged{Entries: []api.DriveEntry{}}
		if err := f.unchanged(tx.Tx, tx.view, steps); err != nil {
			return err
		}
		for i, s := range steps {
			e, err := tx.step(s, ids[i])
			if err != nil {
				return atStep(i, len(steps), err)
			}
			shown, err := tx.view.located(e)
			if err != nil {
				return err
			}
			out.Entries = append(out.Entries, shown)
		}
		deleted = tx.deleted
		return nil
	})
	if err == nil && len(deleted) > 0 {
		err = answers(f.Cluster.Ledger.View(func(tx *replication.Tx) error { return listLosses(tx, by, &out, deleted, f.Cluster.Now()) }))
	}
	return out, err
}

// step takes one, and notes the entries that it has deleted and the folders that it has placed.
func (tx *Tx) step(s api.DriveStep, ids []authz.FileID) (tree.Entry, error) {
	by := madeBy(tx, tx.by, tx.Now)
	e, err := step(tx.Tx, tx.view, s, ids, by)
	if err == nil && e.Folder && s.Undelete != "" {
		e, err = tx.fitRestored(e, by)
	}
	switch {
	case err != nil:
	case s.Delete != "":
		tx.deleted = append(tx.deleted, e)
	case e.Folder:
		tx.placedFolders = append(tx.placedFolders, e)
		tx.movedFolder = tx.movedFolder || s.Move != ""
	case s.Move != "" && !e.Folder && string(e.ID) != s.Move: // to another drive: the file itself is in the trash
		var old tree.Entry
		old, err = tree.FindAny(tx, authz.FileID(s.Move))
		tx.deleted = append(tx.deleted, old)
	}
	return e, err
}

// madeBy says who does something, and on which device.
func madeBy(tx authz.Reader, by session.Caller, now time.Time) tree.By {
	who := tree.By{Account: by.Account, At: now}
	if l, err := authz.FindLogIn(tx, by.LogIn); err == nil {
		who.With = l.Label
	}
	return who
}

func step(tx *replication.Tx, v view, s api.DriveStep, ids []authz.FileID, by tree.By) (tree.Entry, error) {
	given := 0
	for _, what := range []string{s.Make, s.Move, s.Copy, s.Delete, s.Undelete, s.Touch} {
		if what != "" {
			given++
		}
	}
	if given != 1 {
		return tree.Entry{}, errStep
	}
	if s.Make != "" {
		return makeFolders(tx, v, s, ids, by)
	}
	id := authz.FileID(s.Move + s.Copy + s.Delete + s.Undelete + s.Touch)
	if err := drive.Place(tx, id, by.At); err != nil { // it may have come a moment ago
		return tree.Entry{}, err
	}
	what, err := v.find(id)
	if err != nil {
		return tree.Entry{}, err
	}
	if s.If != "" && !what.Folder && shown(what.Entry).CID != s.If {
		return tree.Entry{}, changedSince(what.Entry)
	}
	if s.Copy == "" && v.within != "" && (what.ID == v.within || authz.FileID(what.Shared) == v.within) {
		return tree.Entry{}, errMayNot // a program does not move the folder that it is bound to
	}
	if s.Copy == "" && what.Shared == "" { // the own entry of a shared folder is one's own
		if err := what.needs(tree.Write); err != nil {
			return tree.Entry{}, err
		}
	}
	switch {
	case s.Delete != "":
		return drive.Trash(tx, what.Drive, what.ID, by)
	case s.Undelete != "":
		return drive.Untrash(tx, what.Drive, what.ID, by)
	case s.Touch != "":
		return touch(tx, what, s.Modified, by)
	}
	owner, folder := what.Drive, authz.FileID("")
	if s.Copy != "" && s.In == "" { // beside the original, where the caller may only read, perhaps
		s.In = string(what.Above())
	}
	if s.In != "" {
		in, err := v.find(authz.FileID(s.In))
		if err == nil {
			err = in.needs(tree.Write)
		}
		if err != nil {
			return tree.Entry{}, err
		}
		owner, folder = in.inside()
	}
	if s.Move != "" && owner == what.Drive {
		return drive.Move(tx, owner, what.ID, folder, s.Name, by)
	}
	return copyFile(tx, what, s, owner, folder, ids[0], by)
}

// touch sets the modification time of a file's newest version. It creates no version.
func touch(tx *replication.Tx, file place, modified time.Time, by tree.By) (tree.Entry, error) {
	if file.Folder {
		return tree.Entry{}, fmt.Errorf("touch %q: only a file has a modification time", file.Name)
	}
	if !modified.Equal(time.Unix(0, modified.UnixNano())) {
		return tree.Entry{}, fmt.Errorf("touch %q: modified must be a time in the years 1678 to 2261", file.Name)
	}
	attributes := attributesOf(api.Attributes{Modified: modified, Executable: file.Executable})
	if err := drive.SetAttributes(tx, file.ID, attributes, by); err != nil {
		return tree.Entry{}, err
	}
	return tree.Find(tx, file.Drive, file.ID)
}

// makeFolders follows a path as far as it is there, into shared folders too, and makes the rest.
func makeFolders(tx *replication.Tx, v view, s api.DriveStep, ids []authz.FileID, by tree.By) (tree.Entry, error) {
	in, err := v.find(folderOf(s.In))
	if err != nil {
		return tree.Entry{}, err
	}
	if lives, err := tree.Lives(tx, in.ID); err != nil || !lives {
		return tree.Entry{}, cmp.Or(err, fmt.Errorf("that folder is in the trash: %w", tree.ErrNone))
	}
	names := strings.FieldsFunc(s.Make, func(r rune) bool { return r == '/' })
	for ; len(names) > 0; names = names[1:] {
		next, err := v.child(in, names[0])
		if err != nil || !next.Folder {
			break
		}
		in = next
	}
	if s.New && len(names) == 0 {
		return tree.Entry{}, fmt.Errorf("%q: %w", in.Name, tree.ErrTaken)
	}
	if err := in.needs(tree.Write); err != nil || len(names) == 0 {
		return in.Entry, err
	}
	drive, folder := in.inside()
	return tree.MakeFolders(tx, drive, folder, strings.Join(names, "/"), ids, by)
}

// copyFile makes a copy, in another drive or the same. To move something to another drive is to copy it, and then to delete it.
func copyFile(tx *replication.Tx, what place, s api.DriveStep, owner authz.AccountID, folder, id authz.FileID, by tree.By) (tree.Entry, error) {
	if what.Folder {
		return tree.Entry{}, hint.Add(fmt.Errorf("%q: %w: a folder is not copied, or moved between your own files and a shared folder, in one step", what.Name, api.ErrWhere), "POST /api/v1/drive/{id}/copy does it in several")
	}
	if err := contents.WithinQuota(tx, owner); err != nil {
		return tree.Entry{}, err
	}
	made, err := drive.Copy(tx, what.ID, s.Version, owner, id, folder, cmp.Or(s.Name, what.Name), by)
	tree.CopyProperties(tx, what.Resource(), made.Resource())
	if err == nil && s.Move != "" {
		_, err = drive.Trash(tx, what.Drive, what.ID, by)
	}
	return made, err
}

// changedSince refuses what is based on an older version.
func changedSince(e tree.Entry) error {
	return hint.Add(fmt.Errorf("%q: %w: its newest version is %s", e.Name, api.ErrChanged, shown(e).CID), "look at it again, and decide then")
}

// maxUnseen bounds the changes that unchanged reads: an Update scans 1,000 keys at most.
const maxUnseen = 500

// unchanged refuses steps about a folder in which something has happened since their cursor.
func (f *Folders) unchanged(tx *replication.Tx, v view, steps []api.DriveStep) error {
	left := maxUnseen
	for _, s := range steps {
		if s.Since == "" {
			continue
		}
		since, malformed := parseCursor(s.Since)
		what, err := v.find(authz.FileID(s.Delete))
		if err = cmp.Or(malformed, err); err != nil {
			return err
		}
		all, _, err := tree.Changes(tx, what.Drive, since.position(), 0, left)
		touches := func(c tree.Change) bool {
			inside, err := view{tx, v.account, what.ID}.inside(c.Entry)
			return c.Kind == tree.Changed && (inside || err != nil)
		}
		if left -= len(all); err != nil || left == 0 || f.checkCursor(tx, since) != cursorValid || slices.ContainsFunc(all, touches) {
			return hint.As(fmt.Errorf("%q may have changed since that cursor", what.Name), api.ErrChanged)
		}
	}
	return nil
}
