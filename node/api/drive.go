package api

import (
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/authtypes"
)

// IDs of the built-in folders that every drive has.
const (
	DriveTop         = "top"
	DriveAttachments = "attachments"
	DriveTrash       = "trash"
)

// The id and the name of the read-only folder that has the single files that colleagues have shared with the caller. It
// can be looked up by id or path, but is neither in the root folder's listing nor in the change feed.
const (
	DriveSharedWithMe = "shared"
	SharedWithMeName  = "Shared with me"
)

// Errors of drive operations, with their HTTP status codes.
var (
	ErrNameTaken             = errkind.Errorf(errkind.Conflict, "another item already has that name") // 409
	ErrInvalidLocation error = errkind.Blocked                                                        // 409
	ErrGone            error = errkind.Gone                                                           // 410
)

// A DriveEntry is a file or folder.
type DriveEntry struct {
	ID     string `json:"id"`               // never changes
	Parent string `json:"parent,omitempty"` // id of the parent folder
	Name   string `json:"name"`
	// such as "Projects/plan.pdf"; absent in folder listings; in the trash, the original path
	Path    string     `json:"path,omitempty"`
	Folder  bool       `json:"folder,omitempty"`
	Shared  bool       `json:"shared,omitempty"`  // the entry is a shared folder
	Drive   string     `json:"drive,omitempty"`   // id of the enclosing shared folder; set together with Path
	Size    int64      `json:"size"`              // bytes of the newest version
	Version uint32     `json:"version,omitempty"` // newest version number, starting at 1
	CID     string     `json:"cid,omitempty"`     // identifies the newest version in If-Match
	Created time.Time  `json:"created,omitzero"`
	Changed time.Time  `json:"changed,omitzero"`
	Deleted *time.Time `json:"deleted,omitempty"` // when it or an ancestor was moved to the trash
	// the address of the user who deleted it, if it is directly in the trash
	DeletedBy string `json:"deleted_by,omitempty"`
	Attributes

	Permission   string `json:"may,omitempty"`           // in "Shared with me": the caller's right, read or write
	Owner        string `json:"owner,omitempty"`         // in "Shared with me": the owner's name or address, unless a shared folder owns it
	OwnerAddress string `json:"owner_address,omitempty"` // set if Owner is a name

	Outsiders Outsiders    `json:"outsiders,omitzero"` // only in listings and searches that request it
	Match     *SearchMatch `json:"match,omitempty"`    // only in content searches
}

// Attributes are the file attributes that the uploading client reported for a version.
type Attributes struct {
	Modified   time.Time `json:"modified,omitzero"` // according to the client's clock
	Executable bool      `json:"executable,omitempty"`
	// The file came from outside the organisation, as an upload through a link or in incoming mail. Its later versions and
	// its copies keep this mark.
	FromOutside bool `json:"from_outside,omitempty"`
	// Only in an upload: the client has found another file under this name, and does not know whether it is an edit. The
	// live links to the file are pinned.
	Recreated bool `json:"recreated,omitempty"`
}

// LookupRequest identifies a file or folder by a path relative to In. An empty path refers to In itself.
type LookupRequest struct {
	By    authtypes.Caller // the caller
	In    string           // id of a folder or file; empty: the root folder
	Path  string
	After string    // Next of the previous page
	Limit int       // 0: 1,000
	Trash bool      // list the trash of the folder's drive instead of the folder
	At    time.Time // list the state at this time; zero: now
	Fresh bool      // fail unless the result includes every committed change

	Outsiders bool // set DriveEntry.Outsiders, unless At is set
}

// RewindResult reports how many files and folders were restored.
type RewindResult struct {
	Back int `json:"back"` // number of restored files and folders
}

// Listing is an entry and its children, sorted by name, ignoring case. The trash is sorted by deletion time, newest
// first.
type Listing struct {
	Entry   DriveEntry   `json:"entry"`
	Entries []DriveEntry `json:"entries"`
	Next    string       `json:"next,omitempty"` // cursor for the next page, if any
}

// MaxSteps is the maximum number of steps in a batch update.
const MaxSteps = 500

// A DriveStep is one operation of a batch update. Exactly one of Make, Move, Copy, Delete, Undelete and Touch is set.
type DriveStep struct {
	Make     string `json:"make,omitempty"`     // folder path to create, such as "2026/June"; existing folders are reused
	Move     string `json:"move,omitempty"`     // id of an entry to move or rename
	Copy     string `json:"copy,omitempty"`     // id of a file whose newest version is copied to a new file
	Delete   string `json:"delete,omitempty"`   // id of an entry to move to the trash, with its contents
	Undelete string `json:"undelete,omitempty"` // id of an entry to restore from the trash
	Touch    string `json:"touch,omitempty"`    // id of a file whose newest version gets another modification time

	Version uint32 `json:"version,omitempty"` // with Copy: the version to copy; the file may be in the trash
	In      string `json:"in,omitempty"`      // with Make, Move and Copy: id of the destination folder
	Name    string `json:"name,omitempty"`    // with Move and Copy
	If      string `json:"if,omitempty"`      // with Move, Delete and Touch: fail unless the file has this CID
	Since   string `json:"since,omitempty"`   // with Delete: fail if the folder has changed since this cursor
	New     bool   `json:"new,omitempty"`     // with Make: fail if the folder exists

	Modified time.Time `json:"modified,omitzero"` // with Touch: the new modification time
	// with Delete: id of a file onto which this file was moved; if this file has links, it goes to Attachments instead of the trash
	Successor string `json:"successor,omitempty"`
}

// CopyRequest describes the destination of a copy. Existing folders are reused, and existing files with the same
// content are skipped.
type CopyRequest struct {
	In      string    `json:"in,omitempty"`      // id of a folder; absent: the root folder
	Name    string    `json:"name,omitempty"`    // absent: the source's name
	Version uint32    `json:"version,omitempty"` // for a single file; absent: the newest
	At      time.Time `json:"at,omitzero"`       // copy the source as it was at this time
	Replace bool      `json:"replace,omitempty"` // add a version to existing files that differ, instead of failing
	// move the source instead, like a step of a batch update; a folder is never merged with another
	Move bool `json:"move,omitempty"`
}

// BatchResult holds the resulting entry for each step of a batch update.
type BatchResult struct {
	Entries []DriveEntry `json:"entries"`
	// Links is the number of links that no longer serve the deleted files. To lists the recipients to whom the caller
	// had sent them.
	Links     int      `json:"links,omitempty"`
	To        []string `json:"to,omitempty"`         // the recipients to whom the caller had sent those links
	MoreLinks bool     `json:"more_links,omitempty"` // there may be more, because only 10,000 files were checked
	Members   []string `json:"members,omitempty"`    // users and groups who had access as members
	// Slimmed describes the messages whose attachments were deleted. Those files do not expire in the trash.
	Slimmed *SlimmedMail `json:"slimmed,omitempty"`
}

// StoreRequest describes the destination of an upload.
type StoreRequest struct {
	In     string     // id of a folder; empty: the root folder
	Path   string     // relative to In; the parent folders must exist
	If     *Condition // precondition on the file's newest version
	Beside bool       // without If: use the next free name if the name is taken
	Attributes
}

// ChangesRequest reads a drive's change feed.
type ChangesRequest struct {
	By    authtypes.Caller // the caller
	Since string           // Cursor of the previous response; empty: get an initial cursor before listing
	Wait  time.Duration    // how long to wait for the first change
	Fresh bool             // as in LookupRequest
	Limit int              // 0: 1,000
	// From requests the history: the retained changes since that time, and possibly some earlier ones. Since is then
	// empty for the first page. The history omits files that the caller can no longer read, and has no paths.
	From time.Time
	// Uploads, unless nil, requests DriveChanges.Uploads. The wait also ends when their IDs differ from these, which are
	// separated by spaces.
	Uploads *string
	// Locks, unless nil, requests DriveChanges.Locks after this LockChanges.Position, or all of them for 0. The wait also ends
	// if there are any.
	Locks *uint64
}

// DriveChanges is a page of the change feed. Each change appears once, in order.
type DriveChanges struct {
	Changes []DriveChange `json:"changes"`
	Cursor  string        `json:"cursor"` // position after these changes; valid on every node
	More    bool          `json:"more,omitempty"`
	// Anew is set if the client must list the drive again. It is "old" if the cursor has expired, or "restored" if the
	// cluster was reset to an earlier state, in which case missing entries may never have been deleted. Before deleting
	// its copy of a missing entry, the client must look the entry up by id.
	Anew string `json:"anew,omitempty"`
	// Uploads lists some of the account's running uploads, whose content the caller can download as it arrives.
	Uploads []RunningUpload `json:"uploads,omitempty"`
	// Contents holds some of the changed files, if the request has content=1 and they are few and small.
	Contents []ChangedContent `json:"contents,omitempty"`
	// Locks is from the same moment as Changes. Unless there are More, a file that it shows as unlocked has had its holder's last save.
	Locks *LockChanges `json:"locks,omitempty"`
}

// ChangedContent is the content of the version with a CID.
type ChangedContent struct {
	CID    string `json:"cid"`
	Data   []byte `json:"data"`
	SHA256 []byte `json:"sha256"` // of Data
}

// A DriveChange is an entry as it was right after the change.
type DriveChange struct {
	DriveEntry
	// What is "changed" if the entry was created, restored, renamed, moved or updated, and "gone" if it was deleted
	// with its contents. A client that mirrors the drive must list each folder that is new to it, and ignore changes
	// inside folders that it does not know.
	What string    `json:"what"`
	By   string    `json:"by"` // account
	At   time.Time `json:"at"`
	// Was is the entry's location before the change. Only the history has it, and not for a new, restored or deleted
	// entry.
	Was DriveLocation `json:"was,omitzero"`
}

// A DriveLocation is a name in a folder.
type DriveLocation struct {
	Parent string `json:"parent"` // id of the folder
	Name   string `json:"name"`
}

// SearchRequest selects the entries that match all of its non-zero fields.
type SearchRequest struct {
	By     authtypes.Caller // the caller
	Words  string           // words in the name
	Kind   string           // image, video, audio, document, pdf, table, presentation, archive, mail or folder
	Since  time.Time        // modified at or after this time
	Until  time.Time
	With   string // address of a recipient, or of a member of the enclosing shared folder
	Shared bool   // only entries that others can open
	Limit  int    // 0: 100

	Outsiders bool // set DriveEntry.Outsiders
	Content   bool // also match contents and messages, and set DriveEntry.Match

	// These imply Content.
	Person string // a correspondent of the caller's messages, or the user who saved the newest version
	Unread bool   // only documents whose text is not fully searchable
}

// SearchResult lists the matching entries with their paths.
type SearchResult struct {
	Entries []DriveEntry `json:"entries"`
	More    bool         `json:"more,omitempty"`

	Coverage *SearchCoverage `json:"coverage,omitempty"` // only in content searches
}

// FileVersions are the versions of a file.
type FileVersions struct {
	Versions []FileVersion   `json:"versions"`
	Hidden   []HiddenVersion `json:"hidden,omitempty"` // only for managers
}

// A HiddenVersion is another team's history. It counts towards the quota, so a manager can delete it unread.
type HiddenVersion struct {
	Version uint32 `json:"version"`
	Size    int64  `json:"size"`
}

// A FileVersion describes one version of a file.
type FileVersion struct {
	Version uint32    `json:"version"`
	CID     string    `json:"cid"`
	Size    int64     `json:"size"`
	Created time.Time `json:"created"`
	By      string    `json:"by"`             // the author's address
	With    string    `json:"with,omitempty"` // label of the author's device
	Name    string    `json:"name,omitempty"` // optional label; named versions are not pruned

	Modified time.Time `json:"modified,omitzero"` // the modification time that the storing device reported
}
