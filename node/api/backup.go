package api

import (
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// BackupRequest names the backup directory and the backup's retention period.
type BackupRequest struct {
	Dir  string        `json:"dir"`
	Keep time.Duration `json:"keep,omitempty"` // 0: indefinitely

	// StartOver allows a new backup in a folder whose earlier backup is no longer there.
	StartOver bool `json:"start_over,omitempty"`
	// Retention replaces the target's retention policy, unless it is zero.
	Retention BackupRetention `json:"retention,omitzero"`
}

// BackupRetention says how many of the newest generations are kept, and for how many hours, days, weeks and months
// the last generation of each is kept.
type BackupRetention struct {
	Last    int `json:"last,omitempty"`
	Hourly  int `json:"hourly,omitempty"`
	Daily   int `json:"daily,omitempty"`
	Weekly  int `json:"weekly,omitempty"`
	Monthly int `json:"monthly,omitempty"`
}

// A BackupSelector selects the newest generation that meets its conditions.
type BackupSelector struct {
	Number uint64    `json:"number,omitempty"` // the generation has this number
	Time   time.Time `json:"time,omitzero"`    // it was taken at or before this time
}

// ErrPartial marks the error of a backup or a file restore that completed except for the files that the error
// names. The result that is returned with it is valid.
var ErrPartial = errkind.Invalidf("some files were skipped")

// BackupProgress reports the progress of a backup or restore: Contents out of Of blobs are done.
type BackupProgress struct {
	Contents int   `json:"contents"` // blobs that are done
	Of       int   `json:"of"`       // total number of blobs
	Blocks   int   `json:"blocks_written"`
	Bytes    int64 `json:"bytes_written"`
	Waiting  bool  `json:"waiting,omitempty"` // the operation starts when the node has finished another backup or restore
}

// BackupDone is the result of a backup.
type BackupDone struct {
	Folder   string     `json:"folder"` // random id of the backup directory
	State    uint64     `json:"state"`  // sequence number of this backup in the directory
	At       time.Time  `json:"at"`     // when the ledger was read
	Index    uint64     `json:"index"`  // the ledger's log index at that time
	Until    *time.Time `json:"keep_until,omitempty"`
	Entries  int        `json:"ledger_entries"`
	Contents int        `json:"contents"` // total number of blobs
	Blocks   int        `json:"blocks"`
	Bytes    int64      `json:"bytes"`
	New      int        `json:"new_blocks"`
	NewBytes int64      `json:"new_bytes"`
	Dropped  int64      `json:"dropped_bytes"` // bytes removed from the backup directory
	Views    int        `json:"ledger_reads"`  // more than one if content was deleted during the backup

	// Incomplete is the number of blobs that lack blocks that the cluster could not supply.
	Incomplete int `json:"incomplete_contents,omitempty"`

	Repaired int `json:"repaired_blocks,omitempty"`     // bad blocks of older generations that were replaced
	Damaged  int `json:"damaged_generations,omitempty"` // generations that remain damaged

	Retention   BackupRetention `json:"retention,omitzero"`
	Generations int             `json:"generations,omitempty"` // in the target, after pruning
	Protected   int             `json:"protected,omitempty"`   // of those, due for pruning but protected from deletion
}

// BackupsResponse lists the known backups by directory.
type BackupsResponse struct {
	Backups    []ReceiptBackup `json:"backups"`
	Incomplete []string        `json:"incomplete,omitempty"` // ids of the folders whose newest backup lacks blocks
	Damage     []BackupDamage  `json:"damage,omitempty"`
}

// ForgetBackupRequest records that a backup no longer exists. Backup is the random id of its directory.
type ForgetBackupRequest struct {
	Backup string `json:"backup"`
}

// KeysResponse holds the organisation's secrets in plaintext.
type KeysResponse struct {
	Organisation string   `json:"organisation"`
	Keys         []byte   `json:"keys"`
	File         KeysFile `json:"file"`
}

// A KeysFile describes an export of the keys. It has no secrets.
type KeysFile struct {
	Recipient string    `json:"recipient"` // the public key of its identity; empty for a file of an earlier release
	Epoch     uint32    `json:"epoch"`     // of its newest content key
	Created   time.Time `json:"created"`
}

// OpenRequest completes a restore, so that links are served again.
type OpenRequest struct {
	Lost bool // the revocation journal is lost
}

// OpenResult reports what the comparison with a revocation journal has changed.
type OpenResult struct {
	Until time.Time `json:"until"` // the time up to which the journal reaches

	Revoked    []RevokedLink `json:"revoked_links,omitempty"`    // as a whole, or in some files
	Restricted []RevokedLink `json:"restricted_links,omitempty"` // with fewer versions or recipients, or stricter settings
	Removed    []string      `json:"removed,omitempty"`          // describes each credential, role or membership
	Closed     []Closed      `json:"closed,omitempty"`           // everything that waits for a person

	// The numbers of files, versions and accounts that were permanently deleted again.
	Deleted  int `json:"deleted"`
	Versions int `json:"versions,omitempty"`
	Accounts int `json:"accounts,omitempty"`
	// Undeleted describes the files and accounts whose permanent deletion was not repeated.
	Undeleted []string `json:"undeleted,omitempty"`

	Lost        int `json:"lost,omitempty"`         // number of working links that were created after the backup
	LostSenders int `json:"lost_senders,omitempty"` // number of their senders whose accounts were created after it too
}

// UnlockRequest unlocks a link that a restore has locked.
type UnlockRequest struct {
	Link     string `json:"link"`               // its URL or ID
	Password string `json:"password,omitempty"` // empty for none
}

// A RevokedLink is a link that a restore has revoked or restricted again.
type RevokedLink struct {
	Link   string   `json:"link"` // its id
	Sender string   `json:"sender"`
	Files  []string `json:"files"` // the names of the affected files
}

// RestoreFileRequest selects what to restore. It sets either Damaged alone, or one of Account and SharedFolder
// together with one of File, Path and All.
type RestoreFileRequest struct {
	Dir     string `json:"dir"`
	Keys    []byte `json:"keys"` // as in KeysResponse
	Account string `json:"account"`
	File    string `json:"file,omitempty"`
	All     bool   `json:"all,omitempty"`

	SharedFolder string `json:"shared_folder,omitempty"` // its name or id
	Path         string `json:"path,omitempty"`          // of a file or folder at the time of the backup
	Damaged      bool   `json:"damaged,omitempty"`       // repair all content that the cluster has reported as lost

	At BackupSelector `json:"at,omitzero"`
	// IncludeDeleted also restores permanently deleted files and versions, as new files in a separate folder.
	IncludeDeleted bool `json:"include_deleted,omitempty"`
}

// Validate checks that the request has a valid combination of selectors.
func (r RestoreFileRequest) Validate() error {
	selectors := 0
	for _, set := range []bool{r.File != "", r.Path != "", r.All, r.Damaged} {
		if set {
			selectors++
		}
	}

	hasAccount := r.Account != ""
	hasSharedFolder := r.SharedFolder != ""
	switch {
	case selectors != 1:
		return errkind.Invalidf("exactly one of --path, --file, --all and --damaged is needed")
	case r.Damaged && (hasAccount || hasSharedFolder):
		return errkind.Invalidf("--damaged applies to the whole cluster: omit --account and --shared-folder")
	case r.Damaged && r.IncludeDeleted:
		return errkind.Invalidf("--damaged only repairs existing files: omit --include-deleted")
	case !r.Damaged && hasAccount == hasSharedFolder:
		return errkind.Invalidf("either --account or --shared-folder is needed")
	}
	return nil
}

// RestoreFileDone lists the restored files.
type RestoreFileDone struct {
	At    time.Time      `json:"at"` // time of the backup
	Files []RestoredFile `json:"files"`

	SharedFolder string `json:"shared_folder,omitempty"` // the name of the shared folder that the paths are in, if any

	Folders  []string `json:"folders,omitempty"`  // paths of empty folders that were created again
	Repaired []string `json:"repaired,omitempty"` // with Damaged: descriptions of the repaired content
}

// RestoredFile is the outcome of restoring one file.
type RestoredFile struct {
	File string `json:"file"` // its id in the backup
	Name string `json:"name"`
	// Did is the outcome: "new" (restored as a new file), "version" (restored as a new version), "same" (the cluster
	// already has it), "deleted" (not restored, because the file or version was permanently deleted) or "hidden" (not restored,
	// because some members of the destination may not see it).
	Did     string `json:"did"`
	Into    string `json:"into,omitempty"` // id of the file that now has the content
	Version uint32 `json:"version,omitempty"`

	Path     string `json:"path,omitempty"`     // from the top of the drive or shared folder
	Repaired int    `json:"repaired,omitempty"` // damaged versions of the file whose blocks were repaired

	Recovered bool `json:"recovered,omitempty"` // the content had been permanently deleted
	Locked    bool `json:"locked,omitempty"`    // the content is a separate file, because the original is locked
}
