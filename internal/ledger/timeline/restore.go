package timeline

import (
	"time"

	"github.com/fxamacker/cbor/v2"
)

// RestoreGrace is how long a drive keeps the data that a restore or a rollback has brought back, however old it is. Users may
// have saved it from automatic deletion after the backup, for example by taking it out of the trash, and must repeat that.
const RestoreGrace = 30 * 24 * time.Hour

// RestoredKey is the ledger key of the record of the last restore or rollback. Package links defines its other fields.
var RestoredKey = []byte("nr")

// RecentRestore returns the time of the last restore or rollback, or zero if there was none within RestoreGrace. If the record is
// unreadable, it returns now.
func RecentRestore(tx Reader, now time.Time) time.Time {
	data, ok := tx.Get(RestoredKey)
	if !ok {
		return time.Time{}
	}
	var restored struct {
		At time.Time `cbor:"1,keyasint"`
	}
	if cbor.Unmarshal(data, &restored) != nil {
		return now
	}
	at := Load(tx).AgeFrom(restored.At, now)
	if now.Sub(at).Abs() >= RestoreGrace { // a date far in the future must not stop deletions for years
		return time.Time{}
	}
	return at
}
