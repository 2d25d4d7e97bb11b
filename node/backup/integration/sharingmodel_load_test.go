package integration

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A snapshot is a copy of the world. Its keys, and the pointers in its values, are the objects of the current world.
type snapshot struct {
	users   map[*worldUser]worldUser
	entries map[*worldEntry]worldEntry
	links   map[*worldLink]worldLink
	linked  map[*linkedEntry]linkedEntry

	// Of each live file: its drive, its teams, and the folder links that offer it.
	driveOf  map[*worldEntry]*worldEntry
	teamsOf  map[*worldEntry][]*worldEntry
	offering map[*worldEntry][]*linkedEntry
}

func (w *world) snapshot() *snapshot {
	s := &snapshot{
		users: map[*worldUser]worldUser{}, entries: map[*worldEntry]worldEntry{},
		links: map[*worldLink]worldLink{}, linked: map[*linkedEntry]linkedEntry{},
		driveOf: map[*worldEntry]*worldEntry{}, teamsOf: map[*worldEntry][]*worldEntry{}, offering: map[*worldEntry][]*linkedEntry{},
	}
	for _, u := range w.people {
		s.users[u] = *u
	}
	for _, e := range w.entries {
		copied := *e
		copied.versions = slices.Clone(e.versions)
		copied.hadBy = maps.Clone(e.hadBy)
		copied.memberSince = maps.Clone(e.memberSince)
		copied.mountedIn = maps.Clone(e.mountedIn)
		s.entries[e] = copied
		if e.isLiveFile() {
			s.driveOf[e], s.teamsOf[e] = e.drive(), e.sources()
			s.offering[e] = matching(w.folderLinksAround(e), func(f *linkedEntry) bool { return w.offersNow(f, e) })
		}
	}
	for _, f := range w.linkedEntries() {
		s.links[f.link] = *f.link
		s.linked[f] = *f
	}
	return s
}

// loadWorld returns the world to its state at the backup, and reads from the node what the restore has taken away. It reads only
// stored facts, and no decision about access. Entries and links that the node lacks are still tried.
func (s *sharingModel) loadWorld() {
	tree := s.readTree(s.Node)
	nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (any, error) {
		for _, e := range s.entries {
			s.loadEntry(tx, tree, e)
		}
		for _, u := range s.people {
			s.loadUser(tx, u)
		}
		for _, l := range s.sent {
			s.loadLink(tx, l)
		}
		return nil, nil
	})
	for e, saved := range s.backup.entries {
		if !e.deleted && !e.isFolder() && e.newest() != saved.newest() { // the restore has repeated the deletion of its newest version
			s.comeBack(e, e.current(), false)
		}
	}
	for _, u := range s.activeUsers() {
		s.connect(u)
	}
}

func (s *sharingModel) loadUser(tx *replication.Tx, u *worldUser) {
	hadLeft := u.left
	if before, existed := s.backup.users[u]; existed {
		*u = before
	}
	account, err := authz.LoadAccount(tx, authz.AccountID(u.id))
	if err != nil || account.Status == authz.Gone {
		u.left = true
		u.home.deleted = true
	}
	u.inGroup = drivetree.IsInGroup(tx, s.group.name, authz.AccountID(u.id))
	u.disabled = !u.left && account.Status != authz.Active
	u.keepsLinks = u.disabled && account.KeepLinks
	u.isRetired = u.disabled && (hadLeft || u.isRetired)
}

func (s *sharingModel) loadEntry(tx *replication.Tx, tree *modelState, e *worldEntry) {
	before, existed := s.backup.entries[e]
	if existed {
		*e = before
	}
	id := authz.FileID(e.id)
	isBuiltIn := id == drivetree.Top || id == drivetree.Attachments
	e.deleted = e.deleted || !existed || !isBuiltIn && !tree.has(id)
	if e.deleted || isBuiltIn {
		return
	}

	s.loadMembers(tx, e)
	if !e.isFolder() {
		e.versions = s.storedVersions(tx, e)
	}
}

func (s *sharingModel) loadMembers(tx *replication.Tx, e *worldEntry) {
	id := authz.FileID(e.id)
	grantees := must.Value[[]drivetree.Grantee](s.T)(drivetree.FileGrantees(tx, id))
	if e.isSharedFolder() {
		grantees = must.Value[[]drivetree.Grantee](s.T)(drivetree.Grantees(tx, authz.AccountID(id)))
	}
	e.forbids = drivetree.ForbidsOutsideLinks(tx, authz.AccountID(id))
	e.members = map[*worldUser]permission{}
	for _, grantee := range grantees {
		member := s.group
		if !grantee.Group {
			member = matching(s.people, func(u *worldUser) bool { return u.id == string(grantee.Account) })[0]
		}
		e.members[member] = parsePermission(grantee.Right.String())
	}
}

func (s *sharingModel) storedVersions(tx *replication.Tx, e *worldEntry) (texts []string) {
	for v, err := range filerecords.Versions(tx, authz.FileID(e.id)) {
		must.OK(s.T, err)
		texts = append(texts, s.textOf(s.Node, v))
	}
	return texts
}

// versionNumbers returns the number of each of e.versions.
func (s *sharingModel) versionNumbers(e *worldEntry) []uint32 {
	numbers := nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) (numbers []uint32, _ error) {
		for v, err := range filerecords.Versions(tx, authz.FileID(e.id)) {
			must.OK(s.T, err)
			numbers = append(numbers, v.Number)
		}
		return numbers, nil
	})
	if len(numbers) != len(e.versions) {
		s.T.Fatalf("%s has the versions %d, want %q", e, numbers, e.versions)
	}
	return numbers
}

func (s *sharingModel) grantID(l *worldLink) authz.GrantID {
	return must.Value[authz.GrantID](s.T)(authz.ParseGrantID(l.id))
}

// storedGrant returns the zero value if the node lacks the link.
func (s *sharingModel) storedGrant(tx *replication.Tx, l *worldLink) authz.Grant {
	g, err := authz.LoadGrant(tx, s.grantID(l))
	if !errors.Is(err, authz.ErrNotFound) {
		must.OK(s.T, err)
	}
	return g
}

// loadLink keeps the world's revocations and recipients, which must survive a restore.
func (s *sharingModel) loadLink(tx *replication.Tx, l *worldLink) {
	before, existed := s.backup.links[l]
	if !existed || l.lost {
		l.revoked = true
		l.lost = true
		return
	}
	g := s.storedGrant(tx, l)
	l.sender, l.hasOriginal = before.sender, before.hasOriginal
	l.files = before.files
	l.revoked = l.revoked || !g.RevokedAt.IsZero() || len(g.Files) == 0
	l.linkSettings = linkSettings{expires: g.Expires, limit: int(g.MaxDownloads), uploadLimit: g.MaxUploadBytes}
	if g.Password != "" {
		l.password = cmp.Or(s.passwords[g.Password], lostPassword)
	}
	l.uploaded = authz.LoadUploadUsage(tx, g.ID).Bytes

	for _, f := range l.files {
		wasRevoked := f.revoked
		*f = s.backup.linked[f]
		f.revoked = wasRevoked
		i := slices.IndexFunc(g.Files, func(stored authz.GrantFile) bool { return stored.Name == f.name })
		if i < 0 {
			f.revoked = true
			continue
		}
		stored := g.Files[i]
		f.revoked = f.revoked || !stored.RevokedAt.IsZero()
		f.withdrawn = !stored.Withdrawn.IsZero() || !f.entry.isFolder() && !slices.Contains(f.entry.versions, f.sentText)
		if stored.Mode == authz.Pinned && !f.pinned {
			f.pinned, f.hasCause = true, stored.Cause != ""
			if len(stored.Kept) > 0 {
				f.keptAs = s.texts[must.Value[cid.Cid](s.T)(cid.Cast(stored.Kept))]
			}
		}
		f.downloads = int(authz.DownloadsUsed(tx, g.ID, stored.File))
		if !slices.Contains(f.entry.versions, f.keptAs) || len(stored.Kept) == 0 {
			f.keptAs = ""
		}
	}
}
