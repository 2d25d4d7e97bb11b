package integration

import (
	"archive/zip"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// sharingNestedOperations are the operations of TestSharingModel on shared folders inside others.
var sharingNestedOperations = []sharingOperation{
	{"fill a shared folder", 5, 1, (*sharingModel).fillShared},
	{"share a subfolder", 8, 6, (*sharingModel).nestFolder},
	{"restrict or open a subfolder", 1, 5, (*sharingModel).toggleRestriction},
	{"forbid or allow links for outsiders", 1, 5, (*sharingModel).toggleOutsideLinks},
	{"move a subfolder with members", 0, 2, func(s *sharingModel) { s.moveEntry(s.pickEntry(isLiveNested)) }},
	{"delete a subfolder with members", 0, 2, func(s *sharingModel) { s.trashEntry(s.pickEntry(isLiveNested)) }},
}

func isLiveNested(e *worldEntry) bool { return e.nested && e.isLive() }

// fillShared stores a file in a new subfolder, which nestFolder can then choose.
func (s *sharingModel) fillShared() {
	parent := s.pickEntry(func(e *worldEntry) bool { return e.isLiveFolder() && e.drive().isSharedFolder() })
	u := pickNoted(s, s.usersWith(mayWrite, parent))
	name := s.newName("folder")
	s.note(name)
	s.focus = s.add(parent, name, s.employee(u).Apply(api.DriveStep{In: parent.id, Make: name}).ID)
	name, text := s.newName("file")+".txt", s.newText()
	s.add(s.focus, name, s.employee(u).Save(s.focus.id, name, text).ID, text)
}

func (s *sharingModel) nestFolder() {
	e := s.pickEntry(func(e *worldEntry) bool { return e.isLiveFolder() && !e.isSharedFolder() && e.drive().isSharedFolder() })
	u := s.pickActor(mayManage, e)
	member := s.pickMember(u)
	may := pickNoted(s, []permission{mayRead, mayWrite})
	r := api.ShareFolderRequest{Folder: e.id, Members: []api.FolderMember{folderMember(member, may)}, Restricted: new(s.oneIn(2))}
	r.ForbidOutsideLinks = new(false) // toggleOutsideLinks tries that
	s.note("restricted:", *r.Restricted)
	if !s.outcome(s.driveRight(u, e) == mayManage, s.call(u, "POST shared", r, nil)) {
		return
	}
	for _, inner := range s.entries {
		if inner.trashed && inner.parent.deleted { // nothing records any longer where it was
			inner.parent = inner.container()
		}
	}
	e.nested = true
	e.members = map[*worldUser]permission{member: may}
	s.setRestricted(u, e, *r.Restricted)
}

func (s *sharingModel) toggleRestriction() {
	e := s.pickEntry(isLiveNested)
	u := s.pickActor(mayManage, e)
	r := api.ShareFolderRequest{Folder: e.id, Restricted: new(!e.restricted), ForbidOutsideLinks: new(e.forbids)}
	s.note("restricted:", *r.Restricted)
	if s.outcome(s.driveRight(u, e) == mayManage, s.call(u, "POST shared", r, nil)) {
		s.setRestricted(u, e, *r.Restricted)
	}
}

func (s *sharingModel) toggleOutsideLinks() {
	e := s.pickEntry(func(e *worldEntry) bool { return e.isSharedFolder() && e.isLive() })
	u, forbid := s.pickActor(mayManage, e), !e.forbids
	s.note("forbid:", forbid)
	s.preview(u, api.AccessAction{ID: e.id, ForbidOutsideLinks: &forbid})
	if s.outcome(s.driveRight(u, e) == mayManage, s.call(u, "POST shared", api.ShareFolderRequest{Folder: e.id, ForbidOutsideLinks: &forbid}, nil)) {
		e.forbids = forbid
	}
}

// skipLinkForColleagues ends an operation that would create such a link, which the world has no visitors for.
func (s *sharingModel) skipLinkForColleagues(u *worldUser, e *worldEntry, terms api.Terms) {
	if s.mayLink(u, e) && !s.mayLinkOutsiders(u, e) && terms.To == nil && !terms.Reshare && !terms.FileRequest {
		panic(errNothingToChoose)
	}
}

func (s *sharingModel) setRestricted(manager *worldUser, e *worldEntry, restricted bool) {
	e.restricted = restricted
	if restricted {
		e.members[manager] = mayManage
		for _, file := range matching(s.entries, func(file *worldEntry) bool { return !file.isFolder() && slices.Contains(file.sources(), e) }) {
			s.endSharesOfOthers(file)
		}
	}
}

// probeHidden checks that the members of the folder above learn nothing about a restricted folder or its contents.
func (s *sharingModel) probeHidden() {
	for _, folder := range matching(s.entries, func(e *worldEntry) bool { return e.restricted && !e.deleted && e.container().isLive() }) {
		outer := folder.container()
		for _, u := range matching(s.usersWith(mayRead, outer), func(u *worldUser) bool { return s.right(u, folder) == mayNothing }) {
			hidden := matching(s.entries, func(e *worldEntry) bool { return e.drive() == folder && s.right(u, e) == mayNothing })
			for _, path := range []string{
				"drive/" + folder.parent.id, "drive/" + outer.id + "?trash=1", "drive/" + outer.id + "/activity",
				"drive/" + folder.parent.id + "/access", "shared", "shared/" + outer.id + "/links",
				"search?limit=1000&q=folder", "search?limit=1000&q=file", "search?limit=1000&q=moved",
			} {
				_, body := s.getAs(u, path)
				for _, e := range matching(hidden, func(e *worldEntry) bool { return !e.deleted && strings.Contains(body, e.id) }) {
					s.T.Errorf("%s sees %s in %s: %s", u, e, path, body)
				}
			}
			if response, _ := s.getAs(u, "drive/"+folder.id); response.StatusCode != http.StatusNotFound {
				s.T.Errorf("%s gets status %d for %s", u, response.StatusCode, folder)
			}
			s.probeArchiveAs(u, outer)
		}
	}
}

// probeArchiveAs checks that a user's ZIP file of a folder has exactly the files that they see in it.
func (s *sharingModel) probeArchiveAs(u *worldUser, folder *worldEntry) {
	var got []string
	_, body := s.getAs(u, "zip?id="+folder.id)
	archive := must.Value[*zip.Reader](s.T)(zip.NewReader(strings.NewReader(body), int64(len(body))))
	for _, file := range archive.File {
		if !strings.HasSuffix(file.Name, "/") {
			got = append(got, string(must.Value[[]byte](s.T)(fs.ReadFile(archive, file.Name))))
		}
	}
	slices.Sort(got)
	if want := s.textsSeenIn(u, folder); !slices.Equal(got, want) {
		s.T.Errorf("the ZIP file of %s has %q for %s, want %q", folder, got, u, want)
	}
}

// textsSeenIn returns the sorted contents of the files that a user sees in a folder.
func (w *world) textsSeenIn(u *worldUser, folder *worldEntry) (texts []string) {
	for _, e := range matching(w.subtree(folder), (*worldEntry).isLiveFile) {
		isSeen := true
		for above := e; above != folder; above = above.parent {
			isSeen = isSeen && w.driveRight(u, above) >= mayRead
		}
		if isSeen {
			texts = append(texts, e.newest())
		}
	}
	slices.Sort(texts)
	return texts
}

func (s *sharingModel) getAs(u *worldUser, path string) (*http.Response, string) {
	r := s.newRequest(http.MethodGet, "http://"+s.Node.Addrs.App+"/api/v1/"+path, "")
	r.Header.Set("Authorization", "Bearer "+s.clients[u].Token)
	return s.roundTrip(r)
}
