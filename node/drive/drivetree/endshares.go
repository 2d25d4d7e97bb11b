package drivetree

import (
	"slices"

	"github.com/valise-mail/valise/authz"
)

// A user who is excluded from a folder also loses the single files inside it that were shared with them.

type fileShare struct {
	file authz.FileID
	Grantee
}

func endShares(tx authz.ReadWriter, shares []fileShare) error {
	return RestrictEach(tx, shares, func(tx authz.ReadWriter, s fileShare) error {
		s.Right = 0
		return SetFileGrantee(tx, s.file, s.Grantee)
	})
}

// sharesOfOthers returns the shares of a file with those who are not members of a drive.
func sharesOfOthers(tx authz.Reader, file authz.FileID, drive authz.AccountID) (shares []fileShare, _ error) {
	grantees, err := FileGrantees(tx, file)
	for _, g := range grantees {
		isMember := g.Account != "" && RightOf(tx, g.Account, drive) > 0
		if g.Account == "" && err == nil {
			var members []Grantee
			members, err = AllGrantees(tx, drive)
			isMember = slices.ContainsFunc(members, func(m Grantee) bool { return m.identity() == g.identity() })
		}
		if !isMember {
			shares = append(shares, fileShare{file, g})
		}
	}
	return shares, err
}

// EndSharesOfOthers ends the shares of a file with those who are not members of a drive.
func EndSharesOfOthers(tx authz.ReadWriter, file authz.FileID, drive authz.AccountID) error {
	shares, err := sharesOfOthers(tx, file, drive)
	if err != nil {
		return err
	}
	return endShares(tx, shares)
}

// MoveShares ends the shares of a file that a transfer takes out of their members' reach, or into their own drive.
func (b Backlog) MoveShares(tx authz.ReadWriter, file authz.FileID) error {
	record, isShared := tx.Get(fileShareKey(file))
	if !isShared {
		return nil
	}
	tx.Put(fileShareKey(file), record) // so that a concurrent endSharesInside sees where the file is now

	// An owner is not a member of their own file.
	if err := SetFileGrantee(tx, file, Grantee{Account: b.Into}); err != nil {
		return err
	}
	if !b.EndsShares && !LeavesRestriction(tx, b.To, b.From) { // the destination may have been restricted since the transfer began
		return nil
	}
	return EndSharesOfOthers(tx, file, b.Into)
}

// endSharesInside ends the shares of all files that a restriction covers with those who are not members of their drives.
func endSharesInside(tx authz.ReadWriter, restricted authz.AccountID) error {
	files := allIDsWithPrefix(tx, fileShareKeys) // a new share changes this list, and so does the transfer of a shared file
	shares, err := ReadUnchecked(tx, func(tx authz.Reader) (shares []fileShare, _ error) {
		for _, file := range files {
			e, err := FindAny(tx, authz.FileID(file))
			if err != nil || e.Drive != restricted && !slices.Contains(InheritedFrom(tx, e.Drive), restricted) {
				continue
			}
			others, err := sharesOfOthers(tx, e.ID, e.Drive)
			if err != nil {
				return nil, err
			}
			shares = append(shares, others...)
		}
		return shares, nil
	})
	if err != nil {
		return err
	}
	return endShares(tx, shares)
}

// endSharesOf ends an account's shares of the files inside a shared folder from which it was removed.
func endSharesOf(tx authz.ReadWriter, account, drive authz.AccountID) error {
	if RightOf(tx, account, drive) > 0 {
		return nil
	}
	// A file that someone else shares or moves there meanwhile stays shared, as it would just after the removal.
	shares, err := ReadUnchecked(tx, func(tx authz.Reader) (shares []fileShare, _ error) {
		for file := range FilesOfGrantee(tx, Grantee{Account: account}) {
			e, err := FindAny(tx, file)
			if err == nil && slices.Contains(Enclosing(tx, e.Drive), drive) && RightOf(tx, account, e.Drive) == 0 {
				shares = append(shares, fileShare{file, Grantee{Account: account}})
			}
		}
		return shares, nil
	})
	if err != nil {
		return err
	}
	return endShares(tx, shares)
}
