package api

import (
	"time"
)

// MyShared lists the shared folders of the caller's account.
type MyShared struct {
	Account string           `json:"account"` // the account's id
	Folders []MySharedFolder `json:"folders"`
	Stored  int64            `json:"stored"`          // bytes in the account's own drive; 0 for a folder-scoped token
	Quota   int64            `json:"quota,omitempty"` // the account's quota in bytes; absent: unlimited

	// EditableFiles has the IDs of the files that the account may edit although it may only view their folder.
	EditableFiles []string `json:"editable_files,omitempty"`
}

// MySharedFolder is a shared folder as one member sees it.
type MySharedFolder struct {
	DriveEntry
	Permission string `json:"may"`             // read, write or manage
	New        bool   `json:"new,omitempty"`   // the member has not marked the folder as seen yet
	Stored     int64  `json:"stored"`          // bytes, with versions and trash
	Quota      int64  `json:"quota,omitempty"` // bytes; absent: unlimited

	Nested     bool `json:"nested,omitempty"`     // it is inside another shared folder
	Restricted bool `json:"restricted,omitempty"` // it is nested, and has only its own members
	Inherited  bool `json:"inherited,omitempty"`  // the caller has access as a member of the folder above
	OwnQuota   bool `json:"own_quota,omitempty"`  // it is nested, but has its own usage and quota, not those of the folder above

	ForbidsOutsideLinks bool `json:"forbids_outside_links,omitempty"` // except by its managers
}

// FolderLinks lists the links to a shared folder's contents, newest first.
type FolderLinks struct {
	Links []FolderLink `json:"links"`
}

// A FolderLink describes a link into a shared folder. It omits the recipients, which only the sender may see.
type FolderLink struct {
	Link        string    `json:"link"` // its id
	Sender      string    `json:"sender"`
	Created     time.Time `json:"created"`
	Path        string    `json:"path"`                   // relative to the shared folder; empty for the folder itself
	FileRequest bool      `json:"file_request,omitempty"` // its holders can only upload
}

// GroupNames are names of groups.
type GroupNames struct {
	Groups []string `json:"groups"`
}

// ShareFolderRequest creates a shared folder.
type ShareFolderRequest struct {
	Name string `json:"name,omitempty"`
	// instead of Name: id of a folder that the caller owns or manages; it keeps its ids, versions and links
	Folder  string         `json:"folder,omitempty"`
	Members []FolderMember `json:"members,omitempty"` // in addition to the caller, who becomes a manager
	// for a folder inside a shared one: whether it has only its own members, among them the caller; absent: unchanged
	Restricted *bool `json:"restricted,omitempty"`
	// whether only managers can give outsiders links to anything in Folder; absent: unchanged, but true once it is restricted
	ForbidOutsideLinks *bool `json:"forbid_outside_links,omitempty"`
}

// A FolderMember is a user or group with access to a shared folder.
type FolderMember struct {
	Address string `json:"address"` // or the name of a group
	// The access right: read, write, or manage, which includes changing the members. In a request, "none"
	// removes the member.
	Permission string `json:"may"`
	// Former marks, in a response, a member whose address has since been reassigned. The address's current owner gets
	// no access from this entry.
	Former  bool   `json:"former,omitempty"`
	Name    string `json:"name,omitempty"`    // in a response: the user's display name
	Pending bool   `json:"pending,omitempty"` // in a response: the address has no account; never set if suggestions are off
}

// FolderMembers lists the members of a shared folder or file, including addresses that have no account yet.
type FolderMembers struct {
	Members []FolderMember `json:"members"`
	// Remaining, in the response to a change, is the member's access that exceeds the right that was set.
	Remaining []RemainingAccess `json:"remaining,omitempty"`
	// RemainingFiles, after a member was removed from a folder, has the paths of its files and subfolders that are still
	// shared with them. Those of subfolders end in a slash.
	RemainingFiles []string `json:"remaining_files,omitempty"`

	Nested     bool           `json:"nested,omitempty"`     // the folder is inside another shared folder
	Restricted bool           `json:"restricted,omitempty"` // it is nested, and has only Members
	Inherited  []FolderMember `json:"inherited,omitempty"`  // the members of the folders above it, unless it is restricted

	ForbidsOutsideLinks bool `json:"forbids_outside_links,omitempty"` // except by its managers
}

// RemainingAccess is one source of access to a shared folder that a change did not affect.
type RemainingAccess struct {
	Folder     string `json:"folder"`          // the id of the shared folder or file
	Name       string `json:"name"`            // the name it was created with
	Address    string `json:"address"`         // the user; or the name of a changed group, meaning some of its members
	Permission string `json:"may"`             // read, write or manage
	Group      string `json:"group,omitempty"` // the group that gives the access; absent: it was given to the user directly

	Inherited bool `json:"inherited,omitempty"` // instead, it comes from the folder above
}

// ShareFolderResponse is a folder that was shared.
type ShareFolderResponse struct {
	DriveEntry
	// Remaining is the access of the requested members that exceeds the rights that were set.
	Remaining []RemainingAccess `json:"remaining,omitempty"`
}

// A FileMembersChange sets the rights of some members of a file to read, write or none.
type FileMembersChange struct {
	Members []FolderMember `json:"members"`
}
