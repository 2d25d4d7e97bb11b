package drivetree

import (
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
)

// This file stores what links to folders have offered of an entry, and what they must not. Package filerecords decides both.

// Messages identifies links by their sent message or share, since all links of one offer the same.
type Messages []authz.SentMessageID

// With returns the union of two lists.
func (m Messages) With(other Messages) Messages {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(m, other))))
}

// Withheld has the links that do not get an entry's current state, because that has come back without their having offered it.
// A value is the root of the version that the link keeps serving. If it is empty, the link omits the entry.
type Withheld map[authz.SentMessageID][]byte

// Has reports whether the links of a message are among them.
func (w Withheld) Has(message authz.SentMessageID) bool {
	_, has := w[message]
	return has
}

// changeEntry rewrites an entry in its place. The change feed does not report it.
func changeEntry(tx authz.ReadWriter, id authz.FileID, change func(*record)) error {
	loc, rec, err := loadEntry(tx, id)
	if err != nil {
		return err
	}
	change(&rec)
	tx.Put(loc.key(), encode(rec))
	return nil
}

// SetOfferedBy sets Entry.OfferedBy.
func SetOfferedBy(tx authz.ReadWriter, id authz.FileID, links Messages) error {
	return changeEntry(tx, id, func(rec *record) { rec.OfferedBy = links })
}

// SetWithheld sets Entry.Withheld.
func SetWithheld(tx authz.ReadWriter, id authz.FileID, withheld Withheld) error {
	return changeEntry(tx, id, func(rec *record) { rec.Withheld = withheld })
}

// OmitWhereWithheld makes the links that do not get one entry omit another.
func OmitWhereWithheld(tx authz.ReadWriter, source, id authz.FileID) error {
	e, err := FindAny(tx, source)
	if err != nil || len(e.Withheld) == 0 {
		return err
	}
	return SetWithheld(tx, id, e.Withheld.omitting())
}

// omitting returns the same links without their versions.
func (w Withheld) omitting() Withheld {
	omitted := Withheld{}
	for message := range w {
		omitted[message] = nil
	}
	return omitted
}

// Include gives an entry's current state to some links.
func Include(tx authz.ReadWriter, id authz.FileID, links Messages) error {
	return changeEntry(tx, id, func(rec *record) {
		maps.DeleteFunc(rec.Withheld, func(message authz.SentMessageID, _ []byte) bool { return slices.Contains(links, message) })
	})
}

// LinkableFolders returns the folders above an entry whose links can show it, from the inside out. They end at a restricted folder,
// or with Trash if the entry is in one.
func LinkableFolders(tx authz.Reader, e Entry) (folders []authz.FileID, _ error) {
	if e.Shared != "" && !IsOpenSubfolder(tx, e) {
		return nil, nil
	}
	for id, drive := e.Parent, e.Drive; id != Top && id != Attachments; {
		folders = append(folders, id)
		if id == Trash {
			break
		}
		if isShared(tx, drive) && id == SharedTop(drive) {
			nested, _ := Nested(tx, drive)
			if !nested.Inherits() {
				break
			}
			id = nested.Entry
		}
		loc, err := loadLocation(tx, id)
		if err != nil {
			return nil, err
		}
		id, drive = authz.FileID(loc.Parent), authz.AccountID(loc.Drive)
	}
	return folders, nil
}

// EntryOfFolder returns a folder's entry in the one above. For the root of a nested folder, that has another ID.
func EntryOfFolder(tx authz.Reader, folder authz.FileID) (Entry, error) {
	return FindAny(tx, entryOf(tx, folder))
}
