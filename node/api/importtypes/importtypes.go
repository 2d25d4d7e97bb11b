// Package importtypes defines the messages between "valise import" and a node.
//
// A batch is a JSON array of items on one line. If it has content, that follows for each item in order, as written by
// WriteContent.
package importtypes

// MaxBatch is the largest number of items in one request.
const MaxBatch = 500

// A Directory lists the users and groups that the names in a source can be matched with.
type Directory struct {
	Users        []User   `json:"users"`
	Groups       []string `json:"groups"`
	DefaultQuota int64    `json:"default_quota"` // bytes; 0: unlimited
	// EmptyGroups has the groups of the LDAP directory that have no users.
	EmptyGroups []string `json:"empty_groups,omitempty"`
	Warning     string   `json:"warning,omitempty"`
}

// A User is an account with at least one address.
type User struct {
	HasLeft    bool     `json:"has_left,omitempty"`
	Addresses  []string `json:"addresses"` // the primary one first
	LogonNames []string `json:"logon_names,omitempty"`
	Groups     []string `json:"groups,omitempty"`
	Stored     int64    `json:"stored"` // bytes
	Quota      int64    `json:"quota"`  // bytes; 0: unlimited
}

// A Key identifies a file or folder of a source in every run. It is a hash, so it reveals no name.
type Key []byte

// A PathID is a hash of a folder's path in the source.
type PathID uint64

// A Record describes something that an earlier run has stored: a file, a folder, or a row of a plan, which has only a key.
type Record struct {
	Key    Key `json:"key"`
	Parent Key `json:"parent,omitempty"` // of a file

	// For a folder.
	ID    string   `json:"id,omitempty"`
	In    string   `json:"in,omitempty"`    // the ID of the folder or home that now contains it
	Name  string   `json:"name,omitempty"`  // in Valise
	Trail []PathID `json:"trail,omitempty"` // see Item; release 0.5.0 stored none
}

// A RecordsRequest selects a page of records.
type RecordsRequest struct {
	From Key `json:"from,omitempty"`
}

// A RecordsPage is a part of all records.
type RecordsPage struct {
	Records []Record `json:"records"`
	Next    Key      `json:"next,omitempty"` // empty on the last page
}

// An Action is what the node does with an item.
type Action string

// The actions.
const (
	Copy     Action = ""         // create a folder, or compare a file with its record
	CutOver  Action = "cut-over" // like Copy, but first move a file into Parent, or change a folder's members
	Retire   Action = "retire"   // move an untouched file into Parent or the trash of a home; remove an empty folder
	Rename   Action = "rename"   // remove the number from the name, if that is free now
	Remember Action = "remember" // record that a row has matched
)

// An Item is a file or folder to import.
type Item struct {
	Action Action `json:"action,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"` // for Copy and Retire: change nothing

	Key    Key    `json:"key"`
	Parent Key    `json:"parent,omitempty"` // an earlier folder; empty for a home, or a shared folder that is not nested
	Name   string `json:"name"`

	Folder  bool     `json:"folder,omitempty"`
	Home    string   `json:"home,omitempty"`    // the folder is the root of this user's drive
	Sharing *Sharing `json:"sharing,omitempty"` // the folder has members of its own
	Widen   bool     `json:"widen,omitempty"`   // CutOver may add members, or show an edited file to new readers
	Trail   []PathID `json:"trail,omitempty"`   // the folders above it in the source, and then the folder itself

	Size       int64  `json:"size,omitempty"`
	Modified   int64  `json:"modified,omitempty"` // Unix nanoseconds
	Executable bool   `json:"executable,omitempty"`
	Author     string `json:"author,omitempty"` // an address
}

// Sharing holds the settings of a shared folder. They apply when it is created, and its members also in a cut-over.
type Sharing struct {
	Members    map[string]string `json:"members"` // "read", "write" or "manage", by address or group name
	Restricted bool              `json:"restricted,omitempty"`
	Quota      string            `json:"quota,omitempty"`
}

// A Status is the outcome for one item. The report shows these words.
type Status string

// The outcomes.
const (
	Wanted    Status = "wanted" // send the file again, with its content
	Copied    Status = "copied"
	Updated   Status = "updated"
	Unchanged Status = "unchanged" // in the source; it may have been edited, moved or deleted in Valise
	Conflict  Status = "conflict"  // copying it would undo a change in Valise, or widen access
	Skipped   Status = "skipped"
	Failed    Status = "failed"

	Gone     Status = "gone" // from the source, or from its place in the plan; it is still in Valise
	Moved    Status = "moved"
	Withheld Status = "withheld"
	Trashed  Status = "trashed"
)

// MembersDiffer is the detail for a shared folder whose members are not those of the plan.
const MembersDiffer = "has other members in Valise than in the plan; they are kept, and can open its new files"

// A Result describes what happened to an item.
type Result struct {
	Status Status `json:"status"`
	Name   string `json:"name,omitempty"` // in Valise
	Detail string `json:"detail,omitempty"`
	// Pending is the outcome of a cut-over, if the item waits for one.
	Pending Status `json:"pending,omitempty"`
	// IsTooOpen is set for a folder with a member whom the import has added, but who is no longer in the plan.
	IsTooOpen bool `json:"is_too_open,omitempty"`
}
