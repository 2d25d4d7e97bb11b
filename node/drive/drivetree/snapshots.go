package drivetree

import (
	"errors"

	"github.com/valise-mail/valise/authz"
)

// A snapshot is a set of entries, each with one content, that a folder link serves: the files that were uploaded through it, or
// what it served when release 0.5.0 moved its folder to another drive. Each entry lists the snapshots that include it.

// Snapshots returns the content of an entry by the name of the snapshot. A folder's content is empty.
func Snapshots(tx authz.Reader, id authz.FileID) (map[string][]byte, error) {
	_, rec, err := loadEntry(tx, id)
	if errors.Is(err, ErrNotFound) { // a new attachment
		return nil, nil
	}
	return rec.Snapshots, err
}

// AddToSnapshot adds an entry with its newest content to a snapshot.
func AddToSnapshot(tx authz.ReadWriter, id authz.FileID, name string) error {
	loc, rec, err := loadEntry(tx, id)
	if err != nil {
		return err
	}
	if rec.Snapshots == nil {
		rec.Snapshots = map[string][]byte{}
	}
	rec.Snapshots[name] = rec.Root
	tx.Put(loc.key(), encode(rec))
	return nil
}
