package filerecords

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// Nothing old goes out by itself. Content that is replaced, deleted or moved records the folder links that offer it at that moment.
// When it becomes current again, withhold keeps it from all other links around it. livelinks.go does the same for links to files.

// A restoration marks content that was current before.
type restoration struct {
	root      cid.Cid // at that time; content from a backup can get another one
	offeredBy drivetree.Messages
}

// Restored returns c as content that comes back. It had the given root, and was offered by the given folder links.
func (c Content) Restored(root cid.Cid, offeredBy drivetree.Messages) Content {
	c.restored = &restoration{root, offeredBy}
	return c
}

// A folderLink is a link to a folder above an entry.
type folderLink struct {
	grant  authz.Grant
	folder authz.FileID
	works  bool
	offers bool // it serves the entry's current state
}

// surroundings are the links that can show an entry.
type surroundings struct {
	links       []folderLink
	deletedWith drivetree.Messages // offered it until a folder above was deleted
}

// surroundingsOf does not detect a link that is created meanwhile.
func surroundingsOf(tx authz.Reader, e drivetree.Entry, now time.Time) (s surroundings, _ error) {
	folders, err := drivetree.LinkableFolders(tx, e)
	if err != nil || drivetree.IsConflictCopy(e) {
		return s, err
	}
	if i := slices.Index(folders, e.ReceivedIn); i >= 0 { // the links from there upwards omit it
		folders = folders[:i]
	}
	if !slices.ContainsFunc(folders, func(id authz.FileID) bool { return id == drivetree.Trash || authz.CountGrantsOfFile(tx, id) > 0 }) {
		return s, nil
	}

	withheld := drivetree.Withheld{}
	inner := e
	for _, id := range folders {
		maps.Copy(withheld, inner.Withheld)
		if id == drivetree.Trash {
			return surroundings{deletedWith: slices.DeleteFunc(slices.Clone(inner.OfferedBy), withheld.Has)}, nil
		}
		folder, err := drivetree.EntryOfFolder(tx, id)
		drive := folder.Resource().Drive
		if errors.Is(err, drivetree.ErrNotFound) { // the root of an outermost shared folder has no entry
			drive = authz.AccountID(id)
		} else if err != nil {
			return s, err
		}
		isClosed := drivetree.IsClosedBelow(tx, e.Resource(), id)
		for g, err := range authz.GrantsOfFile(tx, id) {
			if err != nil {
				return s, err
			}
			i := slices.IndexFunc(g.Files, func(f authz.GrantFile) bool { return f.File == id && f.RevokedAt.IsZero() })
			if i < 0 || g.UploadOnly || !g.RevokedAt.IsZero() {
				continue
			}
			l := folderLink{grant: g, folder: id, works: showsChanges(tx, &g, g.Files[i], drive, now)}
			l.offers = l.works && !isClosed && !withheld.Has(g.SentMessage) && !withheld.Has(g.Files[i].PassedOnFrom)
			s.links = append(s.links, l)
		}
		inner = folder
	}
	return s, nil
}

// showsChanges reports whether a link certainly serves the current files of its folder.
func showsChanges(tx authz.Reader, g *authz.Grant, granted authz.GrantFile, drive authz.AccountID, now time.Time) bool {
	_, isClosed := closure.Load(tx, closure.Link, g.ID.String())
	isStopped := isClosed || granted.Cause != "" || g.Password == authz.LockedPassword || !g.Ended(now).IsZero()
	if isStopped || len(granted.Kept) > 0 || authz.CheckSender(tx, g) != nil {
		return false
	}
	isManager := drivetree.StillHasAccess(tx, g.Account, drive) && drivetree.RightOf(tx, g.Account, drive) == drivetree.Manage
	return isManager && (len(g.Internal) > 0 || drivetree.MayLinkOutsiders(tx, g.Account, drive))
}

// offersOf returns the folder links that offer an entry's current state, or did until it was moved or deleted. A concurrent link
// counts as newer.
func offersOf(tx authz.Reader, e drivetree.Entry, now time.Time) (drivetree.Messages, error) {
	s, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (surroundings, error) { return surroundingsOf(tx, e, now) })
	offers := s.deletedWith
	for _, l := range s.links {
		if l.offers {
			offers = append(offers, l.grant.SentMessage)
		}
	}
	return offers.With(e.OfferedBy), err
}

// offersOfEntry is offersOf for an ID. A new attachment has no entry yet.
func offersOfEntry(tx authz.Reader, id authz.FileID, now time.Time) (drivetree.Messages, error) {
	e, err := drivetree.FindAny(tx, id)
	if errors.Is(err, drivetree.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return offersOf(tx, e, now)
}

// OfferedBy returns the folder links that are known to have offered some content of a file, or a folder if root is undefined.
func OfferedBy(tx authz.Reader, id authz.FileID, root cid.Cid, now time.Time) (drivetree.Messages, error) {
	if !root.Defined() {
		return offersOfEntry(tx, id, now)
	}
	file, v, err := WithRoot(tx, id, root)
	switch {
	case errors.Is(err, ErrNoFile), errors.Is(err, ErrNoVersion):
		return nil, nil
	case err != nil || v.Number < file.Newest:
		return v.offeredBy, err
	}
	offers, err := offersOfEntry(tx, id, now)
	return offers.With(v.offeredBy), err
}

// noteOffers records the links that offer an entry, before it leaves its place.
func noteOffers(tx authz.ReadWriter, id authz.FileID, now time.Time) error {
	e, err := drivetree.FindAny(tx, id)
	if err != nil { // the caller is about to report it
		return nil
	}
	offers, err := offersOf(tx, e, now)
	if err != nil || len(offers) == len(e.OfferedBy) {
		return err
	}
	return drivetree.SetOfferedBy(tx, id, offers)
}

// noteOffersBeforeMove is noteOffers for a file. A folder's contents can change while it is away.
func noteOffersBeforeMove(tx authz.ReadWriter, id authz.FileID, now time.Time) error {
	if !hasKey(tx, fileKey(id)) {
		return nil
	}
	return noteOffers(tx, id, now)
}

// BringBack calls move, which returns an entry to a place where it was before.
func BringBack(tx authz.ReadWriter, id authz.FileID, now time.Time, move func() (drivetree.Entry, error)) (drivetree.Entry, error) {
	wasLive := !inTrash(tx, id)
	before, _ := drivetree.FindAny(tx, id) // move reports any error
	offeredBy, err := offersOfEntry(tx, id, now)
	if err != nil {
		return before, err
	}
	e, err := move()
	if err != nil || wasLive && e.Parent == before.Parent && e.Name == before.Name {
		return e, err
	}

	remembered := offeredBy
	if e.Folder {
		remembered = nil
	} else if _, newest, err := NewestIncludingTrash(tx, id); err == nil {
		offeredBy = offeredBy.With(newest.offeredBy)
	}
	if len(remembered) != len(e.OfferedBy) {
		if err := drivetree.SetOfferedBy(tx, id, remembered); err != nil {
			return e, err
		}
	}
	return e, Withhold(tx, id, offeredBy, now)
}

// Withhold makes the folder links around an entry that has come back omit it, except for those that have offered it.
func Withhold(tx authz.ReadWriter, id authz.FileID, offeredBy drivetree.Messages, now time.Time) error {
	return withhold(tx, id, offeredBy, omitEntry, now)
}

// An alternative is what a link does instead of serving content that has come back.
type alternative int

const (
	omitEntry         alternative = iota
	keepServedVersion             // the file's newest version is about to be replaced
)

func withhold(tx authz.ReadWriter, id authz.FileID, offeredBy drivetree.Messages, instead alternative, now time.Time) error {
	e, err := drivetree.FindAny(tx, id)
	if errors.Is(err, drivetree.ErrNotFound) { // a new attachment is in no linked folder
		return nil
	}
	if err != nil {
		return err
	}
	s, err := checkedSurroundingsOf(tx, e, now)
	if err != nil {
		return err
	}

	withheld := drivetree.Withheld{}
	for message, served := range e.Withheld {
		if !slices.Contains(offeredBy, message) {
			withheld[message] = served
		}
	}
	for _, l := range s.links {
		message := l.grant.SentMessage
		if slices.Contains(offeredBy, message) {
			continue
		}
		if l.works {
			notice := PinNotice{Account: l.grant.Account, File: l.folder, Link: l.grant.ID, At: now, Withholds: true}
			save(tx, notice.Key(), notice)
		}
		if instead == keepServedVersion && l.offers {
			withheld[message] = e.Root
		} else if !withheld.Has(message) {
			withheld[message] = nil
		}
	}
	if len(withheld)+len(e.Withheld) == 0 {
		return nil
	}
	return drivetree.SetWithheld(tx, id, withheld)
}

// checkedSurroundingsOf makes the transaction run again if a folder above the entry moves or gets a link meanwhile.
func checkedSurroundingsOf(tx authz.Reader, e drivetree.Entry, now time.Time) (surroundings, error) {
	links, err := drivetree.ReadAll(tx, func(tx authz.Reader) (links int, _ error) {
		folders, err := drivetree.LinkableFolders(tx, e)
		for _, id := range folders {
			links += authz.CountGrantsOfFile(tx, id)
		}
		return links, err
	})
	if err != nil || links == 0 {
		return surroundings{}, err
	}
	// ReadAll has read these folders and the index of their links with conflict detection, and a new link writes to that index.
	return drivetree.ReadUnchecked(tx, func(tx authz.Reader) (surroundings, error) { return surroundingsOf(tx, e, now) })
}
