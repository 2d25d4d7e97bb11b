//go:build external

package sync

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Nextcloud's client is a fourth client of the random workload. It syncs while the five other workers create, edit, move
// and delete the same files.
//
// Folders are renamed and deleted only between rounds. Version 35 deletes a folder that is gone on the other side, with any
// files that it has not uploaded yet, and a server cannot prevent that.
func TestSyncConvergesWithNextcloud(t *testing.T) {
	t.Parallel()
	load := newWorkload(t, newSyncClient, false /* asTeam */)
	load.saves.filesOnly = true
	dir := filepath.Join(t.TempDir(), "Work")
	must.OK(t, os.Mkdir(dir, 0o700))
	app := nextcloudWorker{load.newWorker(syncClientAt(t, load.clients[0].drive, "Work", dir))}

	for round := 1; load.continues(); round++ {
		[]*worker{app.worker, load.localWorkers[0]}[round%2].rearrangeFolders()
		app.converge(load.clients)
		load.runRound(app.runRound)
		app.converge(load.clients)
		load.check(round)
	}
}

// rearrangeFolders deletes the folder "d/d", moves the folder "e" into "d", and then creates both again.
func (w *worker) rearrangeFolders() {
	w.saves.record("", removeAndCollect(filepath.Join(w.dir, "d/d"), filepath.Join(w.dir, "../outside"))...)
	tryRename(filepath.Join(w.dir, "e"), filepath.Join(w.dir, "d", fmt.Sprint(w.Uint32())), 0)
	for _, folder := range []string{"d/d", "e"} {
		must.OK(w.t, os.MkdirAll(filepath.Join(w.dir, folder), 0o700))
	}
}

type nextcloudWorker struct{ *worker }

// runRound alternates between local changes and syncs. Conflicts make some of the syncs fail.
func (w nextcloudWorker) runRound() {
	for range 4 {
		for range 15 {
			w.localOperation()
		}
		_, _ = w.sync()
	}
}

func (w nextcloudWorker) sync() (log []byte, err error) {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	cmd := proctest.InUnstable(w.t.(*testing.T), ctx, filepath.Dir(w.dir), "nextcloudcmd", "--non-interactive",
		"-u", "you@example.org", "-p", w.drive.Token, "--path", "/Work", w.dir, w.drive.Site)
	// Upload conflict copies, and retry failed files without a delay.
	cmd.Env = append(cmd.Env, "OWNCLOUD_UPLOAD_CONFLICT_FILES=1", "OWNCLOUD_BLACKLIST_TIME_MAX=1")
	log, err = cmd.CombinedOutput()

	// The client names a conflict copy after the file's time in seconds. If that name is taken, the user has to save again.
	for _, match := range blockedConflictCopy.FindAllSubmatch(log, -1) {
		_ = os.Chtimes(string(match[1]), time.Time{}, time.Unix(1+w.Int64N(1e9), 0))
	}
	return log, err
}

var blockedConflictCopy = regexp.MustCompile(`Error renaming file "([^"]+)".*conflicted copy.*Destination file exists`)

// converge syncs the worker's folder until it has the same files as the other clients.
func (w nextcloudWorker) converge(clients []*syncClient) {
	var difference string
	var log []byte
	waitConverged(clients...)
	for range 10 {
		var err error
		log, err = w.sync()
		waitConverged(clients...)
		files := w.files()
		maps.DeleteFunc(files, func(relPath, _ string) bool { return strings.HasPrefix(filepath.Base(relPath), ".") })
		difference = cmp.Diff(clients[0].files(), files)
		if err == nil && difference == "" {
			return
		}
	}
	w.t.Fatalf("nextcloudcmd does not converge:\n%s\n%s", difference, log[max(0, len(log)-3000):])
}
