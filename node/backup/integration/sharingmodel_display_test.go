package integration

import (
	"fmt"
	"slices"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// This file compares what the node tells users about access with the world of TestSharingModel.

func (s *sharingModel) checkDisplay() {
	for _, u := range s.activeUsers() {
		s.checkSentList(u)
	}
	for _, e := range s.entries {
		// The members of the drive take turns in asking.
		viewers := matching(s.activeUsers(), func(u *worldUser) bool { return s.isReachable(u, e) })
		if len(viewers) == 0 {
			continue
		}
		u := viewers[len(s.history)%len(viewers)]
		if !e.isBuiltIn() {
			s.checkAudience(u, e)
		}
		if e.isLiveFolder() {
			s.checkMarks(u, e)
		}
	}
	if s.previewed != nil && !s.refused {
		s.checkPreview(s.previewed)
	}
}

func (s *sharingModel) checkSentList(u *worldUser) {
	var listed api.LinksResponse
	must.OK(s.T, s.call(u, "GET links?all=1", nil, &listed))
	states := map[string]string{}
	for _, status := range listed.Links {
		states[status.Link] = status.State
	}
	for _, l := range s.sent {
		if l.sender == u && !l.isSlimmed {
			s.checkState("the list of links", l, states[l.id])
		}
	}
}

func (s *sharingModel) checkState(where string, l *worldLink, state string) {
	if works := slices.ContainsFunc(l.files, s.isOpen); works != (state == "open") {
		s.T.Errorf("%s calls %s %q, but it works: %t", where, l, state, works)
	}
}

// isShownFor omits the link in a slimmed message while only the file's owner can use it.
func (s *sharingModel) isShownFor(f *linkedEntry, e *worldEntry) bool {
	return s.reaches(f, e) && (!f.link.isSlimmed || e.drive().owner != f.link.sender)
}

func (s *sharingModel) isRequestFor(f *linkedEntry, e *worldEntry) bool {
	return f.link.isRequest && f.entry == e && s.acceptsUploads(f.link)
}

func (s *sharingModel) linkName(id string) string {
	return fmt.Sprint(matching(s.sent, func(l *worldLink) bool { return l.id == id }))
}

func (s *sharingModel) checkAudience(u *worldUser, e *worldEntry) {
	var access api.Access
	must.OK(s.T, s.call(u, "GET drive/"+e.id+"/access", nil, &access))
	s.checkShownLinks(u, e, access.Links)
	s.checkShownMembers(e, access.Members)

	for _, shared := range s.sharedBelow(e) {
		if !slices.ContainsFunc(access.Omitted, func(o api.Omission) bool { return o.ID == shared.id }) {
			s.T.Errorf("%s is not told that links to %s omit %s", u, e, shared)
		}
	}
}

func (s *sharingModel) checkShownLinks(u *worldUser, e *worldEntry, shown []api.AccessLink) {
	const format = "%s request:%t own:%t password:%t verified:%t limit:%d"
	var got, want []string
	follows := map[string]bool{}
	for _, l := range shown {
		got = append(got, fmt.Sprintf(format, s.linkName(l.Link), l.Kind == api.KindRequest, l.Own, l.Password, l.Verification, l.Downloads))
		follows[l.Link] = follows[l.Link] || !l.Pinned
	}
	for _, f := range s.linkedEntries() {
		l := f.link
		if !s.isShownFor(f, e) && !s.isRequestFor(f, e) {
			continue
		}
		want = append(want, fmt.Sprintf(format, s.linkName(l.id), l.isRequest, l.sender == u, l.password != "", len(l.recipients) > 0, l.limit))
		isOnlyWay := len(l.files) == 1 // a message may have both a file and its folder
		if changes := s.isLive(f, e); !e.isFolder() && changes != follows[l.id] && (changes || isOnlyWay) {
			s.T.Errorf("%s serves changes to %s: %t, but the opposite is shown", f, e, changes)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if got, want := slices.Compact(got), slices.Compact(want); !slices.Equal(got, want) {
		s.T.Errorf("%s is shown these links for %s:\n%q, want\n%q", u, e, got, want)
	}
}

// checkShownMembers checks that the list of members explains each user's permission, and gives none to a leaver.
func (s *sharingModel) checkShownMembers(e *worldEntry, shown []api.AccessMember) {
	for _, u := range s.activeUsers() {
		got := mayNothing
		for _, member := range shown {
			if member.Group && u.inGroup || u.hasAddress(member.Address) && !member.Former {
				got = max(got, parsePermission(member.Permission))
			}
		}
		if want := s.right(u, e); got != want {
			s.T.Errorf("%s is shown with %s for %s, want %s: %+v", u, got, e, want, shown)
		}
	}
	for _, member := range shown {
		isEmployed := slices.ContainsFunc(s.people, func(u *worldUser) bool { return u.hasAddress(member.Address) && !u.left })
		if !member.Group && !isEmployed {
			s.T.Errorf("%s has left, but is shown for %s", member.Address, e)
		}
	}
}

// checkMarks checks a folder's listing, and which entries it marks as open to outsiders.
func (s *sharingModel) checkMarks(u *worldUser, folder *worldEntry) {
	var listing struct {
		Entries []struct {
			ID, Name  string
			Outsiders api.Outsiders
		}
	}
	must.OK(s.T, s.call(u, "GET drive/"+folder.id+"?outsiders=1", nil, &listing))
	for _, listed := range listing.Entries {
		if listed.ID == api.DriveAttachments {
			continue
		}
		e := s.entryByID(listed.ID)
		if e == nil || s.right(u, e) == mayNothing || !(e.isSharedFolder() && s.hasOwnEntry(u, e)) && (e.parent != folder || !e.isLive()) {
			s.T.Errorf("%s has an unexpected entry %q for %s", folder, listed.Name, u)
			continue
		}
		want := api.Outsiders{Omitted: listed.Outsiders.Omitted}
		for _, f := range s.linkedEntries() {
			forOutsiders := f.source != nil ||
				slices.ContainsFunc(customers, func(a string) bool { return f.link.admits(visitor{f.link.password, a}) })
			want.Read = want.Read || forOutsiders && s.isShownFor(f, e)
			want.Upload = want.Upload || forOutsiders && s.isRequestFor(f, e)
			want.ColleaguesOnly = !want.Read && (want.ColleaguesOnly || s.isShownFor(f, e))
		}
		if listed.Outsiders != want {
			s.T.Errorf("%s is marked %+v for %s, want %+v", e, listed.Outsiders, u, want)
		}
	}
}

// An exposure is one thing that a party can do. The party is a user, or a visitor with a link.
//   - With a text, the party can read that content.
//   - With a file, it can read some version of the file.
//   - With neither, it can upload.
type exposure struct {
	user    *worldUser
	link    *worldLink
	visitor visitor
	text    string
	file    *worldEntry
	freely  bool // without a download limit
}

func (x exposure) String() string {
	party := fmt.Sprintf("%v with %+v", x.link, x.visitor)
	if x.user != nil {
		party = x.user.name
	}
	switch {
	case x.file != nil:
		return fmt.Sprintf("%s reads the file %s", party, x.file)
	case x.freely:
		return fmt.Sprintf("%s reads %q without a limit", party, x.text)
	case x.text != "":
		return fmt.Sprintf("%s reads %q", party, x.text)
	}
	return party + " uploads"
}

// exposures returns what each party can do in the world.
func (s *sharingModel) exposures() map[exposure]bool {
	all := map[exposure]bool{}
	for _, e := range s.entries {
		for _, u := range s.usersWith(mayRead, e) {
			if e.isFolder() {
				continue
			}
			for i, number := range s.versionNumbers(e) {
				if s.seesVersion(u, e, number) {
					all[exposure{user: u, text: e.versions[i]}] = true
				}
			}
		}
	}
	for _, f := range s.linkedEntries() {
		l := f.link
		for _, v := range matching(s.visitorsOf(l), l.admits) {
			if s.acceptsUploads(l) {
				all[exposure{link: l, visitor: v}] = true
			}
			for _, e := range s.entries {
				for _, text := range s.served(f, e) {
					all[exposure{link: l, visitor: v, file: e}] = true
					all[exposure{link: l, visitor: v, text: text}] = true
					all[exposure{link: l, visitor: v, text: text, freely: l.limit == 0}] = true
				}
			}
		}
	}
	return all
}

// A previewedAction is the node's forecast for the current step.
type previewedAction struct {
	api.AccessAction
	by      *worldUser
	change  api.AccessChange
	err     error
	before  map[exposure]bool
	entries map[*worldEntry]bool // that existed before
}

func (s *sharingModel) preview(u *worldUser, action api.AccessAction) {
	p := &previewedAction{AccessAction: action, by: u, before: s.exposures(), entries: map[*worldEntry]bool{}}
	for _, e := range s.entries {
		p.entries[e] = true
	}
	p.err = s.call(u, "POST access/preview", action, &p.change)
	s.previewed = p
}

// checkPreview checks that the user was warned of each link that gained content or lost a file, and of each
// colleague who gained content by a move or a copy.
func (s *sharingModel) checkPreview(p *previewedAction) {
	must.OK(s.T, p.err)
	after := s.exposures()
	check := func(when string, from, to map[exposure]bool, announced api.Audience, isAffected func(exposure) bool) {
		for x := range to {
			if x.link == nil || x.link.isSlimmed || !isAffected(x) || from[x] {
				continue
			}
			isNamed := slices.ContainsFunc(announced.Links, func(l api.AccessLink) bool { return l.Link == x.link.id })
			if !isNamed || len(p.change.Warnings) == 0 {
				s.T.Errorf("without a warning, %s %s: %+v", x, when, p.change)
			}
		}
	}
	check("now", p.before, after, p.change.Gained, func(x exposure) bool { return x.text != "" })
	check("no longer", after, p.before, p.change.Lost, func(x exposure) bool {
		return x.file != nil && !after[exposure{link: x.link, visitor: x.visitor, text: x.file.newest()}]
	})

	s.checkLossesAreTrue(p, after)
	if p.Copy == nil && p.Steps == nil {
		return
	}
	for x := range after {
		if x.user != nil && x.user != p.by && !p.before[x] && len(p.change.Gained.Members) == 0 {
			s.T.Errorf("%s without a warning: %+v", x, p.change)
		}
	}
}

// checkLossesAreTrue checks that a preview which says that members lose what moves does not omit a way in which they still get it.
func (s *sharingModel) checkLossesAreTrue(p *previewedAction, after map[exposure]bool) {
	if len(p.Steps) == 0 || p.Steps[0].Move == "" || len(p.change.Lost.Members) == 0 {
		return
	}
	moved := s.entryByID(p.Steps[0].Move)
	if moved.isFolder() {
		return
	}
	listed := slices.Concat(p.change.Pinned, p.change.Remaining, p.change.Gained.Links)
	for _, f := range matching(s.linksTo(moved), func(f *linkedEntry) bool { return s.reaches(f, moved) && !f.link.isSlimmed }) {
		if !slices.ContainsFunc(listed, func(l api.AccessLink) bool { return l.Link == f.link.id }) {
			s.T.Errorf("members are said to lose access, without a word about %s: %+v", f, p.change)
		}
	}
	for _, e := range matching(s.entries, func(e *worldEntry) bool { return e.trashed && !p.entries[e] }) {
		for _, u := range s.usersWith(mayRead, e) {
			isSaidToLose := slices.ContainsFunc(p.change.Lost.Members, func(m api.AccessMember) bool { return u.hasAddress(m.Address) })
			if isSaidToLose && after[exposure{user: u, text: moved.newest()}] {
				s.T.Errorf("%s is said to lose access, but reads the copy in the trash: %+v", u, p.change)
			}
		}
	}
}
