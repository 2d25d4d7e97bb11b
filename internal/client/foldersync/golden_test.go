package foldersync

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// The files in testdata/0.4.0 were written by that release. The synced folder had the rule /d/cache, and was stopped
// during the upload of large.bin. The mount's user was a viewer of the shared folder Handbook, and an editor of Team.
const (
	goldenSyncedFolder = "testdata/0.4.0/synced"
	goldenSyncedState  = goldenSyncedFolder + "/state.gz"
	goldenMountedState = "testdata/0.4.0/mounted/state.gz"
)

func TestGoldenStateKnowsTheFoldersThatRulesMention(t *testing.T) {
	t.Parallel()
	s := openGoldenFile(t, goldenSyncedState)
	folder := s.localAt(place{Parent: reconcile.Root, Name: "d"})
	if want := map[string]string{mentionKey(folder.Disk.Identity): "d"}; !maps.Equal(s.Mentioned, want) {
		t.Errorf("got %v, want %v", s.Mentioned, want)
	}
}

func TestGoldenStateKnowsReadOnlyFolders(t *testing.T) {
	t.Parallel()
	s := openGoldenFile(t, goldenMountedState)
	got := map[string]bool{}
	for id, isReadOnly := range s.ReadOnly {
		got[s.path(remote, s.byDriveID(id).ID)] = isReadOnly
	}
	if want := map[string]bool{"Handbook": true, "Team": false}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGoldenUnfinishedUploadIsFoundAndCancelled(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(goldenSyncedFolder)); err != nil {
		t.Fatal(err)
	}
	file := openGoldenFile(t, goldenSyncedState).localAt(place{Parent: reconcile.Root, Name: "large.bin"})
	if got := slices.Collect(maps.Keys(loadUnfinishedUploads(dir))); !slices.Equal(got, []itemID{file.ID}) {
		t.Errorf("got the items %v, want %v", got, file.ID)
	}

	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r.Method + " " + r.URL.Path
		w.WriteHeader(http.StatusNoContent)
	}))
	CancelUploads(t.Context(), &driveapi.Client{Site: server.URL, HTTP: server.Client()}, dir)
	server.Close()
	close(requests)
	if got, want := <-requests, "DELETE /api/v1/uploads/t5qca6x3p5pn7clwegtua2jd4a"; got != want {
		t.Errorf("got the request %q, want %q", got, want)
	}
	if left := loadUnfinishedUploads(dir); len(left) > 0 {
		t.Errorf("the markers of %v remain", left)
	}
}
