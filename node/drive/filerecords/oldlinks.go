package filerecords

import (
	"bytes"
	"errors"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// Release 0.5.0 pinned no link when a file was saved. It inferred what a link served from its owner's access, from clocks, and
// from the "mailed" version that a save to a file in several messages named. This file repeats that, until RecordDecisions has
// stored the result.

// oldHandoverTime is how long a folder's files could still be in their owner's drive after the folder was shared.
const oldHandoverTime = time.Hour

// IsUndecided reports whether an entry of a grant needs Decided.
func IsUndecided(granted authz.GrantFile) bool {
	return granted.Mode == authz.Following && granted.LiveSince == 0 && granted.RevokedAt.IsZero()
}

// Decided returns an entry of a grant with the mode and the version that it serves.
func Decided(tx authz.Reader, g *authz.Grant, granted authz.GrantFile) (authz.GrantFile, error) {
	if !IsUndecided(granted) {
		return granted, nil
	}
	file, newest, fileErr := NewestIncludingTrash(tx, granted.File)
	sentRoot, err := cid.Cast(granted.Root)
	if err := errors.Join(fileErr, err); err != nil {
		return granted, err
	}
	_, sent, err := WithRoot(tx, file.ID, sentRoot)
	if err != nil && !errors.Is(err, ErrNoVersion) {
		return granted, err
	}
	granted.LiveSince = max(sent.Number, 1)

	// A link into a shared folder followed changes only by its owner's choice, which old grants lack.
	clocks := timeline.Load(tx)
	if shared, err := drivetree.LoadShared(tx, file.Account); err == nil {
		sharedAt := clocks.Actual(shared.Created, time.Now())
		granted.Newest = granted.Newest || clocks.Earliest(g.Created).After(sharedAt.Add(oldHandoverTime))
		outermost, _ := drivetree.LoadShared(tx, drivetree.Outermost(tx, file.Account))
		if granted.Newest && granted.Editors == "" && !clocks.IsAfter(outermost.Created, g.Created) {
			granted.Editors = outermost.Drive
		}
	}

	served, cause, err := servedByOldRules(tx, g, granted, file, sent, newest)
	if cause != "" {
		granted.Mode, granted.Cause = authz.Pinned, cause
		if served.Number > 0 && (!bytes.Equal(served.Root.Bytes(), granted.Root) || !granted.Withdrawn.IsZero()) {
			granted.Kept = served.Root.Bytes()
		}
	}
	return granted, err
}

// servedByOldRules returns no cause for a link that followed the newest version, and version 0 if it served only the one sent.
func servedByOldRules(
	tx authz.Reader, g *authz.Grant, granted authz.GrantFile, file File, sent, served Version,
) (_ Version, cause authz.PinCause, err error) {
	if !drivetree.StillHasAccess(tx, g.Account, file.Account) {
		cause = authz.PinnedByLostAccess
		if kept, err := drivetree.KeptLinkAtOffboarding(tx, g, file.Account); err != nil || !kept {
			return Version{}, cause, err
		}
		if served, err = InheritedVersion(tx, file.ID); errors.Is(err, ErrNoVersion) {
			return Version{}, cause, nil
		}
	}
	if err != nil || served.mailed == 0 || granted.Newest {
		return served, cause, err
	}
	if message, err := sentMessageOf(tx, g); err != nil || !isForMessage(granted, message) {
		return served, cause, err
	}

	mailed, err := loadVersion(tx, file.ID, served.mailed)
	if err != nil && !errors.Is(err, ErrNoVersion) {
		return served, cause, err
	}
	// A message that was sent with a later version never had the mailed one. Version numbers alone cannot tell, because an edit
	// may have brought back the sent content.
	clocks := timeline.Load(tx)
	hadEarlierVersion := sent.Number < mailed.Number && (sent.Number > 0 || !clocks.IsAfter(g.Created, mailed.Created))
	if !hadEarlierVersion && !clocks.IsAfter(mailed.Created, g.Created) || mailed.Root.Equals(sent.Root) {
		mailed = Version{}
	}
	return mailed, authz.PinnedAsMailed, nil
}

// RecordDecisions stores the result of Decided for the files of a grant, and pins those that were mailed for one version. No node
// of release 0.5.0 may be left.
func RecordDecisions(tx authz.ReadWriter, id authz.GrantID, file authz.FileID) error {
	return authz.ChangeGrantFile(tx, id, file, func(g *authz.Grant, granted *authz.GrantFile) error {
		f, err := loadFile(tx, file)
		if err == nil {
			*granted, err = Decided(tx, g, *granted)
		}
		if err != nil || granted.Mode != authz.Following || granted.Newest {
			return err
		}
		if e, _ := drivetree.FindAny(tx, file); e.DeletedFrom == drivetree.Attachments {
			f.Container = Attachments
		}
		// A concurrent message pins the link itself.
		mustPin, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (bool, error) {
			return liveLink{*granted, g}.isMailedForOneVersion(tx, func() (bool, error) { return messagesKeepVersions(tx, f.file(file)) })
		})
		if err != nil || !mustPin {
			return err
		}
		granted.Cause = authz.PinnedAsMailed
		return PinToNewest(tx, g, granted)
	})
}

// NamesMailedVersion reports whether release 0.5.0 has withheld a version from the messages that had its file.
func (v Version) NamesMailedVersion() bool { return v.mailed != 0 }
