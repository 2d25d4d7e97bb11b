package filerecords

import (
	"bytes"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// A live link follows only the changes that its owner meant. The transaction that makes any other change first pins the link, so
// serving it depends on nothing but its grant.
//
// A file can have more grants than a transaction may scan, so they are read without conflict detection. Instead, a transaction
// that makes a link live rewrites the file's record, which every save reads.

// A liveLink is the entry of a live link for one file.
type liveLink struct {
	authz.GrantFile
	grant *authz.Grant
}

// A pin is the decision to pin a link.
type pin struct {
	link  authz.GrantID
	cause authz.PinCause
}

// A saving is a new version that is about to be added.
type saving struct {
	Content
	by drivetree.Actor
}

// NewLink completes the entry for a file in the grants of a new message or share, and pins the links of other messages.
func NewLink(tx authz.ReadWriter, granted authz.GrantFile, sent authz.SentMessage) (authz.GrantFile, error) {
	f, err := loadFile(tx, granted.File)
	if err != nil {
		return granted, err
	}
	file := f.file(granted.File)
	isMailed, isInOthers := isForMessage(granted, sent), false
	if isMailed && f.SentMessage != string(sent.ID) {
		isInOthers, err = pinOtherMessages(tx, file, sent)
	}
	if err != nil || granted.Mode == authz.Pinned {
		return granted, err
	}

	editors, err := otherEditors(tx, file, sent.Account)
	switch {
	case granted.Newest:
		granted.Editors = editors
	case isMailed && (isInOthers || file.Container != Attachments):
		granted.Mode, granted.Cause = authz.Pinned, authz.PinnedAsMailed
		return granted, err
	case !isMailed && editors != "":
		granted.Mode = authz.Pinned
		return granted, err
	}
	granted.LiveSince = f.Newest
	save(tx, fileKey(file.ID), f)
	return granted, err
}

// UpdateLink lets a link serve the newest version of its file. It stays pinned, unless it is live or live is set.
func UpdateLink(tx authz.ReadWriter, link authz.GrantID, id authz.FileID, live bool) error {
	f, err := loadFile(tx, id)
	if err != nil {
		return err
	}
	newest, err := loadVersion(tx, id, f.Newest)
	if err != nil {
		return err
	}
	return authz.ChangeGrantFile(tx, link, id, func(g *authz.Grant, granted *authz.GrantFile) (err error) {
		if *granted, err = Decided(tx, g, *granted); err != nil {
			return err
		}
		if !live {
			if granted.Mode == authz.Pinned {
				granted.Kept = newest.Root.Bytes()
			}
			return nil
		}
		granted.Mode, granted.Newest = authz.Following, true
		granted.Kept = nil
		granted.Moves = 0
		granted.LiveSince = f.Newest
		save(tx, fileKey(id), f)
		granted.Editors, err = otherEditors(tx, f.file(id), g.Account)
		return err
	})
}

// otherEditors returns a file's outermost drive if anyone but the account can edit the file, and otherwise "".
func otherEditors(tx authz.Reader, file File, account authz.AccountID) (authz.AccountID, error) {
	grantees, err := drivetree.FileGrantees(tx, file.ID)
	if err == nil && file.Account != account {
		var members []drivetree.Grantee
		members, err = drivetree.AllGrantees(tx, file.Account)
		grantees = append(grantees, members...)
	}
	if slices.ContainsFunc(grantees, func(g drivetree.Grantee) bool { return g.Right >= drivetree.Write && g.Account != account }) {
		return drivetree.Outermost(tx, file.Account), err
	}
	return "", err
}

// isForMessage is true for a mailed link, and for one that a mail client has requested, whose message the node never sees.
func isForMessage(granted authz.GrantFile, sent authz.SentMessage) bool {
	return !granted.Chosen || sent.OfMessage()
}

func sentMessageOf(tx authz.Reader, g *authz.Grant) (authz.SentMessage, error) {
	sent, err := authz.LoadSentMessage(tx, g.SentMessage)
	if errors.Is(err, authz.ErrNotFound) {
		return authz.SentMessage{ID: g.SentMessage}, nil
	}
	return sent, err
}

// inOtherMessage returns a file's entry in a message with another origin, or the zero value. Revoked links count too, since an edit
// may be meant for their recipients, but it prefers any other.
func inOtherMessage(tx authz.Reader, id authz.FileID, origin string) (found authz.GrantFile, err error) {
	var sent authz.SentMessage
	for g, err := range authz.GrantsOfFile(tx, id) {
		if err == nil && sent.ID != g.SentMessage {
			sent, err = sentMessageOf(tx, &g)
		}
		if err != nil {
			return found, err
		}
		for _, granted := range g.Files {
			if granted.File != id || g.Archived || !isForMessage(granted, sent) || sent.Origin() == origin {
				continue
			}
			found = granted
			if g.RevokedAt.IsZero() && granted.RevokedAt.IsZero() {
				return found, nil
			}
		}
	}
	return found, nil
}

// pinOtherMessages reports whether other messages than sent have a file, and pins their links. A logo can be in thousands, so it
// reads them all only when the second one is sent.
func pinOtherMessages(tx authz.ReadWriter, file File, sent authz.SentMessage) (found bool, _ error) {
	// If this misses a concurrent message, planPins still finds both before the file's next version.
	other, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (authz.GrantFile, error) {
		return inOtherMessage(tx, file.ID, sent.Origin())
	})
	if err != nil || other.Mode != authz.Following || other.Newest {
		return other.File != "", err
	}
	file.Container = Folders // the rule for working documents pins all mailed links
	return true, pinLinks(tx, file, nil)
}

// pinLinks pins the live links of a file that must not follow s. If s is nil, it pins those that must not follow any change.
func pinLinks(tx authz.ReadWriter, file File, s *saving) error {
	pins, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) ([]pin, error) { return planPins(tx, file, s) })
	if err != nil {
		return err
	}
	return drivetree.RestrictEach(tx, pins, func(tx authz.ReadWriter, p pin) error {
		return authz.ChangeGrantFile(tx, p.link, file.ID, func(g *authz.Grant, granted *authz.GrantFile) (err error) {
			*granted, err = Decided(tx, g, *granted)
			if err != nil || granted.Mode != authz.Following {
				return err
			}
			if s != nil && p.cause != authz.PinnedAsMailed && p.cause != authz.PinnedByLostAccess && g.Ended(s.by.At).IsZero() {
				queuePinNotice(tx, g, file.ID, s.by.At)
			}
			granted.Cause = p.cause
			return PinToNewest(tx, g, granted)
		})
	})
}

// PinToNewest makes the entry of a live link keep the version that it serves now.
func PinToNewest(tx authz.Reader, g *authz.Grant, granted *authz.GrantFile) error {
	_, newest, err := NewestIncludingTrash(tx, granted.File)
	if err != nil {
		return err
	}
	newest, err = LiveVersion(tx, *granted, newest)
	if err != nil {
		return err
	}
	granted.Mode = authz.Pinned
	wasSavedAgain := timeline.Load(tx).IsAfter(newest.Created, g.Created) // so other content may have been served
	if !bytes.Equal(newest.Root.Bytes(), granted.Root) || !granted.Withdrawn.IsZero() || wasSavedAgain {
		granted.Kept = newest.Root.Bytes()
	}
	return nil
}

func planPins(tx authz.Reader, file File, s *saving) (pins []pin, _ error) {
	mustPinMessage := map[authz.SentMessageID]bool{}
	for g, err := range authz.GrantsOfFile(tx, file.ID) {
		i := slices.IndexFunc(g.Files, func(f authz.GrantFile) bool {
			return f.File == file.ID && f.Mode == authz.Following && f.RevokedAt.IsZero()
		})
		if err != nil {
			return nil, err
		}
		if i < 0 || !g.RevokedAt.IsZero() {
			continue
		}

		l := liveLink{grant: &g}
		l.GrantFile, err = Decided(tx, &g, g.Files[i])
		if _, isKnown := mustPinMessage[g.SentMessage]; err == nil && !isKnown {
			mustPinMessage[g.SentMessage], err = l.isMailedForOneVersion(tx, file)
		}
		switch {
		case err != nil:
			return nil, err
		case l.Mode == authz.Pinned:
			pins = append(pins, pin{g.ID, l.Cause})
		case !l.Newest && mustPinMessage[g.SentMessage]:
			pins = append(pins, pin{g.ID, authz.PinnedAsMailed})
		case s != nil:
			if cause := l.objectionTo(tx, file, s); cause != "" {
				pins = append(pins, pin{g.ID, cause})
			}
		}
	}
	return pins, nil
}

// isMailedForOneVersion reports whether the link is in a message, and its file is a working document or in other messages too.
func (l liveLink) isMailedForOneVersion(tx authz.Reader, file File) (bool, error) {
	sent, err := sentMessageOf(tx, l.grant)
	if err != nil || !isForMessage(l.GrantFile, sent) {
		return false, err
	}
	if file.Container != Attachments {
		return true, nil
	}
	other, err := inOtherMessage(tx, file.ID, sent.Origin())
	return other.File != "", err
}

// objectionTo returns why the link must not follow a new version, or "".
func (l liveLink) objectionTo(tx authz.Reader, file File, s *saving) authz.PinCause {
	if !drivetree.StillHasAccess(tx, l.grant.Account, file.Account) {
		return authz.PinnedByLostAccess
	}
	latest, _ := tx.Get(versionByRootKey(file.ID, s.Root))
	number := decodeNumber(latest)
	isWithdrawn := !l.Withdrawn.IsZero() && bytes.Equal(l.Root, s.Root.Bytes())
	isOwner := drivetree.CurrentAccount(tx, s.by.Account) == drivetree.CurrentAccount(tx, l.grant.Account)
	switch {
	case number >= max(l.LiveSince, 1) && !isWithdrawn && s.Size > 0: // it was served before, so a restore reaches the recipients
		return ""
	case number > 0 && number < l.LiveSince && s.Size > 0: // WebDAV clients empty a file before they write it
		return authz.PinnedByOlder
	case s.Recreated:
		return authz.PinnedByRecreation
	case !isOwner && !slices.Contains(drivetree.Enclosing(tx, file.Account), l.Editors):
		return authz.PinnedByOthersSave
	}
	return ""
}

// closeFolderLinks closes the links to a folder that has got editors whom their owners have not accepted.
func closeFolderLinks(tx authz.ReadWriter, folder authz.FileID, t drivetree.Transfer) error {
	count, err := drivetree.ReadAll(tx, func(tx authz.Reader) (int, error) { return authz.CountGrantsOfFile(tx, folder), nil })
	if err != nil || count == 0 {
		return err
	}
	// A new link changes that count, and a change of members the drives' records, which the transfer has read.
	links, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (links []authz.GrantID, _ error) {
		isOpen := func(f authz.GrantFile) bool {
			return f.File == folder && f.RevokedAt.IsZero() && f.Cause == "" && len(f.Kept) == 0
		}
		for g, err := range authz.GrantsOfFile(tx, folder) {
			if err != nil {
				return nil, err
			}
			if !g.RevokedAt.IsZero() || g.UploadOnly || !slices.ContainsFunc(g.Files, isOpen) {
				continue
			}
			if adds, err := t.AddsEditors(tx, g.Account); err != nil {
				return nil, err
			} else if adds {
				links = append(links, g.ID)
			}
		}
		return links, nil
	})
	if err != nil {
		return err
	}
	return drivetree.RestrictEach(tx, links, func(tx authz.ReadWriter, link authz.GrantID) error {
		return authz.ChangeGrantFile(tx, link, folder, func(g *authz.Grant, granted *authz.GrantFile) error {
			granted.Cause = authz.ClosedByOtherEditor
			if g.Ended(t.At).IsZero() {
				queuePinNotice(tx, g, folder, t.At)
			}
			return nil
		})
	})
}
