package integration

import (
	"net/http"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// sharingUserOperations are the operations of TestSharingModel on accounts and members.
var sharingUserOperations = []sharingOperation{
	{"share a folder", 3, 3, (*sharingModel).convertFolder},
	{"set a folder's member", 2, 5, (*sharingModel).setFolderMember},
	{"set a file's member", 3, 4, (*sharingModel).setFileMember},
	{"join or leave the group", 0, 2, func(s *sharingModel) { s.toggleGroup(pickNoted(s, s.activeUsers())) }},
	{"disable", 0, 1, (*sharingModel).disable},
	{"enable", 6, 6, (*sharingModel).enable},
	{"offboard", 0, 2, (*sharingModel).offboardUser},
	{"merge accounts", 0, 2, (*sharingModel).mergeUsers},
	{"add a successor", 3, 3, (*sharingModel).hireSuccessor},
	{"delete an offboarded account", 0, 3, (*sharingModel).deleteLeaver},
}

func (s *sharingModel) hire(name string, r api.AccountRequest) {
	added := must.Value[api.AccountAdded](s.T)(s.Node.Admin().AddAccount(s.T.Context(), r))
	mailbox := nodetest.MailboxAt(r.Address, s.mail.Addr)
	must.OK(s.T, s.Node.Admin().AddMailbox(s.T.Context(), mailbox))

	u := &worldUser{name: name, address: r.Address, id: added.Account}
	u.home = s.add(nil, name, api.DriveTop)
	u.home.owner = u
	u.attachments = s.add(u.home, "Attachments", api.DriveAttachments)
	s.people = append(s.people, u)
	s.connect(u)
}

// connect logs a user in from a named device, as the clients do.
func (s *sharingModel) connect(u *worldUser) {
	token := authz.NewSecret()
	login := authz.LogIn{Hash: token.Hash(), Account: authz.AccountID(u.id), Kind: authz.Device, Label: "laptop", Created: s.Node.Now()}
	nodetest.WriteLedger(s.T, s.Node, func(tx *replication.Tx) error { return authz.PutLogIn(tx, login) })
	s.clients[u] = &driveapi.Client{Site: "http://" + s.Node.Addrs.App, Token: token.Reveal(), HTTP: &http.Client{Transport: s.transport}}
}

func (s *sharingModel) colleaguesOf(u *worldUser) []*worldUser {
	return matching(s.activeUsers(), func(other *worldUser) bool { return other != u })
}

// pickMember returns a colleague or, unless it is empty, the group.
func (s *sharingModel) pickMember(u *worldUser) *worldUser {
	candidates := s.colleaguesOf(u)
	if slices.ContainsFunc(s.activeUsers(), func(u *worldUser) bool { return u.inGroup }) {
		candidates = append(candidates, s.group)
	}
	return pickNoted(s, candidates)
}

func folderMember(u *worldUser, may permission) api.FolderMember {
	return api.FolderMember{Address: u.address, Permission: may.String()}
}

func (s *sharingModel) convertFolder() {
	e := s.pickEntry(func(e *worldEntry) bool { return e.isLiveFolder() && !e.isBuiltIn() && e.drive().owner != nil })
	owner := e.drive().owner
	member := s.pickMember(owner)
	may := pickNoted(s, []permission{mayRead, mayWrite})
	r := api.ShareFolderRequest{Folder: e.id, Members: []api.FolderMember{folderMember(member, may)}}
	s.preview(owner, api.AccessAction{ID: e.id, Share: true})
	isNotTheirs := func(inner *worldEntry) bool { return inner.nested || s.driveRight(owner, inner) < mayManage }
	if s.outcome(!slices.ContainsFunc(s.sharedBelow(e), isNotTheirs), s.call(owner, "POST shared", r, nil)) {
		s.detachTrash(e)
		for _, inner := range s.sharedBelow(e) {
			inner.parent = inner.mountedIn[owner]
			inner.nested = true
			inner.restricted = true
		}
		e.mountedIn[owner] = e.parent
		e.parent = nil
		e.members = map[*worldUser]permission{owner: mayManage, member: may}
	}
}

// setFolderMember never changes the actor's own permission, so every folder keeps a manager.
func (s *sharingModel) setFolderMember() {
	e := s.pickEntry(func(e *worldEntry) bool { return e.isSharedFolder() && e.isLive() })
	u := s.pickActor(mayManage, e)
	member := s.pickMember(u)
	highest := mayManage
	if member == s.group {
		highest = mayWrite
	}
	may := s.pickPermission(e.members[member], highest)
	s.preview(u, api.AccessAction{ID: e.id, Member: new(folderMember(member, may))})
	if s.outcome(s.driveRight(u, e) == mayManage, s.call(u, "POST shared/"+e.id+"/members", folderMember(member, may), nil)) {
		s.changeMembers(func() { e.members[member] = may })
	}
}

func (s *sharingModel) setFileMember() {
	e := s.pickEntry((*worldEntry).isLiveFile)
	u := s.pickActor(mayManage, e)
	member := s.pickMember(u)
	may := s.pickPermission(e.members[member], mayWrite)
	r := api.FileMembersChange{Members: []api.FolderMember{folderMember(member, may)}}
	if s.outcome(s.driveRight(u, e) == mayManage, s.call(u, "POST files/"+e.id+"/members", r, nil)) {
		if e.members[member] == mayNothing {
			e.memberSince[member] = slices.Max(s.versionNumbers(e))
		}
		e.members[member] = may
	}
}

func (s *sharingModel) pickPermission(current, highest permission) permission {
	all := []permission{mayNothing, mayNothing, mayRead, mayWrite, mayManage}
	return pickNoted(s, matching(all, func(p permission) bool { return p != current && p <= highest }))
}

func (s *sharingModel) toggleGroup(u *worldUser) {
	r := api.GroupRequest{Name: s.group.name, Add: []string{u.id}}
	if u.inGroup {
		r.Add, r.Remove = nil, r.Add
	}
	must.Value[api.GroupStatus](s.T)(s.Node.Admin().ChangeGroup(s.T.Context(), r))
	s.changeMembers(func() { u.inGroup = !u.inGroup })
	s.note("member:", u.inGroup)
}

func (s *sharingModel) setStatus(u *worldUser, status string) {
	r := api.ChangeAccountRequest{Account: u.id, Status: status}
	must.Value[api.AccountStatus](s.T)(s.Node.Admin().ChangeAccount(s.T.Context(), r))
}

func (s *sharingModel) disable() {
	u := pickNoted(s, s.activeUsers())
	s.setStatus(u, "disabled")
	u.disabled = true
}

func (s *sharingModel) enable() {
	u := pickNoted(s, matching(s.people, func(u *worldUser) bool { return u.disabled && !u.left && !u.isRetired }))
	s.setStatus(u, "active")
	u.disabled = false
	s.connect(u)
}

func (s *sharingModel) offboardUser() {
	u := pickNoted(s, s.activeUsers())
	colleague := pickNoted(s, s.colleaguesOf(u))
	policy := pickNoted(s, []string{api.KeepLinks, api.KeepLinks, api.RevokeLinks})
	state := nodetest.Offboard(s.T, s.employee(u), s.employee(colleague), policy)

	if state.Folder != "" {
		u.estate = s.add(nil, "files of "+u.name, state.Folder)
		u.estate.members[colleague] = mayManage
	}
	if policy == api.RevokeLinks {
		s.revokeAllOf(u)
	}
	s.handOver(u, colleague)
	clear(s.kept.verifications) // those of the leaver have ended
	// The attachments are now in an ordinary folder, if there were any.
	u.attachments.deleted = len(s.subtree(u.attachments)) == 1
	if !u.attachments.deleted {
		u.attachments.id = s.stat(colleague, u.estate.id, "Attachments").ID
	}
}

func (s *sharingModel) employee(u *worldUser) nodetest.Employee {
	return nodetest.Employee{Client: s.clients[u], T: s.T, Node: s.Node, ID: authz.AccountID(u.id), Address: u.address}
}

func (s *sharingModel) revokeAllOf(u *worldUser) {
	for _, l := range s.sent {
		l.revoked = l.revoked || l.sender == u
	}
}

func (s *sharingModel) hireSuccessor() {
	leaver := pickNoted(s, matching(s.people, func(u *worldUser) bool {
		return !slices.ContainsFunc(s.people, func(other *worldUser) bool { return other.hasAddress(u.address) && !other.left })
	}))
	name := s.newName("successor")
	s.note("->", name)
	s.hire(name, api.AccountRequest{Address: leaver.address, Successor: true})

	delete(s.kept.verifications, leaver.address) // the successor verifies it
	for _, l := range s.sent {
		l.reassigned = append(l.reassigned, leaver.address)
	}
}

// mergeUsers also adds a user, so that some are left to share with.
func (s *sharingModel) mergeUsers() {
	second := pickNoted(s, s.activeUsers())
	main := pickNoted(s, s.colleaguesOf(second))
	r := api.MergeRequest{Account: second.id, Into: main.id}
	for done := false; !done; {
		progress, err := s.Node.Admin().MergeAccounts(s.T.Context(), r)
		must.OK(s.T, err)
		done = progress.Done
	}
	s.merge(second, main)
	clear(s.kept.verifications)

	name := s.newName("user")
	s.hire(name, api.AccountRequest{Address: name + "@example.org"})
}

func (s *sharingModel) deleteLeaver() {
	u := pickNoted(s, matching(s.people, func(u *worldUser) bool { return u.left && !u.home.deleted }))
	r := api.DeleteAccountRequest{Account: u.id}
	for !u.home.deleted {
		u.home.deleted = must.Value[api.AccountDeletion](s.T)(s.Node.Admin().DeleteAccount(s.T.Context(), r)).Done
	}
	s.revokeAllOf(u)
	clear(s.kept.verifications) // those of its addresses have ended
}
