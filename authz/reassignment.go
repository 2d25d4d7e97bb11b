package authz

import (
	"crypto/sha256"
	"time"
)

// A reassignment stands in for Mailbox.TakenOver after a restore from a backup that lacks the successor's account.
type reassignment struct {
	Unknown
	At time.Time `cbor:"1,keyasint"`
}

func reassignmentKey(a Address) []byte {
	hash := sha256.Sum256([]byte(a))
	return append([]byte(reassignmentPrefix), hash[:]...)
}

// RecordReassignment records when an address passed to a successor who has no account. Earlier links do not open for it.
func RecordReassignment(rw ReadWriter, a Address, at time.Time) error {
	return save(rw, reassignmentKey(a), &reassignment{At: utc(at)})
}

// LoadReassignment returns the time that RecordReassignment stored for an address, with or without its +tag, or zero.
func LoadReassignment(r Reader, a Address) (time.Time, error) {
	var record reassignment
	err := loadIfPresent(r, reassignmentKey(a), &record, "reassignment")
	if base, tagged := a.Tagged(); tagged && err == nil && record.At.IsZero() {
		return LoadReassignment(r, base)
	}
	return record.At, err
}
