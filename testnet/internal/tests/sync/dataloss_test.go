//go:build long

package sync

import (
	"context"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
)

// forceRescan makes the next change feed response tell the client to list the whole drive again. The reason is "old" if
// the client's position in the feed has expired, or "restored" if the server was restored from a backup. With "old",
// the listings are also made faulty: they omit the file a.
func (c *syncClient) forceRescan(reason string) {
	var rescanRequested atomic.Bool
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		resp, err := pass()
		if err != nil || r.Method != http.MethodGet {
			return resp, err
		}
		if strings.HasSuffix(r.URL.Path, "/changes") && !rescanRequested.Swap(true) {
			return rewriteJSON(resp, func(changes *api.DriveChanges) {
				// Anew is the reason why the client must list the drive again.
				*changes = api.DriveChanges{Cursor: changes.Cursor, Anew: reason}
			})
		}
		if strings.HasSuffix(r.URL.Path, c.folder.ID) && reason == "old" {
			return rewriteJSON(resp, func(listing *api.Listing) {
				listing.Entries = slices.DeleteFunc(listing.Entries, func(e api.DriveEntry) bool { return e.Name == "a" })
			})
		}
		return resp, nil
	})
}

// Each case is a situation in which other sync tools have lost files. Case 20 is in TestSyncOfSharedFolders.
//
// Two clients sync one folder with the drive on the server. Expected files are written as an outline: "a!=5 d/ d/b=2"
// means a conflict copy of the file a that contains 5, a folder d, and a file d/b that contains 2. The folder starts as
// "a=1 d/ d/b=2" (startFiles). A client has these methods:
//   - sh runs a shell script in its local folder, which is named "bound"
//   - whileStopped stops it, runs a function, and starts it again
//   - Before runs a function just before its next matching request reaches the server
func TestSyncAvoidsKnownDataLossBugs(t *testing.T) {
	t.Parallel()
	runWithTwoClients(t, map[string]func(t *testing.T, client, peer *syncClient){
		"01 the disk is unmounted": func(t *testing.T, client, peer *syncClient) {
			// An empty directory replaces the folder. The client must exit, and not delete the files in the drive.
			client.sh("cd ..; mv bound away; mkdir bound")
			client.waitForMessage("ended: ")
			client.whileStopped(func() { client.sh("rm -r ../away/*") })
			client.waitForMessage("ended: " + client.dir + " is not a synced folder")
			peer.waitReportsSynced()
			peer.waitForFiles(startFiles)
		},

		"02 partial copy of the folder with its marker": func(t *testing.T, client, peer *syncClient) {
			// The marker is the client's .valise directory. The files that were not copied must not count as deleted.
			client.whileStopped(func() {
				client.sh("cd ..; mv bound away; mkdir bound; cp -a away/.valise away/a bound")
			})
			expectBoth(client, peer, startFiles)
		},

		"03 a folder cannot be read": func(t *testing.T, client, peer *syncClient) {
			// Root can read any folder unless it drops these capabilities.
			if os.Getuid() == 0 {
				client.wrapper = []string{"setpriv", "--bounding-set=-dac_override,-dac_read_search"}
			}
			client.whileStopped(func() { client.sh("chmod 0 d; echo 3 >a") })
			client.waitForMessage("permission denied")
			peer.waitForFiles("a=3 d/ d/b=2")
			client.sh("chmod 700 d; echo 4 >d/c")
			expectBoth(client, peer, "a=3 d/ d/b=2 d/c=4")
		},

		"04 a listing omits a file": func(t *testing.T, client, peer *syncClient) {
			// Both files are missing from the listing, but only d/b was really deleted, so a must survive.
			client.whileStopped(func() {
				peer.sh("rm d/b")
				peer.waitReportsSynced()
				client.forceRescan("old")
			})
			expectBoth(client, peer, "a=1 d/")
		},

		"05 the drive is restored": func(t *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				peer.sh("rm -r d; echo 0 >a")
				peer.waitReportsSynced()
				client.forceRescan("restored")
			})
			expectBoth(client, peer, "a=0")
		},

		"06 only the case changes": func(t *testing.T, client, peer *syncClient) {
			id := client.entry("d/b").ID
			client.sh("mv d/b d/B; mv d D")
			expectBoth(client, peer, "D/ D/B=2 a=1")
			if client.entry("D/B").ID != id {
				t.Error("the file's ID has changed")
			}
		},

		"07 two spellings of one name": func(t *testing.T, client, peer *syncClient) {
			// The same letter in decomposed (NFD) and composed (NFC) form.
			client.sh("echo 3 >e\u0301")
			peer.waitForFiles(startFiles + " e\u0301=3")
			peer.sh("echo 4 >\u00e9")
			peer.waitForMessage("as the same; rename one")
			peer.sh("mv \u00e9 f")
			expectBoth(client, peer, startFiles+" e\u0301=3 f=4")
		},

		"08 the same size and time": func(t *testing.T, client, peer *syncClient) {
			// The edit keeps the file's size and modification time, and must still be noticed.
			client.whileStopped(func() { client.sh("touch -r a ../time; echo 3 >a; touch -r ../time a") })
			expectBoth(client, peer, "a=3 d/ d/b=2")
		},

		"09 the folder is renamed during an upload": func(t *testing.T, client, peer *syncClient) {
			client.Before(http.MethodPut, "", func() {
				peer.sh("mv d e")
				peer.waitReportsSynced()
			})
			client.sh("echo 3 >d/c")
			expectBoth(client, peer, "a=1 e/ e/b=2 e/c=3")
		},

		"10 moved out and back during the deletion": func(t *testing.T, client, peer *syncClient) {
			// Moving d out of the folder looks like a deletion. It returns just before the client reports that.
			movedBack := make(chan bool, 1)
			client.Before(http.MethodPost, "/drive", func() {
				client.sh("mv ../d .")
				movedBack <- true
			})
			client.sh("mv d ..")
			<-movedBack
			expectBoth(client, peer, startFiles)
		},

		"11 saved during the download": func(t *testing.T, client, peer *syncClient) {
			client.whileStopped(func() { // a running client would get the content with the change
				client.Before(http.MethodGet, "/versions/", func() { client.sh("echo mine >n") })
				peer.save("echo theirs >n")
			})
			expectBoth(client, peer, startFiles+" n!=mine n=theirs")
		},

		"12 a symbolic link replaces a folder": func(t *testing.T, client, peer *syncClient) {
			// The client must neither write nor delete through the link. It catches up once the real folder is back.
			client.whileStopped(func() {
				client.sh("mv d ../out; ln -s ../out d")
				peer.sh("rm d/b a; mkdir a; echo 3 >d/c")
				peer.waitReportsSynced()
			})
			client.waitForFiles("a/")
			client.waitForMessage("symbolic link")
			client.whileStopped(func() { client.sh(`test "$(ls ../out)" = b; rm d; mv ../out d`) })
			expectBoth(client, peer, "a/ d/ d/c=3")
		},

		"13 ignored and then no longer": func(t *testing.T, client, peer *syncClient) {
			// Deleting an ignored folder does not delete it in the drive, so it returns when the rule is removed.
			client.sh("echo /d >.valiseignore; rm -r d")
			peer.sh("echo 3 >d/c; echo 4 >a")
			client.waitForFiles("a=4")
			client.waitReportsSynced()
			client.sh(": >.valiseignore")
			expectBoth(client, peer, "a=4 d/ d/b=2 d/c=3")
		},

		"14 ignored files in a deleted folder": func(t *testing.T, client, peer *syncClient) {
			// Both files are ignored. .DS_Store is disposable, but the editor's backup b~ keeps the folder from being
			// deleted.
			client.sh("touch d/.DS_Store d/b~")
			peer.sh("rm -r d")
			client.waitForMessage(`contains "b~"`)
			client.sh("rm d/b~")
			expectBoth(client, peer, "a=1")
		},

		"15 the watcher overflows": func(t *testing.T, client, peer *syncClient) {
			// Overflow the inotify queue while the client is suspended, so that the event for d/c is dropped.
			must.OK(t, client.cmd.Process.Signal(syscall.SIGSTOP))
			client.sh("touch x~ y~; yes x~ y~ | head -n $(cat /proc/sys/fs/inotify/max_queued_events) | xargs chmod 600; " +
				"rm x~ y~; echo 3 >d/c")
			must.OK(t, client.cmd.Process.Signal(syscall.SIGCONT))
			expectBoth(client, peer, startFiles+" d/c=3")
		},

		"16 no storm of conflicts": func(t *testing.T, client, peer *syncClient) {
			// Neither rapid saves nor identical edits on both sides are conflicts.
			client.sh("for i in $(seq 40); do echo $i >a; sleep 0.02; done")
			client.whileStopped(func() {
				client.sh("echo 3 >d/b")
				peer.sh("echo 3 >d/b")
				peer.waitReportsSynced()
			})
			expectBoth(client, peer, "a=40 d/ d/b=3")
		},

		"17 killed in a download": func(t *testing.T, client, peer *syncClient) {
			// Stall the download after 7 of its 8 MiB. A prefetch would leave it less to do.
			client.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
				if strings.Contains(r.URL.Path, "/uploads/") {
					return faultproxy.ServerFault(), nil
				}
				resp, err := pass()
				if err == nil && (r.Header.Get("Range") != "" || r.URL.Query().Get("part") != "") {
					stalls, w := io.Pipe()
					context.AfterFunc(r.Context(), func() { w.Close() })
					resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 7<<20), stalls))
				}
				return resp, err
			})

			peer.sh("head -c 8M /dev/urandom >large")
			client.waitUntil(func() string {
				return client.sh("find .valise/incoming -size +6M | grep -q . || echo no part")
			})
			client.stop(os.Kill)
			client.waitForFiles(startFiles)

			// After a restart, the download resumes.
			// Restore removes the interceptor.
			client.Restore()
			before := client.Transferred()
			waitConverged(client.start(), peer)
			if client.Transferred()-before > 5<<20 || len(client.files()) != 4 {
				t.Errorf("got %d bytes downloaded again and %d entries, want at most 5 MiB and 4", client.Transferred()-before, len(client.files()))
			}
		},

		"18 wrong clocks": func(t *testing.T, client, peer *syncClient) {
			// The later edit wins, although its modification time is far older.
			client.whileStopped(func() { client.sh("echo 3 >a; touch -d 2099-01-01 a") })
			peer.waitForFiles("a=3 d/ d/b=2")
			peer.whileStopped(func() { peer.sh("echo 4 >a; touch -d 1969-01-01 a") })
			expectBoth(client, peer, "a=4 d/ d/b=2")
			client.sh("test $(date -r a +%F) = 1969-01-01")
		},

		"19 saved by renames": func(t *testing.T, client, peer *syncClient) {
			// Editors save by renaming a temporary file over the original. Each such save must become a new version of
			// a.
			id := client.entry("a").ID
			client.whileStopped(func() { client.sh("echo 3 >x.tmp; mv a a.bak; mv x.tmp a") })
			client.waitReportsSynced()
			client.sh("echo 4 >x.tmp; mv x.tmp a; echo 5 >y.tmp")
			expectBoth(client, peer, "a.bak=1 a=4 d/ d/b=2 y.tmp=5")
			if client.entry("a").ID != id || client.entry("a").Version != 3 {
				t.Errorf("its history is lost: %+v", client.entry("a"))
			}
		},

		"21 conflict copies are synced": func(t *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				client.sh("echo mine >a")
				peer.sh("echo theirs >a")
				peer.waitReportsSynced()
			})
			expectBoth(client, peer, "a!=mine a=theirs d/ d/b=2")
			client.waitForMessage("Yours is kept as")
			peer.waitForMessage("is a conflict")
		},

		"22 a folder cannot be synced twice": func(t *testing.T, client, peer *syncClient) {
			_, sameFolderErr := foldersync.Init(t.Context(), client.drive, client.dir, "Other")
			_, subfolderErr := foldersync.Init(t.Context(), client.drive, client.dir+"/d", "Other")
			secondClientErr := foldersync.Run(t.Context(), foldersync.Config{Dir: client.dir})

			tests := map[string]error{
				"is already synced with":      sameFolderErr,
				"is inside the synced folder": subfolderErr,
				"another valise":              secondClientErr,
			}
			for want, err := range tests {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
			}
		},

		"23 open in an editor": func(t *testing.T, client, peer *syncClient) {
			// This is a LibreOffice lock file.
			client.sh("touch '.~lock.a#'")
			peer.sh("echo theirs >a")
			client.waitForMessage("is open in a program on this computer")
			client.sh("grep 1 a; echo mine >a; rm .~lock*")
			expectBoth(client, peer, "a!=mine a=theirs d/ d/b=2")
		},

		"24 edited while its folder is deleted": func(t *testing.T, client, peer *syncClient) {
			// The edited file survives, whether the edit or the deletion reaches the server first. The unedited d/old
			// does not.
			client.sh("touch d/old")
			waitConverged(client, peer)
			client.Before(http.MethodPost, "/drive", func() {
				peer.sh("echo 3 >d/b")
				peer.waitReportsSynced()
			})
			client.sh("rm -r d")
			expectBoth(client, peer, "a=1 d/ d/b=3")

			peer.whileStopped(func() {
				peer.sh("echo 4 >d/b")
				client.sh("rm -r d")
				client.waitReportsSynced()
			})
			expectBoth(client, peer, "a=1 d/ d/b=4")
		},
	})
}
