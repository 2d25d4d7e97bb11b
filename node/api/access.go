package api

import (
	"time"
)

// An Audience is a set of colleagues and links.
type Audience struct {
	Members []AccessMember `json:"members"`
	Links   []AccessLink   `json:"links"`                // up to 1,000, newest first
	More    int            `json:"more_links,omitempty"` // number of links that are not listed
}

// Access describes who can currently read a file or folder, or upload to it. For a folder, it does not include the
// links and members of the entries inside.
type Access struct {
	Entry DriveEntry `json:"entry"`
	Audience
	Omitted []Omission `json:"omitted,omitempty"`
	// Resumable lists used-up links. The URL of a started download works for 24 hours, unless the link is revoked.
	Resumable []AccessLink `json:"resumable,omitempty"`
	// Partial is set for a file in "Shared with me". The caller sees neither its links nor the members of its folder.
	Partial    bool `json:"partial,omitempty"`
	Incomplete bool `json:"incomplete,omitempty"` // only 10,000 entries were checked for received files
	// Closed means that a restore has closed the entry, so that some of its members cannot open it until it is reopened.
	Closed bool `json:"closed,omitempty"`
	// OnlyInternalLinks means that a folder forbids the caller links for outsiders, so that their links open only for colleagues.
	OnlyInternalLinks bool `json:"only_internal_links,omitempty"`
}

// The values of AccessMember.Through.
const (
	ThroughOwner  = "owner"
	ThroughFolder = "folder"
	ThroughFile   = "file"
)

// An AccessMember is a user or group with access. A member of both a file and its shared folder is listed twice.
type AccessMember struct {
	FolderMember
	Group   bool   `json:"group,omitempty"`
	Through string `json:"through"` // owner, folder (a member of the shared folder) or file (a member of the file)

	Inherited bool `json:"inherited,omitempty"` // a member of a folder above the nested folder
}

// The values of AccessLink.Kind.
const (
	KindLink    = "link"
	KindMail    = "mail"
	KindRequest = "request"
)

// An AccessLink is a working link. It never includes the URL.
type AccessLink struct {
	Link         string    `json:"link"`                // its id
	Kind         string    `json:"kind"`                // link, mail, or request (holders can only upload)
	Target       string    `json:"target"`              // id of the linked file or folder
	Path         string    `json:"path"`                // of the target
	Inherited    bool      `json:"inherited,omitempty"` // the target is an enclosing folder
	Pinned       bool      `json:"pinned,omitempty"`    // it does not serve later changes
	Outdated     bool      `json:"outdated,omitempty"`  // it is pinned, and the file has a newer version
	Sender       string    `json:"sender"`
	Own          bool      `json:"own,omitempty"` // the caller created it
	Created      time.Time `json:"created"`
	Expires      time.Time `json:"expires,omitzero"`
	Password     bool      `json:"password,omitempty"`
	Verification bool      `json:"proof,omitempty"`     // only its recipients can open it, after email verification
	Internal     bool      `json:"internal,omitempty"`  // with proof: all colleagues can open it too
	Downloads    uint32    `json:"downloads,omitempty"` // download limit
	Title        string    `json:"title,omitempty"`     // of a file request
	PageNote     bool      `json:"page_note,omitempty"` // its page shows a note or instructions
	// Cause says why Valise has pinned the link: mailed (a working document, or a file that was mailed to different people), other_user,
	// restored, recreated or no_access. It is "moved" for a link to a folder that awaits its owner's confirmation.
	Cause string `json:"cause,omitempty"`
	// OlderVersion is an earlier version that the link still serves, usually the one that was sent.
	OlderVersion uint32 `json:"older_version,omitempty"`
	// no outsider can open it: it requires verification, and accepts only the addresses of colleagues
	ColleaguesOnly bool `json:"colleagues_only,omitempty"`

	AllowUpload bool `json:"allow_upload,omitempty"` // its recipient can add files to the linked folder

	To       []string `json:"to,omitempty"`       // the recipients; only for the caller's own links
	Partners []string `json:"partners,omitempty"` // likewise: partners that have a recipient, or have served the link
}

// The values of Omission.Reason.
const (
	OmittedShared   = "shared"
	OmittedReceived = "received"
	OmittedRestored = "restored"
)

// An Omission is content that links to the folders above it do not serve.
type Omission struct {
	// Reason is "shared" for a shared folder, "received" for the files that outsiders upload to a folder, or "restored" for a file or
	// folder that has come back. The links omit that, or keep the version that they served, until their owners include it.
	Reason string   `json:"reason"`
	ID     string   `json:"id"`              // of that file or folder
	Path   string   `json:"path"`            // likewise
	Links  []string `json:"links,omitempty"` // ids of the working links that omit it
}

// Outsiders marks what people without an account can do with an entry.
type Outsiders struct {
	Read   bool `json:"read,omitempty"`   // through a link to it or to an enclosing folder
	Upload bool `json:"upload,omitempty"` // through a file request
	// a link to an enclosing folder omits the entry, for this reason: shared, received or restored
	Omitted string `json:"omitted,omitempty"`
	// instead of read: links serve the entry, but only colleagues can open them
	ColleaguesOnly bool `json:"colleagues_only,omitempty"`
}

// IsLinked reports whether any link serves the entry.
func (o Outsiders) IsLinked() bool { return o.Read || o.ColleaguesOnly }

// An AccessAction is an action to preview. Exactly one field other than ID is set.
type AccessAction struct {
	Steps []DriveStep `json:"steps,omitempty"` // a batch update

	ID      string        `json:"id,omitempty"`      // the file or folder that the other actions apply to
	Copy    *CopyRequest  `json:"copy,omitempty"`    // copy it, or move it to another drive
	Rewind  time.Time     `json:"rewind,omitzero"`   // restore the folder to this time
	Upload  bool          `json:"upload,omitempty"`  // store a new file in the folder, or a new version of the file
	Share   bool          `json:"share,omitempty"`   // convert the folder to a shared folder
	Member  *FolderMember `json:"member,omitempty"`  // change or remove a member of the shared folder or file
	Link    bool          `json:"link,omitempty"`    // create a link to it, or send it
	Request bool          `json:"request,omitempty"` // create a file request for the folder

	// restrict a subfolder of a shared folder to its own members, or with false, end that
	Restricted *bool `json:"restricted,omitempty"`
	// with restricted: the members that the folder gets at the same time
	Members []FolderMember `json:"members,omitempty"`
	// forbid a shared folder's links for outsiders, or with false, allow them again
	ForbidOutsideLinks *bool `json:"forbid_outside_links,omitempty"`
}

// An AccessChange holds the side effects of an action on access. It omits the caller, and the members or link that the
// action itself names.
type AccessChange struct {
	Gained     Audience   `json:"gained"` // can read something that they could not read before
	Lost       Audience   `json:"lost"`
	Omitted    []Omission `json:"omitted,omitempty"`
	Kept       int        `json:"kept,omitempty"`       // number of mailed links that keep their version of an overwritten file
	Incomplete bool       `json:"incomplete,omitempty"` // only 10,000 entries were checked
	Warnings   []string   `json:"warnings,omitempty"`   // the same in English; absent if there are no side effects

	Pinned []AccessLink `json:"pinned,omitempty"` // links that keep working without later changes, also if their owners lose access
	// the other links that keep working, although members lose access or the place is restricted
	Remaining []AccessLink `json:"remaining,omitempty"`
	// the members who lose files, but keep a copy of them in their trash
	KeepCopy []AccessMember `json:"keep_copy,omitempty"`
	// up to 1,000 messages that still offer the version that was sent of an overwritten file, each as one of its links
	// with the recipients of all
	Mailed []AccessLink `json:"mailed,omitempty"`
	// the locks that end because their holders can no longer edit the files
	EndedLocks []FileLock `json:"ended_locks,omitempty"`
}
