// Package linkstate computes whether a link works, what it serves and whether it accepts uploads.
//
// Downloads, uploads, listings, editing and restores all get their answer here. The state depends only on the ledger and
// the time. Package authz checks what a visitor presents: the token, a password and a verified address.
package linkstate

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// The names of a link's states in the API.
const (
	Open        = "open"
	Revoked     = "revoked"
	Expired     = "expired"
	Disabled    = "disabled"    // until its owner's account is enabled
	Closed      = "closed"      // by a restore, until its owner or an operator reopens it
	Unavailable = "unavailable" // it is used up, full or locked, or serves none of its files
)

// The causes of Unavailable in the API.
const (
	CauseLocked    = "locked"    // until its owner sets a password
	CauseForbidden = "forbidden" // by a folder's rule for outside links
	CauseLimit     = "limit"     // of downloads or uploads
	CauseWithdrawn = "withdrawn" // its files are gone, or its owner may no longer share them
)

// A State describes a link at one moment.
type State struct {
	Name    string
	Cause   string // of Unavailable
	Files   []File // in the order of the grant's files
	Uploads Uploads

	uploadOnly bool
}

// Of returns the state of the link with grant g.
func Of(tx authz.Reader, g *authz.Grant, now time.Time) (State, error) {
	senderErr := authz.CheckSender(tx, g)
	if senderErr != nil && !errors.Is(senderErr, authz.ErrAccessDenied) {
		return State{}, senderErr
	}

	s := State{Uploads: UploadsOf(tx, g), uploadOnly: g.UploadOnly}
	for _, granted := range g.Files {
		f, err := FileOf(tx, g, granted)
		if err != nil {
			return State{}, err
		}
		if errors.Is(senderErr, authz.ErrUnknownSender) {
			f.Unavailable = "the sender's address was removed"
		}
		s.Files = append(s.Files, f)
	}

	works := slices.ContainsFunc(s.Files, File.downloadable)
	if g.UploadOnly {
		works = works && s.Uploads.Allowed && !s.Uploads.Full
	}
	isLocked := g.Password == authz.LockedPassword
	switch {
	case !g.RevokedAt.IsZero():
		s.Name = Revoked
	case !g.Ended(now).IsZero():
		s.Name = Expired
	case errors.Is(senderErr, authz.ErrDisabled):
		s.Name = Disabled
	case IsClosed(tx, g.ID):
		s.Name = Closed
	case isLocked:
		s.Name, s.Cause = Unavailable, CauseLocked
	case !works:
		s.Name, s.Cause = Unavailable, s.causeOfFailure()
	default:
		s.Name = Open
	}
	if s.Name == Revoked || s.Name == Expired || senderErr != nil || isLocked || !slices.ContainsFunc(s.Files, File.isServed) {
		s.Uploads.Allowed = false
	}
	return s, nil
}

func (s State) causeOfFailure() string {
	switch {
	case slices.ContainsFunc(s.Files, func(f File) bool { return f.Unavailable == forbiddenByFolder }):
		return CauseForbidden
	case s.uploadOnly && s.Uploads.Full || slices.ContainsFunc(s.Files, func(f File) bool { return f.isServed() && f.UsedUp }):
		return CauseLimit
	}
	return CauseWithdrawn
}

// IsClosed reports whether a restore has closed a link. The closures of the files that it names do not count.
func IsClosed(tx authz.Reader, id authz.GrantID) bool {
	if !closure.MayExist(tx, closure.Link) {
		return false
	}
	_, isClosed := closure.Load(tx, closure.Link, id.String())
	return isClosed
}

// Serves reports whether a holder of the link can start a download of one of its files or folders.
func (s State) Serves(id authz.FileID) bool {
	return s.Name == Open && !s.uploadOnly &&
		slices.ContainsFunc(s.Files, func(f File) bool { return f.ID == id && f.downloadable() })
}

// AcceptsUploads reports whether a holder of the link can start an upload.
func (s State) AcceptsUploads() bool { return s.Uploads.Allowed && !s.Uploads.Full }

// A File is the state of one file or folder of a link, apart from the link's expiry and its owner's account.
type File struct {
	ID          authz.FileID
	Revoked     bool
	Unavailable string // why the link serves nothing of it, for the owner
	UsedUp      bool
	Left        int // downloads, if they are limited
	drive       authz.AccountID

	// For a file. Sent has number 0 if it was withdrawn or deleted. The link serves Newest only if Follows is set.
	Sent, Newest filerecords.Version
	Follows      bool
	// Live means that the link serves its owner's next change. Cause says why it does not, unless the owner has chosen that.
	Live    bool
	Cause   authz.PinCause
	granted authz.GrantFile

	// For a folder.
	Folder drivetree.Entry
	Access Access
}

func (f File) downloadable() bool { return f.isServed() && !f.UsedUp }

// FileOf returns the part of a link's state that concerns one file or folder.
func FileOf(tx authz.Reader, g *authz.Grant, granted authz.GrantFile) (File, error) {
	f := File{ID: granted.File, Revoked: !granted.RevokedAt.IsZero(), granted: granted}
	if f.Revoked {
		return f, nil
	}
	if g.MaxDownloads > 0 {
		f.Left = max(0, int(g.MaxDownloads)-int(authz.DownloadsUsed(tx, g.ID, f.ID)))
		f.UsedUp = f.Left == 0
	}

	var err error
	if granted.Mode == authz.Folder {
		err = f.loadFolder(tx, g)
	} else {
		err = f.loadVersions(tx, g, granted)
	}
	if errors.Is(err, filerecords.ErrNoFile) {
		f.Unavailable = "it was deleted"
		return f, nil
	}
	if err != nil || f.Unavailable != "" {
		return f, err
	}
	isForbidden, err := IsForbidden(tx, g, f.drive)
	if isForbidden {
		f.Unavailable = forbiddenByFolder
	}
	return f, err
}

func (f *File) loadFolder(tx authz.Reader, g *authz.Grant) (err error) {
	f.Folder, err = LiveFolder(tx, f.ID)
	if err != nil {
		return err
	}
	f.drive = f.Folder.Drive
	if snapshot := string(f.granted.Kept); snapshot != "" { // like a sent version, it needs no right to the drive
		f.Access = Access{folder: f.ID, snapshot: snapshot, uploads: uploadsSnapshot(g)}
		return nil
	}
	f.Access, err = accessOf(tx, g, f.Folder.Drive)
	f.Access.folder = f.ID
	f.Access.uploads = uploadsSnapshot(g)
	f.Access.message, f.Access.passedOnFrom = g.SentMessage, f.granted.PassedOnFrom
	f.Live = !f.Access.frozen
	switch {
	case f.Access.right < drivetree.Manage:
		f.Unavailable = "the sender no longer manages the folder"
	case f.granted.Cause != "":
		f.Cause = f.granted.Cause
		f.Unavailable = "the folder was moved to other editors, and the sender has not confirmed the link"
	}
	return err
}

func (f *File) loadVersions(tx authz.Reader, g *authz.Grant, granted authz.GrantFile) error {
	file, newest, err := filerecords.Newest(tx, f.ID)
	if err != nil {
		return err
	}
	granted, err = filerecords.Decided(tx, g, granted)
	if err != nil {
		return err
	}
	f.granted = granted
	f.drive = file.Account
	f.Newest = newest
	f.Follows = granted.Mode == authz.Following
	if f.Follows {
		f.Newest, err = filerecords.LiveVersion(tx, granted, newest)
		if err != nil {
			return err
		}
	}
	f.Live = f.Follows && drivetree.StillHasAccess(tx, g.Account, file.Account) // otherwise the next save pins it
	if !f.Follows {
		f.Cause = granted.Cause
	}
	if len(granted.Kept) > 0 {
		switch kept, err := versionWithRoot(tx, f.ID, granted.Kept); {
		case err == nil:
			f.Newest, f.Follows = kept, true
		case !errors.Is(err, filerecords.ErrNoVersion):
			return err
		}
	}

	sentRoot, err := cid.Cast(granted.Root)
	if err != nil {
		return fmt.Errorf("grant %s: %w", g.ID, err)
	}
	switch {
	case !granted.Withdrawn.IsZero():
		if !f.Follows {
			f.Unavailable = "the version that was sent is withdrawn"
		}
		return nil
	case f.Newest.Root.Equals(sentRoot):
		f.Sent = f.Newest
		return nil
	}

	_, f.Sent, err = filerecords.WithRoot(tx, f.ID, sentRoot)
	if !errors.Is(err, filerecords.ErrNoVersion) {
		return err
	}
	if !f.Follows {
		f.Unavailable = "the version that was sent was deleted"
	}
	return nil
}

// Uploads is the state of a file request, or of the files that a link's holders add or send back.
type Uploads struct {
	Allowed bool
	Full    bool // running uploads may finish, but no other can start
}

// UploadsOf returns the part of a link's state that concerns uploads, apart from its expiry, its revocation and Check.
func UploadsOf(tx authz.Reader, g *authz.Grant) Uploads {
	if g.MaxUploadBytes == 0 {
		return Uploads{}
	}
	usage := authz.LoadUploadUsage(tx, g.ID)
	return Uploads{
		Allowed: ownerCanReceive(tx, g) && !IsClosed(tx, g.ID),
		Full:    usage.Started >= authz.MaxUploadsPerLink || usage.Bytes >= g.MaxUploadBytes,
	}
}

// ownerCanReceive is false once the owner has left, even if their links were kept, because nobody would get the files.
func ownerCanReceive(tx authz.Reader, g *authz.Grant) bool {
	if g.UploadOnly || g.UploadsToFolder {
		folder, err := LiveFolder(tx, g.Files[0].File)
		if err != nil || drivetree.RightOf(tx, g.Account, folder.Drive) < drivetree.Manage {
			return false
		}
	}
	owner, err := authz.LoadAccount(tx, g.Account)
	if err != nil || !owner.CanLogIn() {
		return false
	}
	left, err := authz.HasLeft(tx, g.Account)
	return err == nil && !left
}
