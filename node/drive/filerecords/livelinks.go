package filerecords

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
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
	isMailed, hasOtherPeople := isForMessage(granted, sent), false
	if isMailed && f.SentMessage != string(sent.ID) {
		hasOtherPeople, err = pinOtherMessages(tx, file, sent)
	}
	if err != nil || granted.Mode == authz.Pinned {
		return granted, err
	}

	editors, err := otherEditors(tx, file, sent.Account)
	switch {
	case granted.Newest:
		granted.Editors = editors
	case hasOtherPeople || (isMailed || sent.IsForPeople()) && file.Container != Attachments:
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

// A Choice is the version that the owner of a link wants it to serve. The zero value is the newest, and keeps a live link live.
type Choice struct {
	Live    bool   // follow later changes
	Pinned  bool   // do not
	Version uint32 // with Pinned; 0: the newest
}

var errVersionWithdrawn = errkind.Errorf(errkind.Blocked, "this version was withdrawn from the link")

// UpdateLink lets a link serve another version of its file. A link that goes back behind the version that was sent withdraws that.
func UpdateLink(tx authz.ReadWriter, link authz.GrantID, id authz.FileID, choice Choice, now time.Time) error {
	f, err := loadFile(tx, id)
	if err != nil {
		return err
	}
	chosen, err := loadVersion(tx, id, cmp.Or(choice.Version, f.Newest))
	if err != nil {
		return err
	}
	var isBehindSent bool
	err = authz.ChangeGrantFile(tx, link, id, func(g *authz.Grant, granted *authz.GrantFile) (err error) {
		*granted, err = Decided(tx, g, *granted)
		isSent := bytes.Equal(granted.Root, chosen.Root.Bytes())
		switch {
		case err != nil:
			return err
		case choice.Live:
			if granted.Mode != authz.Following {
				granted.LiveSince = f.Newest
			}
			granted.Mode, granted.Newest = authz.Following, true
			granted.Kept = nil
			granted.Moves = 0
			save(tx, fileKey(id), f)
			granted.Editors, err = otherEditors(tx, f.file(id), g.Account)
			return err
		case choice.Pinned && isSent && !granted.Withdrawn.IsZero() && chosen.Number < f.Newest:
			return errVersionWithdrawn
		case choice.Pinned:
			granted.Mode, granted.Newest, granted.Cause = authz.Pinned, false, ""
			sent, _ := tx.Get(append(versionByRootKey(id, cid.Undef), granted.Root...))
			isBehindSent = !isSent && chosen.Number < decodeNumber(sent)
		}
		if granted.Mode == authz.Pinned {
			granted.Kept = chosen.Root.Bytes()
		}
		return nil
	})
	if err != nil || !isBehindSent {
		return err
	}
	return authz.WithdrawSent(tx, link, id, now)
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

// A mailing collects the messages that have a file. Revoked links count too, since an edit may be meant for their recipients.
type mailing struct {
	origins, people map[string]bool
	// unrevoked is the file's entry in one of the links that still work.
	unrevoked authz.GrantFile
}

func (m *mailing) add(sent authz.SentMessage) {
	m.origins[sent.Origin()] = true
	people := sent.Origin() // a mail client's message can get other recipients than its links name
	if len(sent.To) > 0 {
		people = fmt.Sprintf("%x %x", sent.By, slices.SortedFunc(slices.Values(sent.To), bytes.Compare))
	}
	m.people[people] = true
}

// hasDifferentPeople reports whether two of the messages have different recipients.
func (m *mailing) hasDifferentPeople() bool { return len(m.origins) > 1 && len(m.people) > 1 }

// mailingOf adds a file's messages to the given ones. A logo can be in thousands, so it stops as soon as their recipients differ.
func mailingOf(tx authz.Reader, id authz.FileID, known ...authz.SentMessage) (*mailing, error) {
	m := &mailing{origins: map[string]bool{}, people: map[string]bool{}}
	for _, sent := range known {
		m.add(sent)
	}
	var sent authz.SentMessage
	for g, err := range authz.GrantsOfFile(tx, id) {
		if err == nil && sent.ID != g.SentMessage {
			sent, err = sentMessageOf(tx, &g)
		}
		if err != nil {
			return nil, err
		}
		for _, granted := range g.Files {
			if granted.File != id || g.Archived || !isForMessage(granted, sent) {
				continue
			}
			m.add(sent)
			if g.RevokedAt.IsZero() && granted.RevokedAt.IsZero() {
				m.unrevoked = granted
			}
		}
		if m.hasDifferentPeople() && m.unrevoked.File != "" {
			break
		}
	}
	return m, nil
}

// pinOtherMessages reports whether a file has been mailed to other people than those of sent, and then pins the links of its messages.
func pinOtherMessages(tx authz.ReadWriter, file File, sent authz.SentMessage) (hasOtherPeople bool, _ error) {
	// If this misses a concurrent message, planPins still finds both before the file's next version.
	m, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (*mailing, error) { return mailingOf(tx, file.ID, sent) })
	if err != nil || !m.hasDifferentPeople() {
		return false, err
	}
	if m.unrevoked.Mode != authz.Following || m.unrevoked.Newest { // an earlier message has pinned them
		return true, nil
	}
	file.Container = Folders // the rule for working documents pins all mailed links
	return true, pinLinks(tx, file, nil)
}

// PinIfMailedToOthers pins the links of a file's messages after one of them has got other recipients.
func PinIfMailedToOthers(tx authz.ReadWriter, granted authz.GrantFile) error {
	if granted.Mode == authz.Folder {
		return nil
	}
	f, err := loadFile(tx, granted.File)
	if err != nil {
		return err
	}
	return pinLinks(tx, f.file(granted.File), nil)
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

// PinAll pins the live links to all files of a grant, whose owner is losing access to them.
func PinAll(tx authz.ReadWriter, g *authz.Grant) error {
	for _, f := range g.Files {
		if f.Mode != authz.Following {
			continue
		}
		err := authz.ChangeGrantFile(tx, g.ID, f.File, func(g *authz.Grant, granted *authz.GrantFile) (err error) {
			*granted, err = Decided(tx, g, *granted)
			if err != nil || granted.Mode != authz.Following {
				return err
			}
			granted.Cause = authz.PinnedByLostAccess
			return PinToNewest(tx, g, granted)
		})
		if err != nil && !errors.Is(err, ErrNoFile) {
			return err
		}
	}
	return nil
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

// PinnedBySave returns the live links that would not follow a user's next save of a file.
func PinnedBySave(tx authz.Reader, id authz.FileID, by drivetree.Actor) (links []authz.GrantID, _ error) {
	f, err := loadFile(tx, id)
	if err != nil {
		return nil, err
	}
	pins, err := planPins(tx, f.file(id), &saving{by: by})
	for _, p := range pins {
		links = append(links, p.link)
	}
	return links, err
}

func planPins(tx authz.Reader, file File, s *saving) (pins []pin, _ error) {
	keepsVersions := sync.OnceValues(func() (bool, error) { return messagesKeepVersions(tx, file) })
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
		var mustPin bool
		if err == nil {
			mustPin, err = l.isMailedForOneVersion(tx, keepsVersions)
		}
		switch {
		case err != nil:
			return nil, err
		case l.Mode == authz.Pinned:
			pins = append(pins, pin{g.ID, l.Cause})
		case mustPin:
			pins = append(pins, pin{g.ID, authz.PinnedAsMailed})
		case s != nil:
			if cause := l.objectionTo(tx, file, s); cause != "" {
				pins = append(pins, pin{g.ID, cause})
			}
		}
	}
	return pins, nil
}

// messagesKeepVersions reports whether a file is a working document, or has been mailed to different people.
func messagesKeepVersions(tx authz.Reader, file File) (bool, error) {
	if file.Container != Attachments {
		return true, nil
	}
	m, err := mailingOf(tx, file.ID)
	return err == nil && m.hasDifferentPeople(), err
}

// isMailedForOneVersion reports whether the link is in a message that keeps its version, unless its owner has chosen otherwise.
func (l liveLink) isMailedForOneVersion(tx authz.Reader, keepsVersions func() (bool, error)) (bool, error) {
	sent, err := sentMessageOf(tx, l.grant)
	if err != nil || l.Newest || !isForMessage(l.GrantFile, sent) {
		return false, err
	}
	return keepsVersions()
}

// objectionTo returns why the link must not follow a new version, or "".
func (l liveLink) objectionTo(tx authz.Reader, file File, s *saving) authz.PinCause {
	if !drivetree.StillHasAccess(tx, l.grant.Account, file.Account) {
		return authz.PinnedByLostAccess
	}
	isOwner := drivetree.CurrentAccount(tx, s.by.Account) == drivetree.CurrentAccount(tx, l.grant.Account)
	switch {
	case s.restored != nil && l.hasOffered(tx, s.restored.root):
		return ""
	case s.restored != nil:
		return authz.PinnedByOlder
	case s.Size > 0 && l.hasOffered(tx, s.Root): // WebDAV clients empty a file before they write it
		return ""
	case s.Recreated:
		return authz.PinnedByRecreation
	case !isOwner && !slices.Contains(drivetree.Enclosing(tx, file.Account), l.Editors):
		return authz.PinnedByOthersSave
	}
	return ""
}

// hasOffered reports whether the link was sent with some content or has followed it, and has not withdrawn it.
func (l liveLink) hasOffered(tx authz.Reader, root cid.Cid) bool {
	if bytes.Equal(l.Root, root.Bytes()) {
		return l.Withdrawn.IsZero()
	}
	latest, _ := tx.Get(versionByRootKey(l.File, root))
	return decodeNumber(latest) >= max(l.LiveSince, 1)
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
