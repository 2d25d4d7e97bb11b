// Package adminlog records administrative actions in the ledger.
//
// Each event is written in the same transaction as its action, so neither exists without the other. The keys are
// write-once, so no node can remove an event.
package adminlog

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/replication"
)

// Administrative actions. The values are stored in the audit log and must not change.
const (
	AccountAdded        = "account.added"
	AccountChanged      = "account.changed" // disabled, enabled, or given another role
	QuotaChanged        = "quota.changed"   // the default quota
	AccountInvited      = "account.invited"
	AccountDeleted      = "account.deleted"
	PasswordAdded       = "password.added"
	ResetRequested      = "password.reset_requested"
	CredentialRevoked   = "credential.ended" // app passwords or logins
	MailboxChanged      = "mailbox.changed"
	DomainChanged       = "domain.changed" // its next hop
	ProviderChanged     = "provider.changed"
	ChatChanged         = "chat.changed" // a chat service that links are posted to
	LinkRevoked         = "link.revoked"
	LinkChanged         = "link.changed"
	PolicyChanged       = "policy.changed" // the sharing policy
	MailRulesChanged    = "mail.rules_changed"
	SystemSenderChanged = "mail.sender_changed"
	DLPChanged          = "dlp.changed"
	ArchiveChanged      = "mail.archive_changed"
	ArchiveCopyDropped  = "mail.archive_dropped"
	LoginPolicyChanged  = "login.policy_changed"
	SCIMChanged         = "scim.changed" // its token or settings
	LDAPChanged         = "ldap.changed"
	BrandingChanged     = "branding.changed"
	FileDeleted         = "file.deleted"
	GroupChanged        = "group.changed"
	HoldChanged         = "hold.changed" // a legal hold was placed or released
	FileMembersChanged  = "file.members"
	FolderShared        = "folder.shared" // its members or their rights changed
	PersonErased        = "person.erased"
	TicketCreated       = "ticket.made" // a ticket lets a new node join the cluster
	TicketCancelled     = "ticket.cancelled"
	NodeJoined          = "node.joined"
	NodeChanged         = "node.changed"
	NodeLeaving         = "node.leaving" // its removal was requested
	NodeRemoved         = "node.removed" // includes the key rotation, for a full node
	ReplicationChanged  = "copies.changed"
	PrimarySiteChanged  = "primary.changed"
	RetentionChanged    = "keeping.changed" // retention periods
	MailRead            = "mail.read"       // someone other than the sender read an original message
	KeysExported        = "keys.exported"
	FilesExported       = "files.exported" // as plain files, of one account or of all
	KeysRotated         = "keys.rotated"
	BackupRequested     = "backup.requested"
	BackupCreated       = "backup.made"
	BackupForgotten     = "backup.gone"
	BackupGivenUp       = "backup.given_up"
	ServiceWaived       = "service.waived" // it ran before a restore, and the operator no longer wants it
	ClusterRestored     = "cluster.restored"
	LinksOpened         = "links.opened"     // links were enabled again after a restore
	Reopened            = "restore.reopened" // a file, folder, link or setting that a restore had closed
	LinkLost            = "link.lost"        // in a restore or a rollback

	AccountOffboarded = "account.offboarded" // disabled, and its files and managed folders given to a colleague
	AccountMerged     = "account.merged"     // another account of the same user was merged into it

	SlimStarted    = "slimming.started" // also for unslimming and copying
	SlimEnded      = "slimming.ended"
	SlimConfigured = "slimming.configured" // a domain's server, master login or schedule

	PartnerAdded       = "partner.added"
	PartnerChanged     = "partner.changed"
	PartnerConfirmed   = "partner.confirmed" // both sides have added each other
	PartnerKeysRotated = "partner.keys_rotated"
	PartnerRemoved     = "partner.removed" // by either side
)

// Prefix is the prefix of the events' ledger keys: w x <microseconds, 8 bytes> <random, 8 bytes>.
var Prefix = []byte("wx")

// MaxDetailLength is the maximum length of an event's detail text, in bytes.
const MaxDetailLength = 200

// Event is an audit event with its ledger key. Create it outside the transaction that records it, because that may
// run twice.
type Event struct {
	auditchain.Event
	Key []byte // in the ledger
}

// NewEvent returns an event for an action that was requested on a node.
func NewEvent(node peer.ID, at time.Time, action string) Event {
	return Event{Event: auditchain.Event{Micros: at.UnixMicro(), Action: action, Node: []byte(node)}}.WithNewKey()
}

// WithNewKey returns a copy of the event that will be stored as a separate record.
func (e Event) WithNewKey() Event {
	var random [8]byte
	rand.Read(random[:])
	e.Key = binary.BigEndian.AppendUint64(slices.Clone(Prefix), uint64(e.Micros))
	e.Key = append(e.Key, random[:]...)
	return e
}

// WithDetail returns the event with a detail text, truncated to MaxDetailLength.
func (e Event) WithDetail(format string, args ...any) Event {
	e.About = textinput.Truncate(fmt.Sprintf(format, args...), MaxDetailLength)
	return e
}

// Of returns the event with the given account and files.
func (e Event) Of(account authz.AccountID, files ...authz.FileID) Event {
	e.Account = string(account)
	e.Files = nil
	for _, f := range files {
		e.Files = append(e.Files, string(f))
	}
	return e
}

// OfGrant returns the event with the ID, account, sent message and files of a grant, the access record behind a link.
func (e Event) OfGrant(g authz.Grant) Event {
	e = e.Of(g.Account)
	e.Grant = g.ID[:]
	e.SentMessage = string(g.SentMessage)
	for _, f := range g.Files {
		e.Files = append(e.Files, string(f.File))
	}
	return e
}

// OfGrants returns the event with one or more grants, which must belong to the same account.
func (e Event) OfGrants(tx *replication.Tx, ids []authz.GrantID) (Event, error) {
	e.Grants = nil
	for _, id := range ids {
		e.Grants = append(e.Grants, id[:])
	}
	g, err := authz.LoadGrant(tx, ids[0])
	e.Account = string(g.Account)
	return e, err
}

// Record writes an event. Call it in the transaction that performs the action.
func Record(tx *replication.Tx, e Event) { records.Put(tx, e.Key, &e.Event) }

// ErasedPersonPrefix is the key prefix of the tombstones of people who were erased from the audit log. The revocation
// journal and the ledger's purge read them. The pseudonym follows the prefix.
var ErasedPersonPrefix = []byte("nax")
