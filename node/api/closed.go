package api

import "time"

// The values of Closed.Kind.
const (
	ClosedFile    = "file"
	ClosedFolder  = "folder"
	ClosedLink    = "link"
	ClosedSetting = "setting"
	ClosedHold    = "hold"
)

// Closed describes something that a restore has closed, because it differs from the later state in the revocation journal.
type Closed struct {
	ID     string    `json:"id"` // for a ReopenRequest
	Kind   string    `json:"kind"`
	Owner  string    `json:"owner,omitempty"` // an address, or the name of a shared folder
	Name   string    `json:"name"`            // a path, the names of a link's files, or the name of a setting
	Reason string    `json:"reason"`          // "deleted", "missing", "readers", "content", "settings", "undeleted" or "unrecorded"
	Why    string    `json:"why"`             // the difference, in a sentence
	Since  time.Time `json:"since"`
	// Differences has the users and groups who would regain access to a file or folder, or the files that a link to a folder no longer
	// served with their restored content. More counts those that are not listed.
	Differences []string `json:"differences,omitempty"`
	More        int      `json:"more,omitempty"`
	// LinkedFolders has the names of the folders whose links would serve a file or folder again.
	LinkedFolders []string `json:"linked_folders,omitempty"`
}

// A ClosedList has what a user may reopen.
type ClosedList struct {
	Closed []Closed `json:"closed"`
}

// A ReopenRequest reopens the subjects with the given IDs, or all of them.
type ReopenRequest struct {
	IDs []string `json:"ids,omitempty"`
	// All omits permanently deleted data, and also settings unless Restored or Later is set.
	All bool `json:"all,omitempty"`
	// Restored and Later choose the value of each setting: that of the backup, or that of the later state.
	Restored bool `json:"restored,omitempty"`
	Later    bool `json:"later,omitempty"`
}

// Reopened is the response to a ReopenRequest.
type Reopened struct {
	Count     int      `json:"count"`
	Remaining []Closed `json:"remaining"` // what is still closed
}
