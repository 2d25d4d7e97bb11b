package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/smtp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// sharingLinkOperations are the operations of TestSharingModel on links, mail and file requests.
var sharingLinkOperations = []sharingOperation{
	{"link", 12, 3, (*sharingModel).addLink},
	{"copy link", 1, 3, (*sharingModel).copyLink},
	{"request files", 3, 1, (*sharingModel).requestFiles},
	{"send from the drive", 2, 1, (*sharingModel).sendFromDrive},
	{"send from a mail client", 2, 1, (*sharingModel).sendNewAttachment},
	{"send the same attachment again", 6, 2, (*sharingModel).sendAttachmentAgain},
	{"receive an attachment", 2, 1, (*sharingModel).receiveAttachment},
	{"grant a request for access", 5, 5, (*sharingModel).requestAccess},
	{"replace a wrong attachment", 3, 4, (*sharingModel).replaceAttachment},
	{"reshare", 4, 3, (*sharingModel).reshare},
	{"change an upload limit", 0, 3, (*sharingModel).changeUploadLimit},
	{"replace through a link", 0, 3, (*sharingModel).replaceForLink},
	{"update one message", 0, 4, (*sharingModel).updateMessage},
	{"replace in all messages", 0, 1, (*sharingModel).replaceForAll},
	{"save what a link serves", 2, 10, (*sharingModel).saveLinked},
	{"download", 5, 7, (*sharingModel).download},
	{"upload", 4, 5, (*sharingModel).uploadAsVisitor},
	{"relax a link", 0, 5, (*sharingModel).relax},
	{"restrict a link", 2, 4, (*sharingModel).restrict},
	{"withdraw the sent version", 0, 4, (*sharingModel).withdraw},
	{"withdraw a file or its version from one message", 0, 4, (*sharingModel).withdrawFromMessage},
	{"revoke a link", 0, 1, (*sharingModel).revokeOne},
	{"revoke a recipient", 0, 2, (*sharingModel).removeRecipient},
	{"revoke a file's links", 0, 1, (*sharingModel).revokeFile},
	{"rotate keys", 0, 1, (*sharingModel).rotate},
	{"let links expire", 0, 2, func(s *sharingModel) { s.pass(2 * shortExpiry) }},
}

// shortExpiry outlasts the steps of a history, and a history ends before the cookies of its visitors expire.
const shortExpiry = 10 * time.Minute

// uploadSize is the size of each upload, so that a link is either full or has space for another.
const uploadSize = 12

var customers = []string{"one@example.net", "two@example.com"}

func (s *sharingModel) pickTerms(hasFolder bool) (terms api.Terms) {
	option := func(name string, oneIn int) bool {
		isSet := s.oneIn(oneIn)
		if isSet {
			s.note(name)
		}
		return isSet
	}
	if option("password", 3) {
		terms.Password = s.newName("password")
	}
	if option("expires", 4) {
		terms.Expires = shortExpiry
	}
	if option("verify-email", 5) {
		terms.Verification = true
		terms.To = customers
	}
	terms.AllowReply = option("allow-reply", 5)
	if terms.AllowReply && option("one-upload", 2) {
		terms.UploadLimit = uploadSize
	}
	if hasFolder {
		return terms
	}
	if option("one-download", 3) {
		terms.Downloads = 1
	}
	terms.Pinned = option("pinned", 8)
	terms.Newest = !terms.Pinned && option("newest", 2)
	return terms
}

func (s *sharingModel) newLink(u *worldUser, terms api.Terms) *worldLink {
	l := &worldLink{
		world: &s.world, sender: u, isRequest: terms.FileRequest, recipients: terms.To, allowsResharing: terms.Reshare,
		linkSettings: linkSettings{password: terms.Password, limit: terms.Downloads},
	}
	if terms.FileRequest || terms.AllowReply {
		l.uploadLimit = cmp.Or(terms.UploadLimit, 10e9)
	}
	if terms.Expires > 0 {
		l.expires = s.now.Add(terms.Expires)
	}
	if terms.Reshare {
		l.expiryInURL = l.expires
	}
	return l
}

// track adds a link to the world. It has one URL for each entry.
func (s *sharingModel) track(u *worldUser, terms api.Terms, isMail bool, people []string, urls []string, entries ...*worldEntry) *worldLink {
	details := s.describe(u, urls[0])
	l := s.newLink(u, terms)
	l.name = s.newName("link")
	l.id = details.Link
	for i, e := range entries {
		f := &linkedEntry{link: l, entry: e, name: details.Files[i].Name, path: strings.TrimPrefix(urls[i], s.urlOf(""))}
		if !e.isFolder() {
			f.sentText = e.newest()
			f.newest = terms.Newest
			f.follow(slices.Max(s.versionNumbers(e)))
			f.pinned = terms.Pinned || people == nil && !terms.Newest && othersCanEdit(u, e)
		}
		l.files = append(l.files, f)
	}
	s.note("->", l)
	s.sent = append(s.sent, l)
	l.isMail, l.people = isMail, strings.Join(people, " ")
	for _, f := range matching(l.files, func(f *linkedEntry) bool { return l.people != "" && !f.entry.isFolder() }) {
		f.attached = f.entry.parent == u.attachments
		if !f.attached && !f.newest && !terms.Pinned { // rule 4: other links keep the version that was sent
			f.pinned, f.hasCause = true, true
		}
		s.pinMailed(f.entry)
	}
	return l
}

func (s *sharingModel) linkService() links.UserService {
	return links.UserService{Core: s.Node.Links}
}

// describe looks up one of a user's links by its URL or ID.
func (s *sharingModel) describe(u *worldUser, link string) api.LinkDetails {
	return must.Value[api.LinkDetails](s.T)(s.linkService().Link(s.T.Context(), s.employee(u).Caller(), link))
}

func isLinkable(e *worldEntry) bool { return e.isLive() && !e.isBuiltIn() }

func (s *sharingModel) addLink() {
	e := s.pickEntry(isLinkable)
	u, terms := s.pickActor(mayRead, e), s.pickTerms(e.isFolder())
	if !terms.Verification && s.oneIn(4) {
		s.note("allow-reshare")
		terms.Reshare = true
	}
	s.share(u, e, terms)
}

// copyLink presses "Copy link", which must not create an open link beside a restricted one.
func (s *sharingModel) copyLink() {
	picked := s.pickLink(func(f *linkedEntry) bool { return s.isEditable(f) && f.entry.isLive() })
	u, e := picked.link.sender, picked.entry
	s.skipLinkForColleagues(u, e, api.Terms{})
	own := matching(s.linksTo(e), func(f *linkedEntry) bool {
		l := f.link
		return l.sender == u && !l.revoked && !f.revoked && !l.isMail && !l.isRequest && len(l.recipients) == 0
	})
	isCurrent := func(f *linkedEntry) bool {
		if f.hasCause || f.wasUpdated {
			return false
		}
		return s.isOpen(f) && (e.isFolder() || s.offered(f, false) == e.newest()) && s.complies(f.link) && !f.link.allowsResharing
	}
	hasRestricted := slices.ContainsFunc(own, func(f *linkedEntry) bool {
		return f.link.password != "" || f.link.limit > 0 || !f.link.expires.IsZero() && s.policy != expiresInADay
	})
	terms, allowed := s.underPolicy(u, api.Terms{})

	var shared api.ShareResponse
	if err := s.call(u, "POST files/"+e.id+"/links", api.Terms{Reuse: true}, &shared); err != nil {
		s.outcome(allowed && !hasRestricted || slices.ContainsFunc(own, isCurrent), err)
		return
	}
	if i := slices.IndexFunc(own, func(f *linkedEntry) bool { return f.link.id == shared.Links[0].ID }); i >= 0 {
		f := own[i]
		s.note("->", f.link)
		if !isCurrent(f) && f.link.password != lostPassword {
			s.T.Errorf("%s was copied, but does not serve the current content", f)
		}
		f.withdrawn = f.withdrawn || hasChanged(f) // the change may have been a redaction
		return
	}
	if shared.Links[0].Reused || !allowed || hasRestricted || slices.ContainsFunc(own, isCurrent) {
		s.T.Errorf("the copied link is none of %s", own)
	}
	s.track(u, terms, false, nil, []string{shared.Links[0].Link}, e)
}

func (s *sharingModel) requestFiles() {
	e := s.pickEntry(func(e *worldEntry) bool { return isLinkable(e) && e.isFolder() })
	u := s.pickActor(mayManage, e)
	terms := s.pickTerms(true)
	terms.AllowReply = false
	terms.FileRequest = true
	terms.UploadLimit = pickNoted(s, []int64{0, uploadSize, 2 * uploadSize})
	s.share(u, e, terms)
}

func (s *sharingModel) share(u *worldUser, e *worldEntry, terms api.Terms) {
	var shared api.ShareResponse
	s.skipLinkForColleagues(u, e, terms)
	granted, allowed := s.underPolicy(u, terms)
	allowed = allowed && (terms.FileRequest || s.mayLinkOutsiders(u, e))
	if s.outcome(allowed && s.mayLink(u, e), s.call(u, "POST files/"+e.id+"/links", terms, &shared)) {
		s.track(u, granted, false, terms.To, []string{shared.Links[0].Link}, e)
	}
}

func (s *sharingModel) sendFromDrive() {
	first := s.pickEntry(isLinkable)
	u := pickNoted(s, s.usersWith(mayManage, first))
	second := pickNoted(s, matching(s.entries, func(e *worldEntry) bool {
		return e.name != first.name && e.isLiveFile() && s.mayLink(u, e)
	}))
	s.compose(u, s.pickTerms(first.isFolder()), first, second)
}

func (s *sharingModel) compose(u *worldUser, terms api.Terms, first, second *worldEntry) {
	message := api.Message{To: customers, Subject: s.newName("message"), Files: []string{first.id, second.id}, Terms: terms}
	message.Terms.To = nil
	terms, allowed := s.underPolicy(u, terms, customers...)
	allowed = allowed && s.mayLinkOutsiders(u, first) && s.mayLinkOutsiders(u, second)
	if !s.outcome(allowed, s.call(u, "POST letters", message, nil)) {
		return
	}

	// The message has one link, which lists those of its files.
	r := s.newRequest(http.MethodGet, s.urlsInMail(message.Subject)[0], "")
	r.SetBasicAuth("", terms.Password)
	_, list := s.visit(visitor{address: customers[0]}, r)
	urls := linkURL.FindAllString(regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(list, ""), -1)
	if len(urls) != 2 {
		s.T.Fatalf("the message's link lists %q, want two files", list)
	}
	s.track(u, terms, true, customers, urls, first, second)
}

var linkURL = regexp.MustCompile(`http://[^/\s]+/[am]/[^\s<>"]+`)

func (s *sharingModel) urlsInMail(subject string) (urls []string) {
	nodetest.Eventually(s.T, "a message with links", func() bool {
		s.mail.Mu.Lock()
		defer s.mail.Mu.Unlock()
		for _, text := range s.mail.Mails {
			if strings.Contains(text, "Subject: "+subject+"\r\n") {
				urls = linkURL.FindAllString(text, -1)
			}
		}
		return urls != nil
	})
	return urls
}

func (s *sharingModel) sendNewAttachment() {
	s.submit(pickNoted(s, s.activeUsers()), s.newName("offer")+".txt", s.newText())
}

func (s *sharingModel) sendAttachmentAgain() {
	f := s.pickLink(func(f *linkedEntry) bool { return isAttached(f) && f.link.sender.isActive() })
	s.submit(f.link.sender, f.name, pickNoted(s, []string{f.sentText, f.entry.newest()}))
}

// submit sends a message to a customer.
func (s *sharingModel) submit(u *worldUser, name, text string) {
	s.submitTo(u, choose(s.model, customers), name, text)
}

// submitTo sends a message over SMTP.
func (s *sharingModel) submitTo(u *worldUser, to, name, text string) {
	subject := s.newName("message")
	message := fmt.Sprintf("From: %s\nTo: %s\nSubject: [link] %s\nMessage-ID: <%[3]s@example.org>\nMIME-Version: 1.0\n"+
		"Content-Type: multipart/mixed; boundary=x\n\n--x\n\nHello\n--x\n"+
		"Content-Type: application/octet-stream; name=%q\n\n%s\n--x--\n", u.address, to, subject, name, text)
	password := s.Node.Mailboxes.OneTimePassword(authz.AccountID(u.id), authz.Address(u.address))
	auth := smtp.PlainAuth("", u.address, password, "127.0.0.1")
	must.OK(s.T, smtp.SendMail(s.Node.Addrs.SMTP, auth, u.address, []string{to}, []byte(message)))

	terms, _ := s.underPolicy(u, api.Terms{}, to) // verification also replaces a required password
	isInternal := !slices.Contains(customers, to)
	if isInternal {
		terms.To = []string{to}
	}
	l := s.trackAttachment(u, terms, []string{to}, s.urlsInMail(subject), name, text)
	l.isInternal = isInternal
	l.expiryInURL = l.expires
	l.hasOriginal = true
	l.addressee = to
}

// receiveAttachment makes the calls of a filter for incoming mail. Often a customer returns an attachment unchanged.
func (s *sharingModel) receiveAttachment() {
	u, name, text := choose(s.model, s.activeUsers()), s.newName("invoice"), s.newName("content-")
	if s.oneIn(2) {
		f := s.pickLink(func(f *linkedEntry) bool { return isAttached(f) && f.link.sender.isActive() })
		u, name, text = f.link.sender, f.name, f.sentText
	}
	s.note(u, text)

	message := mailgw.SentMessage{
		ID: mailgw.SentMessageID(authz.NewID()), MessageID: s.newName("message"), Incoming: true,
		Sender: mailgw.Sender{Account: u.id, Mailbox: u.address}, From: u.address, HeaderFrom: customers[0], Recipients: []string{u.address},
	}
	publisher := s.Node.Publisher
	attachment := mailgw.Attachment{Sender: message.Sender, SentMessage: message.ID, Name: name, MediaType: "application/octet-stream"}
	stored := must.Value[mailgw.StoredAttachment](s.T)(publisher.Put(s.T.Context(), attachment, strings.NewReader(text)))
	must.OK(s.T, stored.Durable())
	granted := must.Value[mailgw.Links](s.T)(publisher.Grant(s.T.Context(), message, []mailgw.StoredAttachment{stored}))
	s.trackAttachment(u, api.Terms{To: message.Recipients}, []string{"from " + customers[0], u.address}, granted.Files, name, text).isIncoming = true // the policy does not apply
}

// trackAttachment lets the node reuse a file, if that gives no colleague access to the new attachment.
func (s *sharingModel) trackAttachment(u *worldUser, terms api.Terms, people, urls []string, name, text string) *worldLink {
	id := s.describe(u, urls[0]).Files[0].File
	e := s.entryByID(id)
	if e == nil {
		e = s.add(u.attachments, name, id, text)
	}
	if e.parent != u.attachments || !e.isLive() || e.newest() != text || len(s.usersWith(mayRead, e)) > 1 {
		s.T.Errorf("the message reuses %s, which has the versions %q and the members %v", e, e.versions, e.members)
	}
	s.note(name)
	l := s.track(u, terms, !terms.Pinned, people, urls, e) // only a slimmed message is pinned
	l.files[0].attached = true
	s.focus = e
	return l
}

// saveLinked changes a file behind a protected link or a message. Often that is a redaction before the link is opened up.
func (s *sharingModel) saveLinked() {
	f := s.pickLink(func(f *linkedEntry) bool { return !f.link.isRequest && (f.link.isRestricted() || f.link.isMail) })
	s.saveTo(pickNoted(s, matching(s.subtree(f.entry), (*worldEntry).isLiveFile)), mayWrite)
	if f.link.isRestricted() && s.isEditable(f) && s.oneIn(2) {
		s.redacted = f.link
	}
}

// sameAudience reports whether two links to a file are changed together: each message is on its own, and all links that
// were made from the drive belong together.
func sameAudience(a, b *linkedEntry) bool {
	a, b = a.origin(), b.origin()
	return a == b || !isAttached(a) && !isAttached(b)
}

// replaceForLink changes a file for one audience. If it has others, messages get a copy of the file.
func (s *sharingModel) replaceForLink() {
	f := s.pickLink(func(f *linkedEntry) bool { // a URL identifies the file by its content
		return isOwnFile(f) && (f == f.link.files[0] || f.sentText != f.link.files[0].sentText)
	})
	u, text := f.link.sender, s.newText()
	r := api.PutRequest{Account: u.id, Replace: s.urlOf(f.path)}
	must.Value[api.PutDone](s.T)(s.Node.Admin().Put(s.T.Context(), r, strings.NewReader(text)))
	s.replaceForAudience(f, text)
}

// updateMessage gives one message the newest version, makes its link live, or confirms the link to a moved folder.
func (s *sharingModel) updateMessage() {
	f := s.pickLink(func(f *linkedEntry) bool {
		return f.link.sender.isActive() && f.entry.isLive() && (f.pinned || f.hasCause)
	})
	request := "POST files/" + f.entry.id + "/links/" + f.link.id + "/newest"
	isLive := s.oneIn(2)
	if isLive {
		request += "?live=1"
	}
	s.note("live:", isLive)
	if !s.outcome(s.mayLink(f.link.sender, f.entry), s.call(f.link.sender, request, nil, nil)) {
		return
	}
	switch {
	case f.entry.isFolder():
		f.hasCause = false
	case isLive:
		f.newest = true
		f.follow(slices.Max(s.versionNumbers(f.entry)))
	default:
		f.keep()
		f.wasUpdated = true
	}
}

// replaceForAudience follows a change through a link. One that the node has pinned selects only its own message.
func (s *sharingModel) replaceForAudience(f *linkedEntry, text string) {
	e, isKept := f.entry, f.hasCause
	isDirect := !isAttached(f)
	if isKept {
		isDirect = f.link.people == ""
	}
	moved := matching(s.linksTo(e), func(other *linkedEntry) bool {
		if isKept {
			return other.origin() != f && (f.link.people != "" || other.origin().link.people != "")
		}
		return !sameAudience(f, other)
	})
	if !isDirect && (len(moved) > 0 || s.storedFileID(f) != e.id) { // the owner may keep the original in any case
		moved = matching(s.linksTo(e), func(other *linkedEntry) bool { return other.origin() == f })
	}
	if len(moved) > 0 {
		s.separate(moved, moved[0] == f)
	}
	s.write(f.link.sender, f.entry, text)
	if isKept {
		s.updatePinned(f.link.sender, f.entry)
	}
}

// replaceForAll is the operator's command with a file's ID.
func (s *sharingModel) replaceForAll() {
	f := s.pickLink(isOwnFile)
	text := s.newText()
	r := api.PutRequest{Account: f.link.sender.id, Replace: f.entry.id}
	must.Value[api.PutDone](s.T)(s.Node.Admin().Put(s.T.Context(), r, strings.NewReader(text)))
	s.write(f.link.sender, f.entry, text)
	s.updatePinned(f.link.sender, f.entry)
}

func isOwnFile(f *linkedEntry) bool {
	return f.entry.isLiveFile() && f.entry.drive().owner == f.link.sender && f.link.sender.isActive()
}

func (s *sharingModel) storedFileID(f *linkedEntry) string {
	files := s.describe(f.link.sender, f.link.id).Files
	return matching(files, func(stored api.LinkFile) bool { return stored.Name == f.name })[0].File
}

// separate gives some links a copy of their file. The node chooses which of the old versions the owner finds there.
func (s *sharingModel) separate(moved []*linkedEntry, hasNewVersion bool) {
	l, source := moved[0].link, moved[0].entry
	id := s.storedFileID(moved[0])
	s.entries = matching(s.entries, func(e *worldEntry) bool { return e.id != id || !e.deleted }) // a copy that a restore has lost
	fork := s.add(cmp.Or(source.drive().owner, l.sender).attachments, source.name, id)
	stored := nodetest.ReadLedger(s.T, s.Node, func(tx *replication.Tx) ([]string, error) { return s.storedVersions(tx, fork), nil })
	fork.versions = stored
	if hasNewVersion {
		fork.versions = stored[:len(stored)-1]
	}
	if fork.newest() != source.newest() {
		s.T.Errorf("the copy has the versions %q, and the original %q", fork.versions, source.versions)
	}
	for _, f := range moved {
		f.entry = fork
		f.liveSince = uint32(max(slices.Index(fork.versions, f.sentText)+1, 1))
	}
	numbers := s.versionNumbers(&worldEntry{id: source.id, versions: nodetest.ReadLedger(s.T, s.Node,
		func(tx *replication.Tx) ([]string, error) { return s.storedVersions(tx, source), nil })})
	for i, text := range source.versions {
		if j := slices.Index(fork.versions, text); j >= 0 {
			delete(fork.hadBy, uint32(j+1))
			if teams, wasReplaced := source.hadBy[numbers[i]]; wasReplaced {
				fork.hadBy[uint32(j+1)] = teams
			}
		}
	}
}

// download presses the download button of a protected link, and keeps the URL for resuming.
func (s *sharingModel) download() {
	limited := !s.oneIn(3)
	f := s.pickLink(func(f *linkedEntry) bool {
		return s.isOpen(f) && !f.link.isRequest && f.link.admits(f.link.intendedVisitor()) && (f.link.limit > 0 || !limited && !f.link.admits(visitor{}))
	})
	resume := resumeURL{from: f, by: f.link.intendedVisitor()}
	target := f.path
	if f.entry.isFolder() {
		files := s.fetchArchive(f, resume.by)
		name := pickNoted(s, slices.Sorted(maps.Keys(files)))
		target += "/" + escapePath(name)
		resume.text = files[name]
	} else {
		resume.text = s.offered(f, false)
	}
	resume.path = s.pressDownload(resume.by, target)
	if got := s.fetch(visitor{}, resume.path); got != resume.text {
		s.T.Fatalf("the download is %q, want %q", got, resume.text)
	}
	s.kept.resumeURLs = append(s.kept.resumeURLs, resume)
	if f.link.limit > 0 {
		f.downloads++
	}
}

func (s *sharingModel) uploadAsVisitor() {
	f := s.pickLink(func(f *linkedEntry) bool { return s.acceptsUploads(f.link) })
	l, name, text := f.link, s.newName("bid")+".txt", fmt.Sprintf("%-*s", uploadSize, strings.TrimSuffix(s.newText(), s.mark))
	l.uploaded += uploadSize
	if status := s.postFile(l, l.intendedVisitor(), name, text); status != http.StatusOK {
		s.T.Fatalf("the upload got status %d", status)
	}

	found := must.Value[api.SearchResult](s.T)(s.clients[l.sender].Search(s.T.Context(), api.SearchRequest{Words: name})).Entries
	if len(found) != 1 {
		s.T.Fatalf("%s finds %v, want the upload", l.sender, found)
	}
	folder := f.entry
	if !l.isRequest {
		folder = s.entryByID(found[0].Parent)
	}
	if folder == nil {
		folder = s.add(l.sender.home, "Replies", found[0].Parent)
	}
	if !l.isRequest && folder.parent != l.sender.home {
		s.T.Errorf("the reply arrived in %s", folder)
	}
	s.focus = s.add(folder, name, found[0].ID, text)
	s.focus.receivedIn = folder
}

// isEditable reports whether the sender could still share everything in a link.
func (s *sharingModel) isEditable(f *linkedEntry) bool {
	return f.link.sender.isActive() && !slices.ContainsFunc(f.link.files, func(f *linkedEntry) bool {
		return !f.revoked && !f.entry.deleted && (!s.mayLink(f.link.sender, f.entry) || f.entry.isFolder() && !f.entry.isLive())
	})
}

func (s *sharingModel) relax() {
	s.relaxLink(s.pickLink(func(f *linkedEntry) bool { return s.isEditable(f) && f.link.isRestricted() }).link)
}

func (s *sharingModel) relaxLink(l *worldLink) {
	before := l.linkSettings
	var change api.LinkChange
	switch {
	case l.password != "" && !s.isExpired(l):
		l.password = ""
		change.Password = new("")
	case !l.expires.IsZero():
		l.expires = choose(s.model, []time.Time{{}, s.now.Add(shortExpiry)})
		change = api.LinkChange{Expires: l.expires, NoExpiry: l.expires.IsZero()}
	default:
		l.limit = choose(s.model, []int{0, l.limit + 1})
		change.Downloads = new(uint32(l.limit))
	}
	s.edit(l, before, change)
}

func (s *sharingModel) restrict() {
	l := s.pickLink(s.isEditable).link
	before := l.linkSettings
	hasFolder := slices.ContainsFunc(l.files, func(f *linkedEntry) bool { return f.entry.isFolder() })
	var change api.LinkChange
	switch {
	case l.allowsReply() && s.oneIn(2):
		l.uploadLimit = 0
		change.AllowReply = new(false)
	case l.expires.IsZero() && s.oneIn(3):
		l.expires = s.now.Add(shortExpiry)
		change.Expires = l.expires
	case !hasFolder && l.limit != 1 && s.oneIn(2):
		l.limit = 1
		change.Downloads = new(uint32(1))
	default:
		l.password = s.newName("password")
		change.Password = new(l.password)
	}
	s.edit(l, before, change)
}

func (s *sharingModel) changeUploadLimit() {
	l := s.pickLink(func(f *linkedEntry) bool { return s.isEditable(f) && f.link.uploadLimit > 0 }).link
	before := l.linkSettings
	l.uploadLimit = choose(s.model, []int64{uploadSize, l.uploaded + uploadSize})
	s.edit(l, before, api.LinkChange{UploadLimit: l.uploadLimit})
}

// edit sends a change that l already has, and takes it back if it must be refused.
func (s *sharingModel) edit(l *worldLink, before linkSettings, change api.LinkChange) {
	s.note(string(must.Value[[]byte](s.T)(json.Marshal(change))))
	onlyRestricts := l.equals(l.restrictedBy(before))
	allowed := (onlyRestricts || s.complies(l)) && !outlasts(l.expires, l.expiryInURL)
	var details api.LinkDetails
	if !s.outcome(allowed, s.call(l.sender, "PATCH links/"+l.id, change, &details)) {
		l.linkSettings = before
		return
	}
	for _, forward := range matching(s.sent, func(other *worldLink) bool { return other.source == l && other.password == before.password }) {
		forward.password = l.password
	}
	s.checkState("the response to the edit", l, details.State)
}

func hasChanged(f *linkedEntry) bool {
	return f.entry.isLiveFile() && !f.pinned && f.entry.newest() != f.sentText
}

func (s *sharingModel) hasOtherVersion(f *linkedEntry) bool {
	return f.entry.isLiveFile() && !f.revoked && s.followed(f) != "" && s.followed(f) != f.sentText
}

func (s *sharingModel) withdrawFromMessage() {
	f := s.pickLink(func(f *linkedEntry) bool { return f.link.isMail && f.link.sender.isActive() })
	request := "DELETE links/" + f.link.id + "?file=" + f.entry.id
	if s.hasOtherVersion(f) && !f.withdrawn {
		request += "&as_sent=1"
		f.withdrawn = true
	} else {
		f.revoked = true
	}
	must.OK(s.T, s.call(f.link.sender, request, nil, nil))
}

func (s *sharingModel) withdraw() {
	l := s.pickLink(func(f *linkedEntry) bool {
		return !f.withdrawn && s.isValid(f) && s.hasOtherVersion(f)
	}).link
	must.OK(s.T, s.revoke(api.RevokeRequest{Link: l.id, AsSent: true}))
	for _, f := range matching(l.files, s.hasOtherVersion) {
		for _, other := range s.linksTo(f.entry) {
			other.withdrawn = other.withdrawn || sameAudience(f, other) && other.sentText == f.sentText
		}
	}
}

func (s *sharingModel) rotate() {
	must.OK(s.T, s.rotateKeys())
	s.kept.forgetCookies()
}

func (s *sharingModel) revokeOne() {
	l := s.pickLink(func(f *linkedEntry) bool { return f.link.sender.isActive() }).link
	must.OK(s.T, s.call(l.sender, "DELETE links/"+l.id, nil, nil))
	l.revoked = true
}

func (s *sharingModel) removeRecipient() {
	l := s.pickLink(func(f *linkedEntry) bool { return len(f.link.recipients) > 0 && f.link.addressee != staffList }).link
	removed := pickNoted(s, l.recipients)
	must.OK(s.T, s.revoke(api.RevokeRequest{Link: l.id, Recipient: removed}))
	if l.revoked = len(l.recipients) == 1; !l.revoked {
		l.recipients = matching(l.recipients, func(address string) bool { return address != removed })
	}
}

func (s *sharingModel) revokeFile() {
	e := s.pickLink(func(f *linkedEntry) bool { return f.entry.isLiveFile() && f.entry.drive().owner != nil }).entry
	must.OK(s.T, s.revoke(api.RevokeRequest{Account: e.drive().owner.id, File: e.id}))
	for _, f := range s.linksTo(e) {
		f.revoked = true
	}
}
