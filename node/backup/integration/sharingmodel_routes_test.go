package integration

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// sharingRouteOperations are the operations of TestSharingModel that reach history, or take other routes than the API.
var sharingRouteOperations = []sharingOperation{
	{"clean up and link the folder", 3, 4, (*sharingModel).cleanUpAndLink},
	{"change and rewind", 1, 4, (*sharingModel).changeAndRewind},
	{"copy from the history", 0, 3, (*sharingModel).copyFromHistory},
	{"include restored files", 0, 3, (*sharingModel).includeRestored},
	{"choose a link's version", 0, 4, (*sharingModel).chooseVersion},
	{"delete over WebDAV", 0, 1, (*sharingModel).deleteOverWebDAV},
	{"save in a synced folder", 0, 1, (*sharingModel).saveThroughSync},
	{"mail a colleague", 2, 2, (*sharingModel).mailColleague},
}

func isInLinkableFolder(e *worldEntry) bool { return e.isLiveFile() && !e.parent.isBuiltIn() }

// pickManagedFile returns a file, and a manager of its folder.
func (s *sharingModel) pickManagedFile() (*worldEntry, *worldUser) {
	e := s.pickEntry(isInLinkableFolder)
	return e, pickNoted(s, matching(s.activeUsers(), func(u *worldUser) bool { return s.driveRight(u, e) == mayManage }))
}

// linkIfAllowed creates an open link as part of a longer operation.
func (s *sharingModel) linkIfAllowed(u *worldUser, folder *worldEntry) {
	if _, allowed := s.underPolicy(u, api.Terms{}); allowed && s.mayLinkOutsiders(u, folder) {
		s.share(u, folder, api.Terms{})
	}
}

// redact replaces or deletes a file.
func (s *sharingModel) redact(u *worldUser, e *worldEntry) {
	if s.oneIn(2) {
		s.note("deleted")
		s.employee(u).Apply(api.DriveStep{Delete: e.id})
		s.putInTrash(e)
		return
	}
	seen, text := s.stat(u, e.id, ""), s.newText()
	nodetest.StoreText(s.T, s.clients[u], seen.Parent, seen.Name, seen.CID, text)
	s.write(u, e, text)
}

func (s *sharingModel) cleanUpAndLink() {
	e, u := s.pickManagedFile()
	s.redact(u, e)
	s.linkIfAllowed(u, e.parent)
}

// changeAndRewind may link the folder in between.
func (s *sharingModel) changeAndRewind() {
	e, u := s.pickManagedFile()
	folder, old, before := e.parent, e.current(), s.Node.Now()
	elsewhere := matching(s.entries, func(to *worldEntry) bool { return isDestination(to) && to.drive() == e.drive() && to != folder })
	s.pass(2 * time.Second)
	if len(elsewhere) > 0 && e.receivedIn == nil && s.oneIn(3) {
		to := pickNoted(s, elsewhere)
		s.employee(u).Apply(api.DriveStep{Move: e.id, In: to.id, Name: s.newName("moved")})
		s.noteOffers(e)
		e.parent = to
		s.markIfLikeUpload(e)
	} else {
		s.redact(u, e)
	}
	if s.oneIn(2) {
		s.linkIfAllowed(u, folder)
	}

	s.preview(u, api.AccessAction{ID: folder.id, Rewind: before})
	must.Value[api.RewindResult](s.T)(s.clients[u].Rewind(s.T.Context(), folder.id, before))
	if e.newest() != old.text {
		s.restoreVersion(u, e, old)
		return
	}
	if !e.trashed {
		s.noteOffers(e)
	}
	e.trashed, e.parent = false, folder
	s.comeBack(e, old, false)
}

// copyFromHistory copies an earlier version, or a deleted file.
func (s *sharingModel) copyFromHistory() {
	e := s.pickEntry(func(e *worldEntry) bool {
		return e.receivedIn == nil && (len(e.versions) > 1 || e.trashed && !e.isFolder())
	})
	index := s.random.IntN(len(e.versions))
	u, number := pickNoted(s, s.usersWith(mayRead, e)), s.versionNumbers(e)[index]
	hasUploads := func(folder *worldEntry) bool {
		return slices.ContainsFunc(s.entries, func(e *worldEntry) bool { return e.receivedIn != nil && folder.isWithin(e.receivedIn) })
	}
	to := s.pickDestination(func(to *worldEntry) bool { return s.right(u, to) >= mayWrite && !hasUploads(to) })
	step := api.DriveStep{Copy: e.id, Version: number, In: to.id, Name: s.newName("copy")}
	s.note(e.versions[index], step.Name)
	s.preview(u, api.AccessAction{Steps: []api.DriveStep{step}})
	result, err := s.clients[u].BatchUpdate(s.T.Context(), step)
	if !s.outcome(s.seesVersion(u, e, number), err) {
		return
	}
	s.focus = s.add(to, step.Name, result.Entries[0].ID, e.versions[index])
	if e.trashed || index < len(e.versions)-1 {
		s.comeBack(s.focus, s.offersOf(content{e, e.versions[index]}), false)
	}
}

// offersOf counts the links that offer some content now, and returns it.
func (s *sharingModel) offersOf(c content) content {
	if c == c.entry.current() && c.entry.isLive() {
		s.noteOffers(c.entry)
	}
	return c
}

func (s *sharingModel) includeRestored() {
	f := s.pickLink(func(f *linkedEntry) bool {
		return len(f.withheld) > 0 && !f.hasCause && f.link.sender.isActive() && f.entry.isLive()
	})
	err := s.call(f.link.sender, "POST files/"+f.entry.id+"/links/"+f.link.id+"/newest", nil, nil)
	if s.outcome(s.mayLink(f.link.sender, f.entry), err) {
		s.include(f)
	}
}

// chooseVersion pins a link to any version that its owner can see.
func (s *sharingModel) chooseVersion() {
	f := s.pickLink(func(f *linkedEntry) bool { return f.link.sender.isActive() && f.entry.isLiveFile() })
	e, u := f.entry, f.link.sender
	index := s.random.IntN(len(e.versions))
	number, text := s.versionNumbers(e)[index], e.versions[index]
	s.note(text)
	isWithdrawn := f.withdrawn && text == f.sentText && index < len(e.versions)-1
	err := s.call(u, fmt.Sprintf("POST files/%s/links/%s/newest?version=%d", e.id, f.link.id, number), nil, nil)
	if !s.outcome(s.mayLink(u, e) && s.seesVersion(u, e, number) && !isWithdrawn, err) {
		return
	}
	f.pinned, f.newest, f.hasCause, f.wasUpdated, f.keptAs = true, false, false, true, text
	f.withdrawn = f.withdrawn || text != f.sentText && slices.Contains(e.versions[index:], f.sentText)
}

func (s *sharingModel) deleteOverWebDAV() {
	e, u := s.pickManagedFile()
	client := nodetest.DAVClient{Client: s.clients[u], T: s.T, Address: u.address}
	client.Do(http.StatusNoContent, "DELETE %s", escapePath(s.stat(u, e.id, "").Path))
	s.putInTrash(e)
}

// saveThroughSync also compares the synced folder with what its user may open.
func (s *sharingModel) saveThroughSync() {
	e := s.pickEntry(func(e *worldEntry) bool { return isInLinkableFolder(e) && len(s.sharedBelow(e.parent)) == 0 })
	u := pickNoted(s, matching(s.activeUsers(), func(u *worldUser) bool { return s.driveRight(u, e) >= mayWrite }))
	seen, text := s.stat(u, e.id, ""), s.newText()
	dir := must.Value[string](s.T)(foldersync.Init(s.T.Context(), s.clients[u], s.T.TempDir(), path.Dir(seen.Path)))

	ctx, stop := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		_ = foldersync.Run(ctx, foldersync.Config{
			Dir: dir, Host: "laptop", Speedup: 20, Notify: func(string) {}, Started: func(foldersync.Marker) {},
			Client: func() (*driveapi.Client, error) { return s.clients[u], nil },
		})
	})

	want := s.textsSeenIn(u, e.parent)
	nodetest.Eventually(s.T, fmt.Sprintf("a synced folder with %q", want), func() bool { return slices.Equal(textsBelow(dir, ".valise"), want) })
	must.OK(s.T, os.WriteFile(filepath.Join(dir, seen.Name), []byte(text), 0o644))
	nodetest.Eventually(s.T, "the upload", func() bool { return s.stat(u, e.id, "").CID != seen.CID })
	s.write(u, e, text)
}

// textsBelow returns the sorted contents of the files in a directory, except for those in folders with some names.
func textsBelow(dir string, skipped ...string) (texts []string) {
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && slices.Contains(skipped, d.Name()) && d.IsDir() {
			return fs.SkipDir
		}
		if data, err := os.ReadFile(name); err == nil && strings.Contains(string(data), "content-") {
			texts = append(texts, string(data))
		}
		return nil
	})
	slices.Sort(texts)
	return texts
}

// mailColleague sends an attachment to a user, or to an address without an account.
func (s *sharingModel) mailColleague() {
	u := pickNoted(s, s.activeUsers())
	to := staffList
	if !s.oneIn(3) {
		to = choose(s.model, s.colleaguesOf(u)).address
	}
	s.note(to)
	s.submitTo(u, to, s.newName("memo")+".txt", s.newText())
}

const staffList = "list@example.org"
