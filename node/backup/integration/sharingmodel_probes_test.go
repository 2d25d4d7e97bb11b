package integration

import (
	"archive/zip"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// This file compares what users and visitors really get over HTTP with the world of TestSharingModel.

// keptByVisitors is everything that visitors have learnt. They try all of it again after each step.
type keptByVisitors struct {
	passwords     map[string][]string          // by the ID of the link
	unlocks       map[string]*http.Cookie      // by password
	verifications map[string]string            // by address
	paths         map[string]map[string]string // by the path of the folder
	ended         map[string]bool              // by the path of the link
	resumeURLs    []resumeURL
	reshared      []resharedLink
}

func newKeptByVisitors() keptByVisitors {
	return keptByVisitors{
		passwords:     map[string][]string{},
		unlocks:       map[string]*http.Cookie{},
		verifications: map[string]string{},
		paths:         map[string]map[string]string{},
		ended:         map[string]bool{},
	}
}

// forgetCookies follows a restore or a key rotation, which invalidate cookies and resume URLs.
func (k *keptByVisitors) forgetCookies() {
	clear(k.unlocks)
	clear(k.verifications)
	for i := range k.resumeURLs {
		k.resumeURLs[i].mayFail = true
	}
}

// A resumeURL is the result of pressing a download button.
type resumeURL struct {
	from       *linkedEntry
	by         visitor
	path, text string
	mayFail    bool // after forgetCookies
}

func (s *sharingModel) checkRealAccess() {
	s.probeSearch()
	s.probeHidden()
	for _, e := range s.entries {
		if !e.isFolder() {
			s.probeAsUsers(e)
		}
	}
	for _, l := range s.sent {
		if l.lost && s.backup != nil {
			continue // it has been tried since the restore, and no record of it is left
		}
		s.learnPassword(l)
		s.probeLink(l)
	}
	for _, r := range s.kept.reshared {
		s.probeLink(r.asLink())
	}
	for _, resume := range s.kept.resumeURLs {
		s.probeResume(resume)
	}
}

func (s *sharingModel) probeLink(l *worldLink) {
	s.probeMessage(l)
	s.probePreviews(l)
	s.probeForms(l)
	for _, v := range s.probingVisitors(l) {
		if l.uploadLimit > 0 || v == l.intendedVisitor() {
			s.probeUpload(l, v)
		}
		for _, f := range l.files {
			if f.entry.isFolder() {
				s.probeFolder(f, v)
			} else {
				s.probeFile(f, v)
			}
		}
	}
}

// probeMessage tries the routes that concern all files of a link.
func (s *sharingModel) probeMessage(l *worldLink) {
	v, list := l.intendedVisitor(), "/m/"+tokenOf(l)
	response, _ := s.visit(v, s.newRequest(http.MethodGet, s.urlOf(list), ""))
	if got, want := response.StatusCode == http.StatusOK, l.admits(v) && s.servesAnything(l); got != want {
		s.T.Errorf("the list of %s has status %d, but must be served: %t", l, response.StatusCode, want)
	}
	if len(l.files) > 1 && l.limit == 0 {
		var want []string
		for _, f := range l.files {
			if f.entry.isFolder() {
				want = append(want, s.servedTo(v, f)...)
			} else if text := s.offered(f, false); text != "" && l.admits(v) {
				want = append(want, text)
			}
		}
		slices.Sort(want)
		if got := slices.Sorted(maps.Values(s.fetchArchive(&linkedEntry{link: l, path: list}, v))); !slices.Equal(got, want) {
			s.T.Errorf("the archive of %s has %q, want %q", l, got, want)
		}
	}
	if !l.hasOriginal {
		return
	}
	for _, v.address = range []string{l.addressee, "other@example.net"} {
		for _, path := range []string{list, l.files[0].path} {
			if got := s.fetch(v, path+"?v=message"); strings.Contains(got, l.files[0].sentText) != s.offersOriginal(l, v) {
				s.T.Errorf("%s serves the original %q to %+v, but must serve it: %t", l, got, v, s.offersOriginal(l, v))
			}
		}
	}
}

func (s *sharingModel) probePreviews(l *worldLink) {
	v := l.intendedVisitor()
	for _, f := range matching(l.files, func(f *linkedEntry) bool { return strings.HasSuffix(f.name, ".txt") }) {
		for query, asSent := range map[string]bool{"?preview=text": false, "?v=sent&preview=text": true} {
			want := s.offeredAtURL(f, asSent)
			response, body := s.visit(v, s.newRequest(http.MethodGet, s.urlOf(f.path+query), ""))
			isShown := response.StatusCode == http.StatusOK
			if isShown != (want != "" && l.admits(v) && l.limit == 0) || isShown && !strings.Contains(body, strings.TrimSpace(want)) {
				s.T.Errorf("%s%s has status %d, and the link offers %q: %.200s", f, query, response.StatusCode, want, body)
			}
		}
	}
}

// probeForms submits each form of a link that has just ended. Forms are rate-limited, so it does that only once.
func (s *sharingModel) probeForms(l *worldLink) {
	hadEnded := s.kept.ended[l.files[0].path]
	s.kept.ended[l.files[0].path] = !s.servesAnything(l)
	if l.isRequest || s.servesAnything(l) || hadEnded {
		return
	}
	v := l.intendedVisitor()
	for form, path := range map[string]string{
		"do=get":                           l.files[0].path,
		"do=all":                           "/m/" + tokenOf(l),
		"do=narrow&hours=1":                l.files[0].path,
		"do=unlock&password=" + v.password: l.files[0].path,
		"do=ask&address=" + cmp.Or(v.address, l.addressee, customers[0]): l.files[0].path,
	} {
		if response, _ := s.visit(v, s.post(path, formType, form)); response.StatusCode < http.StatusBadRequest {
			s.T.Errorf("%s serves nothing, but answers %q with status %d", l, form, response.StatusCode)
		}
	}
}

// visitorsOf returns every combination of a current or former password with a current or former recipient.
func (s *sharingModel) visitorsOf(l *worldLink) (visitors []visitor) {
	addresses := []string{""}
	if len(l.recipients) > 0 {
		if l.isInternal { // a reply may add any colleague
			for _, u := range matching(s.people, func(u *worldUser) bool { return u != l.sender && !l.sender.hasAddress(u.address) }) {
				addresses = append(addresses, u.address)
			}
		}
		addresses = slices.Compact(slices.Sorted(slices.Values(slices.Concat(addresses, customers, l.recipients))))
	}
	for _, password := range append([]string{""}, s.kept.passwords[l.id]...) {
		for _, address := range addresses {
			visitors = append(visitors, visitor{password, address})
		}
	}
	return visitors
}

// probingVisitors returns the visitors who lack at most one credential. Those with even less would only cost time.
func (s *sharingModel) probingVisitors(l *worldLink) []visitor {
	intended := l.intendedVisitor()
	if l.revoked {
		return []visitor{intended}
	}
	return matching(s.visitorsOf(l), func(v visitor) bool { return v.password == intended.password || v.address == intended.address })
}

// learnPassword enters a link's password once. Visitors then use the cookie, because wrong passwords are rate-limited.
func (s *sharingModel) learnPassword(l *worldLink) {
	if l.password == "" || l.password == lostPassword || s.kept.unlocks[l.id+l.password] != nil {
		return
	}
	if !slices.Contains(s.kept.passwords[l.id], l.password) {
		s.kept.passwords[l.id] = append(s.kept.passwords[l.id], l.password)
	}
	response, _ := s.visit(visitor{password: l.password}, s.post(l.files[0].path, formType, "do=unlock&password="+l.password))
	for _, cookie := range response.Cookies() {
		s.kept.unlocks[l.password] = cookie
		s.kept.unlocks[l.id+l.password] = cookie // a forward has the password of its source
	}
}

// probeSearch compares the passages that each user finds with the newest versions that they can read.
func (s *sharingModel) probeSearch() {
	must.Value[bool](s.T)(s.Node.Folders.Searcher.Indexer.Scan(s.T.Context()))
	isText := func(e *worldEntry) bool { // e.name is only a label, which renames do not change
		find := func(tx *replication.Tx) (drivetree.Entry, error) { return drivetree.FindAny(tx, authz.FileID(e.id)) }
		return strings.HasSuffix(nodetest.ReadLedger(s.T, s.Node, find).Name, ".txt")
	}
	for _, u := range s.people {
		got, want := map[string]string{}, map[string]string{}
		for _, e := range s.entries {
			if !e.isFolder() && e.isLive() && s.right(u, e) >= mayRead && isText(e) {
				want[e.id] = strings.TrimSpace(e.newest())
			}
		}
		found, err := s.clients[u].Search(s.T.Context(), api.SearchRequest{Words: "content", Content: true, Limit: 1000})
		for _, e := range found.Entries {
			got[e.ID] = e.Match.Passage
		}
		if !maps.Equal(got, want) {
			s.T.Errorf("%s finds %q, %v; want %q", u, got, err, want)
		}
	}
}

func (s *sharingModel) probeAsUsers(e *worldEntry) {
	for _, u := range s.people {
		path := "files/" + e.id
		if !e.isLive() && !e.deleted {
			path += fmt.Sprint("/versions/", slices.Max(s.versionNumbers(e)))
		}
		got, want := contentOf(s.getAs(u, path)), ""
		if s.right(u, e) >= mayRead {
			want = e.newest()
		}
		if got != want {
			s.T.Errorf("%s reads %q from %s, want %q", u, got, e, want)
		}
		if got != "" && got == want {
			s.reads[fmt.Sprint(u.id, " ", e.id, " ", slices.Max(s.versionNumbers(e)))] = true
		}
		if got != "" && len(e.versions) > 1 {
			s.probeVersions(u, e)
		}
	}
}

func (s *sharingModel) probeVersions(u *worldUser, e *worldEntry) {
	var got []uint32
	for _, v := range slices.Backward(must.Value[api.FileVersions](s.T)(s.clients[u].Versions(s.T.Context(), e.id)).Versions) {
		got = append(got, v.Version)
	}
	if want := matching(s.versionNumbers(e), func(number uint32) bool { return s.seesVersion(u, e, number) }); !slices.Equal(got, want) {
		s.T.Errorf("%s sees the versions %d of %s, want %d", u, got, e, want)
	}
	for _, number := range matching(s.versionNumbers(e), func(number uint32) bool { return !slices.Contains(got, number) }) {
		if text := contentOf(s.getAs(u, fmt.Sprint("files/", e.id, "/versions/", number))); text != "" {
			s.T.Errorf("%s reads %q from the hidden version %d of %s", u, text, number, e)
		}
	}
}

func (s *sharingModel) probeFile(f *linkedEntry, v visitor) {
	l := f.link
	for _, query := range []string{"", "?v=sent"} {
		want := ""
		if l.admits(v) && l.limit == 0 {
			want = s.offeredAtURL(f, query != "")
		}
		if got := s.fetch(v, f.path+query); got != want {
			s.T.Errorf("%s%s serves %q to %+v, want %q", f, query, got, v, want)
		} else if got != "" {
			s.reads[l.id] = true
		}
	}

	// Only the operation "download" presses a button that should work, because that uses up a download.
	switch {
	case l.limit == 0:
	case l.admits(v) && s.isOpen(f):
		if !strings.Contains(s.page(v, f.path), `value="get"`) {
			s.T.Errorf("%s has no download button for %+v", f, v)
		}
	default:
		if got := s.fetch(v, s.pressDownload(v, f.path)); got != "" {
			s.T.Errorf("the download button of %s serves %q to %+v", f, got, v)
		}
	}
}

func (s *sharingModel) servedTo(v visitor, f *linkedEntry) (texts []string) {
	if !f.link.admits(v) {
		return nil
	}
	for _, e := range s.entries {
		texts = append(texts, s.served(f, e)...)
	}
	slices.Sort(texts)
	return texts
}

// probeFolder downloads a folder as an archive, and then each path that the link has ever had.
func (s *sharingModel) probeFolder(f *linkedEntry, v visitor) {
	files := s.fetchArchive(f, v)
	if got, want := slices.Sorted(maps.Values(files)), s.servedTo(v, f); !slices.Equal(got, want) {
		s.T.Errorf("%s serves %q to %+v, want %q", f, got, v, want)
	}
	if s.kept.paths[f.path] == nil {
		s.kept.paths[f.path] = map[string]string{}
	}
	maps.Copy(s.kept.paths[f.path], files)
	for name := range s.kept.paths[f.path] {
		if got := s.fetch(v, f.path+"/"+escapePath(name)); got != files[name] {
			s.T.Errorf("%s serves %q as %s to %+v, want %q", f, got, name, v, files[name])
		}
	}
}

// fetchArchive returns the contents of a linked folder by path.
func (s *sharingModel) fetchArchive(f *linkedEntry, v visitor) map[string]string {
	target := f.path
	if f.link.isRequest {
		target = "/m/" + tokenOf(f.link)
	}
	body := s.fetch(v, target+"?dl=1")
	if body == "" {
		return nil
	}
	files := map[string]string{}
	archive := must.Value[*zip.Reader](s.T)(zip.NewReader(strings.NewReader(body), int64(len(body))))
	for _, file := range archive.File {
		if !strings.HasSuffix(file.Name, "/") {
			files[file.Name] = string(must.Value[[]byte](s.T)(fs.ReadFile(archive, file.Name)))
		}
	}
	return files
}

// probeUpload sends a file if that must fail. Otherwise it only opens the page, and leaves the rest to "upload".
func (s *sharingModel) probeUpload(l *worldLink, v visitor) {
	if s.acceptsUploads(l) && l.admits(v) {
		if !strings.Contains(s.page(v, "/u/"+tokenOf(l)), `type="file"`) {
			s.T.Errorf("%s has no upload form for %+v", l, v)
		}
	} else if status := s.postFile(l, v, "unwanted.txt", "unwanted"); status < http.StatusBadRequest {
		s.T.Errorf("%s accepts an upload from %+v with status %d", l, v, status)
	}
}

// probeResume checks that a resume URL serves its own content, and nothing else that needs a password or a download.
func (s *sharingModel) probeResume(r resumeURL) {
	f, got := r.from, s.fetch(visitor{}, r.path)
	allowed := []string{""}
	switch {
	case !f.link.admits(r.by):
	case f.entry.isFolder():
		if slices.Contains(s.servedTo(r.by, f), r.text) {
			allowed = append(allowed, r.text)
		}
	case s.offered(f, false) == r.text && !r.mayFail:
		allowed = []string{r.text}
	case s.offered(f, false) == r.text:
		allowed = append(allowed, r.text)
	}
	if !f.entry.isFolder() && f.link.admits(r.by) && s.offered(f, true) != "" && s.offered(f, false) != r.text {
		allowed = append(allowed, f.sentText) // a download includes the version that was sent
	}
	if f.link.limit == 0 {
		allowed = append(allowed, s.servedTo(visitor{}, f)...)
	}
	if !slices.Contains(allowed, got) {
		s.T.Errorf("the URL for resuming %q from %s serves %q, want one of %q", r.text, f, got, allowed)
	}
}

// tokenOf takes the token from /a/CID/TOKEN/NAME or /u/TOKEN.
func tokenOf(l *worldLink) string {
	parts := strings.Split(l.files[0].path, "/")
	return parts[min(3, len(parts)-1)]
}

func (s *sharingModel) urlOf(path string) string { return "http://" + s.Node.Addrs.Files + path }

// fetch returns the downloaded bytes, or "" if the response is not a download.
func (s *sharingModel) fetch(v visitor, path string) string {
	return contentOf(s.visit(v, s.newRequest(http.MethodGet, s.urlOf(path), "")))
}

func contentOf(response *http.Response, body string) string {
	if response.Header.Get("Content-Disposition") == "" {
		return ""
	}
	return body
}

func (s *sharingModel) page(v visitor, path string) string {
	r := s.newRequest(http.MethodGet, s.urlOf(path), "")
	r.Header.Set("Accept", "text/html")
	_, body := s.visit(v, r)
	return body
}

const formType = "application/x-www-form-urlencoded"

// pressDownload returns the path to which the button redirects, if it does.
func (s *sharingModel) pressDownload(v visitor, path string) string {
	response, _ := s.visit(v, s.post(path, formType, "do=get"))
	return response.Header.Get("Location")
}

func (s *sharingModel) postFile(l *worldLink, v visitor, name, text string) (status int) {
	body := "--x\r\nContent-Disposition: form-data; name=file; filename=" + name + "\r\n\r\n" + text + "\r\n--x--\r\n"
	response, _ := s.visit(v, s.post("/u/"+tokenOf(l), "multipart/form-data; boundary=x", body))
	return response.StatusCode
}

func (s *sharingModel) post(path, mediaType, body string) *http.Request {
	r := s.newRequest(http.MethodPost, s.urlOf(path), body)
	r.Header.Set("Content-Type", mediaType)
	return r
}

func (s *sharingModel) newRequest(method, url, body string) *http.Request {
	return must.Value[*http.Request](s.T)(http.NewRequestWithContext(s.T.Context(), method, url, strings.NewReader(body)))
}

// visit sends a request with a visitor's cookies. The proof is issued directly, because codes are limited to five a day.
func (s *sharingModel) visit(v visitor, r *http.Request) (*http.Response, string) {
	if unlock := s.kept.unlocks[v.password]; unlock != nil {
		r.AddCookie(unlock)
	}
	if v.address != "" {
		if s.kept.verifications[v.address] == "" {
			library := s.Node.Library
			s.kept.verifications[v.address] = must.Value[string](s.T)(library.IssueVerification(linktypes.Request{}, authz.Address(v.address)))
		}
		r.AddCookie(&http.Cookie{Name: "valise-proof", Value: s.kept.verifications[v.address]})
	}
	return s.roundTrip(r)
}

func (s *sharingModel) roundTrip(r *http.Request) (*http.Response, string) {
	response := must.Value[*http.Response](s.T)(s.transport.RoundTrip(r))
	defer response.Body.Close()
	body := string(must.Value[[]byte](s.T)(io.ReadAll(response.Body)))
	isClosed := s.hasClosures && response.StatusCode == http.StatusServiceUnavailable
	if response.StatusCode >= http.StatusTooManyRequests && !isClosed { // it must not pass for a refusal
		s.T.Errorf("%s %s: %s: %.200s", r.Method, r.URL, response.Status, body)
	}
	return response, body
}
