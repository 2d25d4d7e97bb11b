package folders

import (
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

const maxImpactFiles = 10_000 // deleted entries whose links are counted

// reportDeletionImpact adds to result the links and people that a deletion affects. It counts other users' links, but
// does not reveal their recipients.
func (f *Folders) reportDeletionImpact(
	tx *replication.Tx,
	caller authtypes.Caller,
	result *api.BatchResult,
	deleted []drivetree.Entry,
	now time.Time,
) error {
	// Collect the deleted entries and their descendants.
	var ids []authz.FileID
	drives := map[authz.AccountID]bool{}
	tops := slices.Clone(deleted)
	for _, e := range deleted {
		for _, drive := range nestedWithin(tx, e) {
			tops = append(tops, driveview.SharedRoot(drive))
		}
	}
	for _, e := range tops {
		files, folders, complete, err := drivetree.CollectSubtree(tx, e, maxImpactFiles-len(ids))
		if err != nil {
			return err
		}
		ids = append(ids, files...)
		ids = append(ids, folders...)
		drives[e.Drive] = true
		result.MoreLinks = result.MoreLinks || !complete
	}

	// Count their active links by their grants (the records that authorise links), and list the recipients of the
	// caller's own links.
	counted := map[authz.GrantID]bool{}
	for _, id := range ids {
		for g, err := range authz.GrantsOfFile(tx, id) {
			if err != nil {
				return err
			}
			if counted[g.ID] || !linkstate.Shares(&g, id, now) {
				continue
			}
			counted[g.ID] = true
			if g.Account != caller.Account || !caller.May(authz.List, authz.Grants) {
				continue
			}
			s, err := links.StatusOf(tx, &g, now)
			if err != nil {
				return err
			}
			result.To = append(result.To, s.To...)
		}
	}

	// List the other members of the affected folders and files, unless the caller's token is restricted to one folder.
	addMembers := func(grantees []drivetree.Grantee, err error) error {
		for _, grantee := range grantees {
			if grantee.Account != caller.Account && caller.Folder == "" {
				result.Members = append(result.Members, grantee.Name)
			}
		}
		return err
	}
	for drive := range drives {
		if err := addMembers(drivetree.Grantees(tx, drive)); err != nil {
			return err
		}
		if err := addMembers(drivetree.InheritedGrantees(tx, drive)); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if err := addMembers(drivetree.FileGrantees(tx, id)); err != nil {
			return err
		}
	}

	slimmed, err := f.slimmedWith(tx, mailReader(caller), ids)
	if err != nil {
		return err
	}
	result.Slimmed = slimmed

	slices.Sort(result.To)
	slices.Sort(result.Members)
	result.Links = len(counted)
	result.To = slices.Compact(result.To)
	result.Members = slices.Compact(result.Members)
	return nil
}
