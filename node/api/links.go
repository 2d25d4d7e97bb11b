package api

import (
	"slices"
	"strings"
	"time"
)

// Terms are the options for sharing a file. The zero value creates one link that anyone can use, that serves the newest
// version and that never expires, unless the organisation's sharing policy says otherwise.
type Terms struct {
	To           []string `json:"to,omitempty"`    // the recipients' email addresses; outside a message, this implies Proof
	Open         bool     `json:"open,omitempty"`  // with To: anyone who has the link may use it
	Each         bool     `json:"each,omitempty"`  // create a separate link for each recipient
	Verification bool     `json:"proof,omitempty"` // require email verification
	// lifetime; 0: the default. The HTTP API also accepts "30d" or an RFC 3339 time
	Expires   time.Duration `json:"expires,omitempty"`
	Downloads int           `json:"downloads,omitempty"` // download limit per file; 0: unlimited
	Pinned    bool          `json:"pinned,omitempty"`    // always serve the current version, never a later one
	// keep recipients up to date: serve later versions of any file, including those that its other editors save
	Newest  bool `json:"newest,omitempty"`
	Reshare bool `json:"pass_on,omitempty"` // holders of the link may derive more restricted links

	NoExpiry bool   `json:"no_expiry,omitempty"` // ignore the organisation's default expiry
	Password string `json:"password,omitempty"`  // at least 8 characters
	Notify   bool   `json:"notify,omitempty"`    // email the owner about the first download
	// Return the caller's link without recipients that serves the newest version, preferring one with a password. Otherwise
	// create one, or fail with 409 if an unrevoked link was more restricted. It cannot be combined with other options.
	Reuse bool `json:"reuse,omitempty"`

	AllowReply  bool   `json:"allow_reply,omitempty"`  // holders of the link may send files back
	FileRequest bool   `json:"file_request,omitempty"` // for a folder: holders may upload to it, and see nothing
	Title       string `json:"title,omitempty"`        // of a file request; default: the folder's name
	UploadLimit int64  `json:"upload_limit,omitempty"` // total bytes that may be uploaded; 0: 10 GB
	// for one folder: recipients may add files to it, and see those that they added. It implies Each and Proof.
	AllowUpload bool `json:"allow_upload,omitempty"`

	// plain text of up to 2,000 characters that the link's page shows; for a file request, the instructions
	PageNote string `json:"page_note,omitempty"`
}

// ShareRequest creates links to an existing file.
type ShareRequest struct {
	Account string `json:"account"` // an address or id
	File    string `json:"file"`    // its id, or a link to it
	Terms   Terms  `json:"terms"`   // options for the links

	ShareTo string `json:"share_to,omitempty"` // a chat to post a dedicated link to
	Note    string `json:"note,omitempty"`     // with ShareTo: text to post below the link
}

// ShareResponse holds the newly created links.
type ShareResponse struct {
	File  string       `json:"file"`
	Links []SharedLink `json:"links"`

	Warnings []string `json:"warnings,omitempty"` // what a folder link omits, or who can read a request's uploads
}

// SharedLink is a newly created link.
type SharedLink struct {
	Link     string    `json:"link"`
	To       string    `json:"to,omitempty"` // the recipient, if the link is for only one
	ID       string    `json:"id,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
	Reused   bool      `json:"reused,omitempty"`   // the link existed already
	Internal bool      `json:"internal,omitempty"` // only colleagues can open it
}

// LinksRequest lists the links that an account has created.
type LinksRequest struct {
	Account string `json:"account"`          // an address or id
	All     bool   `json:"all,omitempty"`    // include expired and revoked links
	Limit   int    `json:"limit,omitempty"`  // 0: 100
	Before  string `json:"before,omitempty"` // Next of the previous page
	To      string `json:"to,omitempty"`     // only the links with this current or former recipient
}

// HasRecipient reports whether address is a current or former recipient of the link.
func (l LinkStatus) HasRecipient(address string) bool {
	matches := func(recipient string) bool { return strings.EqualFold(recipient, address) }
	return slices.ContainsFunc(l.To, matches) || slices.ContainsFunc(l.Former, matches)
}

// LinksResponse lists links, newest first.
type LinksResponse struct {
	Links []LinkStatus `json:"links"`
	More  bool         `json:"more"`           // there are older ones
	Next  string       `json:"next,omitempty"` // with More: the value of Before for the next page

	// unreachable nodes, which may serve revoked links until they reconnect
	Unconfirmed []string `json:"unheard,omitempty"`

	// on the first page, for 30 days after a restore or a rollback: the messages to send again
	Lost []LostSending `json:"lost,omitempty"`
}

// A SentMessage holds the links of all deliveries of one message, or the links that were created together without one.
type SentMessage struct {
	Links      []LinkStatus // newest first; never empty
	ResharedTo []string     // the recipients of the active links that passed its files on, which are separate messages
}

// LostSending is a message, or a share without one, whose links were lost in a restore or a rollback.
type LostSending struct {
	Created    time.Time `json:"created"`
	MessageID  string    `json:"message_id,omitempty"`
	Incoming   bool      `json:"incoming,omitempty"` // the account received the message
	Recipients int       `json:"recipients"`
	To         []string  `json:"to,omitempty"` // up to five recipients whom the backup knows
	FileCount  int       `json:"file_count"`
	Files      []string  `json:"files,omitempty"` // up to five names of files that the backup has
}

// LinkStatus describes a link's grant and its usage.
type LinkStatus struct {
	Link      string    `json:"link"` // the grant's id, as accepted by "valise revoke"
	Sender    string    `json:"sender"`
	Writer    string    `json:"writer,omitempty"`     // the external sender, for attachments of incoming mail
	MessageID string    `json:"message_id,omitempty"` // Message-ID of the message that carried the link
	To        []string  `json:"to"`
	Former    []string  `json:"former,omitempty"`    // recipients whose access was revoked
	QuotedTo  []string  `json:"quoted_to,omitempty"` // people who got an open link with a later message, such as a forward
	Created   time.Time `json:"created"`
	// Open, expired, revoked, disabled (until its account is enabled), closed (by a restore), or unavailable (see its files).
	State        string     `json:"state"`
	Expires      *time.Time `json:"expires,omitempty"`
	Revoked      *time.Time `json:"revoked,omitempty"`
	Why          string     `json:"why,omitempty"`   // the reason for the revocation
	Verification bool       `json:"proof,omitempty"` // email verification is required
	Files        []LinkFile `json:"files"`
	Original     bool       `json:"original,omitempty"` // the original message is available

	Password bool `json:"password,omitempty"` // a password is required
	// The password was lost in a restore from a backup. Nobody can open the link until its owner sets one.
	Locked    bool      `json:"locked,omitempty"`
	Notify    bool      `json:"notify,omitempty"`    // the owner will be emailed about the next download
	MaxExpiry time.Time `json:"max_expiry,omitzero"` // the link cannot be extended beyond this time

	FileRequest   bool  `json:"file_request,omitempty"`
	AllowUpload   bool  `json:"allow_upload,omitempty"` // it was created with this option, so uploads go to its folder
	UploadLimit   int64 `json:"upload_limit,omitempty"` // bytes; 0 if the link accepts no uploads
	UploadedFiles int64 `json:"uploaded_files,omitempty"`
	UploadedBytes int64 `json:"uploaded_bytes,omitempty"` // includes unfinished uploads

	Subject string `json:"subject,omitempty"` // of the message; only in the owner's list of links

	// Verification codes cannot be sent, so only recipients who can log in can open it. Only in the list of links.
	CodesFailing bool `json:"codes_failing,omitempty"`

	Internal    bool   `json:"internal,omitempty"`     // it also opens for all colleagues who verify their address
	ForwardedBy string `json:"forwarded_by,omitempty"` // the user who passed on the files of another link

	SentAs string `json:"sent_as,omitempty"` // the From address, such as a shared mailbox, if it is not one of the owner's
}

// DefaultUploadLimit is the total size in bytes of the files that a link accepts, unless its owner sets another limit.
const DefaultUploadLimit = 10_000_000_000

// LinkDetails describes one link for its owner.
type LinkDetails struct {
	LinkStatus
	Editable bool   `json:"editable"`            // false if it is revoked, or its owner can no longer share its files
	URL      string `json:"url,omitempty"`       // absent unless the link is editable, and for a reshareable link
	PageNote string `json:"page_note,omitempty"` // as in Terms
	// the recipients of the same message who have links of their own, unless those are revoked
	OtherRecipients []string `json:"other_recipients,omitempty"`
	AlsoChanged     []string `json:"also_changed,omitempty"` // after a change: those whose links it has changed too
	// after a change: unreachable nodes, which may apply the old settings until they reconnect
	Unconfirmed []string `json:"unheard,omitempty"`
}

// DraftRecipients are the recipients with which a message is sent, for a link that a mail client has requested before.
type DraftRecipients struct {
	To      []string `json:"to"`                 // including Cc and Bcc
	HasList bool     `json:"has_list,omitempty"` // there is also a list whose addresses the client does not know
}

// A LinkChange changes the settings of a link whose fields are present.
type LinkChange struct {
	Expires     time.Time `json:"expires,omitzero"`
	NoExpiry    bool      `json:"no_expiry,omitempty"`
	Password    *string   `json:"password,omitempty"`  // empty: remove it
	Downloads   *uint32   `json:"downloads,omitempty"` // download limit per file; 0: unlimited
	Notify      *bool     `json:"notify,omitempty"`    // email the owner about the next download
	AllowReply  *bool     `json:"allow_reply,omitempty"`
	UploadLimit int64     `json:"upload_limit,omitempty"` // bytes, for a link that accepts uploads

	// True changes all links of the link's message, and false only this one. If it is absent, a new password replaces
	// the old one in all those links that have it, and the other settings apply to this link.
	AllRecipients *bool `json:"all_recipients,omitempty"`
}

// LinkFile is one file of a link.
type LinkFile struct {
	File    string    `json:"file"`
	Name    string    `json:"name"`
	Folder  bool      `json:"folder,omitempty"` // the link serves the current contents of a folder
	Pinned  bool      `json:"pinned,omitempty"`
	Revoked bool      `json:"revoked,omitempty"`
	Limit   int       `json:"limit,omitempty"` // download limit; 0: none
	Taken   int       `json:"taken,omitempty"` // downloads counted against Limit
	Also    []string  `json:"also,omitempty"`  // other mailboxes that the same file was sent from
	Uses    []LinkUse `json:"uses"`

	Unavailable string `json:"unavailable,omitempty"` // why the link does not currently serve the file
	Replaced    bool   `json:"replaced,omitempty"`    // the link serves a newer version, and still offers the one that was sent
	Withdrawn   bool   `json:"withdrawn,omitempty"`   // the version that was sent is withdrawn

	Blocked []BlockedFile `json:"blocked,omitempty"` // the file, or up to 100 files in the folder

	ReplacedBy string `json:"replaced_by,omitempty"` // with revoked: the name of the file that the message serves instead
	// Cause says why Valise has pinned the link: mailed (a working document, or a file in several messages), other_user,
	// restored, recreated or no_access. It is "moved" for a link to a folder that awaits its owner's confirmation.
	Cause string `json:"cause,omitempty"`
}

// A BlockedFile is one that a link does not serve, because data loss prevention has blocked its version.
type BlockedFile struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// LinkUse counts one recipient's accesses to a file. Downloads started with the button on the link's page are counted
// separately from direct fetches of the URL, which include those by link scanners.
type LinkUse struct {
	Visitor    string     `json:"who"` // the verified email address; empty: anonymous
	Opened     int        `json:"opened"`
	OpenedAt   time.Time  `json:"opened_at"` // when the link was last opened
	Downloaded int        `json:"downloaded"`
	At         *time.Time `json:"downloaded_at,omitempty"` // when the last download completed

	Fetched   int        `json:"fetched,omitempty"`    // number of completed direct fetches
	FetchedAt *time.Time `json:"fetched_at,omitempty"` // when the last fetch completed

	Through string `json:"through,omitempty"` // the partner organisation that served the file, if any

	Viewed   int       `json:"viewed,omitempty"` // views of the link's page, which may include those by link scanners
	ViewedAt time.Time `json:"viewed_at,omitzero"`

	AttachedAt time.Time `json:"attached_at,omitzero"` // when the sender last sent the file again as an attachment
}

// RevokeRequest revokes one link, all links to a file, or all links sent from a mailbox. Link together with File
// withdraws that file from all links of the link's message and from their forwards.
type RevokeRequest struct {
	Link      string `json:"link,omitempty"`      // a link URL, or an id from LinksResponse
	Recipient string `json:"recipient,omitempty"` // with Link: only for that address
	Account   string `json:"account,omitempty"`   // with File
	File      string `json:"file,omitempty"`      // its id, or a link to it; with Link, its id or its name there
	Mailbox   string `json:"mailbox,omitempty"`

	// AsSent, with Link, withdraws only the versions that were sent, for all recipients of the message. The link still
	// serves the newest version of each file that has changed since. File limits it to one file and one message.
	AsSent bool `json:"as_sent,omitempty"`
}

// RevokeResponse reports what was revoked.
type RevokeResponse struct {
	Grant string   `json:"grant,omitempty"` // id of the link's grant
	Files []string `json:"files,omitempty"`
	Links int      `json:"links"`           // number of revoked links
	Still []string `json:"still,omitempty"` // known recipients who keep access, if only one was removed and Links is 0

	Unavailable []string `json:"unavailable,omitempty"` // links that served only the withdrawn version

	Unconfirmed []string `json:"unheard,omitempty"` // unreachable nodes, which may serve the links until they reconnect
}

// KeysRotated identifies the keys that are in use after a rotation.
type KeysRotated struct {
	SigningKey uint32 `json:"signing_key"`
}
