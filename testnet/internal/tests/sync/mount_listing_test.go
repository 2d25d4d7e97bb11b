//go:build external

package sync

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// unlistedFiles is the outline of the drive with which each case of TestMountFirstListing starts.
const unlistedFiles = "a=1 d/ d/b=2 d/c=3 d/e/ d/e/f=4 empty/ last/ last/z=5"

// Each case gets a stopped mount with a new store. The listing of the folder "last" has no end until the case calls Restore, so
// the first listing cannot finish before that.
func TestMountFirstListing(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	accounts := 0
	for name, runCase := range firstListingCases {
		accounts++
		t.Run(name, func(t *testing.T) {
			drive := addUserWithDrive(t, ctx, cluster, fmt.Sprintf("you%d@example.org", accounts))
			_, err := drive.BatchUpdate(ctx, api.DriveStep{Make: "Work"})
			must.OK(t, err)
			mountPoint, store := t.TempDir(), t.TempDir()
			t.Cleanup(func() { _ = unix.Unmount(mountPoint, unix.MNT_DETACH) })
			c := syncClientAt(t, drive, "Work", filepath.Join(mountPoint, "Work"))
			c.root = mountPoint
			c.store = store

			c.apply("mkdir d; mkdir d/e; mkdir empty; mkdir last; put a 1; put d/b 2; put d/c 3; put d/e/f 4; put last/z 5")
			c.stallFirstListing(nil)
			runCase(t, c)
		})
	}
}

// stallFirstListing gives the folder "last" an endless series of empty pages. With onPage, it also refuses batches,
// and gives listings one entry on each page. It then calls onPage for each request that it forwards.
func (c *syncClient) stallFirstListing(onPage func(*http.Request)) {
	last := c.entry("last")
	lastID := last.ID
	errStalled := errors.New("the listing is stalled")
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		isBatch := strings.HasSuffix(r.URL.Path, "/batch/lookup")
		switch {
		case path.Base(r.URL.Path) == lastID:
			time.Sleep(20 * time.Millisecond) // or the client would use a whole processor
			w := httptest.NewRecorder()
			err := json.NewEncoder(w).Encode(api.Listing{Entry: last, Next: "!"})
			return w.Result(), err
		case isBatch && onPage != nil:
			return nil, errStalled
		case isBatch && !omitFromBatch(r, lastID):
			return nil, errStalled
		case onPage != nil:
			if r.Method == http.MethodGet && strings.HasSuffix(path.Dir(r.URL.Path), "/drive") {
				r.URL.RawQuery += "&limit=1"
			}
			onPage(r)
		}
		return pass()
	})
}

// omitFromBatch keeps a batch of lookups from listing a folder. It reports whether any lookups are left.
func omitFromBatch(r *http.Request, folder string) bool {
	var batch api.LookupBatch
	if err := json.NewDecoder(r.Body).Decode(&batch); err != nil {
		return false
	}
	batch.Lookups = slices.DeleteFunc(batch.Lookups, func(l api.Lookup) bool { return l.In == folder })
	for i := range batch.Lookups {
		batch.Lookups[i].Recursive = false
	}
	body, _ := json.Marshal(batch)
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return len(batch.Lookups) > 0
}

// beforeSecondPage calls action once, when the client has received only the first entry of a folder.
func (c *syncClient) beforeSecondPage(folder string, action func()) {
	id := c.entry(folder).ID
	action = sync.OnceFunc(action)
	c.stallFirstListing(func(r *http.Request) {
		if path.Base(r.URL.Path) == id && r.URL.Query().Has("after") {
			action()
		}
	})
}

// expectOutput runs a script once, and compares the words of its output with want.
func (c *syncClient) expectOutput(script, want string) {
	c.t.Helper()
	if got := strings.Join(strings.Fields(c.sh(script)), " "); got != want {
		c.t.Fatalf("%s: got %q, want %q\n%s", script, got, want, c.logTail())
	}
}

func (c *syncClient) expectErrno(err error, want unix.Errno) {
	c.t.Helper()
	if !errors.Is(err, want) {
		c.t.Fatalf("got the error %v, want %v\n%s", err, want, c.logTail())
	}
}

// complete waits until the entries of folders are created. Listing them would create none.
func (c *syncClient) complete(folders string) { c.sh("touch " + folders) }

// crashWithUnsavedFolder leaves a store that has the entries of the folder d, and a state that was saved before they
// were created.
func (c *syncClient) crashWithUnsavedFolder() {
	metaDir := c.store + "/files/.valise"
	c.start().complete(".")
	c.waitForMessage(`"Work/d/e"`)
	c.stop(os.Interrupt)
	state, err := os.ReadFile(metaDir + "/state")
	must.OK(c.t, err)

	c.start().complete(". d")
	c.stop(os.Kill)
	must.OK(c.t, os.WriteFile(metaDir+"/state", state, 0o600))
	must.OK(c.t, os.RemoveAll(metaDir+"/complete"))
}

// startOfflineWithIndex mounts a store whose state has the names in the folder d, but which has none of their files.
// The sync engine does not create them before the case calls Restore.
func (c *syncClient) startOfflineWithIndex() {
	c.start().complete(".")
	c.waitForMessage(`"Work/d/e"`)
	c.Disconnect()
	c.restart()
	c.expectOutput("ls d", "b c e")
	if entries, err := os.ReadDir(c.store + "/files/Work/d"); err != nil || len(entries) > 0 {
		c.t.Fatalf("the backing folder has %d entries (%v), want none", len(entries), err)
	}
}

// fillFolder uploads numbered files into the folder "empty".
func (c *syncClient) fillFolder(files int) {
	peer := newSyncClient(c.t, c.drive, "Work/empty", c.t.TempDir())
	peer.sh(fmt.Sprintf("for i in $(seq %d); do echo $i >$i; done", files))
	peer.start().waitInSync()
	peer.stop(os.Interrupt)
}

var firstListingCases = map[string]func(t *testing.T, c *syncClient){
	"indexed entries keep their attributes": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		const describe = "stat -c '%n %i %A %s %u %y %z' d d/b d/e; ls -i d"
		before := c.sh(describe)
		c.expectOutput("test -e d/none || echo absent", "absent")

		c.Restore()
		c.expectOutput("cat d/b d/e/f", "2 4")
		c.waitInSync()
		if after := c.sh(strings.Replace(describe, "stat", "stat --cached=never", 1)); after != before {
			t.Errorf("the attributes were\n%s\nand are now\n%s", before, after)
		}

		c.expectOutput("ln d/b link; test d/b -ef link && echo 6 >>link; cat d/b", "2 6")
		c.expectOutput("touch -d @1 d/c d/e; stat --cached=never -c %Y d/c d/e", "1 1")
	},

	"an indexed entry is not changed before it is created": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		c.expectErrno(os.WriteFile(c.dir+"/d/b", nil, 0o600), unix.EIO)
		c.expectErrno(unix.Unlink(c.dir+"/d/b"), unix.EIO)
		c.expectErrno(unix.Rename(c.dir+"/a", c.dir+"/d/b"), unix.EIO)
		c.expectErrno(unix.Rmdir(c.dir+"/d"), unix.EIO)
		c.expectOutput("echo 6 >d/new; touch d/lock; rm d/lock; ls d", "b c e new")

		c.Restore()
		c.sh("mv d/b d/g; rm d/c; mv d/e e")
		c.syncsTo("a=1 d/ d/g=2 d/new=6 e/ e/f=4 empty/ last/ last/z=5")
	},

	"changes to a large folder that is being created survive a crash": func(t *testing.T, c *syncClient) {
		const files = 2000
		c.apply("mkdir empty/sub; put empty/sub/inner 7")
		c.fillFolder(files)
		const show = "cat 999 997 new sub/inner; test -e 998 || test -e 996 || echo gone; ls | wc -l"
		want := fmt.Sprint("999 more 996 8 7 gone ", files)
		c.start().expectOutput("cd empty; touch .999.swp; echo more >>999; rm 998 .999.swp; mv 996 997; echo 8 >new; "+show, want)
		c.stop(os.Kill)

		c.Restore()
		c.start().waitInSync()
		c.expectOutput("cd empty; "+show, want)
		c.expectVersion("empty/999", 2)
	},

	"an editor locks a document before it is created": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		c.sh("touch d/.~lock.b# d/.c.swp")
		c.stop(os.Kill)
		c.Restore()
		c.start().expectOutput("echo 6 >d/b; cat d/b d/c; rm d/.~lock.b# d/.c.swp", "6 3")
		c.syncsTo("a=1 d/ d/b=6 d/c=3 d/e/ d/e/f=4 empty/ last/ last/z=5")
	},

	// The conflict keeps the folder incomplete until the whole drive has been listed.
	"an entry does not wait for the rest of its folder": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		c.sh("echo 6 >d/both")
		c.apply("put d/both 7")
		c.stallFirstListing(nil)
		c.expectOutput("echo 8 >>d/b; mv d/c d/g; cat d/b d/g d/e/f", "2 8 3 4")

		c.Restore()
		c.waitInSync()
		c.expectOutput("cat d/both* | grep -o . | sort; cat d/b d/g", "6 7 2 8 3")
	},

	"a reader does not wait for the placeholders": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		var files []*os.File
		for _, name := range []string{"b", "c"} {
			file := must.Value[*os.File](t)(os.Open(c.dir + "/d/" + name))
			defer file.Close()
			files = append(files, file)
		}
		c.apply("put d/c longer")
		c.Restore()
		c.waitInSync()
		c.sh("echo 6 >d/b")

		// The first sees a local write, and the second keeps its version although the drive has replaced it.
		for i, want := range []string{"6", "3"} {
			must.OK(t, unix.Fadvise(int(files[i].Fd()), 0, 0, unix.FADV_DONTNEED))
			if got, err := io.ReadAll(files[i]); err != nil || strings.TrimSpace(string(got)) != want {
				t.Errorf("%s: got %q, %v; want %q", files[i].Name(), got, err, want)
			}
		}
	},

	"an indexed file changes before it is created": func(t *testing.T, c *syncClient) {
		c.startOfflineWithIndex()
		c.sh("ls -l d")
		c.apply("put d/b longer; rm d/c")
		c.Restore()
		c.waitInSync()
		c.expectOutput("cat d/b; cat d/c 2>/dev/null || echo ' gone'; ls d", "longer gone b e")
	},

	"a large folder is archived and copied at once": func(t *testing.T, c *syncClient) {
		c.fillFolder(300)
		c.Restore()
		c.start().expectOutput(fmt.Sprintf("tar cf %[1]s/a.tar empty 2>&1; tar tf %[1]s/a.tar | wc -l", t.TempDir()), "301")

		c.stop(os.Interrupt)
		c.store = t.TempDir()
		c.start().expectOutput(fmt.Sprintf("cp -a empty %[1]s 2>&1; cat %[1]s/empty/300", t.TempDir()), "300")
	},

	"a listed folder stays visible offline after a crash": func(t *testing.T, c *syncClient) {
		c.fillFolder(600)
		c.Restore()
		c.start().expectOutput("ls empty | wc -l", "600")
		c.stop(os.Kill)
		c.Disconnect()
		c.start().expectOutput("ls -l empty | grep -c '^-'", "600")
	},

	"folders are listed on demand": func(t *testing.T, c *syncClient) {
		c.start().expectOutput("stat -c %h d; cat d/e/f; ls . d empty", "1 4 .: a d empty last d: b c e empty:")
		if status := c.status(); status.Same || !status.Listing || !status.NothingToUpload() {
			t.Errorf("the status is %+v, want only an unfinished listing", status)
		}
		c.sh("rm a")
		if c.status().NothingToUpload() {
			t.Error("the status omits a pending deletion")
		}
	},

	"a tree is listed with a few requests": func(t *testing.T, c *syncClient) {
		peer := newSyncClient(t, c.drive, "Work/empty", t.TempDir())
		peer.sh("for i in $(seq 20); do mkdir -p $i/a/b/c/d; echo $i >$i/a/b/c/d/file; done")
		peer.start().waitInSync()
		peer.stop(os.Interrupt)

		var lookups atomic.Int32
		c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
			if strings.HasSuffix(r.URL.Path, "/batch/lookup") || strings.HasSuffix(path.Dir(r.URL.Path), "/drive") {
				lookups.Add(1)
			}
			return pass()
		})
		c.start().expectOutput("find empty | wc -l", "121")
		if n := lookups.Load(); n > 5 {
			t.Errorf("got %d lookups for 100 folders, want at most 5", n)
		}
	},

	"folders are listed before they are created": func(t *testing.T, c *syncClient) {
		c.apply("mkdir d/e/g; mkdir d/e/g/h; put d/e/g/h/i 6")
		c.start().waitFor("the deepest listing", func() bool {
			return slices.ContainsFunc(c.status().Waiting, func(n foldersync.Note) bool { return n.Path == "Work/d/e/g/h/i" })
		})
		c.expectOutput("cat d/e/g/h/i", "6")
		c.Disconnect()
		c.restart()
		const list = "find d/e | sort; cd d/e/g/h; ls -a; cat i; test -e none || echo absent"
		c.expectOutput(list, "d/e d/e/f d/e/g d/e/g/h d/e/g/h/i . .. i 6 absent")
		if _, err := os.Stat(c.store + "/files/Work/d/e"); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("the backing folder has d/e (%v)", err)
		}

		c.stallFirstListing(nil)
		c.expectOutput("cd d/e/g/h; echo 7 >>i; echo 8 >new; mv i j; cat *", "6 7 8")
		c.Restore()
		c.waitInSync()
		c.expectVersion("d/e/g/h/j", 2)
	},

	"the other names arrive in the background": func(t *testing.T, c *syncClient) {
		c.Restore()
		c.start().waitInSync()
		c.Disconnect()
		c.restart()
		c.expectOutput("find * -type f | sort", "a d/b d/c d/e/f last/z")
	},

	"an unlisted folder fails while offline": func(t *testing.T, c *syncClient) {
		c.start().complete(". d")
		c.Disconnect()
		c.restart()

		_, err := os.ReadDir(c.dir + "/last")
		c.expectErrno(err, unix.EIO)
		c.expectErrno(os.WriteFile(c.dir+"/last/z", nil, 0o600), unix.EIO)
		c.expectErrno(unix.Rmdir(c.dir+"/last"), unix.EIO)
		c.waitForMessage("Work/last has not been downloaded yet")
		c.expectOutput("mkdir new; echo 6 >new/g; ls d new", "d: b c e new: g")

		c.Restore()
		c.expectOutput("ls last", "z")
		c.syncsTo(unlistedFiles + " new/ new/g=6")
	},

	"one folder cannot be listed": func(t *testing.T, c *syncClient) {
		c.failRequestsFor(c.entry("d").ID, http.StatusServiceUnavailable)
		c.start().expectOutput("cat last/z; ls; echo 6 >last/new; rm a", "5 a d empty last")
		_, err := os.ReadDir(c.dir + "/d")
		c.expectErrno(err, unix.EIO)
		c.expectErrno(unix.Rmdir(c.dir+"/d"), unix.EIO)
		c.waitUntilNamed("Work/d")
		const want = "d/ d/b=2 d/c=3 d/e/ d/e/f=4 empty/ last/ last/new=6 last/z=5"
		c.waitUntil(func() string { return cmp.Diff(want, c.driveOutline()) })

		c.Restore()
		c.expectOutput("ls d", "b c e")
		c.syncsTo(want)
	},

	"one file cannot be read": func(t *testing.T, c *syncClient) {
		c.Restore()
		c.start().waitInSync()
		c.failRequestsFor(c.entry("a").ID, http.StatusForbidden)
		_, err := os.ReadFile(c.dir + "/a")
		c.expectErrno(err, unix.EIO)
		c.expectOutput("cat d/b", "2")
		c.waitForMessage(`"Work/a" could not be read: `)

		c.Restore()
		c.expectOutput("cat a", "1")
		if notes := c.status().Unreadable; len(notes) > 0 {
			t.Errorf("the status still has %v", notes)
		}
	},

	"an unlisted folder fails while paused": func(t *testing.T, c *syncClient) {
		c.start().complete(". d")
		c.configure(foldersync.Settings{Paused: true})
		c.restart()
		c.expectOutput("ls d", "b c e")
		_, err := os.ReadDir(c.dir + "/last")
		c.expectErrno(err, unix.EIO)
	},

	"unseen files are not removed or replaced": func(t *testing.T, c *syncClient) {
		c.start()
		c.expectErrno(unix.Rename(c.dir+"/empty", c.dir+"/d"), unix.ENOTEMPTY)
		c.expectErrno(unix.Rmdir(c.dir+"/d/e"), unix.ENOTEMPTY)
		c.Restore()
		c.expectErrno(unix.Mkdir(c.dir+"/last/z", 0o700), unix.EEXIST)
		c.syncsTo(unlistedFiles)
	},

	"changes survive a crash": func(t *testing.T, c *syncClient) {
		c.start().sh("mv last renamed; mv d g; echo 6 >g/b; rm g/c; mv a g/e; rmdir empty; echo 7 >new")
		c.stop(os.Kill)
		c.start().expectOutput("ls g", "b e")
		c.Restore()
		c.syncsTo("g/ g/b=6 g/e/ g/e/a=1 g/e/f=4 new=7 renamed/ renamed/z=5")
	},

	"a folder takes its unseen files into a shared folder": func(t *testing.T, c *syncClient) {
		must.OK(t, c.drive.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"},
			api.ShareFolderRequest{Folder: c.entry("empty").ID}, &struct{}{}))
		c.start().sh("mv d empty")
		c.Restore()
		c.syncsTo("a=1 empty/ empty/d/ empty/d/b=2 empty/d/c=3 empty/d/e/ empty/d/e/f=4 last/ last/z=5")
	},

	"an edited file moves into an unknown folder": func(t *testing.T, c *syncClient) {
		c.mkdir("last/deep")
		c.start().sh("echo 6 >a")
		c.apply("mv a last/deep/a")
		c.sh("ls d")
		c.Restore()
		c.syncsTo("d/ d/b=2 d/c=3 d/e/ d/e/f=4 empty/ last/ last/deep/ last/deep/a=6 last/z=5")
	},

	"a name moves to an earlier page": func(t *testing.T, c *syncClient) {
		c.beforeSecondPage("d", func() { c.apply("mv d/c d/a") })
		c.start().expectOutput("ls d", "a b e")
	},

	"a partly listed folder leaves the tree and returns": func(t *testing.T, c *syncClient) {
		c.mkdir("last/deep")
		c.beforeSecondPage("d", func() { c.apply("mv d last/deep/d; mv last/deep/d d") })
		c.start().expectOutput("ls d", "b c e")
	},

	"a crash between two pages": func(t *testing.T, c *syncClient) {
		requested, release := make(chan struct{}), make(chan struct{})
		c.beforeSecondPage("d", func() {
			close(requested)
			<-release
		})
		c.start()
		<-requested
		c.stop(os.Kill)
		close(release)
		c.start().expectOutput("ls d", "b c e")
		c.Restore()
		c.syncsTo(unlistedFiles)
	},

	"crashes while a large folder is created": func(t *testing.T, c *syncClient) {
		const files = 1200
		c.fillFolder(files)
		c.Restore()
		for _, created := range []int{1, files / 2} {
			c.start().waitFor("placeholders", func() bool {
				entries, _ := os.ReadDir(c.store + "/files/Work/empty")
				return len(entries) >= created
			})
			c.stop(os.Kill)
		}
		c.start().expectOutput("ls empty | wc -l", fmt.Sprint(files))
		c.waitInSync()
		c.expectOutput("ls empty | wc -l", fmt.Sprint(files))
		c.expectVersion("empty/1", 1)
	},

	"unsaved entries can be changed after a crash": func(t *testing.T, c *syncClient) {
		c.crashWithUnsavedFolder()
		c.start().expectOutput("echo 6 >d/b; rm d/c; ls d/e", "f")
		c.Restore()
		c.syncsTo("a=1 d/ d/b=6 d/e/ d/e/f=4 empty/ last/ last/z=5")
	},

	"unsaved entries follow the drive after a crash": func(t *testing.T, c *syncClient) {
		c.crashWithUnsavedFolder()
		c.apply("mv d/b empty/b; rm d/c")
		c.Restore()
		c.start().expectOutput("ls d/e", "f")
		c.syncsTo("a=1 d/ d/e/ d/e/f=4 empty/ empty/b=2 last/ last/z=5")
	},

	"the state is lost": func(t *testing.T, c *syncClient) {
		c.start().sh("echo 6 >new")
		c.stop(os.Kill)
		must.OK(t, os.Remove(c.store+"/files/.valise/state"))
		c.Restore()
		c.start().expectOutput("ls d", "b c e")
		c.syncsTo(unlistedFiles + " new=6")
	},

	"a process that waits for a listing can be killed": func(t *testing.T, c *syncClient) {
		c.start().complete(".")
		c.Intercept(func(r *http.Request, _ func() (*http.Response, error)) (*http.Response, error) {
			if r.Body != nil {
				_, _ = io.Copy(io.Discard, r.Body) // or a closed connection is not noticed
			}
			<-r.Context().Done()
			return nil, r.Context().Err()
		})
		c.restart()
		cmd := exec.Command("ls", c.dir+"/last")
		must.OK(t, cmd.Start())
		c.waitForMessage("the server is not responding")

		must.OK(t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err == nil || strings.Contains(c.logTail(), "has not been downloaded") {
			t.Errorf("ls ended with %v, want it to be killed while it waits\n%s", err, c.logTail())
		}
	},
}
