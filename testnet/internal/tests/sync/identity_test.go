package sync

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// link creates a link to a file, and returns a function that checks what it serves.
func (c *syncClient) link(relPath string) (expect func(content string)) {
	var shared api.ShareResponse
	request := driveapi.Request{Method: http.MethodPost, Path: "files/" + c.entry(relPath).ID + "/links"}
	must.OK(c.t, c.drive.Call(c.t.Context(), request, nil, &shared))
	return func(content string) {
		c.t.Helper()
		resp := must.Value[*http.Response](c.t)(http.Get(shared.Links[0].Link))
		defer resp.Body.Close()
		if got := must.Value[[]byte](c.t)(io.ReadAll(resp.Body)); strings.TrimSpace(string(got)) != content {
			c.t.Errorf("the link to %s answers %s with %.80q, want %q", relPath, resp.Status, got, content)
		}
	}
}

// The file a has a link. The changes are made while syncing is paused or stopped, so that only their result can be seen.
func TestLinksFollowRenamesAndSaves(t *testing.T) {
	t.Parallel()
	paused := func(script, files, served string) func(*testing.T, *syncClient, *syncClient) {
		return func(_ *testing.T, client, peer *syncClient) {
			expectServed := client.link("a")
			client.configure(foldersync.Settings{Paused: true})
			client.sh(script)
			client.configure(foldersync.Settings{})
			expectBoth(client, peer, files)
			expectServed(served)
		}
	}
	stopped := func(script, files, served string) func(*testing.T, *syncClient, *syncClient) {
		return func(_ *testing.T, client, peer *syncClient) {
			expectServed := client.link("a")
			client.whileStopped(func() { client.sh(script) })
			expectBoth(client, peer, files)
			expectServed(served)
		}
	}
	runWithTwoClients(t, map[string]func(*testing.T, *syncClient, *syncClient){
		"renamed, and the name reused": paused("mv a 'a Miller'; echo 3 >a", "a Miller=1 a=3 d/ d/b=2", "1"),
		"renamed to an earlier name":   paused("mv a 0; echo 3 >a", "0=1 a=3 d/ d/b=2", "1"),
		"renamed and edited":           paused("mv a c; echo 4 >c; echo 3 >a", "a=3 c=4 d/ d/b=2", "4"),
		"swapped":                      paused("mv a x; mv d/b a; mv x d/b", "a=2 d/ d/b=1", "1"),
		"moved onto another":           paused("mv a d/b; echo 3 >a", "a=3 d/ d/b=1", "1"),
		"saved with a backup":          paused("mv a a.bak; echo 3 >a", "a.bak=1 a=3 d/ d/b=2", "3"),
		"saved as Excel does":          paused("echo 3 >A1B2C100; mv a 9F8E7D61.tmp; mv A1B2C100 a; rm *.tmp", "a=3 d/ d/b=2", "3"),
		"deleted and written again":    paused("rm a; echo 3 >a", "a=3 d/ d/b=2", "3"),

		// A file that is replaced while the client is stopped keeps its links, which are pinned.
		"renamed and saved while stopped": stopped("mv a c; mv c c.bak; echo 4 >c; echo 3 >a", "a=3 c.bak=1 c=4 d/ d/b=2", "1"),
		"moved and saved while stopped":   stopped("mv a d/a; mv d/a d/a.old; echo 4 >d/a; echo 3 >a", "a=3 d/ d/a.old=1 d/a=4 d/b=2", "1"),
		"saved while stopped":             stopped("mv a a.bak; echo 4 >a.odt; echo 3 >a", "a.bak=1 a.odt=4 a=3 d/ d/b=2", "1"),

		"its folder replaced": func(_ *testing.T, client, peer *syncClient) {
			expectServed := client.link("d/b")
			client.configure(foldersync.Settings{Paused: true})
			client.sh("mv d ../archive; mkdir d; echo 3 >d/b")
			client.configure(foldersync.Settings{})
			expectBoth(client, peer, "a=1 d/ d/b=3")
			expectServed("2")
		},

		"renamed while offline": func(_ *testing.T, client, peer *syncClient) {
			expectServed := client.link("a")
			client.Disconnect()
			for _, script := range []string{"mv a c", "sed -i s/1/4/ c", "echo 3 >a"} {
				client.sh(script)
				client.status()
			}
			client.Restore()
			expectBoth(client, peer, "a=3 c=4 d/ d/b=2")
			expectServed("4")
		},

		"a slow save": func(_ *testing.T, client, peer *syncClient) {
			expectServed := client.link("a")
			client.sh("touch '~$a' d/other; echo 3 >A1B2C100; mv a '~WRL0001.tmp'; rm d/other")
			// The deletion of d/b waits as long as that of a would.
			client.sh("rm d/b")
			peer.waitForFiles("a=1 d/")
			client.waitForMessage("is still open in a program")
			client.sh("mv A1B2C100 a; rm ./~*")
			expectBoth(client, peer, "a=3 d/")
			expectServed("3")
		},
	})
}

// These tests never request the status, because that wakes the engine.
func TestConflictIsResolvedWithoutPrompting(t *testing.T) {
	t.Parallel()
	runWithTwoClients(t, map[string]func(*testing.T, *syncClient, *syncClient){
		"after a restart": func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				client.sh("echo mine >a")
				peer.save("echo the other >a")
			})
			peer.waitForFiles("a!=mine a=the other d/ d/b=2")
		},
	})
}

func TestFolderChangesOnOneComputerSpareTheTeam(t *testing.T) {
	t.Parallel()
	setExcluded := func(c *syncClient, relPath string, excluded bool) {
		must.OK(c.t, foldersync.SetExcluded(c.t.Context(), filepath.Join(c.dir, relPath), excluded))
		c.waitInSync()
	}
	expectInDrive := func(c *syncClient, want string) {
		c.t.Helper()
		c.waitInSync()
		if diff := cmp.Diff(want, c.driveOutline()); diff != "" {
			c.t.Errorf("the drive differs: %s\n%s", diff, c.logTail())
		}
	}
	runWithTwoClients(t, map[string]func(*testing.T, *syncClient, *syncClient){
		"include updates the old copy": func(_ *testing.T, client, peer *syncClient) {
			peer.save("cd d; mkdir old; for f in deleted draft filed old/f; do echo $f >$f; done")
			waitConverged(client, peer)
			setExcluded(client, "d", true)
			peer.save("cd d; echo 3 >b; rm -r deleted old; mv draft final; mv filed ..")
			client.save("echo 4 >d/own")
			setExcluded(client, "d", false)
			expectBoth(client, peer, "a=1 d/ d/b=3 d/final=draft d/own=4 filed=filed")
		},

		"the excluded copy is renamed, and included": func(_ *testing.T, client, peer *syncClient) {
			setExcluded(client, "d", true)
			peer.save("echo 3 >d/b")
			client.save("mv d e")
			setExcluded(client, "e", false)
			expectBoth(client, peer, "a=1 e/ e/b=3")
		},

		"the excluded folder is renamed elsewhere, and its copy included": func(_ *testing.T, client, peer *syncClient) {
			setExcluded(client, "d", true)
			peer.save("mv d e")
			client.save("echo 3 >d/own")
			setExcluded(client, "d", false)
			expectBoth(client, peer, "a=1 e/ e/b=2 e/own=3")
		},

		"renamed to a name that is excluded and taken": func(_ *testing.T, client, _ *syncClient) {
			client.save("mkdir v; echo 3 >v/c")
			setExcluded(client, "v", true)
			client.save("mv v old")
			client.sh("mv d v")
			client.waitForMessage("is downloaded again")
			expectInDrive(client, startFiles+" v/ v/c=3")
		},

		"renamed to a name that is excluded and free": func(_ *testing.T, client, peer *syncClient) {
			setExcluded(client, "v", true)
			client.sh("mv d v")
			peer.waitForFiles("a=1 v/ v/b=2")
			client.save("echo 0 >v/own")
			expectInDrive(client, "a=1 v/ v/b=2")
		},

		"moved into an excluded folder": func(_ *testing.T, client, _ *syncClient) {
			client.save("mkdir -p v/w")
			setExcluded(client, "v", true)
			client.sh("mv d v/w")
			client.waitForMessage("is downloaded again")
			expectInDrive(client, startFiles+" v/ v/w/")
		},

		"a rename waits for an open document": func(t *testing.T, client, peer *syncClient) {
			client.save("mkdir d/e; echo 3 >d/e/c; touch 'd/e/.~lock.c#'")
			peer.waitForFiles(startFiles + " d/e/ d/e/c=3")
			peer.save("mv d f")
			client.waitForMessage("a document in it is open")
			writer := must.Value[*os.File](t)(os.OpenFile(filepath.Join(client.dir, "d/b"), os.O_WRONLY, 0))
			client.sh("echo 4 >d/e/c; rm d/e/.~lock*")
			client.waitForMessage("open for writing (d/b)")
			must.OK(t, writer.Close())
			expectBoth(client, peer, "a=1 f/ f/b=2 f/e/ f/e/c=4")
		},
	})
}

func TestIncludeSharesNoOtherFolder(t *testing.T) {
	m := startTeam(t)
	shared := filepath.Join(m.bob.dir, "Team")
	must.OK(t, foldersync.SetExcluded(t.Context(), shared, true))
	m.bob.waitInSync()
	m.bob.save("rm -r Team; mkdir Team; echo 0 >Team/private")

	must.OK(t, foldersync.SetExcluded(t.Context(), shared, false))

	m.bob.waitForFiles("Team!/ Team!/private=0 " + teamStart)
	m.bob.waitInSync()
	m.ann.waitInSync()
	m.ann.waitForFiles(teamStart)
}
