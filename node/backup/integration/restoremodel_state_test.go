package integration

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A modelState is a snapshot of a cluster's data and of who can access it.
//
// Each account and each shared folder has a drive, identified by an AccountID. A root is the CID of a version's
// content.
type modelState struct {
	drives   map[authz.AccountID]bool
	shared   []authz.AccountID // the drives of shared folders
	entries  []modelEntry      // in a repeatable order
	files    map[authz.FileID]modelFile
	versions map[cid.Cid]filerecords.Version
	nested   map[authz.AccountID]drivetree.SharedFolder

	held  map[authz.AccountID]bool // drives in which nothing can be permanently deleted
	holds map[authz.AccountID]bool // those for which a legal hold is the reason

	mayRead, mayManage map[driveAccess]bool

	// Only observe fills these.
	places      map[authz.FileID]place
	exposed     map[access][]ground
	links       map[authz.GrantID]observedLink
	mainAccount map[authz.AccountID]authz.AccountID // differs for a merged account
	policies    map[string]string                   // by the name of the kind of record
	revoked     map[linkVisitor]bool                // see model
}

// A place says where a file, a folder or the top of a drive is.
type place struct {
	drive   authz.AccountID
	path    string
	ids     string // its own, and those of all folders and drives around it
	members []drivetree.Grantee
}

func (p place) isWithin(id authz.FileID) bool { return strings.Contains(p.ids, string(id)) }

type modelEntry struct {
	drivetree.Entry
	path    string
	trashed bool
	members []drivetree.Grantee
}

type modelFile struct {
	drive    authz.AccountID
	path     string
	roots    []cid.Cid // oldest first
	versions []filerecords.Version
	expiring bool // in the trash, or in a shared folder that is scheduled for deletion
}

func (f modelFile) newest() cid.Cid { return f.roots[len(f.roots)-1] }

// A driveAccess pairs an account with a drive that it might read.
type driveAccess struct{ account, drive authz.AccountID }

// has reports whether a file, a folder or a shared folder exists.
func (s *modelState) has(id authz.FileID) bool {
	return s.drives[authz.AccountID(id)] || slices.ContainsFunc(s.entries, func(e modelEntry) bool { return e.ID == id })
}

func (s *modelState) isInTrash(id authz.FileID) bool { return s.places[id].isWithin(drivetree.Trash) }

func (s *modelState) stores(id authz.FileID, root cid.Cid) bool {
	return slices.Contains(s.files[id].roots, root)
}

// readTree reads all drives, and checks that the tree and the files agree.
func (m *model) readTree(n *nodetest.Node) *modelState {
	m.T.Helper()
	return nodetest.ReadLedger(m.T, n, func(tx *replication.Tx) (*modelState, error) {
		s := &modelState{
			drives:   map[authz.AccountID]bool{},
			files:    map[authz.FileID]modelFile{},
			versions: map[cid.Cid]filerecords.Version{},
			held:     map[authz.AccountID]bool{},
			holds:    map[authz.AccountID]bool{},
			nested:   map[authz.AccountID]drivetree.SharedFolder{},

			mayRead:   map[driveAccess]bool{},
			mayManage: map[driveAccess]bool{},

			places:      map[authz.FileID]place{},
			exposed:     map[access][]ground{},
			links:       map[authz.GrantID]observedLink{},
			mainAccount: map[authz.AccountID]authz.AccountID{},
			policies:    map[string]string{},
			revoked:     maps.Clone(m.revoked),
		}
		abandoned, err := m.readDrives(tx, s)
		if err != nil {
			return nil, err
		}
		if err := m.readEntries(tx, s, abandoned); err != nil {
			return nil, err
		}

		for id := range s.drives {
			for f, err := range filerecords.Files(tx, id) {
				if err != nil || s.files[f.ID].drive != id {
					return nil, fmt.Errorf("file %q of %s has no entry there: %v", f.Name, m.driveName(id), err)
				}
			}
		}
		return s, nil
	})
}

// readDrives adds every drive to s, with its legal hold and its readers. It returns which shared folders are scheduled
// for deletion because their last member has left.
func (m *model) readDrives(tx *replication.Tx, s *modelState) (abandoned map[authz.AccountID]bool, err error) {
	for a, err := range authz.Accounts(tx) {
		if err != nil {
			return nil, err
		}
		if a.Status != authz.Gone {
			s.drives[a.ID] = true
		}
	}

	abandoned = map[authz.AccountID]bool{}
	for folder, err := range drivetree.SharedFolders(tx) {
		if err != nil {
			return nil, err
		}
		s.drives[folder.Drive] = true
		s.shared = append(s.shared, folder.Drive)
		if folder.Parent != "" {
			s.nested[folder.Drive] = folder
			if e, err := drivetree.Find(tx, folder.Parent, folder.Entry); err != nil || e.Shared != folder.Drive {
				return nil, fmt.Errorf("%s has no entry in its parent: %v", m.driveName(folder.Drive), err)
			}
		}
		abandoned[folder.Drive] = !folder.AbandonedAt.IsZero()
	}
	slices.SortFunc(s.shared, func(a, b authz.AccountID) int {
		return cmp.Compare(m.ordinal(string(a)), m.ordinal(string(b)))
	})

	memberships := map[authz.AccountID]int{}
	for id := range s.drives {
		s.held[id] = filerecords.Held(tx, id)
		for _, around := range drivetree.Enclosing(tx, id) {
			_, isHeld, _ := filerecords.LoadHold(tx, around)
			s.holds[id] = s.holds[id] || isHeld
		}
		for _, u := range m.users {
			s.mayRead[driveAccess{u.id, id}] = drivetree.RightOf(tx, u.id, id) > 0
			if _, err := drivetree.MemberOf(tx, id, u.id); err == nil {
				memberships[u.id]++
			}
			s.mayManage[driveAccess{u.id, id}] = drivetree.RightOf(tx, u.id, id) == drivetree.Manage
		}
	}
	for _, u := range m.users {
		if len(drivetree.SharedWith(tx, u.id)) != memberships[u.id] {
			return nil, fmt.Errorf("%s is a member of a deleted folder", u.name)
		}
	}
	return abandoned, nil
}

// readEntries adds every file and folder to s, and checks that each is reachable and counted against its quota.
func (m *model) readEntries(tx *replication.Tx, s *modelState, abandoned map[authz.AccountID]bool) error {
	for key, value := range tx.Scan(drivetree.EntryPrefix(), replication.PrefixEnd(drivetree.EntryPrefix())) {
		e, err := drivetree.DecodeEntry(key, value)
		if err != nil {
			return err
		}
		path, trashed, err := m.pathOf(tx, e)
		if err != nil || !s.drives[e.Drive] {
			return fmt.Errorf("entry %q of %s is not reachable: %v", e.Name, m.driveName(e.Drive), err)
		}
		if _, isNested := s.nested[e.Drive]; isNested && !trashed {
			trashed = !must.Value[bool](m.T)(drivetree.IsLive(tx, drivetree.SharedTop(e.Drive)))
		}
		members, err := drivetree.FileGrantees(tx, e.ID)
		if err != nil {
			return err
		}
		s.entries = append(s.entries, modelEntry{Entry: e, path: path, trashed: trashed, members: members})
		if e.Folder {
			continue
		}

		f := modelFile{drive: e.Drive, path: path, expiring: trashed || abandoned[e.Drive]}
		for v, err := range filerecords.Versions(tx, e.ID) {
			if err != nil {
				return err
			}
			if !filerecords.Stores(tx, e.Drive, v.Root) {
				return fmt.Errorf("%s does not count against the quota", path)
			}
			f.roots = append(f.roots, v.Root)
			f.versions = append(f.versions, v)
			s.versions[v.Root] = v
		}
		if len(f.roots) == 0 {
			return fmt.Errorf("%s has no version", path)
		}
		s.files[e.ID] = f
	}

	// Number new entries in path order, then sort by number, so that the order does not depend on random IDs.
	slices.SortFunc(s.entries, func(a, b modelEntry) int { return cmp.Compare(a.path, b.path) })
	for _, e := range s.entries {
		m.ordinal(string(e.ID))
	}
	slices.SortFunc(s.entries, func(a, b modelEntry) int {
		return cmp.Compare(m.ordinal(string(a.ID)), m.ordinal(string(b.ID)))
	})
	return nil
}

// pathOf follows an entry's parents within its drive.
func (m *model) pathOf(tx *replication.Tx, e drivetree.Entry) (path string, trashed bool, err error) {
	for range 100 {
		path = "/" + e.Name + path
		switch e.Parent {
		case drivetree.Top, drivetree.SharedTop(e.Drive):
			return m.driveName(e.Drive) + ":" + path, false, nil
		case drivetree.Attachments, drivetree.Trash:
			return m.driveName(e.Drive) + ":" + string(e.Parent) + path, e.Parent == drivetree.Trash, nil
		}
		e, err = drivetree.Find(tx, e.Drive, e.Parent)
		if err != nil {
			return "", false, err
		}
	}
	return "", false, errors.New("its folders form a cycle")
}

// readPlaces adds the place of each file, folder and drive to s. A member's entry for a shared folder is only a membership.
func (m *model) readPlaces(tx *replication.Tx, s *modelState) {
	parents := map[authz.FileID]authz.FileID{}
	for id := range s.drives {
		members := must.Value[[]drivetree.Grantee](m.T)(drivetree.Grantees(tx, id))
		s.places[drivetree.SharedTop(id)] = place{drive: id, path: m.driveName(id), members: members}
	}
	for _, e := range s.entries {
		if e.Shared != "" && s.nested[e.Shared].Entry != e.ID {
			continue
		}
		id := e.Resource().ID
		if e.Shared == "" {
			s.places[id] = place{drive: e.Drive, path: e.path, members: e.members}
		}
		parents[id] = e.Parent
		if e.Parent == drivetree.Top || e.Parent == drivetree.Attachments || e.Parent == drivetree.Trash {
			parents[id] = e.Parent + drivetree.SharedTop(e.Drive)
			parents[parents[id]] = drivetree.SharedTop(e.Drive)
		}
	}
	for id, p := range s.places {
		for above := id; above != ""; above = parents[above] {
			p.ids += fmt.Sprintf("%s restricted:%t in ", above, s.nested[authz.AccountID(above)].Restricted)
		}
		s.places[id] = p
		m.paths[id] = cmp.Or(m.paths[id], p.path)
	}
}
