package api

import (
	"slices"
	"time"
)

// AuditRequest selects the audit events that match all of its non-zero fields.
type AuditRequest struct {
	File      string    `json:"file,omitempty"`       // an id
	Account   string    `json:"account,omitempty"`    // an address or id, as the subject or the actor
	Link      string    `json:"link,omitempty"`       // a link URL or id
	MessageID string    `json:"message_id,omitempty"` // with or without angle brackets
	Recipient string    `json:"recipient,omitempty"`  // a mail address
	Since     time.Time `json:"since,omitzero"`
	Until     time.Time `json:"until,omitzero"` // inclusive
	Last      int       `json:"last,omitempty"` // only this many of the newest events, up to 10,000; 0: all

	// Related lists the IDs of links and sent-message records, separated by spaces. It only speeds up a search: events
	// that concern none of them may be omitted, and are not if the request is sent to another process.
	Related string `json:"-"`
}

// AuditEvent is an entry of the audit log. Ids are returned as recorded. Names and addresses are resolved when the
// event is read, and are empty if their records were deleted.
type AuditEvent struct {
	At          time.Time     `json:"at"`              // time of the last occurrence
	First       *time.Time    `json:"first,omitempty"` // time of the first occurrence, if different
	Node        string        `json:"node"`            // a peer id
	NodeName    string        `json:"node_name,omitempty"`
	Action      string        `json:"act"`               // the action, such as "file.shared"
	Outcome     string        `json:"outcome,omitempty"` // the result, for actions that can have several
	Account     string        `json:"account,omitempty"`
	Address     string        `json:"address,omitempty"`    // the account's first address
	By          string        `json:"by,omitempty"`         // the acting account; empty for an operator
	ByAddress   string        `json:"by_address,omitempty"` // the acting account's first address
	Files       []AuditFile   `json:"files,omitempty"`
	Grant       string        `json:"grant,omitempty"`   // id of the grant, the permission behind a link
	Grants      []string      `json:"grants,omitempty"`  // set if the action affected several grants
	SentMessage string        `json:"sending,omitempty"` // id of the sent message or other share
	MessageID   string        `json:"message_id,omitempty"`
	Original    bool          `json:"original,omitempty"` // the original message is available
	Persons     []AuditPerson `json:"persons,omitempty"`  // the people outside the organisation who were involved
	Members     []AuditMember `json:"members,omitempty"`  // changed members of a shared folder or group
	About       string        `json:"about,omitempty"`    // any other object of the action, such as a node, a join ticket or a policy
	CID         string        `json:"cid,omitempty"`
	Bytes       int64         `json:"bytes,omitempty"`
	Times       int64         `json:"times,omitempty"`     // number of occurrences, if more than one
	Client      string        `json:"client,omitempty"`    // distinguishes clients within one node and day
	Via         string        `json:"via,omitempty"`       // the interface through which the files were read
	Anonymous   bool          `json:"anonymous,omitempty"` // an unknown visitor has used a link of Account

	AccountName string `json:"account_name,omitempty"` // the current name of the user or shared folder
	ByName      string `json:"by_name,omitempty"`
}

// IsByVisitor reports whether the event was caused by a link's visitor. Its Account is then the link's owner.
func (e *AuditEvent) IsByVisitor() bool {
	actions := []string{"file.downloaded", "file.previewed", "file.received", "mail.downloaded", "link.refused", "link.requested"}
	return e.Grant != "" && (e.Via == "" || e.Via == "link") && slices.Contains(actions, e.Action)
}

// AuditFile is a file that an audit event refers to.
type AuditFile struct {
	File    string `json:"file"`
	Name    string `json:"name,omitempty"`    // the current name
	Version uint32 `json:"version,omitempty"` // the version that was read
}

// AuditPerson is a person outside the organisation.
type AuditPerson struct {
	Person  string `json:"person"`            // a pseudonym
	Address string `json:"address,omitempty"` // empty: erased
}

// AuditMember is a change to one member of a shared folder or group.
type AuditMember struct {
	Account   string `json:"account,omitempty"`   // the account's id, if the member is an account
	Person    string `json:"person,omitempty"`    // a pseudonym, if the member is an invited address without an account
	Address   string `json:"address,omitempty"`   // of the account or person; absent: deleted or erased
	Group     string `json:"group,omitempty"`     // the group's name, if the member is a group
	Before    string `json:"before"`              // the right before the change
	Right     string `json:"right"`               // none, read, write or manage; in a group, none or member
	Effective string `json:"effective,omitempty"` // the right through groups, if it exceeds right
}

// AuditListed ends a list of audit events. Missing describes the parts of the log that could not be read.
type AuditListed struct {
	Missing []string   `json:"missing"`
	Gaps    []AuditGap `json:"gaps,omitempty"` // those in the requested period
}

// An AuditGap is a period whose events a restore may have lost.
type AuditGap struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
}

// AuditHeads holds the head of every node that has ever written an audit log.
type AuditHeads struct {
	Heads []AuditHead `json:"heads"`
}

// AuditHead identifies the latest entry in the hash chain of a node's audit log.
type AuditHead struct {
	Node    string    `json:"node"`
	Name    string    `json:"name"`
	At      time.Time `json:"at"`
	Entries uint64    `json:"entries"`
	Head    string    `json:"head"`           // a token to store outside the cluster for later verification
	Away    bool      `json:"away,omitempty"` // the node is unreachable or was removed, so its log may be longer
}

// AuditVerifyRequest verifies the audit log. Heads is optional text with any number of previously saved heads.
type AuditVerifyRequest struct {
	Heads string `json:"heads,omitempty"`
}

// AuditVerified is the result of verifying the audit log. Parts that could not be checked are listed separately from
// problems, because they do not indicate tampering.
type AuditVerified struct {
	Nodes      []AuditChain `json:"nodes"`
	Heads      int          `json:"heads"`                 // saved heads that were found in their chains
	HeadsLater int          `json:"heads_later,omitempty"` // saved heads that could not be checked
	Problems   []string     `json:"problems"`
	Unchecked  []string     `json:"unchecked"` // parts on offline nodes; verify again once they are back
	Gaps       []AuditGap   `json:"gaps,omitempty"`
}

// AuditChain is the verification result for one node's audit log.
type AuditChain struct {
	Node     string `json:"node"`
	Name     string `json:"name"`
	Segments int    `json:"segments"`
	Entries  uint64 `json:"entries"`
	Away     bool   `json:"away,omitempty"` // the node is unreachable, so the end of its log was not checked
	Problems int    `json:"problems"`
	// Forgotten is the number of earlier segments that were deleted after their retention period.
	Forgotten int `json:"forgotten,omitempty"`
	// Unchecked is the number of entries in AuditVerified.Unchecked that concern this node.
	Unchecked int `json:"unchecked,omitempty"`
}

// AuditEraseRequest erases the identity of the person with the given address from the audit log.
type AuditEraseRequest struct {
	Address string `json:"address"`
}

// The User-Agent headers of Valise's own clients, by which the audit log names their reads.
const (
	SyncAgent  = "Valise (sync)"
	MountAgent = "Valise (mount)"
)

// ReleaseHeader is the header in which those clients, and the responses of the HTTP API, state their release.
const ReleaseHeader = "Valise-Release"
