package compare

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// This file closes the files and folders that someone could open, but cannot in the later state. A closure covers everything inside
// a folder, so only the entries whose own records differ are examined, and those in the trash, which no folder covers.

// maxRights limits the size of a closure. Beyond it, only the managers keep their access.
const maxRights = 200

func (c *comparison) closeEntries(ctx context.Context) error {
	closures, err := records.Read(c.ledger, func(tx *replication.Tx) (closures []closure.Closure, err error) {
		ids := c.changedEntries()
		for _, e := range drivetree.AllDeleted(tx) {
			ids = append(ids, e.Resource().ID)
		}
		slices.Sort(ids)
		for _, id := range slices.Compact(ids) {
			cl, err := c.judgeEntry(tx, id)
			if err != nil {
				return nil, err
			}
			if cl.Reason != "" {
				closures = append(closures, cl)
			}
		}
		for cl, err := range closure.All(c.later, closure.Entry) {
			if err != nil {
				return nil, err
			}
			if _, err := locate(tx, authz.FileID(cl.ID)); err == nil {
				closures = append(closures, cl)
			}
		}
		return closures, nil
	})
	if err != nil {
		return err
	}
	return c.closeAll(ctx, closures)
}

// changedEntries returns the files and folders whose place or content may differ. A shared folder is named by its top.
func (c *comparison) changedEntries() []authz.FileID {
	ids := filerecords.FilesOfKeys(c.later.Changed)
	for key := range c.later.Changed(drivetree.EntryPrefix()) {
		if value, exists := c.before.Get(key); exists {
			e, _ := drivetree.DecodeEntry(key, value) // nobody can open an entry that cannot be decoded
			ids = append(ids, e.Resource().ID)
		}
	}
	for key := range c.later.Changed(drivetree.SharedPrefix()) {
		ids = append(ids, authz.FileID(key[len(drivetree.SharedPrefix()):]))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// A place says where a file or folder is.
type place struct {
	drivetree.Resource
	parent   authz.FileID // empty for the top of a shared folder
	isFolder bool
	isLive   bool
}

// locate returns drivetree.ErrNotFound if a state lacks the file or folder.
func locate(tx authz.Reader, id authz.FileID) (p place, err error) {
	p = place{Resource: drivetree.Resource{ID: id}, isLive: true}
	if folder, err := drivetree.LoadShared(tx, authz.AccountID(id)); err == nil {
		p.Drive, p.isFolder = folder.Drive, true
		if folder.Parent != "" {
			p.isLive, _ = drivetree.IsLive(tx, folder.Entry)
		}
		return p, nil
	}

	e, err := drivetree.FindAny(tx, id)
	if err == nil {
		p.Drive, p.parent, p.isFolder = e.Drive, e.Parent, e.Folder
		p.isLive, _ = drivetree.IsLive(tx, id)
		return p, nil
	}
	if file, _, fileErr := filerecords.NewestIncludingTrash(tx, id); fileErr == nil { // a new attachment has no entry yet
		p.Drive, p.parent = file.Account, drivetree.Attachments
		return p, nil
	}
	return p, err
}

// hasSameParent reports whether all differences in access come from the folders above.
func (p place) hasSameParent(later place) bool {
	if p.parent == drivetree.Top || p.parent == drivetree.Attachments {
		return p.parent == later.parent && p.Drive == later.Drive
	}
	return p.parent == later.parent && p.parent != drivetree.Trash && p.parent != ""
}

// judgeEntry returns the closure that a file or folder needs. It has no reason if none is needed.
func (c *comparison) judgeEntry(tx authz.Reader, id authz.FileID) (cl closure.Closure, err error) {
	cl = closure.Closure{Subject: closure.Entry, ID: string(id)}
	own, err := locate(tx, id)
	if err != nil {
		return cl, ignore(err, drivetree.ErrNotFound)
	}
	later, err := locate(c.later, id)
	isMissing := errors.Is(err, drivetree.ErrNotFound)
	if err != nil && !isMissing {
		return cl, err
	}

	if !own.isFolder && !c.isAfterAttack() {
		f, err := c.fateOf(tx, id)
		switch {
		case err != nil:
			return cl, ignore(err, filerecords.ErrNoFile)
		case len(f.deleted) > 0:
			cl.Reason, cl.Withheld = closure.Deleted, true
			return cl, nil
		case !f.isConfirmed:
			cl.Reason, cl.Withheld = closure.OlderContent, true
		}
	}
	if isMissing {
		return c.judgeMissing(tx, cl, own)
	}
	// After an attack, moves and deletions are undone, but restrictions are not.
	isUndone := c.isAfterAttack() && !drivetree.LeavesRestriction(c.later, later.Drive, own.Drive)
	if cl.Reason == "" && (own.hasSameParent(later) || isUndone && own.Drive == later.Drive && own.parent != "") {
		return cl, nil
	}

	rights, err := rightsAt(tx, own)
	isTrashed := own.isLive && !later.isLive && !own.hasSameParent(later) && !c.isAfterAttack()
	for account, right := range rights {
		laterRight := drivetree.ContentRight(c.later, c.laterID(account), later.Resource)
		if !own.isFolder && c.hasLostVersions(tx, account, later.Resource) {
			laterRight = 0
		}
		if isUndone {
			laterRight = max(laterRight, drivetree.RightOf(c.later, c.laterID(account), later.Drive))
		}
		if laterRight < drivetree.Right(right) && cl.Reason != closure.OlderContent && !isDisabledOwner(tx, account, own) {
			cl.Reason = closure.OtherReaders
		}
		rights[account] = min(right, uint8(laterRight))
	}
	if isTrashed && cl.Reason == "" {
		cl.Reason = closure.Missing
	}
	cl.Rights = keepRights(rights, isTrashed)
	return cl, err
}

// hasLostVersions reports whether an account is at most a member of a single file in the later state, without some of the versions
// that it sees in the ledger.
func (c *comparison) hasLostVersions(tx authz.Reader, account authz.AccountID, later drivetree.Resource) bool {
	reader := c.laterID(account)
	if drivetree.RightOf(c.later, reader, later.Drive) > 0 {
		return false
	}
	for v, err := range filerecords.Versions(tx, later.ID) {
		if err != nil || filerecords.IsVisible(tx, account, later.ID, v) && !filerecords.IsVisible(c.later, reader, later.ID, v) {
			return true
		}
	}
	return false
}

// judgeMissing handles what the later state lacks. The contents of a plain folder are judged one by one.
func (c *comparison) judgeMissing(tx authz.Reader, cl closure.Closure, own place) (closure.Closure, error) {
	grantees, err := drivetree.FileGrantees(tx, own.ID)
	isTop := own.isFolder && own.parent == ""
	if err != nil || !isTop && (own.isFolder || c.isAfterAttack() && len(grantees) == 0 || c.undoesDeletion(own.ID)) {
		return closure.Closure{}, err
	}

	// Its last members are unknown, so only those of its drive remain.
	cl.Reason = closure.Missing
	if isTop && !c.later.IsOtherBranch || !c.later.IsOtherBranch && !c.isAfterAttack() {
		return cl, nil
	}
	rights, err := rightsAt(tx, own)
	for account := range rights {
		rights[account] = uint8(drivetree.RightOf(tx, account, own.Drive))
	}
	cl.Rights = keepRights(rights, !c.isAfterAttack())
	return cl, err
}

// isDisabledOwner reports whether an account has left its files behind. They stay open, so that they can be handed over again.
func isDisabledOwner(tx authz.Reader, account authz.AccountID, p place) bool {
	if account != p.Drive {
		return false
	}
	owner, err := authz.LoadAccount(tx, account)
	return err == nil && owner.Status != authz.Active
}

// rightsAt returns the rights of all users who can open a file or folder.
func rightsAt(tx authz.Reader, p place) (map[authz.AccountID]uint8, error) {
	accounts := []authz.AccountID{}
	if _, isAccount := tx.Get(authz.AccountKey(p.Drive)); isAccount {
		accounts = append(accounts, p.Drive)
	}
	for _, drive := range append(drivetree.InheritedFrom(tx, p.Drive), p.Drive) {
		for member, err := range drivetree.Members(tx, drive) {
			if err != nil {
				return nil, err
			}
			accounts = append(accounts, member.Account)
		}
	}
	grantees, err := drivetree.FileGrantees(tx, p.ID)
	for _, g := range grantees {
		members := []authz.AccountID{g.Account}
		if g.Group && err == nil {
			members, err = drivetree.GroupMembers(tx, g.Ref())
		}
		accounts = append(accounts, members...)
	}

	rights := map[authz.AccountID]uint8{}
	for _, account := range accounts {
		if right := drivetree.ContentRight(tx, account, p.Resource); right > 0 {
			rights[account] = uint8(right)
		}
	}
	return rights, err
}

func keepRights(rights map[authz.AccountID]uint8, onlyManagers bool) map[authz.AccountID]uint8 {
	maps.DeleteFunc(rights, func(_ authz.AccountID, right uint8) bool { return right == 0 })
	if onlyManagers || len(rights) > maxRights {
		maps.DeleteFunc(rights, func(_ authz.AccountID, right uint8) bool { return drivetree.Right(right) < drivetree.Manage })
	}
	return rights
}

// reassess replaces the closure of a file whose deleted versions have just been removed.
func (c *comparison) reassess(ctx context.Context, id authz.FileID) error {
	var cl closure.Closure
	err := c.ledger.View(func(tx *replication.Tx) error {
		return tx.DryRun(func(tx *replication.Tx) (err error) {
			tx.Delete(closure.Key(closure.Entry, string(id)))
			cl, err = c.judgeEntry(tx, id)
			return err
		})
	})
	if err != nil {
		return err
	}
	return c.ledger.Update(ctx, func(tx *replication.Tx) error {
		tx.Delete(closure.Key(closure.Entry, string(id)))
		if cl.Reason == "" {
			return nil
		}
		return c.close(tx, cl)
	})
}

// KeepDeleted returns the files that CloseDeleted has closed to their owners and managers. The later state no longer shows who
// else could read them, so they stay closed to other users and to folder links.
func KeepDeleted(ctx context.Context, ledger *replication.DB, event adminlog.Event) error {
	deleted, err := records.Read(ledger, func(tx *replication.Tx) (deleted []closure.Closure, _ error) {
		for cl, err := range closure.All(tx, closure.Entry) {
			if err != nil {
				return nil, err
			}
			if cl.Reason == closure.Deleted {
				deleted = append(deleted, cl)
			}
		}
		return deleted, nil
	})
	if err != nil {
		return err
	}
	return cmp.Or(ledger.UpdateEach(ctx, len(deleted), func(tx *replication.Tx, i int) error {
		cl := deleted[i]
		tx.Delete(closure.Key(closure.Entry, cl.ID))
		own, err := locate(tx, authz.FileID(cl.ID))
		if err != nil {
			return ignore(err, drivetree.ErrNotFound)
		}
		rights, err := rightsAt(tx, own)
		cl.Reason, cl.Withheld, cl.Rights = closure.Missing, false, keepRights(rights, true)
		kept := event.WithNewKey().Of(own.Drive, own.ID).WithDetail("deleted file, for its owner or managers")
		kept.Action = adminlog.Reopened
		adminlog.Record(tx, kept)
		return errors.Join(err, closure.Put(tx, cl))
	})...)
}
