package integration

import (
	"cmp"
	"maps"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// This file has the moves between drives of TestSharingModel.

// moveAnything also moves folders that contain shared ones.
func (s *sharingModel) moveAnything() {
	e := s.pickEntry(func(e *worldEntry) bool {
		return isMovable(e) && (e.isFolder() || len(e.versions) > 1 || len(e.members) > 0)
	})
	u := pickNoted(s, matching(s.usersWith(mayRead, e), func(u *worldUser) bool { return s.driveRight(u, e.container()) >= mayRead }))
	to := s.pickDestination(func(to *worldEntry) bool {
		isInside := to.isWithin(e) || slices.ContainsFunc(s.sharedBelow(e), to.isInside)
		return s.right(u, to) >= mayWrite && to.drive() != e.container() && !isInside
	})
	s.moveAcross(u, e, to, s.newName("moved"))
}

func (s *sharingModel) moveAcross(u *worldUser, e, to *worldEntry, name string) {
	from, dest := e.container(), to.drive()
	mounts := s.sharedBelow(e)
	isNotTheirs := func(inner *worldEntry) bool { return inner.nested || s.driveRight(u, inner) < mayManage }
	step := api.DriveStep{Move: e.id, In: to.id, Name: name}
	s.preview(u, api.AccessAction{Steps: []api.DriveStep{step}})
	_, err := s.clients[u].BatchUpdate(s.T.Context(), step)
	if !s.outcome(s.rightToRemove(u, e) >= mayWrite && (from.owner == nil || !slices.ContainsFunc(mounts, isNotTheirs)), err) {
		return
	}

	// A restricted folder takes its members along, so nothing changes inside it.
	affected := matching(s.subtree(e), func(inner *worldEntry) bool { return slices.Contains(inner.sources(), from) })
	leavesTeam := from.outermost() != dest.outermost()
	leavesCopies := leavesTeam && s.driveRight(u, from) < mayManage
	s.noteOffersBeforeMove(e)
	s.closeFolderLinks(affected, from, dest)
	if leavesTeam || leavesRestriction(from, dest) {
		for _, inner := range s.entries {
			if inner.trashed && inner.parent.isWithin(e) && slices.Contains(inner.parent.sources(), from) ||
				inner.trashed && inner.container().nested && slices.Contains(affected, inner.container()) {
				defer func() { inner.leftFolder, inner.parent = cmp.Or(inner.leftFolder, inner.parent), from }()
			}
		}
	}
	s.addLeftovers(u, e, matching(affected, func(inner *worldEntry) bool { return leavesCopies && s.hasOtherAuthor(u, inner) }))

	outermostNested := matching(s.subtree(e), func(inner *worldEntry) bool { return inner.nested && inner.container() == from })
	e.parent = to
	for _, inner := range matching(mounts, func(*worldEntry) bool { return from.owner != nil }) {
		inner.parent, inner.nested, inner.restricted = inner.mountedIn[u], true, true
	}
	for _, inner := range matching(outermostNested, func(*worldEntry) bool { return dest.owner != nil }) {
		if !inner.restricted {
			inner.members[u] = mayManage
		}
		inner.mountedIn[u], inner.parent, inner.nested, inner.restricted = inner.parent, nil, false, false
	}
	for _, file := range matching(affected, (*worldEntry).isLiveFile) {
		if leavesTeam {
			file.broughtBy, file.broughtVersion = u, slices.Max(s.versionNumbers(file))
		}
		delete(file.members, file.drive().owner)
		if leavesRestriction(dest, from) {
			s.endSharesOfOthers(file)
		}
	}
	s.pinMailed(e)
	s.markIfLikeUpload(e)
}

func (s *sharingModel) closeFolderLinks(moved []*worldEntry, from, dest *worldEntry) {
	for _, f := range matching(s.linkedEntries(), func(f *linkedEntry) bool { return f.entry.isFolder() && slices.Contains(moved, f.entry) }) {
		f.hasCause = f.hasCause || !f.link.isRequest && slices.ContainsFunc(editorsOf(dest), func(u *worldUser) bool {
			return u != f.link.sender && !slices.Contains(editorsOf(from), u) && (u == s.group || s.driveRight(u, from) < mayWrite)
		})
	}
}

// hasOtherAuthor reads the authors of a file's versions from the node. What a user has just brought does not count.
func (s *sharingModel) hasOtherAuthor(u *worldUser, e *worldEntry) bool {
	return nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (bool, error) {
		for v, err := range filerecords.Versions(tx, authz.FileID(e.id)) {
			if e.broughtBy == u && v.Number <= e.broughtVersion {
				continue
			}
			if err != nil || string(drivetree.CurrentAccount(tx, v.By)) != u.id {
				return true, err
			}
		}
		return false, nil
	})
}

// addLeftovers checks that a move has left nothing in the trash but copies of the given files, and adds those to the world.
func (s *sharingModel) addLeftovers(u *worldUser, moved *worldEntry, want []*worldEntry) {
	drive := authz.AccountID(moved.container().id)
	if owner := moved.container().owner; owner != nil {
		drive = authz.AccountID(owner.id)
	}
	var visit func(tx *replication.Tx, folder authz.FileID, parent *worldEntry)
	visit = func(tx *replication.Tx, folder authz.FileID, parent *worldEntry) {
		for stored, err := range drivetree.List(tx, drive, folder, "") {
			must.OK(s.T, err)
			if s.entryByID(string(stored.Resource().ID)) != nil {
				continue
			}
			copied := s.add(parent, stored.Name, string(stored.ID))
			copied.trashed, copied.deletedFor = folder == drivetree.Trash, moved.container().sources()
			copied.versions = s.storedVersions(tx, copied)
			visit(tx, stored.ID, copied)
			if stored.Folder {
				continue
			}
			i := slices.IndexFunc(want, func(e *worldEntry) bool {
				return slices.Equal(e.versions, copied.versions) && (e == moved || s.stat(u, e.id, "").Name == stored.Name)
			})
			if i < 0 {
				s.T.Fatalf("the move has left %s with the versions %q", copied, copied.versions)
			}
			copied.hadBy, copied.receivedIn = maps.Clone(want[i].hadBy), want[i].receivedIn
			s.copyOffers(want[i], copied)
			want = slices.Delete(want, i, i+1)
		}
	}
	nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (any, error) {
		visit(tx, drivetree.Trash, moved.parent)
		return nil, nil
	})
	if len(want) > 0 {
		s.T.Fatalf("the team's trash has no copy of %s", want)
	}
}
