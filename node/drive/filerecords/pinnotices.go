package filerecords

import (
	"iter"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// pinNoticeKeys is followed by an account, a NUL and a file's ID. Another NUL stands for PinNotice.Withholds.
var pinNoticeKeys = []byte("dn")

// A PinNotice records that the owner of a file's links has yet to be told that a save has pinned them, or a move has closed them.
type PinNotice struct {
	Account authz.AccountID `cbor:"1,keyasint"`
	File    authz.FileID    `cbor:"2,keyasint"`
	Link    authz.GrantID   `cbor:"3,keyasint"` // one of them
	At      time.Time       `cbor:"4,keyasint"`
	// Withholds means that File is a folder, whose links lack something that has come back.
	Withholds bool `cbor:"5,keyasint,omitempty"`
	replication.Unknown
}

// Key returns the notice's ledger key.
func (n PinNotice) Key() []byte {
	key := slices.Concat(pinNoticeKeys, []byte(n.Account), []byte{0}, []byte(n.File))
	if n.Withholds {
		key = append(key, 0)
	}
	return key
}

func queuePinNotice(tx authz.Writer, g *authz.Grant, file authz.FileID, at time.Time) {
	n := PinNotice{Account: g.Account, File: file, Link: g.ID, At: at}
	save(tx, n.Key(), n)
}

// PinNotices yields the queued notices, grouped by account.
func PinNotices(tx authz.Reader) iter.Seq2[PinNotice, error] {
	return func(yield func(PinNotice, error) bool) {
		for _, value := range tx.Scan(pinNoticeKeys, replication.PrefixEnd(pinNoticeKeys)) {
			var n PinNotice
			err := replication.Unmarshal(value, &n)
			if !yield(n, err) {
				return
			}
		}
	}
}
