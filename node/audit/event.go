// Package audit keeps a node's trail: what happened there, as a chain of entries that the node signs.
//
// A Log appends events to segments on this node's disk; a Verifier holds segments against each other and against
// heads that were kept elsewhere. What is in an entry stays there for good, so nobody is named in one: people of the
// organisation are ids, others are Persons.
package audit

import (
	"crypto/sha256"
	"strings"
	"time"

	"github.com/valise-mail/valise/replication"
)

// An Event is one thing that happened. It holds ids only: no address, no name, no token, no IP address.
type Event struct {
	Micros  int64    `cbor:"1,keyasint"`            // microseconds since 1970; Add fills in what is 0
	Act     string   `cbor:"2,keyasint"`            // what was done, such as "file.shared"
	Outcome string   `cbor:"3,keyasint,omitempty"`  // where an act can end in several ways
	Account string   `cbor:"4,keyasint,omitempty"`  // whose doing, or whose file
	Files   []string `cbor:"5,keyasint,omitempty"`  // ids
	Grant   []byte   `cbor:"6,keyasint,omitempty"`  // the id in a link's token
	Sending string   `cbor:"7,keyasint,omitempty"`  // id of a message, or of another act of sharing
	Message []byte   `cbor:"8,keyasint,omitempty"`  // MessageDigest of a Message-ID
	Persons [][]byte `cbor:"9,keyasint,omitempty"`  // Persons outside the organisation
	Node    []byte   `cbor:"10,keyasint,omitempty"` // peer id of the node asked, where no chain says whose event it is
	About   string   `cbor:"11,keyasint,omitempty"` // what else it was done to: the id of a node or ticket, a policy
	Content []byte   `cbor:"12,keyasint,omitempty"` // CID of the version that was read
	Bytes   int64    `cbor:"13,keyasint,omitempty"`
	Times   int64    `cbor:"14,keyasint,omitempty"` // how often, where that is more than once
	Client  []byte   `cbor:"15,keyasint,omitempty"` // tells clients of one node and day apart, and says nothing else
	By      string   `cbor:"16,keyasint,omitempty"` // the account that asked for it, where it was no operator at a node
	First   int64    `cbor:"17,keyasint,omitempty"` // when the first of Times was, as Micros, which says when the last was; 0: then, too
	Grants  [][]byte `cbor:"18,keyasint,omitempty"` // in the place of Grant, where it was done to several at once
	Members []Member `cbor:"19,keyasint,omitempty"` // of a shared folder or group, as far as they changed
	replication.Unknown
}

// A Member is a change to one member of a shared folder or group. Exactly one of Account, Person and Group is set.
type Member struct {
	Account string `cbor:"1,keyasint,omitempty"`
	Person  []byte `cbor:"2,keyasint,omitempty"` // an invited address that has no account; see Person
	Group   string `cbor:"3,keyasint,omitempty"`

	// Before and Right are "none", "read", "write" or "manage" in a folder, and "none" or "member" in a group.
	Before string `cbor:"4,keyasint"`
	Right  string `cbor:"5,keyasint"`
	// Effective is set if the account's groups give it more than Right.
	Effective string `cbor:"6,keyasint,omitempty"`
	replication.Unknown
}

// Time is when it happened.
func (e *Event) Time() time.Time { return time.UnixMicro(e.Micros).UTC() }

// What a Log says of itself.
const (
	ActLost    = "trail.lost"    // Times events could not be kept: the disk took nothing for too long
	ActDamaged = "trail.damaged" // the disk had lost Bytes of what was signed
)

// MessageDigest stands for a Message-ID (RFC 5322, 3.6.4): many mail programs put a name or an address into it. Who
// knows the Message-ID finds it.
func MessageDigest(id string) []byte {
	id = strings.Trim(strings.TrimSpace(id), "<>")
	if id == "" {
		return nil
	}
	sum := sha256.Sum256([]byte("valise message-id 1\x00" + id))
	return sum[:16]
}

// Person stands for somebody's address: SHA-256 over a salt and the address, of which 16 bytes are kept. The salt is
// random, 16 bytes, and lies beside the address in a record that can be erased. Without it nobody can tell whose
// it was, not even who guesses the address.
func Person(salt []byte, address string) []byte {
	h := sha256.New()
	h.Write([]byte("valise person 1\x00"))
	h.Write(salt)
	h.Write([]byte(address))
	return h.Sum(nil)[:16]
}
