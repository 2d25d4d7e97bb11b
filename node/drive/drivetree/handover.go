package drivetree

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/replication"
)

// When a user shares a private folder, it becomes the root of a new drive (a separate file tree). The folder and its
// descendants keep their ids, and the new drive has the same id as the folder (see SharedTop). A handover moves these
// entries top-down, in as many transactions as needed: after Begin, the caller repeatedly calls Next, transfers that
// file's versions, and calls Move.
//
// A folder is "pending" while it has entries to move. The value under its pendingKey is a version number, so that the
// transfer of a file with many versions can resume.

// ErrHandover means that a handover is in progress.
var ErrHandover = errkind.Errorf(errkind.Unavailable, "a folder is being shared or moved: try again in a moment")

var (
	handoverKeys = []byte("tx")
	pendingKeys  = []byte("ty")
	skippedKeys  = []byte("tY")
)

// A Handover moves entries from an account's drive, or from the parent of a nested folder, to a shared folder. A drive is the
// source of one at a time.
type Handover struct {
	From, To   authz.AccountID
	WholeDrive bool // it moves the whole drive of an offboarded account, not one folder
	Merge      bool // it moves the whole drive to another account of the same user, not to a shared folder
}

func (h Handover) key() []byte { return append(slices.Clone(handoverKeys), h.From...) }

func (h Handover) pendingKey(folder authz.FileID) []byte {
	return append(drivePrefix(pendingKeys, h.To), folder...)
}

// Begin starts the handover, and replaces the folder with the owner's entry for the new shared folder. The shared
// folder's record must exist.
func (h Handover) Begin(tx authz.ReadWriter, owner Member, actor Actor) error {
	// The owner's right is direct (Own), and does not come from a group.
	owner.Own = owner.Permission
	tx.Put(sharedWithKey(h.From, h.To), []byte{1})
	putMember(tx, h.To, owner)
	return h.begin(tx, owner.Entry, actor)
}

// BeginNested starts the handover of a folder in a shared folder, which becomes a nested folder with the given name and entry.
// The entries that were deleted from it move too.
func (h Handover) BeginNested(tx authz.ReadWriter, name string, entryID authz.FileID, actor Actor) error {
	actor.changesAccess = true
	if err := h.begin(tx, entryID, actor); err != nil {
		return err
	}
	h.SetProgress(tx, Trash, 0)
	return putNewNested(tx, SharedFolder{Drive: h.To, Name: name, Created: actor.At, Parent: h.From, Entry: entryID})
}

func (h Handover) begin(tx authz.ReadWriter, entryID authz.FileID, actor Actor) error {
	if _, busy := tx.Get(h.key()); busy {
		return ErrHandover
	}
	if IsMerging(tx, h.From) { // the folder may not have all its entries yet
		return ErrMerging
	}
	top := SharedTop(h.To)
	loc, rec, err := loadMovable(tx, h.From, top)
	if err != nil {
		return err
	}
	if err := checkFolder(tx, h.From, top, ""); err != nil {
		return err
	}

	// Reuse the folder's record as the entry that points to the new drive.
	tx.Delete(loc.key())
	tx.Delete(locationKey(top))
	rec.ID = string(entryID)
	rec.Shared = string(h.To)

	tx.Put(h.key(), []byte(h.To))
	h.SetProgress(tx, top, 0)
	_, err = putEntry(tx, h.From, authz.FileID(loc.Parent), rec, actor, prevState{})
	return err
}

// IsNested reports whether the handover began with BeginNested.
func (h Handover) IsNested(tx authz.Reader) bool { return isShared(tx, h.From) }

// BeginWhole starts the handover of a whole drive, when its user leaves the organisation. It marks the root folder,
// Attachments and Trash as pending. The shared folder's record must exist. Calling it again is safe.
//
// Handovers does not list such a handover. The account's Offboarding record shows that it is incomplete.
func (h Handover) BeginWhole(tx authz.Writer) {
	for _, folder := range []authz.FileID{Top, Attachments, Trash} {
		h.SetProgress(tx, folder, 0)
	}
}

// Next returns the next entry to hand over, and the version number to continue with. It returns an empty entry when it
// has finished a folder. When nothing is left, it ends the handover and returns ErrNotFound.
func (h Handover) Next(tx authz.ReadWriter) (entry Entry, version uint32, err error) {
	prefix := drivePrefix(pendingKeys, h.To)
	if key, progress, found := firstInRange(tx, prefix, replication.PrefixEnd(prefix)); found {
		folder := authz.FileID(key[len(prefix):])
		if folder == Trash && h.IsNested(tx) {
			return h.nextDeleted(tx, progress)
		}
		for first, err := range List(tx, h.From, folder, "") {
			return first, binary.BigEndian.Uint32(progress), err
		}
		tx.Delete(key) // the folder is empty
		return Entry{}, 0, nil
	}

	if to, _ := tx.Get(h.key()); string(to) == string(h.To) {
		tx.Delete(h.key())
	}
	return Entry{}, 0, ErrNotFound
}

// nextDeleted is Next for the trash of a nested folder's parent, most of which stays there.
func (h Handover) nextDeleted(tx authz.ReadWriter, progress []byte) (entry Entry, version uint32, err error) {
	const maxSkipped = 8
	key := append(slices.Clone(skippedKeys), h.To...)
	lastSkipped, _ := tx.Get(key)
	skipped := 0
	for e, err := range List(tx, h.From, Trash, string(lastSkipped)) {
		if err != nil || h.covers(tx, e) {
			return e, binary.BigEndian.Uint32(progress), err
		}
		tx.Put(key, []byte(e.Cursor()))
		skipped++
		if skipped == maxSkipped {
			return Entry{}, 0, nil
		}
	}
	tx.Delete(key)
	tx.Delete(h.pendingKey(Trash))
	return Entry{}, 0, nil
}

// SetProgress marks a folder as pending, and records the version of its first file to continue with.
func (h Handover) SetProgress(tx authz.Writer, folder authz.FileID, version uint32) {
	tx.Put(h.pendingKey(folder), binary.BigEndian.AppendUint32(nil, version))
}

// Move hands over the entry that Next has returned.
func (h Handover) Move(tx authz.ReadWriter, entry Entry, actor Actor) error {
	if h.Merge {
		return h.moveToAccount(tx, entry, actor)
	}
	loc, rec, err := loadEntry(tx, entry.ID)
	if err != nil {
		return err
	}
	if h.WholeDrive && entry.Shared != "" { // a folder that was shared with the account after it had left
		return RemoveLeaver(tx, entry.Shared, h.From, actor)
	}

	if h.IsNested(tx) {
		actor = Actor{At: actor.At, changesAccess: true}
	}
	if entry.Shared != "" {
		if isNested, err := h.nest(tx, entry, actor); err != nil || !isNested {
			return err
		}
	}

	tx.Delete(loc.key())
	moveLocks(tx, entry.ID, authz.AccountID(loc.Drive), h.To)
	// The parent's next file starts from its first version. A subfolder becomes pending itself.
	h.SetProgress(tx, entry.Parent, 0)
	if entry.Folder {
		h.SetProgress(tx, entry.ID, 0)
	}

	parent := h.counterpart(entry.Parent)
	if h.WholeDrive {
		rec.HandedOverIn = string(parent)
	}
	if entry.Parent == Trash {
		rec.From = string(h.counterpart(entry.DeletedFrom))
		rec.HadBy = rec.deletedFor(tx, h.From)
		writeEntry(tx, h.To, Trash, loc.Folded, rec)
		return nil
	}
	if entry.Parent == Attachments {
		if err := h.makeAttachmentsFolder(tx, actor); err != nil {
			return err
		}
	}
	if entry.Parent == Attachments || entry.Parent == Top {
		// These built-in folders stay in the old drive, so its change feed must show that the entry has left.
		appendChange(tx, entry, Gone, actor, nil)
		rec.Name = FreeName(tx, h.To, parent, rec.Name)
	}
	_, err = putEntry(tx, h.To, parent, rec, actor, prevState{})
	return err
}

// nest makes the shared folder that an entry points to a part of the new one. One that was not nested before keeps exactly
// its own members, and its quota. If the account may no longer decide that, the entry moves to its root folder instead.
func (h Handover) nest(tx authz.ReadWriter, entry Entry, actor Actor) (isNested bool, err error) {
	folder, err := LoadShared(tx, entry.Shared)
	if err != nil {
		return false, err
	}
	if folder.Parent == h.From {
		Nest(tx, folder, h.To, entry.ID)
		return true, nil
	}

	if !MayNest(tx, entry.Shared, h.From) {
		_, err := Relocate(tx, entry.ID, Location{Drive: h.From, Parent: Top}, actor)
		return false, err
	}
	member, err := MemberOf(tx, entry.Shared, h.From)
	if err != nil {
		return false, err
	}
	member.Entry = ""
	putMember(tx, entry.Shared, member)
	folder.Restricted = true
	folder.OwnQuota = true
	Nest(tx, folder, h.To, entry.ID)
	return true, nil
}

// MayNest reports whether an account may share a private folder that contains its entry for a shared folder.
func MayNest(tx authz.Reader, drive, account authz.AccountID) bool {
	_, isNested := Nested(tx, drive)
	return !isNested && RightOf(tx, account, drive) == Manage
}

// counterpart returns the folder of the shared drive that receives the entries of a folder of the account.
func (h Handover) counterpart(folder authz.FileID) authz.FileID {
	switch folder {
	case Top:
		return SharedTop(h.To)
	case Attachments: // the id is derived from the drive, so that every transaction uses the same one
		sum := sha256.Sum256([]byte("valise handed-over attachments 1\x00" + h.To))
		id := base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(sum[:16])
		return authz.FileID(strings.ToLower(id))
	}
	return folder
}

// makeAttachmentsFolder creates the ordinary folder that receives the account's attachments, unless it exists.
func (h Handover) makeAttachmentsFolder(tx authz.ReadWriter, actor Actor) error {
	id, top := h.counterpart(Attachments), SharedTop(h.To)
	if _, err := loadLocation(tx, id); !errors.Is(err, ErrNotFound) {
		return err
	}
	name := FreeName(tx, h.To, top, AttachmentsName)
	_, err := Add(tx, Entry{
		ID:      id,
		Drive:   h.To,
		Parent:  top,
		Name:    name,
		Folder:  true,
		Created: actor.At,
		Changed: actor.At,
	}, actor)
	return err
}

// Handovers returns the handovers in progress.
func Handovers(tx authz.Reader) (handovers []Handover) {
	for key, to := range tx.Scan(handoverKeys, replication.PrefixEnd(handoverKeys)) {
		handovers = append(handovers, Handover{From: authz.AccountID(key[len(handoverKeys):]), To: authz.AccountID(to)})
	}
	return handovers
}

// CheckNotInHandover returns ErrHandover if e is part of a running handover or transfer, because a listing would be incomplete.
func CheckNotInHandover(tx authz.Reader, account authz.AccountID, e Entry) error {
	sources := []authz.AccountID{account}
	if e.Drive != account {
		sources = append(sources, e.Drive)
		if folder, isNested := Nested(tx, e.Drive); isNested {
			sources = append(sources, folder.Parent)
		}
	}
	if folder, isNested := Nested(tx, e.Shared); isNested && e.Drive == account {
		sources = append(sources, folder.Parent)
	}
	for _, from := range sources {
		h := Handover{From: from}
		to, busy := tx.Get(h.key())
		h.To = authz.AccountID(to)
		if busy && (e.Drive == h.To || e.Shared == h.To || h.covers(tx, e)) {
			return ErrHandover
		}
	}
	return CheckNotInTransfer(tx, e.Resource().ID)
}

// covers reports whether e is in the folder that is being handed over or, if that is nested, was deleted from it.
func (h Handover) covers(tx authz.Reader, e Entry) bool {
	withTrash := h.IsNested(tx)
	for range MaxDepth * 10 { // the places from which folders were deleted can form a cycle
		parent := e.Parent
		if withTrash {
			parent = e.OriginalParent()
		}
		if parent == SharedTop(h.To) {
			return true
		}
		var err error
		if e, err = FindAny(tx, parent); err != nil {
			break // a folder without a record, such as the root
		}
	}
	return false
}
