package integration

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/reopening"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// This file states the invariant of a restore or a rollback, for both models. It is deliberately free of exceptions: if a history
// breaks it, change the product.

// A verdict compares three states of a cluster.
type verdict struct {
	*model
	scenario string
	node     *nodetest.Node
	old      *modelState // in the backup or the snapshot
	later    *modelState // at the end of the revocation journal
	got      *modelState // of node
}

func (m *model) judge(scenario string, n *nodetest.Node, old, later *modelState) verdict {
	m.maintain(n) // or its first background run could fall between the observation and the checks
	return verdict{model: m, scenario: scenario, node: n, old: old, later: later, got: m.observe(n)}
}

// after observes the node again.
func (v verdict) after(event string) verdict {
	return v.judge(v.scenario+", "+event, v.node, v.old, v.later)
}

func (v verdict) errorf(format string, args ...any) {
	v.T.Helper()
	v.T.Errorf(v.scenario+": "+format, args...)
}

// checkEach reports the accesses of a state that are wrong.
func (v verdict) checkEach(s *modelState, problem string, isWrong func(access) bool) {
	v.T.Helper()
	var wrong []string
	for x := range s.exposed {
		if isWrong(x) {
			wrong = append(wrong, v.describeAccess(x))
		}
	}
	if slices.Sort(wrong); len(wrong) > 0 {
		v.errorf("%s:\n%s", problem, strings.Join(wrong, "\n"))
	}
}

// checkInvariant is for every comparison with a later state, unless the operator has asked for the waiver.
func (v verdict) checkInvariant() verdict {
	v.checkIsFromBackup()
	v.checkEach(v.got, "the later state does not expose", func(x access) bool { return !v.isConfirmed(x) })
	v.checkRevocations()
	v.checkKeeps(func(id authz.FileID, root cid.Cid) bool { return v.isKept(id, root) || v.hasMoved(id, root) })
	v.checkHolds(v.later)
	v.checkPolicies()
	v.checkUnchangedIsOpen()
	return v
}

// checkWaiver is for --revocations-only, which compares neither content nor its place nor the trash, and deletes nothing.
func (v verdict) checkWaiver() {
	v.checkIsFromBackup()
	v.checkEach(v.got, "the later state does not expose", func(x access) bool {
		isInPlace := v.later.places[x.entry].ids == v.old.places[x.entry].ids && !v.later.isInTrash(x.entry) ||
			v.later.drives[authz.AccountID(x.entry)]
		return x.link == authz.GrantID{} && !x.root.Defined() && isInPlace && !v.isConfirmed(x)
	})
	v.checkRevocations()
	v.checkKeepsEverything()
	v.checkHolds(v.old)
	v.checkHolds(v.later)
	v.checkPolicies()
	v.checkUnchangedIsOpen()
}

// checkReopened is for a cluster in which people have reopened things. A link then has its later password, if that was replaced.
func (v verdict) checkReopened() {
	v.checkRevocations()
	v.checkRecords()
	v.checkEach(v.got, "the backup does not expose", func(x access) bool {
		x.password = v.passwords[v.old.links[x.link].Password]
		return !v.old.allows(x)
	})
}

// isConfirmed reports whether the later state allows x. It has no rights to what it lacks, so there only the content counts.
func (v verdict) isConfirmed(x access) bool {
	_, exists := v.later.places[x.entry]
	return v.later.allows(x) || x.entry != "" && !exists
}

func (v verdict) checkIsFromBackup() {
	v.checkEach(v.got, "the backup does not expose", func(x access) bool { return !v.old.allows(x) })
	v.checkRecords()
}

// checkRecords checks that nothing was created or moved, and that all content is intact.
func (v verdict) checkRecords() {
	for id, p := range v.got.places {
		if p.ids+p.path != v.old.places[id].ids+v.old.places[id].path {
			v.errorf("%s is %q in the backup", p.path, v.old.places[id].path)
		}
		for _, root := range v.got.files[id].roots {
			if !v.old.stores(id, root) {
				v.errorf("%s has the new version %q", p.path, v.texts[root])
			}
		}
	}
	v.checkLinkTerms(v.old)
	v.checkContent()
	v.checkQuotas()
}

// checkLinkTerms checks that links have a password if they have one in a state, and do not expire later.
func (v verdict) checkLinkTerms(s *modelState) {
	for id, l := range v.got.links {
		bound, exists := s.links[id]
		if exists && l.RevokedAt.IsZero() && (outlasts(l.Expires, bound.Expires) || l.Password == "" && bound.Password != "") {
			v.errorf("%s has the settings %+v, want %+v", v.nameOfLink(id), l.LinkSettings, bound.LinkSettings)
		}
	}
}

// checkRevocations checks what neither a waiver nor a person can bring back.
func (v verdict) checkRevocations() {
	v.checkEach(v.got, "this was revoked", func(x access) bool {
		isMembership := v.later.drives[authz.AccountID(x.entry)] && v.later.places[x.entry].ids == v.old.places[x.entry].ids
		password := v.passwords[v.later.links[x.link].Password]
		return (x.credential != "" || isMembership) && !v.later.allows(x) || password != "" && x.password != password ||
			v.later.revoked[linkVisitor{link: x.link}] || v.later.revoked[linkVisitor{x.link, visitor{address: x.address}}]
	})
	v.checkLinkTerms(v.later)
}

// hasMoved reports whether a file is gone, but its content is in a new one. A move to another drive is a copy and a deletion.
func (v verdict) hasMoved(id authz.FileID, root cid.Cid) bool {
	return !v.later.has(id) && v.old.files[id].newest() == root && slices.ContainsFunc(v.later.entries, func(e modelEntry) bool {
		return v.later.stores(e.ID, root) && !v.old.stores(e.ID, root)
	})
}

// checkKeeps checks that the backup's folders and drives exist if they do later, and also the given versions.
func (v verdict) checkKeeps(mustKeep func(authz.FileID, cid.Cid) bool) {
	for id, p := range v.old.places {
		if v.old.files[id].roots == nil && v.later.has(id) && !v.got.has(id) {
			v.errorf("%s is lost", p.path)
		}
		for _, root := range v.old.files[id].roots {
			if mustKeep(id, root) && !v.got.stores(id, root) {
				v.errorf("%s has lost its version %q", p.path, v.texts[root])
			}
		}
	}
}

func (v verdict) checkKeepsEverything() {
	v.checkKeeps(func(authz.FileID, cid.Cid) bool { return true })
}

// checkHolds checks that what a state holds cannot be deleted, and that no hold is invented.
func (v verdict) checkHolds(s *modelState) {
	for id, p := range v.got.places {
		if s.holds[s.places[id].drive] && !v.got.held[p.drive] {
			v.errorf("%s is not under its legal hold", p.path)
		}
	}
	hasHeldEntry := map[authz.AccountID]bool{} // which has since moved to a held drive
	for id, p := range v.old.places {
		hasHeldEntry[p.drive] = hasHeldEntry[p.drive] || v.later.holds[v.later.places[id].drive]
	}
	for id, isHeld := range v.got.holds {
		isOwn := isHeld && !v.got.holds[v.got.nested[id].Parent] // a hold covers the subfolders that a restore brings back
		if isOwn && !v.old.holds[id] && !v.later.holds[id] && !v.later.holds[v.later.mainAccount[id]] && !hasHeldEntry[id] {
			v.errorf("%s has a legal hold that neither state has", v.driveName(id))
		}
	}
}

func (v verdict) listClosed() []api.Closed {
	return must.Value[[]api.Closed](v.T)(v.node.Admin().ListClosed(v.T.Context()))
}

// checkPolicies checks that a policy keeps its value, and waits for the operator if the later one differs.
func (v verdict) checkPolicies() {
	if !maps.Equal(v.got.policies, v.old.policies) {
		v.errorf("the policies are %q, want %q", v.got.policies, v.old.policies)
	}
	closed := v.listClosed()
	for _, policies := range []map[string]string{v.old.policies, v.later.policies} {
		for name := range policies {
			waits := slices.ContainsFunc(closed, func(c api.Closed) bool { return c.Name == name })
			if v.old.policies[name] != v.later.policies[name] && !waits {
				v.errorf("the %s differs, but does not wait for the operator", name)
			}
		}
	}
}

// checkUnchangedIsOpen checks that an access remains if both states give it on the same ground.
func (v verdict) checkUnchangedIsOpen() {
	changed := map[authz.GrantID]bool{}
	for id, l := range v.old.links {
		changed[id] = l.records != v.later.links[id].records
		for inner, p := range v.old.places {
			isLinked := slices.ContainsFunc(l.Files, func(f authz.GrantFile) bool { return p.isWithin(f.File) })
			changed[id] = changed[id] || isLinked && !v.isUnchanged(inner)
		}
	}
	for x := range v.old.exposed {
		changed[x.link] = changed[x.link] || !v.later.allows(x)
	}

	v.checkEach(v.old, "this is unchanged, but closed", func(x access) bool {
		if x.link != (authz.GrantID{}) {
			return !changed[x.link] && !v.got.allows(x)
		}
		return !v.got.allows(x) && slices.ContainsFunc(v.old.exposed[x], func(g ground) bool {
			return slices.Contains(v.later.exposed[x], g) && v.isUnchanged(g.file)
		})
	})
}

// isUnchanged reports whether a file or folder is in the same place later, with all its versions. It may have newer ones.
func (v verdict) isUnchanged(id authz.FileID) bool {
	return v.old.places[id].ids == v.later.places[id].ids &&
		!slices.ContainsFunc(v.old.files[id].versions, func(old filerecords.Version) bool { return !v.hasVersionLater(id, old) })
}

// isKept reports whether the later state still has a version of the backup, rather than a new one with the same content.
func (v verdict) isKept(id authz.FileID, root cid.Cid) bool {
	return slices.ContainsFunc(v.old.files[id].versions, func(old filerecords.Version) bool {
		return old.Root == root && v.hasVersionLater(id, old)
	})
}

func (v verdict) hasVersionLater(id authz.FileID, old filerecords.Version) bool {
	return slices.ContainsFunc(v.later.files[id].versions, func(later filerecords.Version) bool {
		return later.Root == old.Root && later.Number == old.Number
	})
}

func (v verdict) isErased(root cid.Cid) bool {
	_, exists := v.later.versions[root]
	return root.Defined() && !exists && !v.thinned[root]
}

// checkDeletionsAreRepeated checks that no file remains of which all content was permanently deleted.
func (v verdict) checkDeletionsAreRepeated() verdict {
	for _, f := range v.got.files {
		if !slices.ContainsFunc(f.roots, func(root cid.Cid) bool { return !v.isErased(root) }) {
			v.errorf("the deleted file %s is back", f.path)
		}
	}
	return v
}

// checkMaintenance checks that the restored cluster does not go on to delete a file that is in use in the later state.
func (v verdict) checkMaintenance() {
	v.maintain(v.node)
	after := v.readTree(v.node)
	for id, f := range v.got.files {
		if v.later.has(id) && !v.later.files[id].expiring && after.files[id].roots == nil {
			v.errorf("maintenance has deleted %s, which is %s in the later state", f.path, v.later.files[id].path)
		}
	}
}

// checkReopening lets a user reopen one subject, and then the operator all of them.
func (v verdict) checkReopening() {
	for _, i := range v.random.Perm(len(v.users)) {
		if v.got.isActive(v.users[i].id) && v.checkReopeningBy(v.users[i]) {
			break
		}
	}

	reopened := must.Value[api.Reopened](v.T)(v.node.Admin().Reopen(v.T.Context(), api.ReopenRequest{All: true, Restored: true}))
	v = v.after("all reopened")
	v.checkReopened()
	v.checkEach(v.got, "this was erased", func(x access) bool { return v.isErased(x.root) })
	for _, c := range reopened.Remaining {
		if c.Kind != api.ClosedLink && v.isUnchanged(authz.FileID(c.ID)) {
			v.errorf("%+v stays closed", c)
		}
	}
	for id, f := range v.got.files {
		p := v.got.places[id]
		isClosed := slices.ContainsFunc(reopened.Remaining, func(c api.Closed) bool { return p.isWithin(authz.FileID(c.ID)) })
		for _, u := range v.users {
			isReader := v.got.mayRead[driveAccess{u.id, f.drive}] && v.got.isActive(u.id)
			if isReader && !f.expiring && !isClosed && !v.got.allows(access{user: u.id, root: f.newest()}) {
				v.errorf("%s cannot read %s", u.name, f.path)
			}
		}
	}
}

// checkReopeningBy checks that a user decides only on what is theirs in both states, and that reopening a subject opens nothing else.
// It reports whether the user had anything to reopen.
func (v verdict) checkReopeningBy(u *modelUser) bool {
	service, caller := reopening.Service{Operator: v.node.Operator()}, must.Value[authtypes.Caller](v.T)(v.tryLogIn(v.node, u))
	closed := must.Value[api.ClosedList](v.T)(service.ListClosed(v.T.Context(), caller)).Closed
	for _, c := range closed {
		manages := access{user: u.id, entry: authz.FileID(c.ID), right: drivetree.Manage}
		id, _ := authz.ParseGrantID(c.ID)
		isTheirs := v.old.links[id].Account == u.id || v.old.allows(manages) && v.later.allows(manages)
		if !isTheirs {
			v.errorf("%s may reopen %+v", u.name, c)
		}
	}
	if len(closed) == 0 {
		return false
	}

	c := choose(v.model, closed)
	if _, err := service.Reopen(v.T.Context(), caller, api.ReopenRequest{IDs: []string{c.ID}}); !errors.Is(err, reopening.ErrFileClosed) {
		must.OK(v.T, err)
	}
	before := v.got
	v = v.after(fmt.Sprintf("%s has reopened %q", u.name, c.Name))
	v.checkEach(v.got, "this has opened too", func(x access) bool {
		for id, p := range v.got.places {
			if p.isWithin(authz.FileID(c.ID)) && (x.entry == id || v.got.stores(id, x.root)) {
				return false
			}
		}
		return !before.allows(x) && x.link.String() != c.ID
	})
	return true
}

// checkContent downloads all content.
func (v verdict) checkContent() {
	for root, version := range v.got.versions {
		if isRecorded, _ := nodetest.HeldBy(v.T, v.node, root); !isRecorded {
			v.errorf("the blocks of %q will be collected as garbage", v.texts[root])
		}
		if text := v.textOf(v.node, version); text != v.texts[root] {
			v.errorf("read %q, want %q", text, v.texts[root])
		}
	}
}

func (m *model) textOf(n *nodetest.Node, v filerecords.Version) string {
	key := must.Value[[32]byte](m.T)(v.RootKey(n.Cluster.Keys))
	content := must.Value[io.ReadSeekCloser](m.T)(n.Blobs.Open(m.T.Context(), v.Root, key))
	defer content.Close()
	return string(must.Value[[]byte](m.T)(io.ReadAll(content)))
}

// checkQuotas checks that the content of each shared folder counts once against its quota.
func (v verdict) checkQuotas() {
	must.OK(v.T, v.node.Cluster.Ledger.View(func(tx *replication.Tx) error {
		usage := map[authz.AccountID]int64{}
		for _, id := range v.got.shared {
			for root, version := range v.got.versions {
				if slices.ContainsFunc(v.got.entries, func(e modelEntry) bool { return e.Drive == id && v.got.stores(e.ID, root) }) {
					usage[drivetree.QuotaHolder(tx, id)] += version.Size
				}
			}
		}
		for _, id := range v.got.shared {
			if used, want := filerecords.Space(tx, id), usage[drivetree.QuotaHolder(tx, id)]; used != want {
				v.errorf("%s uses %d bytes, want %d", v.driveName(id), used, want)
			}
		}
		return nil
	}))
}
