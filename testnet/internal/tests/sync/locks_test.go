package sync

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// waitForHolder waits until a user has locked a file, or until it is unlocked for "".
func (c *syncClient) waitForHolder(name, user string) {
	c.t.Helper()
	c.waitFor(fmt.Sprintf("%q to have locked %s", user, name), func() bool {
		activity, err := c.drive.Activity(c.t.Context(), c.entry(name).ID)
		return err == nil && activity.Lock.By == user
	})
}

func (c *syncClient) isWritable(name string) bool {
	info, err := os.Stat(filepath.Join(c.dir, name))
	return err == nil && info.Mode()&0o200 != 0
}

func (c *syncClient) waitForWritable(name string, want bool) {
	c.t.Helper()
	c.waitFor(fmt.Sprintf("%s to be writable: %v", name, want), func() bool { return c.isWritable(name) == want })
}

func (c *syncClient) lockByHand(name string) {
	must.Value[api.FileLock](c.t)(c.drive.Lock(c.t.Context(), c.entry(name).ID, api.LockRequest{}))
}

// openLikeWord keeps a lock file open for writing. It returns a function that ends the program without removing that file.
func (c *syncClient) openLikeWord(lock string) (crash func()) {
	f := must.Value[*os.File](c.t)(os.OpenFile(filepath.Join(c.dir, lock), os.O_RDWR|os.O_CREATE, 0o600))
	c.t.Cleanup(func() { f.Close() })
	return func() { f.Close() }
}

func TestOpenDocumentIsReadOnlyForColleaguesUntilItsLastSaveArrives(t *testing.T) {
	m := startTeam(t)
	const name = "Team/long-report.docx"
	m.ann.save("echo 3 >" + name)
	var holdsUpload, holdsDownload atomic.Bool
	var refusals atomic.Int32
	refuseWhile := func(flag *atomic.Bool, isContent func(*http.Request) bool) func(*http.Request, func() (*http.Response, error)) (*http.Response, error) {
		return func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
			if flag.Load() && isContent(r) {
				refusals.Add(1)
				return nil, os.ErrDeadlineExceeded
			}
			return pass()
		}
	}
	m.ann.Intercept(refuseWhile(&holdsUpload, func(r *http.Request) bool {
		return r.Method != http.MethodGet && !strings.Contains(r.URL.Path, "/lock")
	}))
	m.bob.Intercept(refuseWhile(&holdsDownload, func(r *http.Request) bool {
		return strings.Contains(r.URL.Path, "/download") || strings.Contains(r.URL.Path, "/versions/")
	}))
	awaitRefusals := func() {
		before := refusals.Load()
		m.ann.waitFor("several attempts", func() bool { return refusals.Load() > before+4 })
	}

	m.ann.openLikeWord("Team/~$ng-report.docx")
	m.bob.waitForWritable(name, false)
	m.bob.waitForHolder(name, "ann@example.org")

	holdsUpload.Store(true)
	holdsDownload.Store(true)
	m.ann.sh("head -c 100000 /dev/zero >Team/~WRD1.tmp; mv Team/~WRD1.tmp " + name + "; rm Team/~*")
	awaitRefusals()
	m.bob.waitForHolder(name, "ann@example.org")

	holdsUpload.Store(false)
	m.bob.waitForHolder(name, "")
	awaitRefusals()
	if m.bob.isWritable(name) {
		t.Error("the outdated copy is writable")
	}
	holdsDownload.Store(false)
	m.bob.waitForWritable(name, true)
	if size := m.bob.sh("wc -c <" + name); size != "100000" || !m.ann.isWritable(name) {
		t.Errorf("Bob has %s bytes, and Ann's file is writable: %v", size, m.ann.isWritable(name))
	}
}

func TestOnlyARunningProgramOnThisComputerLocks(t *testing.T) {
	m := startTeam(t)
	m.ann.save("echo 3 >Team/deck.dwg; echo 4 >Team/c")
	m.ann.sh("touch -d '2 days ago' 'Team/d/~$b' 'Team/.~lock.a#'; echo 'Eve,eve,another-pc,01.02.2026 09:00,;' >'Team/.~lock.c#'")
	crash := m.ann.openLikeWord("Team/deck.dwl")
	m.ann.sh("touch Team/deck.dwl2; rm Team/deck.dwl2")
	m.bob.waitForHolder("Team/deck.dwg", "ann@example.org")
	for _, name := range []string{"Team/a", "Team/c", "Team/d/b"} {
		m.bob.waitForHolder(name, "")
	}

	m.ann.restart()
	m.ann.waitInSync()
	m.bob.waitForHolder("Team/deck.dwg", "ann@example.org")
	crash()
	m.bob.waitForHolder("Team/deck.dwg", "")

	// Old lock files block nothing, and none is synced.
	m.bob.sh("echo 5 >Team/a; rm -r Team/d")
	m.bob.waitForFiles("Team/ Team/a=5 Team/c=4 Team/deck.dwg=3")
	m.ann.waitFor("Bob's changes", func() bool { return m.ann.sh("cat Team/a; ls Team") == "5\na\nc\ndeck.dwg\ndeck.dwl" })
}

func TestChangesToALockedFileLoseNothing(t *testing.T) {
	m := startTeam(t)
	m.ann.lockByHand("Team/d/b")
	m.bob.waitForWritable("Team/d/b", false)
	for _, script := range []string{"rm -f Team/d/b", "mv Team/d/b Team/d/c", "rm -rf Team/d"} {
		m.bob.sh(script)
		expectBoth(m.ann, m.bob, teamStart)
		m.bob.waitForWritable("Team/d/b", false)
	}
	m.bob.waitForMessage("someone else has locked it")
	if status := m.bob.status().String(); !strings.Contains(status, `"Team/d/b" has been locked by ann@example.org since 2`) {
		t.Error(status)
	}

	crash := m.bob.openLikeWord("Team/d/~$b")
	m.bob.waitForMessage("Team/d/b is locked by ann@example.org")
	m.bob.sh("chmod u+w Team/d/b; echo 3 >Team/d/b; rm Team/d/~*")
	crash()
	m.bob.waitForMessage("Yours is kept as")
	m.ann.waitFor("the conflict copy", func() bool { return m.ann.sh("cat Team/d/b Team/d/*conflict* 2>&1 || true") == "2\n3" })
	m.bob.waitForWritable("Team/d/b", false)
	m.bob.waitForWritable(m.bob.sh("ls Team/d/*conflict*"), true)

	// The holder's saves replace the read-only file.
	m.ann.save("echo 4 >Team/d/b")
	m.bob.waitFor("Ann's save", func() bool { return m.bob.sh("cat Team/d/b") == "4" })
	m.bob.waitForWritable("Team/d/b", false)
}

func TestRefusedRenameOfAFolderIsUndone(t *testing.T) {
	m := startTeam(t)
	const lockInfo = `<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>`
	request := must.Value[*http.Request](t)(http.NewRequestWithContext(t.Context(), "LOCK", m.ann.drive.Site+"/dav/Team/d/b", strings.NewReader(lockInfo)))
	request.Header.Set("Authorization", "Bearer "+m.ann.drive.Token)
	must.OK(t, must.Value[*http.Response](t)(m.ann.drive.HTTP.Do(request)).Body.Close())
	m.bob.waitForWritable("Team/d/b", false)

	m.bob.sh("mv Team/d Team/e; echo 3 >Team/e/new")
	m.bob.waitForMessage("someone else has locked it")
	expectBoth(m.ann, m.bob, "Team/ Team/a=1 Team/d/ Team/d/b=2 Team/d/new=3")

	must.OK(t, m.ann.drive.Unlock(t.Context(), m.ann.entry("Team/d/b").ID, api.LockRequest{}))
	m.bob.sh("mv Team/d Team/e")
	expectBoth(m.ann, m.bob, "Team/ Team/a=1 Team/e/ Team/e/b=2 Team/e/new=3")
}

func TestBrokenLockIsNotTakenAgain(t *testing.T) {
	m := startTeam(t)
	m.ann.openLikeWord("Team/~$a")
	m.bob.waitForWritable("Team/a", false)
	must.OK(t, m.bob.drive.Unlock(t.Context(), m.bob.entry("Team/a").ID, api.LockRequest{Break: true}))
	m.ann.waitForMessage("Your lock on Team/a was ended")
	m.bob.waitForWritable("Team/a", true)
	m.bob.waitInSync()
	m.bob.save("echo 4 >Team/a")
	m.ann.waitForMessage("A newer version of Team/a is waiting")
	m.bob.waitForHolder("Team/a", "")
}

func TestReadOnlyMarksAreRemoved(t *testing.T) {
	m := startTeam(t)
	m.bob.save("chmod 440 Team/a; chmod 660 Team/d/b")
	wantModes := func(when, want string) {
		t.Helper()
		if got := m.bob.sh("stat -c %a Team/a Team/*/b | xargs"); got != want {
			t.Errorf("%s, the modes are %s, want %s", when, got, want)
		}
	}
	m.ann.lockByHand("Team/a")
	m.ann.lockByHand("Team/d/b")
	m.bob.waitForWritable("Team/d/b", false)
	m.bob.whileStopped(func() { wantModes("while the client is stopped", "440 660") })
	m.bob.waitForWritable("Team/d/b", false)

	m.bob.Disconnect()
	m.bob.waitForWritable("Team/d/b", true)
	m.bob.Restore()
	m.bob.waitForWritable("Team/d/b", false)

	m.bob.stop(os.Kill)
	m.bob.sh("mv Team/d Team/e")
	wantModes("after a crash", "440 440")
	must.OK(t, foldersync.Unsync(t.Context(), m.bob.dir))
	wantModes("after unsync", "440 660")
}

func TestOpenDocumentIsLockedOnceItIsShared(t *testing.T) {
	m := startTeam(t)
	m.ann.save("mkdir Own; echo 1 >Own/plan; echo 2 >note")
	var answers atomic.Int32
	m.ann.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		if strings.HasSuffix(r.URL.Path, "/lock") {
			defer answers.Add(1)
		}
		return pass()
	})
	m.ann.openLikeWord("Own/~$plan")
	m.ann.openLikeWord("~$note")
	m.ann.waitFor("the requests for locks", func() bool { return answers.Load() >= 2 })

	share(t, m.ann.drive, m.ann.entry("Own").ID)
	m.ann.waitForHolder("Own/plan", "ann@example.org")
	change := api.FileMembersChange{Members: []api.FolderMember{{Address: "bob@example.org", Permission: "write"}}}
	request := driveapi.Request{Method: http.MethodPost, Path: "files/" + m.ann.entry("note").ID + "/members"}
	must.OK(t, m.ann.drive.Call(t.Context(), request, change, &api.FolderMembers{}))
	m.ann.waitForHolder("note", "ann@example.org")
}

func TestReaderOfALockedFileIsToldWhoHasIt(t *testing.T) {
	m := startTeam(t)
	m.ann.lockByHand("Team/a")
	m.ann.lockByHand("Team/d/b")
	m.bob.waitForWritable("Team/a", false)
	m.bob.waitForWritable("Team/d/b", false)
	m.ann.save("echo 33 >Team/a; echo 44 >Team/d/b")
	m.bob.waitFor("Ann's saves", func() bool { return m.bob.sh("stat -c %s Team/a Team/d/b | xargs") == "3 3" })
	m.bob.waitInSync()
	m.bob.sh("true <Team/a") // neither this nor the download counts

	defer must.Value[*os.File](t)(os.Open(filepath.Join(m.bob.dir, "Team/d/b"))).Close()
	m.bob.waitForMessage("Team/d/b is read-only, because ann@example.org has locked it")
	if messages := m.bob.status().String() + m.bob.logTail(); strings.Contains(messages, "Team/a is read-only") {
		t.Error(messages)
	}
}
