package drivetree

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
)

// A leftover is a copy that a transfer leaves in the trash: a colleague's file that an editor takes away from the team, or any
// file under a legal hold. Users do not see the second kind.

// LeftoverID returns the ID of the leftover with a path, which starts at the transfer's Top.
func (t Transfer) LeftoverID(path []string, isHidden bool) authz.FileID {
	sum := sha256.Sum256(fmt.Appendf(nil, "valise leftover 1 %s %t %q", t.ID, isHidden, path))
	return authz.FileID(strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(sum[:16])))
}

// PutLeftover creates the entry for a copy of e, and the folders above it.
func (t Transfer) PutLeftover(tx authz.ReadWriter, e Entry, path []string, isHidden bool) error {
	last := len(path) - 1
	e.ID, e.Name = t.LeftoverID(path, isHidden), path[last]
	if _, err := loadLocation(tx, e.ID); !errors.Is(err, ErrNotFound) {
		return err
	}
	rec := recordOf(e)
	rec.ReceivedIn = string(e.ReceivedIn)
	rec.OfferedBy, rec.Withheld = e.OfferedBy, e.Withheld.omitting()
	if last > 0 {
		writeEntry(tx, t.From, t.LeftoverID(path[:last], isHidden), filename.Fold(e.Name), rec)
		return t.PutLeftover(tx, Entry{Folder: true, Created: t.At, Changed: t.At}, path[:last], isHidden)
	}

	rec.Deleted, rec.From, rec.DeletedBy = t.At, string(t.Parent), string(t.By)
	rec.HadBy = TeamsOf(tx, t.From)
	if isHidden {
		rec.Hidden = &struct{}{}
	} else { // so that a rewind restores it
		appendChange(tx, rec.entry(t.From, t.Parent), Gone, Actor{Account: t.By, At: t.At}, nil)
	}
	writeEntry(tx, t.From, Trash, trashName(t.At, e.ID), rec)
	return CopyClosures(tx, Resource{t.From, t.Parent}, e.ID)
}
