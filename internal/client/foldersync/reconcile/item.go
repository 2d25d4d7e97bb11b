// Package reconcile plans the steps that bring a local folder and the drive into sync. It does no I/O.
//
// Each [Item] has a state in three trees: local, remote, and synced, which is the last state on which both sides
// agreed. The trees hold only observations, never pending work. [Next] derives one step for one item from them, so
// after a crash it is simply called again. The rules are listed in ../DESIGN.md.
package reconcile

import (
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
)

// An ID identifies a file or folder in all three trees. 0 means none.
type ID uint64

// Root is the ID of the synced folder itself.
const Root ID = 1

// A Side selects the local or the remote tree.
type Side uint8

// The sides.
const (
	Local  Side = iota // this machine
	Remote             // the drive
)

// Other returns the opposite side.
func (s Side) Other() Side { return 1 - s }

// A Place is a name in a folder. An item with the zero Place is absent.
type Place struct {
	Parent ID
	Name   string
}

// equalFold reports whether the drive treats p and q as the same place.
func (p Place) equalFold(q Place) bool { return p.Parent == q.Parent && filename.Same(p.Name, q.Name) }

// A Hash is the hash of a file's content, or zero if it has not been computed.
type Hash [16]byte

// Content describes a file's data. Folders have the zero Content.
type Content struct {
	Hash       Hash
	Size       int64
	Executable bool
}

// HasHash reports whether the hash has been computed.
func (c Content) HasHash() bool { return c.Hash != Hash{} }

// same reports whether the contents are known to be equal. While a hash is missing, both same and differs may be false.
func (c Content) same(d Content) bool { return c.HasHash() && c.Hash == d.Hash }

// differs reports whether the contents are known to be different.
func (c Content) differs(d Content) bool {
	return c.Size != d.Size || c.HasHash() && d.HasHash() && c.Hash != d.Hash
}

// A State is an item in one tree.
type State struct {
	Place
	Content
}

// An Item is a file or folder in all three trees. One that is on neither side does not exist.
type Item struct {
	ID       ID
	Folder   bool
	On       [2]State // by Side
	Synced   State    // the last state on which both sides agreed
	SentHash Hash     // of an upload whose response was lost; finding it in the drive is no conflict
	Disk     Disk
	Drive    Drive

	// Dates are each side's modification time when the file was last in sync. File systems round times
	// differently, so a side is only ever compared with its own earlier time.
	Dates [2]int64
	// Unverified means that Synced cannot be trusted, because the local state was lost or the server's history
	// changed. The local file is neither replaced nor deleted until a Verify step has looked for it in the drive.
	Unverified bool
}

// Disk holds an item's local metadata. It is kept when the item leaves its place, so that a move can be detected.
type Disk struct {
	localfs.Stamp
	Renamed         bool   // renamed into place and not written since, so complete even if still open
	Problem         string // why the entry could not be scanned
	RoutineDeletion bool   // its deletion is a program's housekeeping, and needs no confirmation
	MovedOnto       ID     // the file whose name it has taken; that file counts as edited, and this one as deleted
	IsSuccessor     bool   // another item may have been MovedOnto this one
	Recreated       bool   // this file is not known to be a save of an earlier one, and has not been synced yet
	ViewOnly        bool   // it was made read-only because the user may only view it
	Departure       Departure
	// Ambiguous means that a new file may be this one under another name, but the file system cannot confirm it.
	Ambiguous bool
}

// A Departure records how an item has left its place on the disk, until that is synced.
type Departure struct {
	Kind  DepartureKind
	Place Place // the place that a file has left, or the new place of an Excluded folder if its parent is synced
	At    int64 // Unix nanoseconds
}

// A DepartureKind is stored in the state, so the values must not change.
type DepartureKind uint32

// The kinds of departure.
const (
	Vanished     DepartureKind = iota + 1 // a file that was not found elsewhere
	SetAside                              // a file that has a backup's or a temporary name
	Filed                                 // a file that has replaced another, or has been gone for long
	Excluded                              // an item that has an ignored path, and stays in the drive
	VanishedOpen                          // like Vanished, but an editor had it open
)

// Drive holds an item's remote metadata.
type Drive struct {
	ID             string // the entry's ID on the server
	CID            string // the server's hash of the content
	Version        uint32
	Modified       int64  // Unix nanoseconds
	Executable     bool   // kept even if the local file system has no such bit
	Changed        int64  // when the server last changed the version, in Unix seconds by its own clock
	OldPlaceDigest uint64 // digest of its place before the last move; 0 if unknown
	RealName       string // set if the local file system rejects the name, so that the trees hold a substitute
	FromOutside    bool   // the content came from outside the organisation

	Shared     bool // the root of a shared folder
	NewShare   bool // a shared folder never synced here; a local folder must not be joined with it by name
	IsPrivate  bool // only of Root: it is not in a shared folder
	Immovable  bool // cannot be moved or deleted
	HasIgnored bool // has children that are ignored locally
	Unlisted   bool // its children still have to be listed
	Unsure     bool // missing from a listing, but not reported as deleted
	MovedAway  bool // missing because it was moved to a place that is not synced here

	Stale           bool // these fields may describe a history that the server has lost
	OlderThanSynced bool // the server's version precedes the one that was last synced
	Purged          bool // the server reports that it was permanently deleted
	Guessed         bool // ID was matched by path or date, so the local file may be unrelated to it
	Renumbered      bool // on a mount: it has the synced content under another ID or version, and so another hash
	Duplicate       bool // ID belongs to another item, of which this file may be an outdated copy
}

// Has reports whether the item exists on a side.
func (item *Item) Has(s Side) bool { return item.ID == Root || item.On[s].Parent != 0 }

// WasSynced reports whether the item has existed on both sides, so that its absence from one is a deletion.
func (item *Item) WasSynced() bool { return item.Synced.Parent != 0 }

// Settled reports whether the item is in sync and needs no step.
func (item *Item) Settled() bool {
	if item.On[Local] != item.Synced || item.On[Remote] != item.Synced || item.Disk.Problem != "" {
		return false
	}
	if item.Folder {
		return true
	}
	return item.Synced.HasHash() && !item.Unverified && item.Dates == item.CurrentDates()
}

// CurrentDates returns the modification time that each side has now.
func (item *Item) CurrentDates() [2]int64 {
	return [2]int64{Local: item.Disk.Modified, Remote: item.Drive.Modified}
}

// needsVerify reports whether the local file has a counterpart in the drive, live or in the trash, whose versions
// must be searched before any other step.
func (item *Item) needsVerify() bool {
	if !item.Unverified || !item.Has(Local) {
		return false
	}
	inTrash := item.WasSynced() && !item.Drive.Unsure && !item.Drive.Purged
	return item.Has(Remote) || inTrash
}

// DeletedLocally reports whether the item was deleted locally, but not yet in the drive.
func (item *Item) DeletedLocally() bool {
	return item.WasSynced() && item.Has(Remote) && !item.Has(Local)
}

// ClaimsName reports whether the next file at Disk.Departure.Place is a new version of this one.
func (item *Item) ClaimsName() bool {
	kind := item.Disk.Departure.Kind
	mayReturn := kind == Vanished || kind == VanishedOpen || kind == SetAside
	return mayReturn && item.WasSynced() && item.Has(Remote) && item.moved(Local)
}

// survivesElsewhere reports whether an item is missing from the local tree, but was not deleted by the user.
func (item *Item) survivesElsewhere() bool {
	kind := item.Disk.Departure.Kind
	return (kind == Filed || kind == Excluded) && item.DeletedLocally()
}

// isUncompared reports whether a file's two sides have never been found equal, as after a Join of two new files.
func (item *Item) isUncompared() bool { return !item.Folder && item.Synced.Content == Content{} }

func (item *Item) moved(s Side) bool  { return item.On[s].Place != item.Synced.Place }
func (item *Item) edited(s Side) bool { return !item.Folder && !item.On[s].same(item.Synced.Content) }
func (item *Item) onBoth() bool       { return item.Has(Local) && item.Has(Remote) }

// isSavedByMove reports whether a move on one side cancels the item's removal from the other.
func (item *Item) isSavedByMove(s Side) bool { return item.moved(s) && !item.Drive.MovedAway }

// target returns the place where the item should end up. If both sides have moved it, the drive wins.
func (item *Item) target() Place {
	if item.Has(Remote) && (!item.Has(Local) || item.moved(Remote)) {
		return item.On[Remote].Place
	}
	return item.On[Local].Place
}

// Trees gives read access to all items. On each side, every item's parent exists, and there are no cycles.
type Trees interface {
	Get(ID) Item
	// Children lists a folder on one side. If name is set, it returns only the entries whose names are equivalent to
	// it.
	Children(s Side, folder ID, name string) []ID
}
