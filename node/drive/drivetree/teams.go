package drivetree

import (
	"cmp"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// History stays with those who had it. A version that is replaced, and an entry that is deleted, record their teams at that moment.
// Nothing that changes access later has to mark them.

var (
	lastTeamKeys = []byte("tF")
	openedKeys   = []byte("tI")
)

// Teams lists drives. Each stands for its own member list as it is now, or for its owner. Inherited members do not count.
type Teams []authz.AccountID

// Nobody returns teams that include no user.
func Nobody() Teams { return Teams{"-"} }

// TeamsOf returns the teams that can open a drive, from the inside out.
func TeamsOf(tx authz.Reader, drive authz.AccountID) Teams {
	return append(Teams{drive}, InheritedFrom(tx, drive)...)
}

// OldTeamsOf returns the teams of a drive's history from before release 0.7.0, which recorded none.
func OldTeamsOf(tx authz.Reader, drive authz.AccountID) Teams {
	folder, _ := LoadShared(tx, drive)
	switch {
	case folder.OldTeams != nil:
		return folder.OldTeams
	case folder.Inherits():
		return append(Teams{drive}, OldTeamsOf(tx, folder.Parent)...)
	}
	return Teams{drive}
}

// Include reports whether an account is on one of the teams of something that was made at a time.
func (t Teams) Include(tx authz.Reader, account authz.AccountID, made time.Time) bool {
	if slices.ContainsFunc(t, func(team authz.AccountID) bool { return isOnList(tx, team, account) }) {
		return true
	}
	return slices.ContainsFunc(t, func(team authz.AccountID) bool {
		return wasOnLastList(tx, team, account) || hasReceivedFiles(tx, team, account, made)
	})
}

// Cover reports whether the teams include everyone who can open a drive. It may read all members, without conflict detection.
func (t Teams) Cover(tx authz.Reader, drive authz.AccountID, made time.Time) (bool, error) {
	if !isShared(tx, drive) {
		return t.Include(tx, drive, made), nil
	}
	others := slices.DeleteFunc(TeamsOf(tx, drive), func(team authz.AccountID) bool { return slices.Contains(t, team) })
	// Each change of a member list rewrites a record that TeamsOf has read.
	return ReadUnchecked(tx, func(tx authz.Reader) (bool, error) {
		for _, team := range others {
			if hasKeyWithPrefix(tx, drivePrefix(invitationByFolderKeys, team)) {
				return false, nil
			}
			for member, err := range Members(tx, team) {
				if err != nil || !t.Include(tx, member.Account, made) {
					return false, err
				}
			}
		}
		return true, nil
	})
}

func isOnList(tx authz.Reader, team, account authz.AccountID) bool {
	if team == account {
		return true
	}
	_, isMember := tx.Get(memberKey(team, account))
	return isMember
}

// hasReceivedFiles reports whether the files that an owner had at a time have passed to an account, through merges and offboardings.
func hasReceivedFiles(tx authz.Reader, owner, account authz.AccountID, at time.Time) bool {
	for seen := map[authz.AccountID]bool{}; !seen[owner]; {
		seen[owner] = true
		owner = CurrentAccount(tx, owner)
		if owner == account {
			return true
		}
		offboardings, _ := Offboardings(tx, owner) // a damaged record names no successor
		i := slices.IndexFunc(offboardings, func(o Offboarding) bool { return !timeline.Load(tx).IsAfter(at, o.At) })
		if hasLeft, _ := authz.HasLeft(tx, owner); i < 0 && hasLeft { // the clocks disagree
			i = len(offboardings) - 1
		}
		if i >= 0 {
			owner = offboardings[i].To
		}
	}
	return false
}

// A lastTeam is the member list with which a shared folder has ended. The files that were moved out before keep their history.
type lastTeam struct {
	Accounts []authz.AccountID `cbor:"1,keyasint,omitempty"`
	Groups   []string          `cbor:"2,keyasint,omitempty"` // Grantee.Ref
	replication.Unknown
}

func lastTeamKey(drive authz.AccountID) []byte { return append(slices.Clone(lastTeamKeys), drive...) }

func putLastTeam(tx authz.Writer, drive authz.AccountID, grantees []Grantee) {
	var last lastTeam
	for _, g := range grantees {
		if g.Group {
			last.Groups = append(last.Groups, g.Ref())
		} else if g.Account != "" {
			last.Accounts = append(last.Accounts, g.Account)
		}
	}
	if len(last.Accounts)+len(last.Groups) > 0 {
		tx.Put(lastTeamKey(drive), encode(last))
	}
}

func wasOnLastList(tx authz.Reader, team, account authz.AccountID) bool {
	data, ok := tx.Get(lastTeamKey(team))
	if !ok {
		return false
	}
	if folder, err := LoadShared(tx, team); err == nil && folder.AbandonedAt.IsZero() { // it has members again
		return false
	}
	var last lastTeam
	if err := replication.Unmarshal(data, &last); err != nil {
		return false
	}
	return slices.ContainsFunc(last.Accounts, func(member authz.AccountID) bool { return CurrentAccount(tx, member) == account }) ||
		slices.ContainsFunc(last.Groups, func(group string) bool { return IsInGroup(tx, group, account) })
}

// deletedFor returns the teams of an entry that is directly in the trash of a drive.
func (r *record) deletedFor(tx authz.Reader, drive authz.AccountID) Teams {
	switch {
	case r.Hidden != nil:
		return Nobody()
	case r.HadBy != nil:
		return r.HadBy
	}
	return OldTeamsOf(tx, drive)
}

// DeletedFor returns the teams of the innermost deletion that an entry is part of, or nil if it is live.
func DeletedFor(tx authz.Reader, id authz.FileID) (Teams, error) {
	id = TrashedAncestor(tx, id)
	if id == "" {
		return nil, nil
	}
	loc, rec, err := loadEntry(tx, id)
	if err != nil {
		return nil, err
	}
	return rec.deletedFor(tx, authz.AccountID(loc.Drive)), nil
}

// IsHiddenInTrash reports whether an entry was deleted, by itself or with a folder, when an account's teams could not open it.
func IsHiddenInTrash(tx authz.Reader, account authz.AccountID, id authz.FileID) bool {
	for id = TrashedAncestor(tx, id); id != ""; {
		loc, rec, err := loadEntry(tx, id)
		drive := authz.AccountID(loc.Drive)
		if err != nil || !rec.deletedFor(tx, drive).Include(tx, account, rec.Deleted) {
			return true
		}
		id = TrashedAncestor(tx, SharedTop(drive)) // a nested folder can be deleted with its trash
	}
	return false
}

// LeaveDeletedTo makes a deleted file the history of other teams. If it is in a deleted folder, it gets its own place in the trash.
// It is a no-op for a file that is live or gone.
func LeaveDeletedTo(tx authz.ReadWriter, id authz.FileID, teams Teams) error {
	top := TrashedAncestor(tx, id)
	if top == "" {
		return nil
	}
	_, deletion, err := loadEntry(tx, top)
	if err != nil {
		return err
	}
	loc, rec, err := loadEntry(tx, id)
	if err != nil {
		return err
	}
	tx.Delete(loc.key())
	rec.Deleted, rec.From, rec.HadBy = deletion.Deleted, cmp.Or(rec.From, loc.Parent), teams
	writeEntry(tx, authz.AccountID(loc.Drive), Trash, trashName(rec.Deleted, id), rec)
	return nil
}

func openedKey(drive authz.AccountID) []byte { return append(slices.Clone(openedKeys), drive...) }

// HistoryStart returns the position from which one of an account's teams could open a drive.
func HistoryStart(tx *replication.Tx, drive, account authz.AccountID) Position {
	var opened uint64
	for _, team := range TeamsOf(tx, drive) {
		switch {
		case !isOnList(tx, team, account):
			opened = max(opened, tx.ChangeIndex(openedKey(team)))
		case opened == 0:
			return Position{}
		default:
			return PositionAfter(opened - 1)
		}
	}
	return PositionAfter(tx.Index())
}
