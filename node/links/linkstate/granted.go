package linkstate

import (
	"bytes"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
)

// This file has the answers that follow from a grant alone. Other packages do not read its modes, revocations, withdrawals
// and moves, and a test in package layers checks that. Use Of to find out whether a link works.

// IsRevoked reports whether a link was revoked as a whole.
func IsRevoked(g *authz.Grant) bool { return !g.RevokedAt.IsZero() }

// Revocation returns when and why a link was revoked as a whole. The time is nil if it was not.
func Revocation(g *authz.Grant) (at *time.Time, why string) {
	if !IsRevoked(g) {
		return nil, ""
	}
	return &g.RevokedAt, g.RevokedWhy
}

// IsRemoved reports whether one file of a link was revoked.
func IsRemoved(f authz.GrantFile) bool { return !f.RevokedAt.IsZero() }

// RemovedWith reports whether a forward lost a file when that was revoked in its source, and worked until then.
func RemovedWith(forward *authz.Grant, source authz.GrantFile) bool {
	at := source.RevokedAt
	hadEnded := !forward.Ended(at).IsZero() && !forward.RevokedAt.Equal(at)
	return IsRemoved(source) && !hadEnded && slices.ContainsFunc(forward.Files, func(f authz.GrantFile) bool {
		return f.File == source.File && f.RevokedAt.Equal(at)
	})
}

// RemainingFiles returns the files and folders that were not revoked one by one.
func RemainingFiles(g *authz.Grant) []authz.GrantFile {
	return slices.DeleteFunc(slices.Clone(g.Files), IsRemoved)
}

// ReplacedBy returns the name of the file that has taken the place of f, or "".
func ReplacedBy(g *authz.Grant, f authz.GrantFile) string {
	if !IsRemoved(f) {
		return ""
	}
	right, _ := g.ReplacementOf(f.Root, f.Name)
	if right.File == f.File { // a replacement was undone
		return ""
	}
	return right.Name
}

// IsReplacement reports whether a file was added to its link in place of another one.
func IsReplacement(f authz.GrantFile) bool { return len(f.Replaces) > 0 }

// CurrentFiles returns the files and folders that were not replaced. There is at least one.
func CurrentFiles(g *authz.Grant) []authz.GrantFile {
	return slices.DeleteFunc(slices.Clone(g.Files), func(f authz.GrantFile) bool { return ReplacedBy(g, f) != "" })
}

// Includes reports whether a file or folder is part of a link, and neither of the two is revoked. The link may have expired.
func Includes(g *authz.Grant, id authz.FileID) bool {
	return !IsRevoked(g) && slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool { return f.File == id && !IsRemoved(f) })
}

// Shares is like Includes, but the link must also be unexpired, and for others than its owner.
func Shares(g *authz.Grant, id authz.FileID, now time.Time) bool {
	return !g.Archived && g.Ended(now).IsZero() && Includes(g, id)
}

// IsFolder reports whether an item of a link is a folder.
func IsFolder(f authz.GrantFile) bool { return f.Mode == authz.Folder }

// HasFolder reports whether any item of a link is a folder.
func HasFolder(g *authz.Grant) bool { return slices.ContainsFunc(g.Files, IsFolder) }

// IsPinned reports whether a link was made for one version of a file.
func IsPinned(f authz.GrantFile) bool { return f.Mode == authz.Pinned }

// AwaitsConfirmation reports whether a move to other editors has closed a link to a folder.
func AwaitsConfirmation(g *authz.Grant, folder authz.FileID) bool {
	return slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool { return f.File == folder && IsFolder(f) && f.Cause != "" })
}

// HasSnapshot reports whether a link was pinned to the content that a file or folder had at a later time than its own creation.
func HasSnapshot(f authz.GrantFile) bool { return len(f.Kept) > 0 }

// FollowsChanges reports whether a link is meant to serve the later changes to a file or folder.
func FollowsChanges(g *authz.Grant, f authz.GrantFile) bool {
	return !g.UploadOnly && !IsRemoved(f) && !IsPinned(f) && f.Moves == 0
}

// IsSentWithdrawn reports whether the owner has withdrawn the version of a file that a link was sent with.
func IsSentWithdrawn(f authz.GrantFile) bool { return !f.Withdrawn.IsZero() }

// OffersSent reports whether a link still offers the version of a file that it was sent with. The link may have expired.
func OffersSent(g *authz.Grant, f authz.GrantFile) bool {
	return !IsRevoked(g) && !IsRemoved(f) && !IsFolder(f) && !IsSentWithdrawn(f)
}

// MayWithdrawSent reports whether a file's link would serve its newest version if the sent one were withdrawn.
func MayWithdrawSent(f authz.GrantFile) bool { return f.Mode == authz.Following && !IsSentWithdrawn(f) }

// A Use is what a link does with one version of a file.
type Use int

// The uses.
const (
	NotUsed Use = iota
	OfferedAsSent
	ServedAsPinned
)

// UseOf returns what a link does with a version of a file. The link may have expired.
func UseOf(g *authz.Grant, id authz.FileID, root cid.Cid) (use Use) {
	for _, f := range g.Files {
		switch {
		case f.File != id || IsRevoked(g) || IsRemoved(f):
		case bytes.Equal(f.Kept, root.Bytes()):
			use = max(use, ServedAsPinned)
		case !IsSentWithdrawn(f) && bytes.Equal(f.Root, root.Bytes()):
			use = max(use, OfferedAsSent)
		}
	}
	return use
}

// HasWithdrawn reports whether a link that is not revoked was sent with a version of a file, and has withdrawn it.
func HasWithdrawn(g *authz.Grant, id authz.FileID, root cid.Cid) bool {
	return !IsRevoked(g) && slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool {
		return f.File == id && !IsRemoved(f) && IsSentWithdrawn(f) && bytes.Equal(f.Root, root.Bytes())
	})
}
