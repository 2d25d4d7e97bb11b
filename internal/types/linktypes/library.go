package linktypes

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/fdpool"
)

// These are the types of the Library interface in package node/web/filesserver, through which the web server for links opens
// the files behind a link. Terms:
//   - A grant is the record that allows access to certain files. A link's token refers to it.
//   - The ledger is the metadata database that holds the grants. It is replicated between nodes.
//   - A claim reserves one download of a link that has a download limit.
//   - A CID is a hash that identifies the content of a version.

// Temporary errors of opening a link. Unlike authz.ErrAccessDenied and authz.ErrInvalidAccess, they do not deny access:
// the same request may succeed later.
var (
	// ErrGrantNotReplicated means that the token is genuine, but its grant did not reach this node's copy of the ledger
	// in time.
	ErrGrantNotReplicated = errkind.Errorf(errkind.Unavailable, "the grant has not been replicated to this node yet")
	// ErrBusy means that too many downloads are in progress, and that no read slot became free in time.
	ErrBusy = fdpool.ErrBusy
	// ErrStale means that this copy of the ledger is older than max-staleness allows.
	ErrStale = errkind.Errorf(errkind.Unavailable, "this node's ledger is too stale to authorise the request")
	// ErrRestoring means that the cluster was restored from a backup. It serves no links until it knows which ones were
	// revoked after the backup.
	ErrRestoring = errkind.Errorf(errkind.Unavailable, "the link is closed after a restore")
	// ErrBeingChecked means that the scanner for data loss prevention has not finished with the file.
	ErrBeingChecked = errkind.Errorf(errkind.Unavailable, "the file is being checked")
	// ErrNoMail means that verification codes cannot be sent at the moment.
	ErrNoMail = errkind.Errorf(errkind.Unavailable, "no mail can be sent now")
)

// Errors for genuine links that need an action from the recipient, or that no longer work.
var (
	// ErrVerificationRequired means that the link is for named recipients, and that the client has not verified one of
	// their addresses.
	ErrVerificationRequired = errors.New("the link is for named recipients")
	// ErrDownloadLimit means that the link's download limit for this file was reached.
	ErrDownloadLimit = errors.New("the download limit was reached")
	// ErrLinkInactive accompanies authz.ErrAccessDenied if the token is genuine. The holder of a genuine token already
	// knows that the link existed, so it is safe to tell them that it no longer works.
	ErrLinkInactive = errors.New("the link has expired or was revoked")
	// ErrLinkLost accompanies authz.ErrAccessDenied if the token is genuine, and a restore or a rollback has lost its grant.
	ErrLinkLost = errkind.Errorf(errkind.Forbidden, "the link was lost when the server was restored")
	// ErrWithdrawn accompanies a denial if the token is genuine, and the requested content was withdrawn or deleted.
	ErrWithdrawn = errkind.Errorf(errkind.Forbidden, "the file was withdrawn")
	// ErrInTrash accompanies ErrWithdrawn if the visitor owns the link, and can find the file in the trash.
	ErrInTrash = errkind.Errorf(errkind.Forbidden, "the file is in the trash")
	// ErrBlocked means that data loss prevention keeps the file from outsiders.
	ErrBlocked = errkind.Errorf(errkind.Forbidden, "the file is blocked by data loss prevention")
	// ErrWrongCode means that the verification code is incorrect, or that there were too many attempts.
	ErrWrongCode = errors.New("incorrect verification code")

	// ErrPasswordRequired means that the client has not entered the link's current password.
	ErrPasswordRequired = authz.ErrPasswordRequired
	ErrWrongPassword    = errors.New("incorrect password")
	ErrTooManyAttempts  = errors.New("too many incorrect passwords")

	ErrUploadRejected = errkind.Invalidf(
		"the virus scanner has rejected the file")
	// ErrUploadUnscannable means that an upload is refused because the virus scanner cannot check all of it.
	ErrUploadUnscannable = errkind.Invalidf("the virus scanner cannot check the file; it may be too large (also once unpacked), encrypted, or an archive other than ZIP")

	// ErrNoPreview means that a file cannot be shown in the requested form.
	ErrNoPreview = errkind.Errorf(errkind.NotFound, "no preview available")
)

// Errors of opening the link of a partner organisation.
var (
	ErrUnknownPartner     = errors.New("the link does not name a partner")
	ErrPartnerUnreachable = errors.New("the partner is unreachable")
	ErrPartnerInvalid     = errors.New("the partner's response is invalid")
)

// A Version selects the newest version of a file or the one that was sent.
type Version uint8

// The versions a link can open.
const (
	Newest Version = iota // if the grant covers only the version that was sent, that is opened instead
	AsSent
	// Message selects the whole original message, with its attachments. Any link in the message gives access to it.
	Message
)

// A Request holds the unvalidated parameters that a recipient presents.
type Request struct {
	Token        authz.Token
	CID          string // from the link, unescaped once; never used to look up content
	Name         string // from the link, unescaped once; compared exactly by authz
	Version      Version
	Claim        string // a reserved download, as returned by Library.Take, or ""
	Verification string // a verification token, as returned by Library.TryCode, or ""

	Remember bool // asks TryCode for a long-lived verification

	After string // for a folder: Folder.Next of the previous page

	Unlock string // shows that the password was entered, as returned by Library.Unlock, or ""

	// ForPage indicates that the result is for the link's page, which lists subfolders first.
	ForPage bool
	// ByUser indicates that a browser has navigated to the page.
	ByUser bool
	// ForPreview indicates that the content is shown on a page, which does not count as a download.
	ForPreview bool
	// ForDownload indicates that the content is about to be read. It saves a round trip for a partner's link.
	ForDownload bool
	// Resumes indicates a range from the middle that does not name its version. It asks for Opened.Changed.
	Resumes bool
	// CanWait indicates a client that cannot be shown a page while a file is being checked.
	CanWait bool
	// Through is set if a partner organisation has forwarded the request.
	Through *Through
}

// Running returns the request with which a running transfer is checked. If it has the content that was sent, it must
// end when that version is withdrawn, even if it began as a download of the newest version.
func Running(r Request, hasSentContent bool) Request {
	if hasSentContent && r.Version == Newest {
		r.Version = AsSent
	}
	return r
}

// Through identifies the partner organisation that has forwarded a request.
type Through struct {
	Partner       string
	PartnershipID string
	Vouched       []authz.Address // the reader's addresses, which count as verified
}

// Opened describes a file version or a folder that the recipient may read.
type Opened struct {
	// The settings omit the password, and have the token's expiry if that is earlier. Those of a partner's link have only
	// the expiry.
	authz.LinkSettings

	Name        string       // the sender's file name, sanitised
	MediaType   string       // as declared in the message, or ""; trusted only if harmless
	Size        int64        // bytes
	Root        string       // CID of the served version, used as the ETag
	File        authz.FileID // for the audit log, like Version
	Version     uint32
	AsSent      bool    // the served version is the one that was sent
	Newest      bool    // the served version is the newest; AsSent may be true as well
	Pinned      bool    // the grant covers only the version that was sent
	Updatable   bool    // with Pinned: edits do not reach the link, but the sender can update its message
	Withdrawn   bool    // the version that was sent is no longer available
	Changed     bool    // with Request.Resumes: the same URL may have served other content
	Incoming    bool    // an attachment of incoming mail, stored by the recipient's organisation
	Limited     bool    // there is a download limit, so reading the content requires a claim
	Left        int     // remaining downloads, if Limited
	Claimed     bool    // Request.Claim is valid for this file
	Reshare     bool    // the holder may derive more restricted links
	Inside      bool    // the entry is inside a linked folder
	AllowsReply bool    // the holder may send files back
	AddsFiles   bool    // with AllowsReply: those files go to the linked folder
	Siblings    bool    // the link has other files too, which its landing page lists
	Folder      *Folder // set for a folder, which has no Root, MediaType or Content
	Message     bool    // the original message is available too; only set for a page
	Sender      string  // mail address
	SenderName  string
	PageNote    string // plain text that the sender wrote for the page
	Sent        time.Time
	Modified    time.Time // when the version served was made; zero if not known

	// Content opens the content. The gateway calls it only to send content, not for HEAD, a 304 response or a page.
	// Under load, the gateway may close the reader of a slow client and call Content again. Read must return when ctx
	// is done, and Seek must be cheap. The gateway closes the reader.
	Content func(ctx context.Context) (io.ReadSeekCloser, error)
	// Scan is set if the content must first pass a virus scan, and waits for its result. Content also waits, but cannot
	// show a page meanwhile. The scan continues if ctx is cancelled.
	Scan func(ctx context.Context) error
	// RootKey returns the key that decrypts the blocks under Root. It is nil if those blocks are not exactly the content.
	RootKey func() ([32]byte, error)
}

// A Folder is one page of a folder's current contents.
type Folder struct {
	Entries []FolderEntry // sorted by name
	Next    string        // cursor for the next page, if any
	// All lists the folder recursively, for an archive. It fails if there are too many entries.
	All func() ([]ArchiveFile, error)
}

// A FolderEntry is a child of a Folder. Appending its name to the folder's link opens it.
type FolderEntry struct {
	Name    string
	Folder  bool
	Size    int64 // of a file
	Changed time.Time
}

// An ArchiveFile is an entry of an archive. The path of a folder ends in a slash.
type ArchiveFile struct {
	Path    string
	Size    int64
	Changed time.Time

	// These fields are for a file, and are the same as in Opened.
	Content func(ctx context.Context) (io.ReadSeekCloser, error)
	Scan    func(ctx context.Context) error
	Root    string
	RootKey func() ([32]byte, error)
}

// A Landing holds the data for a landing page, which lists the files of one message.
type Landing struct {
	authz.LinkSettings // as in Opened

	Sender     string // mail address
	SenderName string
	PageNote   string // as in Opened
	Sent       time.Time
	Files      []LandingFile // in message order, without revoked files
	Message    bool          // the original message is available too

	AllowsReply bool // the holder may send files back
	AddsFiles   bool // as in Opened
	Withdrawn   bool // Files omits a file that was withdrawn or deleted
	InTrash     bool // the visitor owns the link, and can find such a file in the trash
	Limited     bool // the files have a download limit
	Incoming    bool // attachments of incoming mail, stored by the recipient's organisation
}

// A LandingFile is one line of a landing page. The same token opens it.
type LandingFile struct {
	CID  string // content ID of the version that was sent, for the link
	Name string
	Size int64 // bytes, of the version a plain link opens

	Folder bool // a folder has no size
	UsedUp bool // no download is left
}

// An UploadLink describes a link to someone who may upload files through it.
type UploadLink struct {
	Title        string // of a file request; empty for a reply
	Owner        string // mail address
	OwnerName    string
	Instructions string    // of a file request; plain text
	Expires      time.Time // zero: never
	MaxBytes     int64     // for all uploaders together
	MaxFileBytes int64     // the virus scanner's limit for each file; 0 if none applies
	Full         bool      // a limit has been reached
	Uploader     string    // the client's verified address, if any
	LinkedFolder string    // the name of the linked folder, if the link serves it and the uploads go there
}
