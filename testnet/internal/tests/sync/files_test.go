package sync

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// whileSuspended runs a script while the sync client is stopped by SIGSTOP.
func (c *syncClient) whileSuspended(script string) {
	c.t.Helper()
	must.OK(c.t, c.cmd.Process.Signal(syscall.SIGSTOP))
	// Wait until all of its threads have stopped.
	c.waitUntil(func() string {
		return c.sh(fmt.Sprintf("grep -h ^State: /proc/%d/task/*/status | grep -v stopped || true", c.cmd.Process.Pid))
	})
	c.sh(script)
	must.OK(c.t, c.cmd.Process.Signal(syscall.SIGCONT))
}

// checkKeepsMetadata gives a file a mode, a group and an extended attribute, and checks that it still has them after
// action.
func (c *syncClient) checkKeepsMetadata(relPath string, action func()) {
	c.t.Helper()
	name := filepath.Join(c.dir, relPath)
	// Prefer a group other than the default one. Root may choose any, and other users only one of their own.
	group := os.Getegid() + 1
	if os.Geteuid() != 0 {
		groups, _ := os.Getgroups()
		group = slices.Max(append(groups, os.Getegid()))
	}
	must.OK(c.t, os.Chown(name, -1, group))
	must.OK(c.t, os.Chmod(name, 0o640))
	must.OK(c.t, unix.Setxattr(name, "user.tag", []byte("red"), 0))

	action()

	tag := make([]byte, 3)
	_, err := unix.Getxattr(name, "user.tag", tag)
	if got, want := c.sh("stat -c '%a %g' "+relPath), fmt.Sprint("640 ", group); got != want {
		c.t.Errorf("mode and group are %s, want %s", got, want)
	}
	if string(tag) != "red" {
		c.t.Errorf("extended attribute is %q (%v), want red", tag, err)
	}
}

// gitCommit is a shell command that makes a commit. The commit message must be appended.
const gitCommit = "git -c user.name=n -c user.email=n@example.org commit -q --allow-empty -m "

// Syncing preserves a file's ID, modification time, group and extended attributes.
//
// Two clients sync one folder with the drive on the server. Expected files are written as an outline: "a!=5 d/ d/b=2"
// means a conflict copy of the file a that contains 5, a folder d, and a file d/b that contains 2. The folder starts as
// "a=1 d/ d/b=2". A client has these methods:
//   - sh runs a shell script in its folder, and save also waits until the changes are synced
//   - syncsTo waits until it is in sync and has the given outline
//   - put and trash change the drive directly
//
//test:endtoend
func TestSyncKeepsIdentityAndMetadata(t *testing.T) {
	t.Parallel()
	runWithTwoClients(t, map[string]func(t *testing.T, client, peer *syncClient){
		"saved and renamed between two scans": func(t *testing.T, client, _ *syncClient) {
			first, second := client.entry("a").ID, client.entry("d/b").ID
			// sed -i replaces a file with a new one, so each file changes both its inode and its name.
			client.whileSuspended("sed -i s/1/3/ a; mv a d/final; mv d/b c; sed -i s/2/4/ c")
			client.syncsTo("c=4 d/ d/final=3")
			if final, c := client.entry("d/final"), client.entry("c"); final.ID != first || c.ID != second {
				t.Errorf("got new files %+v and %+v, want the original IDs", final, c)
			}
		},

		"a file keeps its name while a conflict downloads": func(t *testing.T, client, peer *syncClient) {
			var downloads atomic.Int32
			client.whileStopped(func() {
				client.sh("echo mine >a")
				peer.save("echo the other >a")
				client.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
					if strings.Contains(r.URL.Path, "/versions/") {
						downloads.Add(1)
						if text, err := os.ReadFile(filepath.Join(client.dir, "a")); string(text) != "mine\n" {
							t.Errorf("during the download the file has %q, %v", text, err)
						}
					}
					return pass()
				})
			})

			client.syncsTo("a!=mine a=the other d/ d/b=2")
			if downloads.Load() != 1 {
				t.Errorf("got %d downloads, want 1", downloads.Load())
			}
		},

		"a changed date is synced without a version": func(t *testing.T, client, peer *syncClient) {
			client.save("touch -d @1000000000.5 a; touch -d 2300-01-01 d/b")
			waitConverged(client, peer)
			// The year 2300 is out of range, and is clamped.
			const want = "1000000000.5\n2261"
			if got := peer.sh("stat -c %.1Y a; date -ur d/b +%Y"); got != want {
				t.Errorf("the dates are %q, want %q", got, want)
			}
			if version := client.entry("a").Version; version != 1 {
				t.Errorf("got version %d, want 1", version)
			}
		},

		"a download keeps the group and extended attributes": func(_ *testing.T, client, peer *syncClient) {
			client.checkKeepsMetadata("a", func() {
				peer.save("echo 3 >a")
				client.syncsTo("a=3 d/ d/b=2")
			})
		},

		"a conflict download keeps them too": func(_ *testing.T, client, peer *syncClient) {
			client.checkKeepsMetadata("a", func() {
				client.whileStopped(func() {
					client.sh("echo mine >a")
					peer.save("echo 3 >a")
				})
				client.syncsTo("a!=mine a=3 d/ d/b=2")
			})
		},

		"the status names ignored files on both sides": func(t *testing.T, client, _ *syncClient) {
			// Names that look like an editor's temporary files are ignored.
			client.put("d/budget~", "3")
			client.save("echo 4 >'d/#2 plan#'; touch .DS_Store")
			client.restart()
			client.waitInSync()
			wantLines := []string{
				`"d/budget~" is left out: it is only in the drive`,
				`"d/#2 plan#" is left out: it is not uploaded`,
			}
			for _, want := range wantLines {
				if got := client.status().String(); !strings.Contains(got, want) {
					t.Errorf("the status lacks %s: %s", want, got)
				}
			}

			client.trash("d/budget~")
			client.save("rm d/#*")
			if got := client.status().String(); strings.Contains(got, "left out") {
				t.Errorf("the status still lists ignored files: %s", got)
			}
		},
	})
}

// When a user with read access changes a file's modification time, the client reverts it and the drive is unchanged.
func TestSyncRestoresADateInAReadOnlyFolder(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	owner := addUserWithDrive(t, ctx, cluster, "ann@example.org")
	ann := newSyncClient(t, owner, "Team", t.TempDir())
	reader := addUserWithDrive(t, ctx, cluster, "bob@example.org")
	ann.put("a", "1")

	// Ann shares the folder with Bob, read-only.
	share := driveapi.Request{Method: http.MethodPost, Path: "shared"}
	must.OK(t, ann.drive.Call(ctx, share, api.ShareFolderRequest{Folder: ann.folder.ID}, &struct{}{}))
	share.Path += "/" + ann.folder.ID + "/members"
	must.OK(t, ann.drive.Call(ctx, share, api.FolderMember{Address: "bob@example.org", Permission: "read"}, &struct{}{}))

	bob := newSyncClient(t, reader, "Team", t.TempDir()).start()
	bob.syncsTo("a=1")
	want := bob.sh("stat -c %y a")
	bob.save("touch -d 2001-01-01 a")
	if got := bob.sh("stat -c %y a"); got != want || !ann.entry("a").Modified.IsZero() {
		t.Errorf("the date is %s, want %s; the drive has %+v", got, want, ann.entry("a"))
	}
}
