package drivetree

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/replication"
)

// departureKeys is the key prefix of departures. It is followed by the folder (see Resource.key), a NUL and a hash of the
// folded name. A value is an 8-byte expiry followed by the encoded Departure. No release keeps these records in a backup.
var departureKeys = []byte("nzd")

// departureTTL leaves time for a slow upload that has started soon after the departure.
const departureTTL = 24 * time.Hour

// An Awareness describes whether a device has a file's newest version. The values are stored.
type Awareness uint8

// The degrees of awareness.
const (
	Unsure   Awareness = 0 // the device may lack it, but it need not be kept beside the file
	UpToDate Awareness = 1
	Outdated Awareness = 2 // the device lacks it, or may lack another user's work
)

// A Departure records that a WebDAV client has deleted a file, or has given it a backup's name. That may be the first step
// of a save. A name has only its latest departure.
type Departure struct {
	File      authz.FileID   `cbor:"1,keyasint"`
	LogIn     [32]byte       `cbor:"2,keyasint"` // identifies the client's token
	At        time.Time      `cbor:"3,keyasint"`
	Deleted   bool           `cbor:"4,keyasint,omitempty"` // otherwise the file was set aside
	CID       string         `cbor:"5,keyasint"`           // of the file's newest version at that time
	Awareness Awareness      `cbor:"6,keyasint,omitempty"` // whether the client had that version
	Locks     []DepartedLock `cbor:"7,keyasint,omitempty"` // those of the client's user
	replication.Unknown
}

// A DepartedLock is a lock that a file had when it left its name.
type DepartedLock struct {
	Lock  Lock      `cbor:"1,keyasint"`
	Until time.Time `cbor:"2,keyasint,omitzero"`
	replication.Unknown
}

func departureKey(folder Resource, name string) []byte {
	hash := sha256.Sum256([]byte(filename.Fold(name)))
	key := append(folder.key(departureKeys), 0)
	return append(key, hash[:16]...)
}

// PutDeparture records a departure from a name in a folder.
func PutDeparture(tx authz.Writer, folder Resource, name string, d Departure) {
	tx.Put(departureKey(folder, name), append(encodeExpiry(d.At.Add(departureTTL)), encode(d)...))
}

// LoadDeparture returns the latest departure from a name in a folder, if there is one.
func LoadDeparture(tx authz.Reader, folder Resource, name string, now time.Time) (d Departure, found bool, err error) {
	value, _ := tx.Get(departureKey(folder, name))
	if !unexpired(value, now) {
		return d, false, nil
	}
	if err := replication.Unmarshal(value[8:], &d); err != nil {
		return d, false, fmt.Errorf("departure from folder %s: %w", folder.ID, err)
	}
	return d, true, nil
}

// DeleteDeparture forgets the departure from a name in a folder.
func DeleteDeparture(tx authz.Writer, folder Resource, name string) {
	tx.Delete(departureKey(folder, name))
}
