package legacy

import (
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// place returns the location of a file, a folder or a nested folder in the ledger. The top of another shared folder has the
// parent drivetree.Top and no drive, and an unknown ID has neither.
func (b *builder) place(id authz.FileID) location {
	folder, err := drivetree.LoadShared(b.ledger, authz.AccountID(id))
	if b.ok(err) && folder.Parent == "" {
		return location{Parent: drivetree.Top}
	}
	if err == nil {
		id = folder.Entry
	}
	e, err := drivetree.FindAny(b.ledger, id)
	b.ok(err)
	isDisplaced := e.HandedOverIn != "" && e.HandedOverIn != e.Parent
	return location{Drive: e.Drive, Parent: e.Parent, Restricted: folder.Restricted, Displaced: isDisplaced}
}

// laterPlace is place at the end of the journal.
func (b *builder) laterPlace(id authz.FileID) location {
	shared, moved := b.bySubject[subject("shared", id)], b.bySubject[subject("location", id)]
	switch {
	case shared != nil && shared.Nested != nil:
		return *shared.Nested
	case shared != nil:
		return location{Parent: drivetree.Top}
	case moved != nil:
		return *moved.Location
	}
	return b.place(id)
}

// ancestors returns the folders whose links serve an entry, and whether it is certainly outside the trash.
func ancestors(id authz.FileID, place func(authz.FileID) location) (folders []authz.FileID, isLive bool) {
	isRestricted := false
	for range drivetree.MaxDepth * drivetree.MaxNesting { // bounds a cycle
		at := place(id)
		id = at.Parent
		if id == drivetree.Top || id == drivetree.Attachments || id == drivetree.Trash || id == "" {
			break
		}
		isRestricted = isRestricted || at.Restricted
		if !isRestricted {
			folders = append(folders, id)
		}
	}
	return folders, id == drivetree.Top || id == drivetree.Attachments
}

// closeChanged closes what was moved, trashed, shared, restricted or edited after the backup.
func (b *builder) closeChanged() {
	for _, l := range b.lines {
		switch {
		case l.SharedFolder != "" && (!b.afterAttack || l.Nested != nil && l.Nested.Restricted):
			b.closeMoved(drivetree.SharedTop(l.SharedFolder))
		case b.afterAttack:
		case l.Location != nil:
			b.closeMoved(l.Location.ID)
			b.closeOutdated(l)
		case l.move() != nil:
			b.closeMovedLink(l)
		}
	}
	if b.afterAttack {
		return
	}
	for _, drive := range b.names(drivetree.SharedPrefix()) {
		if b.isRemoved("shared folders", drivetree.SharedPrefix(), drive) {
			b.close(closure.Closure{Subject: closure.Entry, ID: drive, Reason: closure.Missing})
		}
	}
}

// closeTrash closes what was deleted from a folder that has since lost readers. No line names these entries.
func (b *builder) closeTrash() {
	for _, deleted := range drivetree.AllDeleted(b.ledger) {
		folder := deleted.DeletedFrom
		for range drivetree.MaxDepth * drivetree.MaxNesting { // bounds a cycle
			e, err := drivetree.FindAny(b.ledger, folder)
			if !b.ok(err) {
				break
			}
			if c, _ := closure.Load(b.later, closure.Entry, string(folder)); c.Reason == closure.OtherReaders {
				c.ID = string(deleted.Resource().ID)
				b.close(c)
			}
			folder = e.OriginalParent()
		}
	}
}

// closeLinks closes the links to closed entries, and the folder links for which the journal has no locations.
func (b *builder) closeLinks() {
	for _, value := range b.later.Scan(authz.GrantPrefix(), replication.PrefixEnd(authz.GrantPrefix())) {
		g, err := authz.DecodeGrant(value)
		if b.ok(err) && b.lacksLocations && !b.afterAttack && linkstate.HasFolder(&g) && !g.UploadOnly {
			b.closeLink(&g, closure.Unrecorded)
		}
		if !closure.MayExist(b.later, closure.Entry) {
			continue
		}
		for _, f := range linkstate.RemainingFiles(&g) {
			r := drivetree.Resource{Drive: b.driveOf(f.File), ID: f.File}
			if !drivetree.IsClosedBelow(b.later, r, "") {
				continue
			}
			right := drivetree.LimitOf(b.later, g.Account, r).Right
			if _, isLive := ancestors(f.File, b.laterPlace); !isLive && !b.afterAttack {
				b.closeLink(&g, closure.Missing)
			} else if right == 0 || right < drivetree.RightOf(b.later, g.Account, r.Drive) {
				b.closeLink(&g, closure.OtherReaders)
			}
		}
	}
}

// driveOf returns the drive whose members can open an entry in the ledger.
func (b *builder) driveOf(id authz.FileID) authz.AccountID {
	if b.isShared(id) {
		return authz.AccountID(id)
	}
	return b.place(id).Drive
}

// closeMoved closes an entry if a user has lost access to it, and otherwise the links to the folders that it has left.
func (b *builder) closeMoved(id authz.FileID) {
	from, to := b.place(id), b.laterPlace(id)
	// If only the drive differs, a folder above the entry was handed over, and its line decides.
	isUnmoved := from.Parent == to.Parent && from.Restricted == to.Restricted && (from.Displaced || !to.Displaced)
	isNewlyShared := b.bySubject[subject("shared", id)] != nil && !b.isShared(id)
	if from.Parent == "" || isUnmoved && !isNewlyShared || b.isErased(id) {
		return
	}
	before, wasLive := ancestors(id, b.place)
	after, isLive := ancestors(id, b.laterPlace)
	if b.isShared(id) || isNewlyShared {
		to.Drive = authz.AccountID(id)
	}

	rights, isLowered := b.lowerRights(b.driveOf(id), to.Drive)
	switch {
	case wasLive && !isLive && !b.afterAttack:
		for account, right := range rights {
			if drivetree.Right(right) < drivetree.Manage {
				delete(rights, account)
			}
		}
		b.close(closure.Closure{Subject: closure.Entry, ID: string(id), Reason: closure.Missing, Rights: rights})
	case isLowered:
		b.close(closure.Closure{Subject: closure.Entry, ID: string(id), Reason: closure.OtherReaders, Rights: rights})
	case to.Displaced && !from.Displaced: // the links of an offboarded user serve only what is where the user left it
		b.closeFolderLinks(before)
	default:
		b.closeFolderLinks(slices.DeleteFunc(before, func(f authz.FileID) bool { return slices.Contains(after, f) }))
	}
}

func (b *builder) isShared(id authz.FileID) bool {
	_, err := drivetree.LoadShared(b.ledger, authz.AccountID(id))
	return b.ok(err)
}

// lowerRights returns the lower of each user's rights in two drives, and whether the second is lower for an enabled account.
func (b *builder) lowerRights(from, to authz.AccountID) (rights map[authz.AccountID]uint8, isLowered bool) {
	accounts := []authz.AccountID{from}
	for _, drive := range append(drivetree.InheritedFrom(b.later, from), from) {
		for _, member := range collect(b, drivetree.Members(b.later, drive)) {
			accounts = append(accounts, member.Account)
		}
	}
	rights = map[authz.AccountID]uint8{}
	for _, id := range accounts {
		if a, err := authz.LoadAccount(b.later, id); b.ok(err) {
			before, after := drivetree.RightOf(b.later, id, from), b.laterRight(id, to)
			isLowered = isLowered || after < before && a.Status == authz.Active
			if after > 0 {
				rights[id] = uint8(min(before, after))
			}
		}
	}
	return rights, isLowered
}

// closeFolderLinks closes the links to folders that no longer offer some of their restored content.
func (b *builder) closeFolderLinks(folders []authz.FileID) {
	for _, folder := range folders {
		for _, g := range collect(b, authz.GrantsOfFile(b.later, folder)) {
			if !g.UploadOnly && len(b.filesOf(&g, folder)) > 0 {
				b.closeLink(&g, closure.OlderContent)
			}
		}
	}
}

// closeOutdated closes the links that follow a file whose newest version the ledger lacks. That may have been a redaction.
func (b *builder) closeOutdated(l *line) {
	id := l.Location.ID
	if l.Newest == nil || b.isErased(id) {
		return
	}
	_, v, err := filerecords.NewestIncludingTrash(b.ledger, id)
	if !b.ok(err) || b.isNewer(v.Created, l) {
		return
	}
	messagesMayDiffer := v.NamesMailedVersion() && v.Number != l.Newest.Number
	if filerecords.DigestOf(v.Root) == l.Newest.Content && !messagesMayDiffer {
		return
	}
	for _, g := range collect(b, authz.GrantsOfFile(b.later, id)) {
		for _, f := range b.filesOf(&g, id) {
			if linkstate.FollowsChanges(&g, f) && !b.offersOnlySent(f) {
				b.closeLink(&g, closure.OlderContent)
			}
		}
	}
	if folders, isLive := ancestors(id, b.place); isLive {
		b.closeFolderLinks(folders)
	}
}
