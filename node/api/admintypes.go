package api

import (
	"time"
)

// InviteRequest requests a join ticket for one new node.
type InviteRequest struct {
	Site    string        `json:"site"`              // with Replace, defaults to the old node's site
	For     time.Duration `json:"for,omitempty"`     // the ticket's lifetime; 0: one hour
	Replace string        `json:"replace,omitempty"` // name or id of a lost node to remove when the new one joins
	Force   bool          `json:"force,omitempty"`   // replace the node even if it holds the only replica of a blob
	// The node votes but stores no replicas; implied if it replaces a witness.
	Witness bool `json:"witness,omitempty"`

	BlocksOnly bool `json:"blocks_only,omitempty"` // the node stores only encrypted blocks
}

// InviteResponse holds a new join ticket. Keep it secret: anyone who has it can add one node to the cluster.
type InviteResponse struct {
	Ticket  string    `json:"ticket"`
	Expires time.Time `json:"expires"`
	Witness bool      `json:"witness,omitempty"`
	// Replaces describes the effects of removing the old node, if one is replaced.
	Replaces *Removal `json:"replaces,omitempty"`
}

// RemoveRequest removes a node from the cluster. Repeating the request resumes an interrupted removal.
type RemoveRequest struct {
	Node  string `json:"node"`            // name or peer id; empty: this node
	Force bool   `json:"force,omitempty"` // accept the loss of blobs that only this node holds
	Plan  bool   `json:"plan,omitempty"`  // dry run
}

// Removal reports the effects of removing a node, and whether the removal is complete.
type Removal struct {
	Node          string   `json:"node"`
	Name          string   `json:"name"`
	Site          string   `json:"site"`
	Class         string   `json:"class"`   // member, or blocks-only (which has no keys or passwords)
	Reached       bool     `json:"reached"` // the node is reachable
	Voter         bool     `json:"voter"`
	VotersAfter   int      `json:"voters_after"`
	VotersReached int      `json:"voters_reached"`     // how many of VotersAfter are reachable
	Left          int      `json:"left"`               // blobs that will be under-replicated
	Sole          int      `json:"sole"`               // blobs that only this node holds
	Mailboxes     []string `json:"mailboxes"`          // mailboxes whose passwords the node could read; change them
	Services      []string `json:"services,omitempty"` // identity providers and chats whose secrets it could read
	Bucket        string   `json:"bucket,omitempty"`   // the S3 location of its pack files; empty it after the removal
	Refused       string   `json:"refused,omitempty"`  // why the node cannot be removed; empty if it can
	Hint          string   `json:"hint,omitempty"`
	Done          bool     `json:"done"`

	StopsBackups bool `json:"stops_backups,omitempty"` // no other node makes backups
}

// DrainRequest moves all replicas off a node. With Undo, the node accepts replicas again.
type DrainRequest struct {
	Node string `json:"node"` // name or peer id; empty: this node
	Undo bool   `json:"undo,omitempty"`
}

// DrainResponse reports the progress of draining a node.
type DrainResponse struct {
	Node    string `json:"node"`
	Name    string `json:"name"`
	Drained bool   `json:"drained"`
	Left    int    `json:"left"` // blobs that still depend on the node
}

// WitnessRequest turns a node into a witness, which votes but stores no replicas. Undo reverts the change.
type WitnessRequest struct {
	Node string `json:"node"` // name or peer id; empty: this node
	Undo bool   `json:"undo,omitempty"`
}

// WitnessResponse reports the progress of turning a node into a witness.
type WitnessResponse struct {
	Node    string `json:"node"`
	Name    string `json:"name"`
	Witness bool   `json:"witness"`
	Left    int    `json:"left"` // blobs that still depend on the node
}

// MoveRequest changes a node's site.
type MoveRequest struct {
	Node string `json:"node"` // name or peer id; empty: this node
	Site string `json:"site"`
}

// MoveResponse reports a node's previous and current site.
type MoveResponse struct {
	Node string `json:"node"`
	Name string `json:"name"`
	From string `json:"from"`
	Site string `json:"site"`
}

// ReplicationRequest changes the cluster's ReplicationPolicy. Zero fields are left unchanged.
type ReplicationRequest struct {
	Wanted   int           `json:"wanted,omitempty"`   // target number of replicas
	Ack      int           `json:"ack,omitempty"`      // write quorum
	Patience time.Duration `json:"patience,omitempty"` // nanoseconds until an offline node's replicas are rebuilt elsewhere
}

// ReplicationPolicy is the current replication policy and the number of nodes that are available to meet it.
type ReplicationPolicy struct {
	Wanted   int           `json:"wanted"`   // target number of replicas, spread over two sites if possible
	Ack      int           `json:"ack"`      // write quorum
	Patience time.Duration `json:"patience"` // nanoseconds until an offline node's replicas are rebuilt elsewhere
	Nodes    int           `json:"nodes"`    // number of storage nodes
	Sites    int           `json:"sites"`    // number of sites with storage nodes
}

// CancelRequest revokes an unused join ticket. It is a no-op if the ticket is no longer valid.
type CancelRequest struct {
	Ticket string `json:"ticket"`
}

// PasswordRequest creates an app password.
type PasswordRequest struct {
	Account string `json:"account"` // an address or id
	Label   string `json:"label,omitempty"`
}

// AccountRequest adds an account with its first address.
type AccountRequest struct {
	Address string `json:"address"`
	Name    string `json:"name,omitempty"`

	// Successor reassigns the address from the account that currently has it, which must be disabled or offboarded.
	// The old account keeps its files. If this was its last address, nobody can log in to it any more.
	Successor bool `json:"successor,omitempty"`

	Send bool `json:"send,omitempty"` // HTTP API only: also email the invitation
}

// AccountAdded holds the new app password in plaintext. It cannot be retrieved later.
type AccountAdded struct {
	Account     string `json:"account"`
	Address     string `json:"address"`
	AppPassword string `json:"app_password"`
}

// MailboxRequest adds a mailbox to an account, or changes its mail servers.
type MailboxRequest struct {
	Account  string `json:"account"` // an address or id of the account
	Address  string `json:"address"`
	NextHop  string `json:"next_hop"` // host:port
	TLS      string `json:"tls"`      // starttls, implicit, none (loopback only)
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`

	IMAP    string `json:"imap,omitempty"`     // host:port of the server for copies of sent messages; empty: no copies
	IMAPTLS string `json:"imap_tls,omitempty"` // same values as TLS; empty: implicit
	Sent    string `json:"sent,omitempty"`     // IMAP folder for the copies; empty: the server's Sent folder

	Tokens *TokenAccess `json:"tokens,omitempty"` // OAuth 2.0 settings, used instead of Password
}

// FilesRequest lists an account's files.
type FilesRequest struct {
	Account string `json:"account"`         // an address or id
	From    bool   `json:"from,omitempty"`  // include the mailboxes that each file was sent from
	Limit   int    `json:"limit,omitempty"` // 0: all
	After   string `json:"after,omitempty"` // Next of the previous page
}

// FilesResponse lists files, sorted by name.
type FilesResponse struct {
	Files []FileStatus `json:"files"`
	Space
	Next string `json:"next,omitempty"` // cursor for the next page; only on the admin socket
}

// FileStatus describes a file.
type FileStatus struct {
	File    string    `json:"file"`
	Name    string    `json:"name"`
	Version uint32    `json:"version"` // newest version number, starting at 1
	Created time.Time `json:"created"`
	Changed time.Time `json:"changed"`
	From    []string  `json:"from,omitempty"` // mailboxes that the file was sent from, if requested
}

// PutRequest stores a new file, or a new version of a file, for an account.
type PutRequest struct {
	Account string `json:"account"`           // an address or id
	Name    string `json:"name,omitempty"`    // the file name
	Replace string `json:"replace,omitempty"` // id of the file that gets a new version, or a link to it
	Terms   Terms  `json:"terms"`             // options for the links to a new file

	// Size is the content's length, if it is known. The admin socket then detects a file that changes while it is read.
	Size int64 `json:"-"`

	// ForDraft means that Terms.To lists the recipients of a message that is being written, so the rules for mail apply.
	ForDraft bool `json:"-"`

	// Everywhere applies if Replace is a link. If it is set, everyone who was sent the file gets the new version.
	// Otherwise only that link's recipients do.
	Everywhere bool `json:"everywhere,omitempty"`

	// Force lets an operator replace a locked file. That ends the lock, and tells its holder.
	Force bool `json:"-"`

	If *Condition `json:"if,omitempty"` // precondition on the file that gets a new version
}

// PutDone describes the stored file. Link is empty for a new version, because the existing links serve it.
type PutDone struct {
	File    string `json:"file"`
	Version uint32 `json:"version"`
	CID     string `json:"cid"`
	Size    int64  `json:"size"`
	Link    string `json:"link,omitempty"`

	Links []SharedLink `json:"links,omitempty"` // all links, if each recipient has their own

	// Others is, for a new version, the number of other messages and links that carried the same content. They keep
	// serving their version unless PutRequest.Everywhere is set.
	Others int `json:"others,omitempty"`
	// AsSent reports that the version that was sent is still available alongside the new one. RevokeRequest.AsSent
	// withdraws it.
	AsSent bool `json:"as_sent,omitempty"`
}

// DeleteRequest permanently deletes a file. File is its id or a link to it.
type DeleteRequest struct {
	Account    string `json:"account"`
	File       string `json:"file"`
	Everywhere bool   `json:"everywhere,omitempty"` // as in PutRequest
	Force      bool   `json:"force,omitempty"`      // even if slimmed messages depend on it

	If *Condition `json:"if,omitempty"` // precondition on the file's newest version
}

// Status is a node's view of itself and its cluster.
type Status struct {
	Organisation string            `json:"organisation"`
	Cluster      string            `json:"cluster"`
	Program      string            `json:"program"` // the release that the node runs
	Node         string            `json:"node"`
	Name         string            `json:"name"`
	Site         string            `json:"site"`
	Class        string            `json:"class"` // member, or blocks-only (no ledger, replication or listener status)
	Started      time.Time         `json:"started"`
	Ledger       LedgerStatus      `json:"ledger"`
	Members      []MemberStatus    `json:"members"` // the cluster's nodes
	Replication  ReplicationStatus `json:"copies"`  // the state of the cluster's replicas
	Store        StoreStatus       `json:"store"`
	Faces        ListenersStatus   `json:"faces"`           // the addresses of the node's listeners
	Kept         *RetentionStatus  `json:"kept,omitempty"`  // retention; absent until the first count has finished
	Backup       time.Time         `json:"backup,omitzero"` // start of the latest complete backup, if any
	Warnings     []string          `json:"warnings"`

	// messages that this node has sent unchanged since it started, because they could not be stored
	MailSentUnchanged int64 `json:"mail_sent_unchanged,omitempty"`

	PrimarySite string       `json:"primary_site,omitempty"` // the site that should hold the majority of the votes
	Sites       []SiteStatus `json:"sites,omitempty"`        // sorted by name
}

// LedgerStatus describes this node's copy of the ledger.
type LedgerStatus struct {
	State   string  `json:"state"` // leader, follower, candidate
	Leader  string  `json:"leader,omitempty"`
	Quorum  bool    `json:"quorum"`
	Term    uint64  `json:"term"`
	Applied uint64  `json:"applied"`     // index of the last applied Raft entry
	Age     float64 `json:"age_seconds"` // time since a leader-confirmed read index was applied; negative: never
	Voters  int     `json:"voters"`
	Format  uint64  `json:"format"` // the highest log format that every member can read
}

// MemberStatus is one node as this one sees it.
type MemberStatus struct {
	Node string `json:"node"`
	Name string `json:"name"`
	Site string `json:"site"`
	// voter, non-voter, joining or blocks-only; a blocks-only node reports full nodes as member
	Role      string `json:"role"`
	Leader    bool   `json:"leader,omitempty"`
	Self      bool   `json:"self,omitempty"`
	Connected bool   `json:"connected"`         // data has arrived from the node within the last ten seconds
	Files     string `json:"files,omitempty"`   // its files server
	Program   string `json:"program,omitempty"` // the release that the node runs
	Drained   bool   `json:"drained,omitempty"` // the node accepts no replicas
	Witness   bool   `json:"witness,omitempty"` // the node votes but stores no replicas
	Leaving   bool   `json:"leaving,omitempty"` // the node is being removed
	Left      int    `json:"left,omitempty"`    // blobs that still depend on a drained or leaving node, or a witness
	Full      bool   `json:"full,omitempty"`    // its disk has no space for more replicas
	Free      int64  `json:"free,omitempty"`    // free disk space in bytes; absent if unknown
	KeySealed bool   `json:"key_sealed"`        // its key file is encrypted with a passphrase
	// LedgerAge is the age of the node's copy of the ledger in seconds, or -1 if the leader has not confirmed the copy
	// since the node started. It is absent if unknown.
	LedgerAge *float64 `json:"ledger_age_seconds,omitempty"`
	Stale     bool     `json:"stale,omitempty"` // the node is connected, but does not follow the ledger

	Space      NodeSpace  `json:"space,omitzero"`
	MailFilter MailFilter `json:"mail_filter,omitzero"`
}

// A MailFilter describes a node's filter for outgoing mail to a mail server on another machine. Its CBOR form is part of the
// node's published settings.
type MailFilter struct {
	Protocol string `json:"protocol" cbor:"1,keyasint"`
	Address  string `json:"address" cbor:"2,keyasint"`                      // host:port, at which the mail server reaches it
	NextHop  string `json:"next_hop,omitempty" cbor:"3,keyasint,omitempty"` // as in the config
	Source   string `json:"source,omitempty" cbor:"4,keyasint,omitempty"`   // the IP address from which it returns mail
	TLSName  string `json:"tls_name,omitempty" cbor:"5,keyasint,omitempty"` // a name in its certificate
}

// ReplicationStatus summarises the cluster's replicas. Wanted, Ack and Patience are as in ReplicationPolicy.
type ReplicationStatus struct {
	Wanted   int     `json:"wanted"`           // target number of replicas
	Ack      int     `json:"ack"`              // write quorum
	Patience float64 `json:"patience_seconds"` // seconds until an offline node's replicas are rebuilt elsewhere
	Files    int     `json:"contents"`         // blobs recorded in the ledger
	Missing  int     `json:"missing"`          // assigned replicas that have not been fetched yet
	Nodes    int     `json:"nodes"`            // all nodes, including drained nodes and witnesses
	Holding  int     `json:"holding"`          // storage nodes; an upper bound on the number of replicas
	Away     int     `json:"away,omitempty"`   // unreachable nodes; their replicas do not count as missing
	Lost     int     `json:"lost,omitempty"`   // blobs of which no node has a complete replica

	// OneSite counts the blobs that were acknowledged at one site only, and that no second site holds yet.
	OneSite int `json:"one_site,omitempty"`

	// Repair is present once replicas have been missing for a few seconds.
	Repair *RepairProgress `json:"repair,omitempty"`
}

// RepairProgress describes how the number of missing replicas in the cluster has fallen since it was last zero, or
// since this node started.
type RepairProgress struct {
	Done      int     `json:"done"`                        // replicas that are no longer missing
	Total     int     `json:"total"`                       // the highest number of missing replicas
	Rate      float64 `json:"replicas_per_second"`         // average over up to ten minutes
	Remaining float64 `json:"remaining_seconds,omitempty"` // an estimate; absent if there is no recent progress
}

// StoreStatus describes this node's block store.
type StoreStatus struct {
	Free    int64 `json:"free"`
	Reserve int64 `json:"reserve"`        // bytes of free space that blocks may not use
	Held    int64 `json:"held,omitempty"` // bytes of blocks on a blocks-only node's disk
	Lost    int   `json:"lost,omitempty"` // its lost blocks that no other node could supply yet

	Collected *time.Time `json:"collected_at,omitempty"` // last garbage collection; nil if none since start-up
	Freed     int64      `json:"freed,omitempty"`        // bytes that the collection freed

	DiskHealth
}

// ListenersStatus holds the addresses that this node's listeners are bound to.
type ListenersStatus struct {
	SMTP    string `json:"smtp,omitempty"`
	SMTPS   string `json:"smtps,omitempty"`
	Files   string `json:"files,omitempty"`
	App     string `json:"app,omitempty"`
	Metrics string `json:"metrics,omitempty"`
}
