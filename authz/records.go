package authz

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// This file defines the main records that the package stores. Each embeds Unknown, which preserves fields that a newer
// release wrote. Times have a resolution of one second and are decoded as UTC. An "epoch" is the generation of a key;
// it increases when the key is rotated.

// ID types. Text IDs are 1 to 128 bytes of printable ASCII without spaces; NewID generates one.
type (
	// AccountID permanently identifies an account.
	AccountID string
	// MailboxKey identifies a mailbox by its normalised primary address.
	MailboxKey string
	// SentMessageID identifies a SentMessage, the record of a sent message.
	SentMessageID string
	// FileID permanently identifies a file across renames, moves and versions.
	FileID string
	// KeyID identifies a signing key by its epoch, starting at 1.
	KeyID uint32
	// GrantID identifies a grant. It consists of 128 random bits.
	GrantID [16]byte
)

// String returns the id in hexadecimal.
func (id GrantID) String() string { return hex.EncodeToString(id[:]) }

// ParseGrantID is the inverse of GrantID.String.
func ParseGrantID(s string) (GrantID, error) {
	var id GrantID
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(id) {
		return GrantID{}, errkind.Errorf(ErrInvalid, "grant id %q: expected 32 hexadecimal digits", s)
	}
	copy(id[:], b)
	return id, nil
}

// Status is the state of an account. The values are stored, so never renumber them.
type Status uint8

// The states of an account.
const (
	Active   Status = 1
	Disabled Status = 2 // logins and links do not work until it is enabled
	Leaving  Status = 3 // being deleted; irreversible
	Gone     Status = 4 // deleted; only the ID and timestamps remain
)

// String returns the name of the status.
func (s Status) String() string {
	switch s {
	case Active:
		return "active"
	case Disabled:
		return "disabled"
	case Leaving:
		return "leaving"
	case Gone:
		return "deleted"
	}
	return fmt.Sprintf("status %d", uint8(s))
}

// An Account is a person or a service of the organisation.
type Account struct {
	Unknown
	ID      AccountID `cbor:"1,keyasint"`
	Name    string    `cbor:"2,keyasint,omitempty"` // display name; not unique
	Status  Status    `cbor:"3,keyasint"`
	Created time.Time `cbor:"4,keyasint,omitzero"`
	// AdminRoles holds the account's organisation-wide roles: administrator, auditor or both.
	AdminRoles AdminRoles `cbor:"5,keyasint,omitempty"`
	Deleted    time.Time  `cbor:"6,keyasint,omitzero"`   // when its deletion began
	Quota      int64      `cbor:"20,keyasint,omitempty"` // in bytes; 0 means the organisation's default; see NoQuota
	// Language is the language of the link text in the account's messages, as a tag such as "de". If it is empty, each
	// message's own language is used. An operator sets it.
	Language string `cbor:"21,keyasint,omitempty"`
	// Former lists addresses that were reassigned to other accounts, or removed. Links sent from them keep working.
	Former []Address `cbor:"22,keyasint,omitempty"`
	// RemovedAliases are those of Former that were removed, as aliases or with their mailbox. See LostAddresses.
	RemovedAliases []Address `cbor:"36,keyasint,omitempty"`
	// VerificationsRevokedAt is a time in Unix milliseconds. Email verifications of the account's addresses that were made up to
	// then no longer count and must be repeated.
	VerificationsRevokedAt int64 `cbor:"23,keyasint,omitempty"`
	// Offboarded marks a disabled account whose user has left the organisation.
	Offboarded bool `cbor:"24,keyasint,omitempty"`
	// KeepLinks lets the links of an offboarded or deactivated account open although the account is disabled.
	KeepLinks bool `cbor:"25,keyasint,omitempty"`
	// Suspended marks an account that was created by an identity provider's admission rules, but whose user no longer
	// matches them. The user cannot log in until a rule matches again. The account's links keep working.
	Suspended bool `cbor:"30,keyasint,omitempty"`
	// Provisioned marks an account that a directory has created or adopted through SCIM.
	Provisioned bool `cbor:"31,keyasint,omitempty"`
	// Deactivated marks an account that only the directory has disabled, and that it may therefore enable again.
	Deactivated bool `cbor:"32,keyasint,omitempty"`
	// AddressUntrusted is set permanently when the directory deactivates the user or changes their external ID. The address
	// may have passed to another person, so control of it is not enough to log in.
	AddressUntrusted bool `cbor:"33,keyasint,omitempty"`
	// LoginLost marks an account whose first login was lost in a restore. A provider can then link it by email only to an
	// identity whose Credential.Digest is in LostCredentials.
	LoginLost       bool     `cbor:"34,keyasint,omitempty"`
	LostCredentials []string `cbor:"35,keyasint,omitempty"`
	// AttachFor lists the addresses and domains to which the user sends attachments instead of links, one per line. It is
	// a single string because every request decodes the account.
	AttachFor string `cbor:"26,keyasint,omitempty"`
	// ChosenLanguage is the language in which the user has chosen to see pages, notices and apps, as a tag such as "fr".
	// Like BrowserLanguage, it never applies to anything that recipients see.
	ChosenLanguage string `cbor:"27,keyasint,omitempty"`
	// BrowserLanguage is the language of the browser that the user last used, if it is supported. It last changed at
	// BrowserLanguageSince.
	BrowserLanguage      string    `cbor:"28,keyasint,omitempty"`
	BrowserLanguageSince time.Time `cbor:"29,keyasint,omitzero"`
}

// NoQuota lets an account store any number of bytes.
const NoQuota = -1

// An AppPassword lets a mail client send from an account. Only the password's hash is stored.
type AppPassword struct {
	Unknown
	Hash    [32]byte  `cbor:"1,keyasint"` // of the secret: Secret.Hash
	Account AccountID `cbor:"2,keyasint"`
	Label   string    `cbor:"3,keyasint,omitempty"` // client or device name, chosen by the owner
	Created time.Time `cbor:"4,keyasint,omitzero"`
}

// A TLSMode selects how the connection to a mail server is encrypted. The values are stored, so never renumber them.
type TLSMode uint8

// The TLS modes.
const (
	StartTLS TLSMode = 1 // STARTTLS, required (RFC 3207)
	Implicit TLSMode = 2 // TLS from the start of the connection (RFC 8314)
	NoTLS    TLSMode = 3 // unencrypted; only allowed on loopback addresses
)

// String returns the mode as it is written in commands: starttls, implicit or none.
func (m TLSMode) String() string {
	switch m {
	case StartTLS:
		return "starttls"
	case Implicit:
		return "implicit"
	case NoTLS:
		return "none"
	}
	return fmt.Sprintf("tls mode %d", uint8(m))
}

// ParseTLSMode is the inverse of TLSMode.String.
func ParseTLSMode(s string) (TLSMode, error) {
	for _, m := range []TLSMode{StartTLS, Implicit, NoTLS} {
		if s == m.String() {
			return m, nil
		}
	}
	return 0, errkind.Errorf(ErrInvalid, "tls mode %q: expected starttls, implicit or none", s)
}

// Sealed is an encrypted secret. Only full nodes, which have the cluster's keys, can decrypt it. Its encoding is a
// fixed array, so any extension must be a new field of the enclosing record.
type Sealed struct {
	_     struct{} `cbor:",toarray"`
	Epoch uint32   // of the key it is sealed under
	Box   []byte   // nonce and ciphertext
}

// A Mailbox is an account's email address and the connection settings for its mail server.
type Mailbox struct {
	Unknown
	Address    Address   `cbor:"1,keyasint"`
	Account    AccountID `cbor:"2,keyasint"`
	Aliases    []Address `cbor:"3,keyasint,omitempty"`
	NextHop    string    `cbor:"4,keyasint,omitempty"` // host:port of its own submission server
	TLS        TLSMode   `cbor:"5,keyasint,omitempty"`
	User       string    `cbor:"6,keyasint,omitempty"` // user name at the next hop
	Password   Sealed    `cbor:"7,keyasint,omitzero"`
	VerifiedBy string    `cbor:"8,keyasint,omitempty"` // verification method: "administrator", ByServer or ByCode
	VerifiedAt time.Time `cbor:"9,keyasint,omitzero"`  // when the address was verified

	// IMAP is the host:port that stores copies of sent messages, using the same user name and password. It is optional.
	IMAP       string  `cbor:"20,keyasint,omitempty"`
	IMAPTLS    TLSMode `cbor:"21,keyasint,omitempty"`
	SentFolder string  `cbor:"22,keyasint,omitempty"` // empty for the server's designated Sent folder

	// TakenOver is when the address was reassigned to this account. Links sent to it earlier were meant for the
	// previous owner.
	TakenOver time.Time `cbor:"23,keyasint,omitzero"`

	// AssignedBy is the administrator who gave the address to this account, unless an operator or the directory did.
	AssignedBy AccountID `cbor:"24,keyasint,omitempty"`

	// TokenURL is the OAuth token endpoint for a server that accepts access tokens. If it is set, Password holds the
	// credentials that renew them.
	TokenURL string `cbor:"10,keyasint,omitempty"`
	ClientID string `cbor:"11,keyasint,omitempty"` // Valise's OAuth client ID
}

// Has reports whether a is the mailbox's primary address, an alias, or a +tag of either.
func (m Mailbox) Has(a Address) bool {
	base, _ := a.Tagged()
	for _, own := range m.allAddresses() {
		if own == a || own == base {
			return true
		}
	}
	return false
}

// Key returns the mailbox's key.
func (m Mailbox) Key() MailboxKey { return MailboxKey(m.Address) }

// A SentMessage is the record of one sent message, or of sharing files without a message.
type SentMessage struct {
	Unknown
	ID        SentMessageID `cbor:"1,keyasint"`
	Account   AccountID     `cbor:"2,keyasint"`
	MessageID string        `cbor:"3,keyasint,omitempty"` // RFC 5322, 3.6.4; empty where no mail is sent
	From      Address       `cbor:"4,keyasint"`
	Created   time.Time     `cbor:"5,keyasint,omitzero"`
	// To lists the recipients, so that the owner can see who downloaded what. Its elements are IDs of records that the
	// caller stores separately, so that names and addresses can be erased. Access decisions do not use it.
	To [][]byte `cbor:"6,keyasint,omitempty"`
	// By is only set for a message that the account received. It identifies the author, with an ID like those in To.
	// From is then the account's address at which the message arrived.
	By []byte `cbor:"7,keyasint,omitempty"`
	// Message is a fingerprint that distinguishes messages with the same MessageID. It is empty if no mail was sent,
	// and in old records.
	Message []byte `cbor:"8,keyasint,omitempty"`
	// Subject is erased with the first of the files that is permanently deleted, because it often names them.
	Subject *Sealed `cbor:"9,keyasint,omitempty"`
	// PageNote is the text that the pages of the links show. It is erased with Subject.
	PageNote *Sealed `cbor:"10,keyasint,omitempty"`
	// Names has the display names of the correspondents, for searching. It is erased with Subject.
	Names *Sealed `cbor:"11,keyasint,omitempty"`
	// Addressees is like To, for a message from an existing mailbox. They have no link.
	Addressees [][]byte `cbor:"12,keyasint,omitempty"`
	// SentAs is set if the message named a sender that is not the account's, such as a shared mailbox. Recipients see it in
	// place of From. Access decisions do not use it.
	SentAs Address `cbor:"13,keyasint,omitempty"`
	// IsDraft marks a mail client's link for a message that was still being written. Its owner can set its recipients.
	IsDraft bool `cbor:"14,keyasint,omitempty"`
}

// A Mode selects which versions of a file a grant gives access to. The values are stored, so never renumber them.
type Mode uint8

// The modes of a granted file.
const (
	Following Mode = 1 // live: the newest version and the one that was sent
	Pinned    Mode = 2 // the version that was sent, and GrantFile.Kept
	Folder    Mode = 3 // the newest version of everything currently in a folder
)

// String returns the name of the mode.
func (m Mode) String() string {
	switch m {
	case Following:
		return "following"
	case Pinned:
		return "pinned"
	case Folder:
		return "folder"
	}
	return fmt.Sprintf("mode %d", uint8(m))
}

// A GrantFile is one file of a grant.
type GrantFile struct {
	Unknown
	File      FileID    `cbor:"1,keyasint"`
	Name      string    `cbor:"2,keyasint"` // the name when sent, after CleanName
	Root      []byte    `cbor:"3,keyasint"` // CID of the version sent, binary
	Mode      Mode      `cbor:"4,keyasint"`
	Size      int64     `cbor:"5,keyasint"`          // size in bytes of the version sent
	RevokedAt time.Time `cbor:"6,keyasint,omitzero"` // this file only; the grant has its own
	Withdrawn time.Time `cbor:"7,keyasint,omitzero"` // when the sent version was made unavailable
	// Chosen means that the owner shared an existing file instead of attaching it.
	Chosen bool `cbor:"8,keyasint,omitempty"`
	// Newest means that the owner has chosen a live link, which stays live if other messages have the file too.
	Newest bool `cbor:"9,keyasint,omitempty"`
	// Moves counts how often release 0.5.0 has moved the link to a copy.
	Moves uint32 `cbor:"10,keyasint,omitempty"`
	// Kept is the CID of the version that a pinned link serves instead of the one sent, or the name of a folder's snapshot.
	Kept []byte `cbor:"11,keyasint,omitempty"`
	// Replaces identifies the files whose URLs lead to this one; see Grant.ReplacementOf.
	Replaces [][16]byte `cbor:"12,keyasint,omitempty"`
	// LedgerIndex is the last log entry before a folder was shared, or 0. It tells later changes from those of the same second.
	LedgerIndex uint64 `cbor:"13,keyasint,omitempty"`
	// LiveSince is the number of the first version that a live link has followed. It is 0 if release 0.5.0 may have saved the file
	// since, which pins no link.
	LiveSince uint32 `cbor:"14,keyasint,omitempty"`
	// Editors is the outermost drive whose other editors the owner has accepted for a live link.
	Editors AccountID `cbor:"15,keyasint,omitempty"`
	// Cause says why Valise has last pinned the link to a file, or why it has closed the link to a folder.
	Cause PinCause `cbor:"16,keyasint,omitempty"`
	// PassedOnFrom is the message from whose link a folder was passed on. The link omits what that one omits.
	PassedOnFrom SentMessageID `cbor:"18,keyasint,omitempty"`
}

// Opens reports whether a link with the given root and name refers to this file. A link to a folder may refer to an
// entry in it, whose relative path is returned as inside.
func (f *GrantFile) Opens(root []byte, name string) (inside string, ok bool) {
	if !bytes.Equal(f.Root, root) {
		return "", false
	}
	if f.Mode == Folder {
		if inside, below := strings.CutPrefix(name, f.Name+"/"); below {
			return inside, true
		}
	}
	// Mail clients drop hyphens from the end of a URL, and old links have them unescaped.
	return "", name == f.Name || f.Mode != Folder && name == strings.TrimRight(f.Name, "-")
}

// MarshalCBOR preserves unknown fields. Its counterpart is Grant.decodeNested.
func (f GrantFile) MarshalCBOR() ([]byte, error) { return marshalFields((*grantFileFields)(&f)) }

// grantFileFields is GrantFile without its method, so that the codec sees a plain struct.
type grantFileFields GrantFile

var _ cbor.Marshaler = GrantFile{}

// A Grant allows the holder of its token to read certain files of one account.
type Grant struct {
	Unknown
	LinkSettings // has some of the CBOR keys

	ID          GrantID       `cbor:"1,keyasint"`
	Account     AccountID     `cbor:"2,keyasint"`
	Sender      Address       `cbor:"3,keyasint"` // shown to the recipient
	SentMessage SentMessageID `cbor:"4,keyasint"`
	Files       []GrantFile   `cbor:"5,keyasint"`
	Created     time.Time     `cbor:"6,keyasint,omitzero"`
	Recipients  [][32]byte    `cbor:"8,keyasint,omitempty"` // RecipientHash values; empty allows any holder
	TokenHash   [32]byte      `cbor:"10,keyasint"`          // of the token issued: Token.Hash
	RevokedAt   time.Time     `cbor:"11,keyasint,omitzero"`
	RevokedWhy  string        `cbor:"12,keyasint,omitempty"`
	// Given is the RecipientHash of the person for whom a per-recipient link was made. Unlike Recipients, it does not
	// require the holder to verify an address.
	Given [32]byte `cbor:"14,keyasint,omitzero"`

	// Revision is 0 for a new grant whose token has the same expiry, and 1 if the token has none. Each edit raises it, to
	// at least 2.
	Revision     uint32    `cbor:"16,keyasint,omitempty"`
	SignedExpiry time.Time `cbor:"17,keyasint,omitzero"` // see TokenExpiry

	Reusable bool `cbor:"19,keyasint,omitempty"` // only in old records, and unused

	// UploadOnly marks a file request. Its uploads go to the grant's only folder, and nothing can be read.
	UploadOnly bool `cbor:"21,keyasint,omitempty"`

	// Archived marks the link to attachments that were taken from an existing mailbox. It shares nothing: it opens only
	// for its own account, whichever address that has now.
	Archived bool `cbor:"22,keyasint,omitempty"`

	// Internal holds the organisation's domain patterns if the link also opens for all colleagues; see IsColleague.
	// Recipients is never empty then.
	Internal []string `cbor:"23,keyasint,omitempty"`

	// Forwards lists the grants by which this link's files were passed on. ForwardedBy is set in those.
	Forwards    []GrantID `cbor:"24,keyasint,omitempty"`
	ForwardedBy AccountID `cbor:"25,keyasint,omitempty"`
	// Quotes has a hash for each of the latest people and messages about which a notice was sent.
	Quotes []uint64 `cbor:"26,keyasint,omitempty"`
	// Renewal marks a forward that the owner made of an expired link. It has an expiry of its own.
	Renewal bool `cbor:"27,keyasint,omitempty"`

	// UploadsToFolder marks a link to one folder for one verified address, whose uploads go to that folder instead of
	// the owner's replies. The link also serves them.
	UploadsToFolder bool `cbor:"28,keyasint,omitempty"`

	// QuotedTo is like SentMessage.To, for the people who got an open link in a later message.
	QuotedTo [][]byte `cbor:"29,keyasint,omitempty"`
}

// restrictedGrantVersion is the must-understand version of a grant that has a password or is only for uploads. A release
// that ignored those fields would give access to the files.
const restrictedGrantVersion = 2

// raiseVersion makes a release reject a grant whose restrictions it does not know.
func (g *Grant) raiseVersion() {
	if g.Password != "" || g.UploadOnly {
		g.Version = restrictedGrantVersion
	}
}

// decodeNested keeps the unknown fields of the files.
func (g *Grant) decodeNested(fields map[int64]cbor.RawMessage) error {
	const filesKey = 5 // the CBOR key of Grant.Files
	var files []cbor.RawMessage
	if err := modes().lax.Unmarshal(fields[filesKey], &files); err != nil {
		return err
	}
	g.Files = make([]GrantFile, len(files))
	for i, data := range files {
		if err := unmarshalFields(data, (*grantFileFields)(&g.Files[i])); err != nil {
			return err
		}
	}
	return nil
}

// A SigningKey is the public key that verifies the tokens of one epoch. The private key is stored elsewhere, wrapped
// for each full node.
type SigningKey struct {
	Unknown
	ID      KeyID             `cbor:"1,keyasint"`
	Public  ed25519.PublicKey `cbor:"2,keyasint"`
	Created time.Time         `cbor:"3,keyasint,omitzero"`
	// DistrustedAfter is an optional cut-off. If it is set, a token signed with this key is only valid if a grant
	// created by then contains its hash.
	DistrustedAfter time.Time `cbor:"4,keyasint,omitzero"`
}

// utc converts t to UTC, preserving the zero value.
func utc(t time.Time) time.Time {
	if t.IsZero() {
		return time.Time{}
	}
	return t.UTC()
}

// wholeSeconds truncates t to whole seconds, in UTC.
func wholeSeconds(t time.Time) time.Time { return utc(t.Truncate(time.Second)) }
