package integration

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// This file has the operations of TestSharingModel that give a link another file, or another reader.

func (s *sharingModel) replaceAttachment() {
	wrong := s.pickLink(func(f *linkedEntry) bool { return f.link.isMail && f.link.sender.isActive() && !f.entry.isFolder() })
	l, u := wrong.link, wrong.link.sender
	name, text := s.newName("right")+".txt", s.newText()
	folder := choose(s.model, []*worldEntry{u.home, u.attachments})
	stored := s.employee(u).Save(folder.id, name, text)
	s.focus = s.add(folder, name, stored.ID, text)
	err := s.call(u, "POST links/"+l.id+"/replace", api.Replacement{File: wrong.name, With: stored.ID}, nil)
	if !s.outcome(!l.isIncoming, err) {
		return
	}

	right := &linkedEntry{link: l, entry: s.focus, name: name, sentText: text, attached: folder == u.attachments, liveSince: 1}
	right.pinned, right.hasCause = !right.attached, !right.attached
	right.path = "/a/" + stored.CID + "/" + tokenOf(l) + "/" + name
	for _, f := range matching(l.files, func(f *linkedEntry) bool { return f == wrong || f.replacedBy == wrong }) {
		f.revoked = true
		f.replacedBy = right
	}
	l.files = append(l.files, right)
}

// requestAccess lets a new visitor ask for a link's files, and the owner grant the request.
func (s *sharingModel) requestAccess() {
	isFolder := func(f *linkedEntry) bool { return f.entry.isFolder() }
	l := s.pickLink(func(f *linkedEntry) bool {
		if len(f.link.sender.mergedAddresses) > 0 { // a restore drops a merged mailbox's password, and there is no system sender
			return false
		}
		// The world has no times of versions, and a link that has withdrawn its first one serves another, whatever the content.
		servesLater := func(f *linkedEntry) bool { return s.hasOtherVersion(f) || f.withdrawn && s.followed(f) == f.sentText }
		isRenewable := s.isExpired(f.link) && !slices.ContainsFunc(f.link.files, servesLater)
		return f.link.addressee != staffList && (isRenewable || !s.isExpired(f.link) && len(f.link.recipients) > 0) && !slices.ContainsFunc(f.link.files, isFolder)
	}).link
	guest := s.newName("guest") + "@example.net"
	tab := nodetest.NewTab(s.T, s.Node)
	if !s.isExpired(l) && l.password != "" && l.password != lostPassword {
		tab.Do(http.MethodPost, s.urlOf(l.files[0].path), url.Values{"do": {"unlock"}, "password": {l.password}})
	}
	tab = tab.Open(s.urlOf(l.files[0].path + "?request=address"))

	forward := s.forwardOf(l, guest)
	if got := strings.Contains(tab.Page, "Ask for access"); got != (forward != nil) {
		s.T.Fatalf("%s can be requested: %t", l, got)
	}
	if forward == nil {
		s.note("REFUSED")
		s.refused = true
		return
	}
	tab = tab.Submit("?", "address", guest)
	tab.Submit("?", "code", s.findInMail("To: <"+guest, `    \d{6}`)).WantText("Request sent")
	page := nodetest.NewTab(s.T, s.Node).Open(s.findInMail(guest+" is requesting", `http://\S+`))
	page = page.Submit(page.Location.Path) // it requests a code; a history may use up the short ones, so enter the long one
	code := must.Value[authz.Secret](s.T)(s.Node.Mailboxes.LongCode(authz.Address(l.sender.address), s.Node.Now()))
	page = page.Submit(page.Location.Path, "code", code.Reveal())
	page.Submit(page.Location.Path).WantText("now opens for")

	granted := s.findInMail("To: <"+guest, linkURL.String())
	r := s.newRequest(http.MethodGet, granted, "")
	r.SetBasicAuth("", l.password)
	urls := []string{granted}
	if len(forward.files) > 1 {
		_, list := s.visit(visitor{address: guest}, r)
		urls = linkURL.FindAllString(list, -1)
	}
	details := s.describe(l.sender, granted)
	if len(details.Files) != len(forward.files) {
		s.T.Fatalf("the visitor gets %+v, want %s", details.Files, forward.files)
	}
	for i, f := range forward.files {
		f.path = strings.TrimPrefix(urls[i], s.urlOf(""))
	}
	forward.name = s.newName("link")
	forward.id = details.Link
	s.note("->", forward)
	s.sent = append(s.sent, forward)
}

// findInMail waits for a message that contains text and matches a pattern, and returns the match.
func (s *sharingModel) findInMail(text, pattern string) (found string) {
	expression := regexp.MustCompile(pattern)
	nodetest.Eventually(s.T, "a message with "+text, func() bool {
		s.mail.Mu.Lock()
		defer s.mail.Mu.Unlock()
		for _, mail := range matching(s.mail.Mails, func(mail string) bool { return strings.Contains(mail, text) }) {
			found = cmp.Or(expression.FindString(mail), found)
		}
		return found != ""
	})
	return found
}

// A change through a direct link splits the file. A forward must stay with its message, or a withdrawal would miss it.
func TestSharingCaseForwardStaysWithItsMessage(t *testing.T) {
	s, ann, step := newSharingCase(t)
	s.setPolicy(needsEither)
	step("send", func() { s.submit(ann, "offer", "draft") })
	offer := s.focus
	step("save", func() { s.saveTo(offer, mayWrite) })
	step("request", s.requestAccess)
	s.setPolicy("")
	step("link", func() { s.share(ann, offer, api.Terms{}) })
	step("change that link", func() {
		f := s.sent[2].files[0]
		r := api.PutRequest{Account: ann.id, Replace: s.urlOf(f.path)}
		must.Value[api.PutDone](t)(s.Node.Admin().Put(t.Context(), r, strings.NewReader("changed")))
		s.replaceForAudience(f, "changed")
	})
	step("back up", s.backUp)
	step("replace", s.replaceAttachment)
	step("request", s.requestAccess)
	step("restore", s.restore)
}
