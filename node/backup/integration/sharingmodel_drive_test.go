package integration

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// sharingDriveOperations are the operations of TestSharingModel that write, move and delete.
var sharingDriveOperations = []sharingOperation{
	{"make a folder", 8, 1, (*sharingModel).addFolder},
	{"store a file", 9, 2, (*sharingModel).addFile},
	{"save", 1, 2, (*sharingModel).save},
	{"save by ID", 0, 2, (*sharingModel).saveByID},
	{"save over WebDAV", 1, 2, (*sharingModel).saveOverWebDAV},
	{"save with a resumable upload", 0, 2, (*sharingModel).saveResumably},
	{"copy over a file", 0, 2, (*sharingModel).copyOver},
	{"restore a version", 0, 2, (*sharingModel).revert},
	{"delete a version", 0, 3, (*sharingModel).dropVersion},
	{"save and rewind", 0, 1, (*sharingModel).saveAndRewind},
	{"move", 1, 7, (*sharingModel).moveInDrive},
	{"move a shared folder", 1, 2, (*sharingModel).moveMount},
	{"copy or move to any drive", 0, 3, (*sharingModel).transfer},
	{"file a linked entry", 2, 8, (*sharingModel).fileLinked},
	{"move anything to another drive", 1, 7, (*sharingModel).moveAnything},
	{"move to the trash", 1, 4, (*sharingModel).moveToTrash},
	{"restore from the trash", 2, 5, (*sharingModel).takeFromTrash},
	{"delete permanently", 0, 4, (*sharingModel).deletePermanently},
}

func (s *sharingModel) stat(u *worldUser, id, path string) api.DriveEntry {
	s.T.Helper()
	return must.Value[api.DriveEntry](s.T)(s.clients[u].Stat(s.T.Context(), id, path))
}

func isDestination(e *worldEntry) bool { return e.isLiveFolder() && e.id != api.DriveAttachments }

func isMovable(e *worldEntry) bool { return e.isLive() && e.parent != nil && !e.isBuiltIn() }

// isRemovable excludes a folder with a shared folder in it.
func (s *sharingModel) isRemovable(e *worldEntry) bool {
	return isMovable(e) && len(s.sharedBelow(e)) == 0
}

func (s *sharingModel) addFolder() {
	parent := s.pickEntry(isDestination)
	u := s.pickActor(mayWrite, parent)
	name := s.newName("folder")
	s.note(name)
	result, err := s.clients[u].BatchUpdate(s.T.Context(), api.DriveStep{In: parent.id, Make: name})
	if s.outcome(s.right(u, parent) >= mayWrite, err) {
		s.focus = s.add(parent, name, result.Entries[0].ID)
	}
}

func (s *sharingModel) addFile() {
	parent := s.pickEntry(isDestination)
	u := s.pickActor(mayWrite, parent)
	name := s.newName("file") + ".txt"
	s.note(name)
	text := s.newText()
	s.preview(u, api.AccessAction{ID: parent.id, Upload: true})
	stored, err := s.clients[u].Store(s.T.Context(), parent.id, name, "", strings.NewReader(text), 0)
	if s.outcome(s.right(u, parent) >= mayWrite, err) {
		s.focus = s.add(parent, name, stored.ID, text)
	}
}

// pickFileOf picks a file and a user with the permission. It also returns the file as that user sees it.
func (s *sharingModel) pickFileOf(needed permission) (*worldEntry, *worldUser, api.DriveEntry) {
	e := s.pickEntry((*worldEntry).isLiveFile)
	u := pickNoted(s, s.usersWith(needed, e))
	return e, u, s.stat(u, e.id, "")
}

// write records a save that has succeeded.
func (s *sharingModel) write(u *worldUser, e *worldEntry, text string) {
	s.record(e, newVersion{by: u, content: content{e, text}})
}

// restoreVersion records that old content has become a file's newest version.
func (s *sharingModel) restoreVersion(u *worldUser, e *worldEntry, old content) {
	s.record(e, newVersion{by: u, content: old, isOld: true})
}

func (s *sharingModel) record(e *worldEntry, v newVersion) {
	if e.newest() == v.content.text {
		return
	}
	saved := *e
	saved.versions = append(slices.Clone(e.versions), v.content.text)
	for i, number := range s.versionNumbers(&saved)[:len(e.versions)] {
		v.replaces = number
		if e.versions[i] == v.content.text {
			v.earlier = number
		}
	}
	s.addVersion(e, v)
}

// lastNumberOf returns the number of a file's last version with a text.
func (s *sharingModel) lastNumberOf(e *worldEntry, text string) (last uint32) {
	for i, number := range s.versionNumbers(e) {
		if e.versions[i] == text {
			last = number
		}
	}
	return last
}

func (s *sharingModel) save() { s.saveTo(s.pickEntry((*worldEntry).isLiveFile), mayRead) }

func (s *sharingModel) saveTo(e *worldEntry, atLeast permission) {
	u := pickNoted(s, s.usersWith(atLeast, e))
	seen := s.stat(u, e.id, "")
	text := s.newText()
	_, err := s.clients[u].Store(s.T.Context(), seen.Parent, seen.Name, seen.CID, strings.NewReader(text), 0)
	if s.outcome(s.right(u, e) >= mayWrite, err) {
		s.write(u, e, text)
	}
}

// saveByID uses a route that reaches only the caller's own files.
func (s *sharingModel) saveByID() {
	e, u, _ := s.pickFileOf(mayRead)
	text := s.newText()
	r := driveapi.Request{Method: http.MethodPut, Path: "files/" + e.id, Body: strings.NewReader(text)}
	if s.outcome(e.drive().owner == u, s.send(u, r)) {
		s.write(u, e, text)
	}
}

// saveOverWebDAV opens the file first. A save from a device that has an older version would also make a conflict copy.
func (s *sharingModel) saveOverWebDAV() {
	e, u, seen := s.pickFileOf(mayWrite)
	text := s.newText()
	client := nodetest.DAVClient{Client: s.clients[u], T: s.T, Address: u.address}
	client.WantContent(escapePath(seen.Path), e.newest())
	client.Do(http.StatusNoContent, "PUT %s\n\n%s", escapePath(seen.Path), text)
	s.write(u, e, text)
}

func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

func (s *sharingModel) saveResumably() {
	e, u, seen := s.pickFileOf(mayRead)
	text := s.newText()
	r := driveapi.Request{
		Method: http.MethodPost,
		Path:   "uploads",
		Query:  url.Values{"in": {seen.Parent}, "path": {seen.Name}},
		Body:   strings.NewReader(text),
		Header: map[string]string{
			"Tus-Resumable": "1.0.0",
			"Upload-Length": fmt.Sprint(len(text)),
			"Content-Type":  "application/offset+octet-stream",
			"If-Match":      `"` + seen.CID + `"`,
		},
	}
	if s.outcome(s.right(u, e) >= mayWrite, s.send(u, r)) {
		s.write(u, e, text)
	}
}

func (s *sharingModel) copyOver() {
	e, u, seen := s.pickFileOf(mayManage)
	source := pickNoted(s, matching(s.entries, func(source *worldEntry) bool {
		// The world knows texts, and two drives can have the same one under different CIDs.
		return source.isLiveFile() && s.right(u, source) >= mayRead && !slices.Contains(e.versions, source.newest())
	}))
	r := api.CopyRequest{In: seen.Parent, Name: seen.Name, Replace: true}
	must.Value[api.BatchResult](s.T)(s.clients[u].Copy(s.T.Context(), source.id, r))
	s.write(u, e, source.newest())
}

func (s *sharingModel) pickOlderVersion() (e *worldEntry, index int) {
	e = s.pickEntry(func(e *worldEntry) bool { return e.isLive() && len(e.versions) > 1 })
	index = s.random.IntN(len(e.versions) - 1)
	s.note(e.versions[index])
	return e, index
}

func (s *sharingModel) revert() {
	e, index := s.pickOlderVersion()
	u := s.pickActor(mayWrite, e)
	number := s.versionNumbers(e)[index]
	_, err := s.clients[u].Restore(s.T.Context(), e.id, number)
	if s.outcome(s.right(u, e) >= mayWrite && s.seesVersion(u, e, number), err) {
		s.restoreVersion(u, e, content{e, e.versions[index]})
	}
}

// dropVersion deletes a version on which no link depends.
func (s *sharingModel) dropVersion() {
	e, index := s.pickOlderVersion()
	text := e.versions[index]
	offersIt := func(f *linkedEntry) bool { return f.sentText == text && !f.withdrawn || f.keptAs == text }
	if text == e.leftAs || slices.ContainsFunc(s.linksTo(e), offersIt) {
		panic(errNothingToChoose)
	}
	u := s.pickActor(mayManage, e)
	number := s.versionNumbers(e)[index]
	if s.outcome(s.right(u, e) == mayManage, s.clients[u].DeleteVersion(s.T.Context(), e.id, number)) {
		e.versions = slices.Delete(e.versions, index, index+1)
	}
}

func (s *sharingModel) saveAndRewind() {
	e, u, seen := s.pickFileOf(mayManage)
	before, text := s.now, s.newText()
	s.pass(2 * time.Second)
	nodetest.StoreText(s.T, s.clients[u], seen.Parent, seen.Name, seen.CID, text)
	previous := e.newest()
	s.write(u, e, text)
	must.Value[api.RewindResult](s.T)(s.clients[u].Rewind(s.T.Context(), seen.Parent, before))
	s.restoreVersion(u, e, content{e, previous})
}

// apply runs a step that needs write access to all of e, and reports whether the user has that.
func (s *sharingModel) apply(u *worldUser, e *worldEntry, step api.DriveStep) bool {
	s.T.Helper()
	s.preview(u, api.AccessAction{Steps: []api.DriveStep{step}})
	_, err := s.clients[u].BatchUpdate(s.T.Context(), step)
	if step.Move != e.id && step.Delete != e.id && step.Undelete != e.id { // e is only the destination
		return s.outcome(s.driveRight(u, e) >= mayWrite, err)
	}
	if step.Undelete != "" {
		return s.outcome(min(s.driveRight(u, e), s.driveRight(u, e.container())) >= mayWrite && s.seesDeleted(u, e), err)
	}
	return s.outcome(s.rightToRemove(u, e) >= mayWrite, err)
}

func (s *sharingModel) pickDestination(match func(*worldEntry) bool) *worldEntry {
	s.note("to")
	return pickNoted(s, matching(s.entries, func(to *worldEntry) bool { return isDestination(to) && match(to) }))
}

func (s *sharingModel) moveInDrive() {
	s.moveEntry(s.pickEntry(isMovable))
}

func (s *sharingModel) moveEntry(e *worldEntry) {
	to := s.pickDestination(func(to *worldEntry) bool { return to.drive() == e.container() && to != e.parent && !to.isWithin(e) })
	if s.apply(s.pickActor(mayWrite, e), e, api.DriveStep{Move: e.id, In: to.id, Name: s.newName("moved")}) {
		s.noteOffersBeforeMove(e)
		e.parent = to
		s.pinMailed(e)
		s.markIfLikeUpload(e)
	}
}

// markIfLikeUpload treats a renamed file as received if an earlier upload to a folder above it has the same content.
func (s *sharingModel) markIfLikeUpload(e *worldEntry) {
	for _, upload := range s.entries[:slices.Index(s.entries, e)] {
		isLike := upload.receivedIn != nil && !upload.deleted && !e.isFolder() && slices.Contains(upload.versions, e.newest())
		if e.receivedIn == nil && isLike && e.isWithin(upload.receivedIn) && upload.drive() == e.drive() && upload.receivedIn.drive() == e.drive() {
			e.receivedIn = upload.receivedIn
		}
	}
}

func (s *sharingModel) moveMount() {
	e := s.pickEntry((*worldEntry).isSharedFolder)
	u := pickNoted(s, matching(s.activeUsers(), func(u *worldUser) bool { return s.hasOwnEntry(u, e) }))
	to := s.pickDestination(func(to *worldEntry) bool { return to.drive() == u.home })
	s.apply(u, to, api.DriveStep{Move: e.id, In: to.id, Name: s.newName("moved")})
	e.mountedIn[u] = to
}

func (s *sharingModel) isTransferable(e *worldEntry) bool {
	const maxEntries = 4 // keeps the world small
	return s.isRemovable(e) && len(s.subtree(e)) <= maxEntries && len(s.nestedWithin(e)) == 0
}

// fileLinked moves an entry with a link to another drive.
func (s *sharingModel) fileLinked() {
	e := s.pickLink(func(f *linkedEntry) bool { return s.isTransferable(f.entry) }).entry
	u := pickNoted(s, s.usersWith(mayWrite, e.drive()))
	to := s.pickDestination(func(to *worldEntry) bool { return s.right(u, to) >= mayWrite && to.drive() != e.drive() })
	s.copyTo(u, e, to, true)
}

func (s *sharingModel) transfer() {
	e := s.pickEntry(s.isTransferable)
	u := pickNoted(s, s.usersWith(mayRead, e))
	to := s.pickDestination(func(to *worldEntry) bool { return s.right(u, to) >= mayWrite && !to.isWithin(e) })
	s.copyTo(u, e, to, to.drive() != e.drive() && !s.oneIn(3))
}

// copyTo copies an entry, or moves it to another drive.
func (s *sharingModel) copyTo(u *worldUser, e, to *worldEntry, isMove bool) {
	r := api.CopyRequest{In: to.id, Name: s.newName("copy")}
	s.note(r.Name, "move:", isMove)
	if isMove {
		s.moveAcross(u, e, to, r.Name)
		return
	}
	s.preview(u, api.AccessAction{ID: e.id, Copy: &r})
	must.Value[api.BatchResult](s.T)(s.clients[u].Copy(s.T.Context(), e.id, r))
	s.addCopy(u, e, to, r.Name, map[*worldEntry]*worldEntry{})
}

func (s *sharingModel) addCopy(u *worldUser, source, parent *worldEntry, name string, copies map[*worldEntry]*worldEntry) {
	copied := s.add(parent, name, s.stat(u, parent.id, name).ID)
	copies[source] = copied
	if !source.isFolder() {
		copied.receivedIn = cmp.Or(copies[source.receivedIn], source.receivedIn)
		copied.versions = []string{source.newest()}
	}
	for _, child := range s.subtree(source) {
		if child.parent == source {
			s.addCopy(u, child, copied, s.stat(u, child.id, "").Name, copies)
		}
	}
}

func (s *sharingModel) moveToTrash() {
	s.trashEntry(s.pickEntry(s.isRemovable))
}

func (s *sharingModel) trashEntry(e *worldEntry) {
	u := s.pickActor(mayWrite, e)
	if e.nested && s.hasOwnEntry(u, e) { // the user would only leave it
		panic(errNothingToChoose)
	}
	if s.apply(u, e, api.DriveStep{Delete: e.id}) {
		s.putInTrash(e)
	}
}

func isInTrash(e *worldEntry) bool { return e.trashed }

func (s *sharingModel) takeFromTrash() {
	e := s.pickEntry(isInTrash)
	if !s.apply(s.pickActor(mayWrite, e), e, api.DriveStep{Undelete: e.id}) {
		return
	}
	e.trashed = false
	e.leftFolder = nil
	if !e.parent.isLive() {
		e.parent = e.container()
	}
	s.comeBack(e, e.current(), false)
}

func (s *sharingModel) deletePermanently() {
	e := s.pickEntry(isInTrash)
	u := s.pickActor(mayManage, e)
	if s.outcome(s.rightToRemove(u, e) == mayManage, s.clients[u].Purge(s.T.Context(), e.id)) {
		for _, inner := range matching(s.entries, func(inner *worldEntry) bool { return inner.goesWith(e) }) {
			inner.deleted = true
		}
	}
}
