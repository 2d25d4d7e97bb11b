// Package closure stores what a restore has closed: the files, folders, links and settings that differ from the later state
// in the revocation journal. Each stays closed until a person reopens it.
package closure

import (
	"bytes"
	"fmt"
	"iter"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/replication"
)

// keyPrefix, followed by a Subject and an ID, is the key of a Closure.
const keyPrefix = "nik"

// A Subject is a kind of thing that can be closed. The values are stored.
type Subject string

// The subjects, with the form of their IDs.
const (
	Entry   Subject = "e" // a file, or a folder with all its contents; an authz.FileID, or drivetree.SharedTop
	Link    Subject = "l" // authz.GrantID.String
	Setting Subject = "s" // the record's key in the ledger
	Hold    Subject = "h" // a legal hold on a drive that the backup lacks, which blocks all permanent deletion; the drive's ID
)

// A Reason says how a subject differs in the later state. The values are stored.
type Reason string

// The reasons.
const (
	Deleted      Reason = "deleted"    // permanently, as a whole or in some versions; only an operator can reopen it
	Missing      Reason = "missing"    // the later state lacks it, or it is in the trash there
	OtherReaders Reason = "readers"    // it was moved or restricted, so that someone has lost access
	OlderContent Reason = "content"    // the later state no longer offers the restored content
	Undeleted    Reason = "undeleted"  // a Link would serve what an administrator has restored from the trash
	OtherTerms   Reason = "settings"   // a link's settings differ, or the value of a Setting
	Unrecorded   Reason = "unrecorded" // the journal is too old to show whether anything has left the folder of a Link
)

// A Closure closes one subject.
type Closure struct {
	Subject Subject   `cbor:"-"`
	ID      string    `cbor:"-"`
	Reason  Reason    `cbor:"1,keyasint"`
	Since   time.Time `cbor:"2,keyasint"`

	// Rights has, for an Entry, the lower of each user's drivetree.Right in the two states. Nobody has more while it is closed,
	// and for everyone else it does not exist. Those with the right to manage it can reopen it.
	Rights map[authz.AccountID]uint8 `cbor:"3,keyasint,omitempty"`
	// Withheld means that the users in Rights see the Entry, but that nobody can read or change its content.
	Withheld bool `cbor:"4,keyasint,omitempty"`

	// Restored and Later are the values of a Setting in the two states; nil if it has none. A record with the role schema.Trust is
	// absent from the ledger while it is closed. A policy stays there with its restored value. Later is also set for a Hold.
	Restored []byte `cbor:"5,keyasint,omitempty"`
	Later    []byte `cbor:"6,keyasint,omitempty"`

	// Differences has the IDs of the files that a Link to a folder no longer serves with their restored content.
	// More counts those beyond MaxDifferences.
	Differences []string `cbor:"7,keyasint,omitempty"`
	More        int      `cbor:"8,keyasint,omitempty"`

	replication.Unknown
}

// MaxDifferences limits the size of a Closure.
const MaxDifferences = 50

// AddDifference adds an ID to Differences, or counts it.
func (c *Closure) AddDifference(id string) {
	if len(c.Differences) < MaxDifferences {
		c.Differences = append(c.Differences, id)
	} else {
		c.More++
	}
}

// Key returns the ledger key of a subject's closure.
func Key(subject Subject, id string) []byte { return []byte(keyPrefix + string(subject) + id) }

// markerKey exists while a subject of a kind may be closed. Requests read it instead of scanning for closures.
func markerKey(subject Subject) []byte { return Key("?", string(subject)) }

// Put stores a closure.
func Put(tx authz.Writer, c Closure) error {
	value, err := replication.Marshal(c)
	if err == nil {
		tx.Put(Key(c.Subject, c.ID), value)
		tx.Put(markerKey(c.Subject), []byte{1})
	}
	return err
}

// MayExist is like Any, but reads only one key. It stays true from the removal of the last closure until Tidy.
func MayExist(tx authz.Reader, subject Subject) bool {
	_, found := tx.Get(markerKey(subject))
	return found
}

// Ignoring returns a view of tx in which no entry or link is closed, for code that asks MayExist first.
func Ignoring(tx authz.Reader) authz.Reader { return withoutMarkers{tx} }

type withoutMarkers struct{ authz.Reader }

func (r withoutMarkers) Get(key []byte) ([]byte, bool) {
	if bytes.HasPrefix(key, markerKey("")) {
		return nil, false
	}
	return r.Reader.Get(key)
}

// Tidy makes MayExist exact.
func Tidy(tx authz.ReadWriter, subject Subject) {
	if MayExist(tx, subject) && !Any(tx, subject) {
		tx.Delete(markerKey(subject))
	}
}

// Load returns a subject's closure, and whether it is closed. A record that cannot be decoded closes it for everyone.
func Load(tx authz.Reader, subject Subject, id string) (c Closure, isClosed bool) {
	value, isClosed := tx.Get(Key(subject, id))
	if isClosed && replication.Unmarshal(value, &c) != nil {
		c = Closure{}
	}
	c.Subject, c.ID = subject, id
	return c, isClosed
}

// All yields the closures of one kind of subject.
func All(tx authz.Reader, subject Subject) iter.Seq2[Closure, error] {
	return func(yield func(Closure, error) bool) {
		if !MayExist(tx, subject) {
			return
		}
		prefix := Key(subject, "")
		for key, value := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
			var c Closure
			err := replication.Unmarshal(value, &c)
			if err != nil {
				err = fmt.Errorf("decode closure %q: %w", key, err)
			}
			c.Subject, c.ID = subject, string(key[len(prefix):])
			if !yield(c, err) {
				return
			}
		}
	}
}

// Any reports whether any subject of a kind is closed.
func Any(tx authz.Reader, subject Subject) bool {
	for range All(tx, subject) {
		return true
	}
	return false
}

// CheckPolicy returns an error that matches blocked while a setting with the given role is closed.
func CheckPolicy(tx authz.Reader, role schema.Role, blocked error) error {
	for c := range All(tx, Setting) {
		if kind, _ := schema.Lookup([]byte(c.ID)); kind.Later == role {
			return errhint.Add(fmt.Errorf("%w: the setting %q has changed since the backup that was restored", blocked, kind.Name),
				`an operator chooses its value with "valise reopen"`)
		}
	}
	return nil
}
