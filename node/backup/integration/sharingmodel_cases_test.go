package integration

import (
	"slices"
	"sync"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// These histories are too rare for the usual seeds of TestSharingModel. The same checks run after each of their steps.

func newSharingCase(t *testing.T) (s *sharingModel, ann *worldUser, step func(name string, run func())) {
	t.Parallel()
	s = newSharingModel(t, 0, &sync.Map{})
	return s, s.people[0], func(name string, run func()) { s.step(name, func(*sharingModel) { run() }) }
}

func (s *sharingModel) mustStore(u *worldUser, parent *worldEntry, name string) *worldEntry {
	return s.add(parent, name, s.employee(u).Save(parent.id, name, name).ID, name)
}

func TestSharingCaseWithdrawsTwoFiles(t *testing.T) {
	s, ann, step := newSharingCase(t)
	first, second := s.mustStore(ann, ann.home, "first"), s.mustStore(ann, ann.home, "second")
	step("send", func() { s.compose(ann, api.Terms{Newest: true}, first, second) })
	step("save", func() { s.saveTo(first, mayWrite) })
	step("save", func() { s.saveTo(second, mayWrite) })
	step("withdraw", s.withdraw)
}

func TestSharingCaseRestoredVersionChangesNoMessage(t *testing.T) {
	s, ann, step := newSharingCase(t)
	step("send", func() { s.submit(ann, "offer", "draft") })
	offer := s.focus
	step("save", func() { s.saveTo(offer, mayWrite) })
	step("send again", func() { s.submit(ann, "offer", offer.newest()) })
	step("restore the draft", func() {
		must.Value[api.DriveEntry](t)(s.clients[ann].Restore(t.Context(), offer.id, 1))
		s.restoreVersion(ann, offer, content{offer, "draft"})
	})
	step("send the draft again", func() { s.submit(ann, "offer", "draft") })
}

func TestSharingCaseWarnsWhenALinkFollowsAgain(t *testing.T) { checkFollowsAgainWarning(t, false) }

func TestSharingCaseWarnsWhenALinkInASubfolderFollowsAgain(t *testing.T) {
	checkFollowsAgainWarning(t, true)
}

func checkFollowsAgainWarning(t *testing.T, inSubfolder bool) {
	s, ann, step := newSharingCase(t)
	bob := s.people[1]
	team := s.add(nil, "Team", s.employee(ann).NewSharedFolder("Team").ID)
	team.members[ann] = mayManage
	parent := team
	if inSubfolder {
		parent = s.add(team, "Plans", s.employee(ann).Apply(api.DriveStep{In: team.id, Make: "Plans"}).ID)
		cyd := s.people[2]
		r := api.ShareFolderRequest{Folder: parent.id, Members: []api.FolderMember{folderMember(cyd, mayRead)}}
		must.OK(t, s.call(ann, "POST shared", r, nil))
		parent.nested = true
		parent.members[cyd] = mayRead
	}
	plan := s.mustStore(ann, parent, "plan")
	setBob := func(may permission) {
		s.preview(ann, api.AccessAction{ID: team.id, Member: new(folderMember(bob, may))})
		must.OK(t, s.call(ann, "POST shared/"+team.id+"/members", folderMember(bob, may), nil))
		team.members[bob] = may
	}
	step("add", func() { setBob(mayRead) })
	step("link", func() { s.share(bob, plan, api.Terms{Newest: true}) })
	step("remove", func() { setBob(mayNothing) })
	step("add again", func() { setBob(mayRead) })

	step("remove again", func() { setBob(mayNothing) })
	must.OK(t, s.call(ann, "POST shared/"+team.id+"/members", folderMember(s.group, mayRead), nil))
	join := api.GroupRequest{Name: s.group.name, Add: []string{bob.id}}
	warnings := must.Value[api.GroupStatus](t)(s.Node.Admin().ChangeGroup(t.Context(), join)).Warnings
	if want := `1 file link serves changes again in the shared folder "Team"`; !slices.Contains(warnings, want) {
		t.Errorf("joining the group warns %q, want %q", warnings, want)
	}
}

func TestSharingCaseResumeURLOmitsWithdrawnContent(t *testing.T) {
	s, ann, step := newSharingCase(t)
	offer := s.mustStore(ann, ann.home, "offer")
	step("link", func() { s.share(ann, offer, api.Terms{Downloads: 1}) })
	step("save", func() { s.saveTo(offer, mayWrite) })
	step("withdraw", s.withdraw)
	step("download", s.download)
	step("restore the first version", func() {
		must.Value[api.DriveEntry](t)(s.clients[ann].Restore(t.Context(), offer.id, 1))
		s.restoreVersion(ann, offer, content{offer, offer.versions[0]})
	})
}

func TestSharingCaseMessageOutlastsItsSentVersion(t *testing.T) {
	s, ann, step := newSharingCase(t)
	step("send", func() { s.submit(ann, "offer", "draft") })
	offer := s.focus
	step("save", func() { s.saveTo(offer, mayWrite) })
	step("withdraw", s.withdraw)
	step("send again", func() { s.submit(ann, "offer", offer.newest()) })
	step("restore the draft", func() {
		must.Value[api.DriveEntry](t)(s.clients[ann].Restore(t.Context(), offer.id, 1))
		s.restoreVersion(ann, offer, content{offer, "draft"})
	})
	step("delete the first version", func() {
		must.OK(t, s.clients[ann].DeleteVersion(t.Context(), offer.id, 1))
		offer.versions = offer.versions[1:]
	})
}
