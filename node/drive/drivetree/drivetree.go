// Package drivetree manages the records of the drives' folder trees, their change feeds and shared folders, in the
// ledger (the replicated key-value database). A drive is the file tree of one account or of one shared folder; both
// kinds are identified by an authz.AccountID.
//
// The package stores no content and no version history. Each file's entry has a summary of its newest version, so that
// one scan lists a folder. See DESIGN.md.
//
// All functions run in a ledger transaction that the caller owns. If a function that writes returns an error, the
// transaction must not be committed.
package drivetree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

// The built-in folders of every drive. They cannot be moved, renamed or deleted.
const (
	Top         authz.FileID = "top"         // the root folder
	Attachments authz.FileID = "attachments" // files sent by mail; in the root folder, without subfolders
	Trash       authz.FileID = "trash"       // deleted entries that can be restored
)

// SharedTop returns the id of a shared folder's root. It equals the drive's id, so it is the same for all members.
func SharedTop(drive authz.AccountID) authz.FileID { return authz.FileID(drive) }

// AttachmentsName is the name of the Attachments folder.
const AttachmentsName = "Attachments"

// MaxDepth is the maximum nesting level of a folder in a drive; see Depth.
const MaxDepth = 200

var (
	// ErrNotFound means that an entry does not exist.
	ErrNotFound = errkind.Errorf(errkind.NotFound, "no such file or folder")
	// ErrNameTaken means that the folder has an entry with that name, or with one that some file systems treat as the
	// same.
	ErrNameTaken = api.ErrNameTaken
	// ErrCycle means that a folder would become its own ancestor.
	ErrCycle = api.WithCode(api.CodeIntoItself, errkind.Errorf(errkind.Blocked, "a folder cannot be moved into itself"))
	// ErrDeep reports that an operation would exceed MaxDepth.
	ErrDeep = errkind.Errorf(errkind.Blocked, "folders cannot be nested more than %d levels deep", MaxDepth)
	// ErrBuiltinFolder is returned for an attempt to change a built-in folder.
	ErrBuiltinFolder = errkind.Errorf(errkind.Blocked, "this folder cannot be moved, renamed or deleted")
	// ErrFilesOnly is returned for an attempt to put a folder into Attachments.
	ErrFilesOnly = errkind.Errorf(errkind.Blocked, "the Attachments folder cannot contain folders")
	// ErrShared is returned if a member tries to delete a shared folder.
	ErrShared = errkind.Errorf(errkind.Blocked, "a shared folder cannot be deleted: leave it instead, and the other members keep it")
)

// An Entry is a file or folder, with its location.
type Entry struct {
	ID     authz.FileID // never changes
	Drive  authz.AccountID
	Parent authz.FileID
	Name   string // as it was typed
	Folder bool
	Shared authz.AccountID // set in the entry of a nested folder, and in a member's own entry: that folder's drive
	Newest                 // of a file

	Created     time.Time
	Changed     time.Time       // time of the newest version, or of a folder's creation or last rename
	Deleted     time.Time       // set only for direct children of Trash
	DeletedFrom authz.FileID    // likewise: the previous parent
	DeletedBy   authz.AccountID // likewise; empty if release 0.5.0 or a restore deleted it

	ReceivedIn   authz.FileID // the folder to which an outsider uploaded the file
	HandedOverIn authz.FileID // the folder that it was in when its owner was offboarded

	// OfferedBy has the folder links that offered a file's newest version until it was moved or deleted, or a folder until it was deleted.
	OfferedBy Messages
	Withheld  Withheld
}

// Newest summarises a file's newest version.
type Newest struct {
	Version uint32 // from 1
	Size    int64  // bytes
	Root    []byte // binary CID
	Attributes
}

// Attributes are a file's metadata from the client's file system. If Modified is zero, the client sent none.
type Attributes struct {
	Modified   int64 `cbor:"30,keyasint,omitempty"` // Unix nanoseconds, by the clock of the device that saved it
	Executable bool  `cbor:"31,keyasint,omitempty"`
	// FromOutside marks content from outside the organisation, which clients on Windows do not trust.
	FromOutside bool `cbor:"32,keyasint,omitempty"`
	// Recreated is api.Attributes.Recreated. Only an unfinished upload stores it.
	Recreated bool `cbor:"33,keyasint,omitempty"`
}

// The tree's ledger records have keys that start with 't'. Ids and names contain no NUL, so it serves as the separator.
//
// An entry's key consists of its parent's id and its folded name. Names in a folder are therefore unique, and moving a
// folder does not touch its descendants. In the trash, trashName replaces the folded name.
//
//	t e <drive> 0 <parent id> 0 <folded name>  entry
//	t p <id>                                   location: the components of the entry's key
//	t c <drive> 0 <number, 12 bytes>           change (replication.AppendedKey)
//	t o <drive>                                number of the last pruned change
//	t n <id>                                   attachment that has no entry yet
//	t s <drive>                                shared folder (shared.go)
//	t N <drive> 0 <drive>                      nested folder, indexed by its parent (nested.go)
//	t O <drive>                                the folder forbids links for outsiders (outsidelinks.go)
//	t F <drive>                                the last members of a shared folder that has ended (teams.go)
//	t I <drive>                                written when a restriction ends (teams.go)
//	t m <drive> 0 <account>                    member
//	t w <account> 0 <drive>                    membership, indexed by account
//	t i <address> 0 <drive>                    invitation
//	t j <drive> 0 <address>                    invitation, indexed by folder
//	t q <drive> 0 <address> [0 <topic> 0 <user>]  pending notification (notices.go)
//	t g <group>                                group, by its folded reference (groups.go)
//	t t <name>                                 ID of the group with a folded name (groupnames.go)
//	t h <group> 0 <account>                    group membership
//	t k <account> 0 <group>                    group membership, indexed by account
//	t r <drive> 0 <group>                      a group's right in a shared folder
//	t b <group> 0 <drive>                      the same, indexed by group
//	t f <id>                                   the grantees of a single file (fileshares.go)
//	t u <grantee> 0 <start of name> 0 <id>     the same, indexed by grantee
//	t v <id> 0 <account>                       until when a user has a file open (open.go)
//	t d <hash>                                 office editing session (edit.go)
//	t l <resource> 0 <token>                   lock (locks.go)
//	t K <drive> 0 <id>                         locked file (filelock.go)
//	t L <login>                                lease of a computer that holds locks
//	t a <resource>                             WebDAV properties (properties.go)
//	t x <account>                              destination of the account's running handover (handover.go)
//	t y <drive> 0 <folder id>                  folder whose entries the handover has yet to move
//	t Y <drive>                                cursor of the last entry that the handover has left in the trash
//	t M                                        the unfinished transfers (transfer.go)
//	t P <transfer> 0 <folder id> 0 <drive>     backlog of a transfer
//	t R                                        number of orphans that have returned (orphanreturn.go)
var (
	entryKeys      = []byte("te")
	locationKeys   = []byte("tp")
	changeKeys     = []byte("tc")
	lastPrunedKeys = []byte("to")
	queuedKeys     = []byte("tn")

	sharedKeys              = []byte("ts")
	memberKeys              = []byte("tm")
	sharedWithKeys          = []byte("tw")
	invitationByAddressKeys = []byte("ti")
	invitationByFolderKeys  = []byte("tj")
	noticeKeys              = []byte("tq")

	groupKeys        = []byte("tg")
	groupNameKeys    = []byte("tt")
	groupAccountKeys = []byte("th")
	accountGroupKeys = []byte("tk")
	folderGroupKeys  = []byte("tr")
	groupFoldersKeys = []byte("tb")
)

// A record is the stored form of an Entry or a Change. Times have a resolution of one second.
type record struct {
	ID      string    `cbor:"1,keyasint"`
	Name    string    `cbor:"2,keyasint"`
	Folder  bool      `cbor:"3,keyasint,omitempty"`
	Version uint32    `cbor:"4,keyasint,omitempty"`
	Size    int64     `cbor:"5,keyasint,omitempty"`
	Root    []byte    `cbor:"6,keyasint,omitempty"`
	Created time.Time `cbor:"7,keyasint"`
	Changed time.Time `cbor:"8,keyasint"`

	Deleted time.Time `cbor:"10,keyasint,omitzero"`  // in the trash
	From    string    `cbor:"11,keyasint,omitempty"` // in the trash: the previous parent
	Shared  string    `cbor:"12,keyasint,omitempty"`
	// Key 13 belongs to release 0.5.0.

	// HandedOverIn is the folder that the entry was in when its owner was offboarded.
	HandedOverIn string `cbor:"14,keyasint,omitempty"`
	ReceivedIn   string `cbor:"15,keyasint,omitempty"`
	FormerName   string `cbor:"16,keyasint,omitempty"` // of a received file, before its last rename
	HasReceived  bool   `cbor:"17,keyasint,omitempty"` // a file's ReceivedIn has named this folder
	// Snapshots is described in snapshots.go.
	Snapshots map[string][]byte `cbor:"18,keyasint,omitempty"`
	// Hidden counts only in the trash. See leftovers.go.
	Hidden    *struct{} `cbor:"19,keyasint,omitempty"`
	DeletedBy string    `cbor:"28,keyasint,omitempty"` // in the trash

	HadBy     Teams    `cbor:"40,keyasint,omitempty"` // in the trash
	OfferedBy Messages `cbor:"41,keyasint,omitempty"`
	Withheld  Withheld `cbor:"42,keyasint,omitempty"`

	Attributes

	Parent string     `cbor:"20,keyasint,omitempty"` // this and the following fields are used only in a Change
	Kind   Kind       `cbor:"21,keyasint,omitempty"`
	By     string     `cbor:"22,keyasint,omitempty"`
	At     time.Time  `cbor:"23,keyasint,omitzero"`
	Was    *prevState `cbor:"24,keyasint,omitempty"`

	OnlyAccess bool   `cbor:"25,keyasint,omitempty"` // see Change
	Restricted bool   `cbor:"26,keyasint,omitempty"`
	OtherDrive string `cbor:"27,keyasint,omitempty"`
	replication.Unknown
}

// A prevState is an entry's parent, name and version just before a Change. It is empty for a new entry.
type prevState struct {
	Parent  string `cbor:"1,keyasint,omitempty"`
	Name    string `cbor:"2,keyasint,omitempty"`
	Version uint32 `cbor:"3,keyasint,omitempty"`
	replication.Unknown
}

type locationRecord struct {
	Drive  string `cbor:"1,keyasint"`
	Parent string `cbor:"2,keyasint"`
	Folded string `cbor:"3,keyasint"`
	replication.Unknown
}

func drivePrefix(kind []byte, drive authz.AccountID) []byte {
	return append(append(slices.Clone(kind), drive...), 0)
}

func folderPrefix(drive authz.AccountID, folder authz.FileID) []byte {
	return append(append(drivePrefix(entryKeys, drive), folder...), 0)
}

func entryKey(drive authz.AccountID, folder authz.FileID, folded string) []byte {
	return append(folderPrefix(drive, folder), folded...)
}

// Key returns the ledger key of an entry that is not in the trash.
func (e Entry) Key() []byte { return entryKey(e.Drive, e.Parent, filename.Fold(e.Name)) }

func locationKey(id authz.FileID) []byte { return append(slices.Clone(locationKeys), id...) }

func (loc *locationRecord) key() []byte {
	return entryKey(authz.AccountID(loc.Drive), authz.FileID(loc.Parent), loc.Folded)
}

// firstInRange returns the first record in the key range [from, to).
func firstInRange(tx authz.Reader, from, to []byte) (key, value []byte, found bool) {
	for key, value := range tx.Scan(from, to) {
		return key, value, true
	}
	return nil, nil, false
}

// hasKeyWithPrefix reports whether any key starts with prefix.
func hasKeyWithPrefix(tx authz.Reader, prefix []byte) bool {
	_, _, found := firstInRange(tx, prefix, replication.PrefixEnd(prefix))
	return found
}

func encode(v any) []byte {
	data, err := replication.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("tree: encode %T: %v", v, err)) // our own types always encode
	}
	return data
}

func (r *record) entry(drive authz.AccountID, parent authz.FileID) Entry {
	return Entry{
		ID:           authz.FileID(r.ID),
		Drive:        drive,
		Parent:       parent,
		Name:         r.Name,
		Folder:       r.Folder,
		Shared:       authz.AccountID(r.Shared),
		Newest:       Newest{Version: r.Version, Size: r.Size, Root: r.Root, Attributes: r.Attributes},
		Created:      r.Created.UTC(),
		Changed:      r.Changed.UTC(),
		Deleted:      utc(r.Deleted),
		DeletedFrom:  authz.FileID(r.From),
		DeletedBy:    authz.AccountID(r.DeletedBy),
		ReceivedIn:   authz.FileID(r.ReceivedIn),
		HandedOverIn: authz.FileID(r.HandedOverIn),
		OfferedBy:    r.OfferedBy,
		Withheld:     r.Withheld,
	}
}

// utc converts t to UTC, but leaves the zero time unchanged.
func utc(t time.Time) time.Time {
	if t.IsZero() {
		return time.Time{}
	}
	return t.UTC()
}

func loadLocation(tx authz.Reader, id authz.FileID) (loc locationRecord, err error) {
	data, ok := tx.Get(locationKey(id))
	if !ok {
		return loc, fmt.Errorf("%s: %w", id, ErrNotFound)
	}
	if err := replication.Unmarshal(data, &loc); err != nil {
		return loc, fmt.Errorf("location of %s: %w", id, err)
	}
	return loc, nil
}

// loadEntry returns an entry's location and record.
func loadEntry(tx authz.Reader, id authz.FileID) (loc locationRecord, r record, err error) {
	loc, err = loadLocation(tx, id)
	if err != nil {
		return loc, r, err
	}
	data, ok := tx.Get(loc.key())
	if !ok {
		return loc, r, fmt.Errorf("%s: %w", id, ErrNotFound)
	}
	if err := replication.Unmarshal(data, &r); err != nil {
		return loc, r, fmt.Errorf("entry %s: %w", id, err)
	}
	return loc, r, nil
}

// builtinFolder returns the entry of a built-in folder, which has no record.
func builtinFolder(drive authz.AccountID, id authz.FileID) (Entry, bool) {
	e := Entry{ID: id, Drive: drive, Parent: Top, Folder: true}
	switch id {
	case Top, Trash:
		e.Parent = ""
	case Attachments:
		e.Name = AttachmentsName
	default:
		return Entry{}, false
	}
	return e, true
}

// FindAny returns the entry with the given id, in any drive.
func FindAny(tx authz.Reader, id authz.FileID) (Entry, error) {
	loc, r, err := loadEntry(tx, id)
	if err != nil {
		return Entry{}, err
	}
	return r.entry(authz.AccountID(loc.Drive), authz.FileID(loc.Parent)), nil
}

// Find returns the entry with the given id in a drive, including its trash.
func Find(tx authz.Reader, drive authz.AccountID, id authz.FileID) (Entry, error) {
	if e, ok := builtinFolder(drive, id); ok {
		return e, nil
	}
	loc, r, err := loadEntry(tx, id)
	if err == nil && loc.Drive != string(drive) {
		err = fmt.Errorf("%s: %w", id, ErrNotFound)
	}
	if err != nil {
		return Entry{}, err
	}
	return r.entry(drive, authz.FileID(loc.Parent)), nil
}

// Child returns a folder's child with the given name.
func Child(tx authz.Reader, drive authz.AccountID, folder authz.FileID, name string) (Entry, error) {
	if folder == Top && filename.Fold(name) == filename.Fold(AttachmentsName) {
		e, _ := builtinFolder(drive, Attachments)
		return e, nil
	}
	data, ok := tx.Get(entryKey(drive, folder, filename.Fold(name)))
	if !ok {
		return Entry{}, ErrNotFound
	}
	var r record
	err := replication.Unmarshal(data, &r)
	return r.entry(drive, folder), err
}

// List yields a folder's children, sorted by name and ignoring case. The trash is sorted by deletion time, newest
// first. after is empty, or the Cursor of the last entry of the previous page.
func List(tx authz.Reader, drive authz.AccountID, folder authz.FileID, after string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		prefix := folderPrefix(drive, folder)
		from := prefix // appending a NUL to a key, below, starts the scan just after that key
		switch {
		case after != "" && folder == Trash:
			from = append(entryKey(drive, Trash, after), 0)
		case after != "":
			from = append(entryKey(drive, folder, filename.Fold(after)), 0)
		}

		for _, data := range tx.Scan(from, replication.PrefixEnd(prefix)) {
			var r record
			err := replication.Unmarshal(data, &r)
			if !yield(r.entry(drive, folder), err) {
				return
			}
		}
	}
}

// Cursor returns the entry's position for List. It stays valid if the entry is removed.
func (e Entry) Cursor() string {
	if e.Parent == Trash {
		return trashName(e.Deleted, e.ID)
	}
	return e.Name
}

// AllEntries yields every entry of a drive, including the trash.
func AllEntries(tx authz.Reader, drive authz.AccountID) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		prefix := drivePrefix(entryKeys, drive)
		for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			folder, _, _ := bytes.Cut(k[len(prefix):], []byte{0})
			var r record
			err := replication.Unmarshal(data, &r)
			if !yield(r.entry(drive, authz.FileID(folder)), err) {
				return
			}
		}
	}
}

// IsLive reports whether neither an entry nor any of its ancestors is in the trash.
func IsLive(tx authz.Reader, id authz.FileID) (bool, error) {
	for {
		switch id {
		case Top, Attachments:
			return true, nil
		case Trash:
			return false, nil
		}
		loc, err := loadLocation(tx, id)
		if err != nil {
			if folder, isNested := Nested(tx, authz.AccountID(id)); isNested {
				return IsLive(tx, folder.Entry)
			}
			return false, err
		}
		id = loc.above(tx)
	}
}

// above returns the folder that holds an entry. For the root of a shared folder, it returns that folder's entry if it is
// nested, and otherwise Top.
func (loc *locationRecord) above(tx authz.Reader) authz.FileID {
	if loc.Parent != loc.Drive {
		return authz.FileID(loc.Parent)
	}
	folder, _ := Nested(tx, authz.AccountID(loc.Drive))
	return cmp.Or(folder.Entry, Top)
}

// DeletedAt returns when an entry or its ancestor was moved to the trash, or zero if the entry is live.
func DeletedAt(tx authz.Reader, id authz.FileID) (time.Time, error) {
	for id != Top && id != Attachments && id != Trash {
		loc, r, err := loadEntry(tx, id)
		if err != nil {
			if folder, isNested := Nested(tx, authz.AccountID(id)); isNested {
				return DeletedAt(tx, folder.Entry)
			}
			return time.Time{}, err
		}
		id = loc.above(tx)
		if id == Trash {
			return r.Deleted.UTC(), nil
		}
	}
	return time.Time{}, nil
}

// OriginalParent returns the entry's parent or, for a direct child of Trash, the folder that it was deleted from.
func (e Entry) OriginalParent() authz.FileID { return cmp.Or(e.DeletedFrom, e.Parent) }

// Path returns an entry's path from the root of its drive, such as "Projects/2026/plan.pdf". For an entry in the trash,
// it returns as much of the original path as still exists.
func Path(tx authz.Reader, e Entry) (string, error) {
	path := e.Name
	for {
		parentID := e.OriginalParent()
		if parentID == Top || parentID == "" || parentID == SharedTop(e.Drive) {
			return path, nil
		}
		parent, err := Find(tx, e.Drive, parentID)
		if errors.Is(err, ErrNotFound) && e.Parent == Trash {
			return path, nil
		}
		if err != nil {
			return "", err
		}
		e = parent
		path = parent.Name + "/" + path
	}
}
