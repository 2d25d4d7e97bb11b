package filerecords

import (
	"cmp"
	"math"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// This file records whose history a replaced version is, and decides who sees it. See drivetree.Teams.

// readers has the fields of a version that say who may see it.
type readers struct {
	hadBy drivetree.Teams
	// Release 0.6.0 sets these when it shares or moves a file. It shows the version to the account privateTo, and to everyone
	// who can open sharedIn.
	privateTo, sharedIn authz.AccountID
}

func (r *versionRecord) readers() readers {
	return readers{r.HadBy, authz.AccountID(cmp.Or(r.OnlyFor, r.PrivateTo)), authz.AccountID(r.SharedIn)}
}

// setTeams also sets the fields of release 0.6.0, so that its nodes hide the version during a rolling upgrade.
func (r *versionRecord) setTeams(teams drivetree.Teams) {
	r.HadBy = teams
	if r.PrivateTo == "" {
		r.PrivateTo, r.SharedIn = string(teams[0]), string(teams[0])
	}
}

// teams returns the teams of a replaced version of a file in a drive.
func (r readers) teams(tx authz.Reader, drive authz.AccountID) drivetree.Teams {
	switch {
	case r.hadBy != nil:
		return r.hadBy
	case r.privateTo == "":
		return drivetree.OldTeamsOf(tx, drive)
	case r.sharedIn != "":
		return append(drivetree.Teams{r.privateTo}, drivetree.OldTeamsOf(tx, r.sharedIn)...)
	}
	return teamsOfOwner(tx, r.privateTo)
}

func teamsOfOwner(tx authz.Reader, drive authz.AccountID) drivetree.Teams {
	if _, isAccount := tx.Get(authz.AccountKey(drive)); isAccount {
		return drivetree.Teams{drive}
	}
	return drivetree.Nobody()
}

// TeamsOf returns the teams that may see a version, as far as they can open its file.
func TeamsOf(tx authz.Reader, file File, v Version) drivetree.Teams {
	if v.Number >= file.Newest {
		return drivetree.TeamsOf(tx, file.Account)
	}
	return v.readers.teams(tx, file.Account)
}

// VisibleVersion loads a version whose number a user has chosen.
func VisibleVersion(tx authz.Reader, reader authz.AccountID, id authz.FileID, number uint32) (Version, error) {
	v, err := VersionByNumber(tx, id, number)
	if err == nil && !IsVisible(tx, reader, id, v) {
		return Version{}, errkind.Errorf(ErrNoVersion, "the file has no version %d", number)
	}
	return v, err
}

// IsVisible reports whether a reader of a file may see one of its versions. History stays with the teams that had it, and the
// members of the file see it from the time when they were added.
func IsVisible(tx authz.Reader, reader authz.AccountID, id authz.FileID, v Version) bool {
	if drivetree.IsVersionShared(tx, reader, id, v.Number) {
		return true
	}
	file, _, err := NewestIncludingTrash(tx, id)
	if err != nil || drivetree.RightOf(tx, reader, file.Account) == 0 && !isGrantee(tx, reader, id) {
		return false
	}
	return v.Number >= file.Newest || TeamsOf(tx, file, v).Include(tx, reader, v.Created)
}

func isGrantee(tx authz.Reader, account authz.AccountID, id authz.FileID) bool {
	return drivetree.IsVersionShared(tx, account, id, math.MaxUint32)
}

// HideVersion leaves a replaced version to the owner of its drive. A shared folder has none, so only an export has it then.
func HideVersion(tx authz.ReadWriter, drive authz.AccountID, id authz.FileID, number uint32) error {
	return changeVersion(tx, id, number, func(r *versionRecord) {
		r.PrivateTo = ""
		r.setTeams(teamsOfOwner(tx, drive))
	})
}
