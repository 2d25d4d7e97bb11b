package authz

// This file changes which version of a file a grant serves.

// A PinCause is the reason why a link does not follow changes, other than its owner's choice. The values are stored, and are
// part of the API.
type PinCause string

// The causes.
const (
	PinnedAsMailed      PinCause = "mailed"     // the file is a working document, or was mailed to different people
	PinnedByOthersSave  PinCause = "other_user" // someone else has saved the file
	PinnedByOlder       PinCause = "restored"   // content that the link has not offered was restored
	PinnedByRecreation  PinCause = "recreated"  // another file may have taken its name
	PinnedByLostAccess  PinCause = "no_access"  // the link's owner can no longer open the file
	ClosedByOtherEditor PinCause = "moved"      // the folder has moved to other editors
)

// ChangeGrantFile calls change for each of a grant's entries for a file, unless that is revoked, and stores the result.
func ChangeGrantFile(rw ReadWriter, id GrantID, file FileID, change func(*Grant, *GrantFile) error) error {
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}
	for i := range g.Files {
		if f := &g.Files[i]; f.File == file && f.RevokedAt.IsZero() {
			if err := change(&g, f); err != nil {
				return err
			}
		}
	}
	return save(rw, GrantKey(id), &g)
}
