package fileimport

import (
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// recordPrefix is followed by an item's key.
const recordPrefix = "nii"

// A record is written in the transaction that stores an item. It outlives the item, so that a later run does not bring a
// deleted file back. It has no names. The record of a plan's row is empty.
type record struct {
	ID   authz.FileID    `cbor:"1,keyasint,omitempty"` // of the entry, or of a shared folder's drive
	Home authz.AccountID `cbor:"2,keyasint,omitempty"` // set instead of ID for the root of a user's drive

	// For a file: its folder's key, its state in the source, and the version that has this content.
	Parent   []byte `cbor:"3,keyasint,omitempty"`
	Size     int64  `cbor:"4,keyasint,omitempty"`
	Modified int64  `cbor:"5,keyasint,omitempty"`
	Version  uint32 `cbor:"6,keyasint,omitempty"`

	// Records of release 0.5.0 lack the following.
	NameSum uint32               `cbor:"7,keyasint,omitempty"` // of the name that the import gave a file
	Trail   []importtypes.PathID `cbor:"8,keyasint,omitempty"` // of a folder
	// Members has the rights that the import gave in a shared folder.
	Members map[memberID]drivetree.Right `cbor:"9,keyasint,omitempty"`
	Drive   authz.AccountID              `cbor:"10,keyasint,omitempty"` // that the import put a file in
	replication.Unknown
}

func nameSum(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

func (r record) isRenamed(file drivetree.Entry) bool {
	return r.NameSum != 0 && r.NameSum != nameSum(file.Name)
}

// isChanged reports whether the source's file has changed since it was copied.
func (r record) isChanged(item importtypes.Item) bool {
	return r.Size != item.Size || r.Modified != item.Modified
}

// retirement returns what happens to a file that the source no longer has, or "" if a user has touched it, so that it stays.
func (r record) retirement(tx authz.Reader, file drivetree.Entry, now time.Time) (importtypes.Status, error) {
	folder, err := findFolder(tx, r.Parent)
	if err != nil && !errors.Is(err, errFolderDeleted) && !errors.Is(err, errNoFolder) {
		return "", err
	}
	isMoved := folder.ID != file.Parent || !r.isInFirstDrive(tx, file)
	isLocked := len(drivetree.FileLocks(tx, file.Resource(), now)) > 0
	if isMoved || isLocked || r.isRenamed(file) || file.Version != r.Version {
		return "", nil
	}
	if _, err := drivetree.LoadShared(tx, file.Drive); errors.Is(err, drivetree.ErrNotFound) {
		return importtypes.Trashed, nil
	}
	return importtypes.Withheld, nil
}

// isInFirstDrive reports whether a file still has the members of the folder that the import put it in, and that folder has not left
// its drive, as those of an offboarded user do.
func (r record) isInFirstDrive(tx authz.Reader, file drivetree.Entry) bool {
	folder, err := findFolder(tx, r.Parent)
	return err == nil && folder.Drive == file.Drive &&
		(r.Drive == "" || slices.Contains(drivetree.Enclosing(tx, file.Drive), drivetree.CurrentAccount(tx, r.Drive)))
}

var errTopLevel = errors.New("the folder is at the top level")

// entryInParent returns the entry under which a result of find appears in its folder, or errTopLevel.
func entryInParent(tx authz.Reader, e drivetree.Entry) (drivetree.Entry, error) {
	if e.Parent != "" {
		return e, nil
	}
	if folder, isNested := drivetree.Nested(tx, e.Drive); isNested {
		return drivetree.Find(tx, folder.Parent, folder.Entry)
	}
	return drivetree.Entry{}, errTopLevel
}

func recordKey(key importtypes.Key) []byte { return append([]byte(recordPrefix), key...) }

var errNoFolder = errors.New("its folder could not be imported")

// findFolder returns the present location of an imported folder, or errFolderDeleted.
func findFolder(tx authz.Reader, key importtypes.Key) (drivetree.Entry, error) {
	var r record
	isImported, err := records.Get(tx, recordKey(key), &r)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if !isImported {
		return drivetree.Entry{}, errNoFolder
	}
	folder, err := r.find(tx)
	if errors.Is(err, drivetree.ErrNotFound) {
		return folder, errFolderDeleted
	}
	return folder, err
}

// find returns the record's file or folder. It returns drivetree.ErrNotFound if that is in a trash or no longer exists.
func (r record) find(tx authz.Reader) (drivetree.Entry, error) {
	if r.Home != "" {
		account := drivetree.CurrentAccount(tx, r.Home)
		left, err := authz.HasLeft(tx, account)
		if left {
			err = drivetree.ErrNotFound
		}
		return drivetree.Entry{Drive: account, ID: drivetree.Top}, err
	}

	// A folder that is shared after the import keeps its ID as that of the new drive.
	shared, err := drivetree.LoadShared(tx, authz.AccountID(r.ID))
	e := drivetree.Entry{Drive: shared.Drive, ID: r.ID, Name: shared.Name}
	if nested, err := drivetree.FindAny(tx, shared.Entry); shared.Parent != "" && err == nil {
		e.Name = nested.Name
	}
	if errors.Is(err, drivetree.ErrNotFound) {
		e, err = drivetree.FindAny(tx, r.ID)
		if err == nil {
			err = checkLive(tx, e.ID)
		}
	}
	if err != nil {
		return drivetree.Entry{}, err
	}

	for _, drive := range drivetree.Enclosing(tx, e.Drive) {
		folder, err := drivetree.LoadShared(tx, drive)
		switch {
		case errors.Is(err, drivetree.ErrNotFound): // a user's drive
			err = nil
		case !folder.AbandonedAt.IsZero():
			err = drivetree.ErrNotFound
		case folder.Parent != "":
			err = checkLive(tx, folder.Entry)
		}
		if err != nil {
			return drivetree.Entry{}, err
		}
	}
	return e, nil
}

func checkLive(tx authz.Reader, id authz.FileID) error {
	live, err := drivetree.IsLive(tx, id)
	if err == nil && !live {
		return drivetree.ErrNotFound
	}
	return err
}
