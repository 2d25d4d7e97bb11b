package drivetree

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// OpenMarkTTL is how long a file is shown as open after a client reports it. The mark is advisory and locks nothing.
const OpenMarkTTL = 150 * time.Second

var openKeys = []byte("tv")

func openPrefix(file authz.FileID) []byte { return drivePrefix(openKeys, authz.AccountID(file)) }

// SetOpen marks a file as opened by an account until the given time. The zero time clears the mark.
func SetOpen(tx authz.Writer, file authz.FileID, account authz.AccountID, until time.Time) {
	key := append(openPrefix(file), account...)
	if until.IsZero() {
		tx.Delete(key)
		return
	}
	tx.Put(key, encodeExpiry(until))
}

// encodeExpiry returns the 8-byte expiry that starts the records of open marks, editing sessions and locks. The zero time
// means that there is none.
func encodeExpiry(until time.Time) []byte {
	if until.IsZero() {
		return make([]byte, 8)
	}
	return binary.BigEndian.AppendUint64(nil, uint64(until.Unix()))
}

// isLasting reports whether a record exists, and has no expiry.
func isLasting(value []byte) bool { return len(value) >= 8 && binary.BigEndian.Uint64(value) == 0 }

func unexpired(value []byte, now time.Time) bool {
	if isLasting(value) {
		return true
	}
	const maxLifetime = 48 * time.Hour
	return len(value) >= 8 && !timeline.IsDue(time.Unix(int64(binary.BigEndian.Uint64(value)), 0), now, maxLifetime)
}

// OpenBy returns the accounts that have a file open or locked.
func OpenBy(tx authz.Reader, file authz.FileID, now time.Time) (accounts []authz.AccountID) {
	prefix := openPrefix(file)
	for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		if unexpired(value, now) {
			accounts = append(accounts, authz.AccountID(key[len(prefix):]))
		}
	}

	e, _ := FindAny(tx, file) // without an entry it has no locks
	for _, lock := range LocksOn(tx, e.Resource(), now) {
		if !slices.Contains(accounts, lock.Account) {
			accounts = append(accounts, lock.Account)
		}
	}
	return accounts
}

// ExpiredKeys returns the keys of open marks, edits, locks, leases and departures that expired at least an hour ago, and so are
// not about to be renewed.
func ExpiredKeys(tx authz.Reader, now time.Time) (keys [][]byte) {
	for _, kind := range [][]byte{openKeys, editKeys, lockKeys, lockedFileKeys, leaseKeys, departureKeys} {
		for key, value := range tx.Scan(kind, replication.PrefixEnd(kind)) {
			if !unexpired(value, now.Add(-time.Hour)) {
				keys = append(keys, bytes.Clone(key))
			}
		}
	}
	return keys
}

// DeleteIfExpired deletes a key from ExpiredKeys, unless it has been written again.
func DeleteIfExpired(tx authz.ReadWriter, key []byte, now time.Time) {
	if value, _ := tx.Get(key); !unexpired(value, now) {
		tx.Delete(key)
	}
}
