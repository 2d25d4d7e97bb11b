package drivetree

import (
	"iter"

	"github.com/valise-mail/valise/authz"
)

// Subtree yields an entry and all that is inside it, with the contents of nested folders. Each of those appears as its root, after the
// entries of its parent. Members' own entries for shared folders are omitted.
func Subtree(tx authz.Reader, top Entry) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		if top.Shared != "" {
			top = top.SharedRoot()
		}
		pending := []Entry{top}
		if top.ID == Top { // no listing includes it
			attachments, _ := builtinFolder(top.Drive, Attachments)
			pending = append(pending, attachments)
		}
		for ; len(pending) > 0 && yield(pending[0], nil) && top.Folder; pending = pending[1:] {
			for e, err := range Walk(tx, pending[0].Drive, pending[0].ID) {
				if e.Shared == "" {
					if !yield(e.Entry, err) {
						return
					}
				} else if nested, _ := Nested(tx, e.Shared); nested.Entry == e.ID {
					pending = append(pending, e.SharedRoot())
				}
			}
		}
	}
}

// TrashedAncestor returns the innermost entry that is directly in a trash, and is or holds the one with an ID, or "".
func TrashedAncestor(tx authz.Reader, id authz.FileID) authz.FileID {
	for {
		loc, err := loadLocation(tx, id)
		if err != nil { // the root of a drive has no record
			folder, isNested := Nested(tx, authz.AccountID(id))
			if !isNested {
				return ""
			}
			id = folder.Entry
			continue
		}
		if loc.Parent == string(Trash) {
			return id
		}
		id = authz.FileID(loc.Parent)
	}
}
