package provisioning

import (
	"crypto/sha256"
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/replication"
)

// This file stores what is not bound to an entry of an LDAP directory. See package ldapsync for the rules.

const (
	matchPrefix        = "nidc"
	localAddressPrefix = "nida"
	disputePrefix      = "nidx"
)

// A MatchState is the result of comparing an account with the directory. The values are stored, so never renumber them.
type MatchState uint8

// The states. Only the first two let an entry adopt a used account by its address.
const (
	NotCompared MatchState = iota
	Added                  // by an administrator, while the directory was connected; not compared yet
	Prepared               // likewise, but it had no entry
	NoEntry
	NotAdmitted // its entry is outside the admitted group
	Disabled    // its entry was already disabled, like that of a former user or of a shared mailbox
	Local       // by a decision
)

// A Match is the lasting state of an account that is not bound. In the state Disabled, it may be bound provisionally.
type Match struct {
	State MatchState `cbor:"1,keyasint,omitempty"`
	Entry string     `cbor:"2,keyasint,omitempty"` // the external ID that adopts the account if it is admitted
	replication.Unknown
}

// MatchKey returns the ledger key of an account's Match.
func MatchKey(id authz.AccountID) []byte { return append([]byte(matchPrefix), id...) }

// LoadMatch returns an account's Match, or the zero value.
func LoadMatch(tx authz.Reader, id authz.AccountID) (m Match, err error) {
	_, err = records.Get(tx, MatchKey(id), &m)
	return m, err
}

// PutMatch stores an account's Match. It fails if the account does not exist.
func PutMatch(tx *replication.Tx, id authz.AccountID, m Match) error {
	if _, err := authz.LoadAccount(tx, id); err != nil {
		return err
	}
	if m.State == NotCompared {
		tx.Delete(MatchKey(id))
	} else {
		records.Put(tx, MatchKey(id), m)
	}
	return nil
}

// MarkAdded records that an administrator has created an account on purpose, if a directory is connected.
func MarkAdded(tx *replication.Tx, id authz.AccountID) error {
	server, err := LoadLDAPServer(tx)
	if server.IsConnected() {
		records.Put(tx, MatchKey(id), Match{State: Added})
	}
	return err
}

// A LocalAddress records the decision that some entries do not get an address.
type LocalAddress struct {
	Entries []string `cbor:"1,keyasint"` // external IDs
	replication.Unknown
}

// LocalAddressKey returns the ledger key of a LocalAddress. It has only a hash, because the record outlives the account.
func LocalAddressKey(address authz.Address) []byte {
	sum := sha256.Sum256([]byte(address))
	return append([]byte(localAddressPrefix), sum[:16]...)
}

// LoadLocalAddress returns the decision about an address, or the zero value.
func LoadLocalAddress(tx authz.Reader, address authz.Address) (l LocalAddress, err error) {
	_, err = records.Get(tx, LocalAddressKey(address), &l)
	return l, err
}

// A Dispute is an account, address or group that needs a decision. Each synchronisation replaces all of them.
type Dispute struct {
	Name        string          `cbor:"1,keyasint"` // an address, or "group:" and a name
	Kind        string          `cbor:"2,keyasint"` // see api.LDAPDispute
	Account     authz.AccountID `cbor:"3,keyasint,omitempty"`
	Entries     []string        `cbor:"4,keyasint,omitempty"` // the external IDs that claim it
	EntryNames  []string        `cbor:"5,keyasint,omitempty"`
	Decisions   []string        `cbor:"6,keyasint,omitempty"` // the possible ones
	StopsMail   bool            `cbor:"7,keyasint,omitempty"` // the address does not identify one person
	AccountName string          `cbor:"8,keyasint,omitempty"`
	// EntryAccount is the primary address of the entry's own account, if one person may have both.
	EntryAccount authz.Address `cbor:"9,keyasint,omitempty"`
	// AccountAddress is the primary address of Account, unless that is Name.
	AccountAddress authz.Address `cbor:"10,keyasint,omitempty"`
	IsInactive     bool          `cbor:"11,keyasint,omitempty"` // Account is not active
	replication.Unknown
}

// DisputeKey returns the ledger key of the Dispute with a name.
func DisputeKey(name string) []byte { return append([]byte(disputePrefix), name...) }

// Disputes returns all disputes in name order. It needs a read-only transaction.
func Disputes(tx authz.Reader) (disputes []Dispute, err error) {
	for key, value := range tx.Scan([]byte(disputePrefix), replication.PrefixEnd([]byte(disputePrefix))) {
		var d Dispute
		if err := replication.Unmarshal(value, &d); err != nil {
			return nil, fmt.Errorf("read dispute %q: %w", key, err)
		}
		disputes = append(disputes, d)
	}
	return disputes, nil
}

// IsContested reports whether two people claim an address, so that access to its mailbox does not identify an account. It is
// also true if a record is unreadable.
func IsContested(tx authz.Reader, address authz.Address) bool {
	var d Dispute
	found, err := records.Get(tx, DisputeKey(string(address)), &d)
	if base, isTagged := address.Tagged(); isTagged && !found && err == nil {
		_, err = records.Get(tx, DisputeKey(string(base)), &d)
	}
	if !d.StopsMail {
		return err != nil
	}
	server, err := LoadLDAPServer(tx) // the disputes outlast a disconnection that a restore has repeated
	return err != nil || server.IsConnected()
}
