package sync

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

func problemResponse(status int) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(api.Problem{Status: status, Detail: "injected fault"})
	return w.Result()
}

// failRequestsFor makes every request fail that names an ID, or that returns the listing of that folder among others.
func (c *syncClient) failRequestsFor(id string, status int) {
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		var body []byte
		if r.Body != nil {
			body, _ = io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		isRecursive := strings.HasSuffix(r.URL.Path, "/batch/lookup") && bytes.Contains(body, []byte(`"recursive":true`))
		if isRecursive || strings.Contains(r.URL.String()+string(body), id) {
			return problemResponse(status), nil
		}
		return pass()
	})
}

// waitUntilNamed waits until the status names a path with the injected fault, while the folder as a whole has no problem.
func (c *syncClient) waitUntilNamed(relPath string) {
	c.t.Helper()
	c.waitFor("the status to name "+relPath, func() bool {
		s := c.status()
		return !s.Same && s.Problem == "" && slices.ContainsFunc(s.Waiting, func(n foldersync.Note) bool {
			return strings.HasSuffix(n.Path, relPath) && strings.Contains(n.Why, "injected fault")
		})
	})
}

// exchangeFiles checks that both directions work.
func exchangeFiles(client, peer *syncClient) {
	client.t.Helper()
	client.sh("echo 8 >up")
	peer.sh("echo 9 >down")
	peer.waitFor("an upload", func() bool { return peer.sh("cat up || true") == "8" })
	client.waitFor("a download", func() bool { return client.sh("cat down || true") == "9" })
}

func (c *syncClient) removeState() { must.OK(c.t, os.Remove(filepath.Join(c.dir, ".valise", "state"))) }

func TestOneItemDoesNotStopSync(t *testing.T) {
	t.Parallel()
	cases := map[string]func(t *testing.T, client, peer *syncClient){
		"a file is moved into it": func(t *testing.T, client, peer *syncClient) {
			id := client.entry("a").ID
			client.whileStopped(func() {
				peer.save("mkdir -p new/sub; mv a new/sub")
				client.sh("echo 3 >a")
				client.failRequestsFor(peer.entry("new").ID, http.StatusServiceUnavailable)
			})
			client.waitUntilNamed("new")
			exchangeFiles(client, peer)
			client.Restore()
			expectBoth(client, peer, "d/ d/b=2 down=9 new/ new/sub/ new/sub/a=3 up=8")
			if client.entry("new/sub/a").ID != id {
				t.Error("the moved file is another one")
			}
		},

		"a synced folder is listed again": func(_ *testing.T, client, peer *syncClient) {
			id := client.entry("d").ID
			client.whileStopped(func() {
				peer.trash("d")
				peer.batchUpdate(api.DriveStep{Undelete: id})
				client.failRequestsFor(id, http.StatusNotFound)
			})
			client.waitUntilNamed("d")
			exchangeFiles(client, peer)
			client.waitForFiles(startFiles + " down=9 up=8")
			client.Restore()
			expectBoth(client, peer, startFiles+" down=9 up=8")
		},

		"the folder above it is deleted": func(_ *testing.T, client, peer *syncClient) {
			peer.save("mkdir d/e")
			waitConverged(client, peer)
			id := client.entry("d/e").ID
			client.whileStopped(func() {
				peer.trash("d/e")
				peer.batchUpdate(api.DriveStep{Undelete: id})
				peer.put("d/e/unseen", "3")
				client.sh("rm -r d")
				client.failRequestsFor(id, http.StatusForbidden)
			})
			client.waitUntilNamed("d/e")
			exchangeFiles(client, peer)
			client.Restore()
			expectBoth(client, peer, "a=1 d/ d/e/ d/e/unseen=3 down=9 up=8")
		},

		"the state is lost": func(_ *testing.T, client, peer *syncClient) {
			peer.save("echo 3 >d/c; echo 4 >d/e")
			waitConverged(client, peer)
			client.whileStopped(func() {
				client.removeState()
				peer.save("echo 5 >d/b; rm d/c; mv d/e d/f")
				client.failRequestsFor(peer.entry("d").ID, http.StatusServiceUnavailable)
			})
			client.waitUntilNamed("d")
			exchangeFiles(client, peer)
			client.whileStopped(func() { client.Restore() })
			expectBoth(client, peer, "a=1 d/ d/b=5 d/f=4 down=9 up=8")
		},

		"a deleted folder cannot be compared": func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				client.removeState()
				client.failRequestsFor(peer.entry("d").ID, http.StatusInternalServerError)
				peer.save("rm -r d")
			})
			client.waitUntilNamed("d")
			exchangeFiles(client, peer)
			client.Restore()
			expectBoth(client, peer, "a=1 down=9 up=8")
		},

		"changes in it share a request with others": func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				client.sh("mkdir d/x y; mv a z")
				client.failRequestsFor(client.entry("d").ID, http.StatusServiceUnavailable)
			})
			client.waitUntilNamed("d/x")
			peer.waitForFiles("d/ d/b=2 y/ z=1")
			client.Restore()
			expectBoth(client, peer, "d/ d/b=2 d/x/ y/ z=1")
		},

		"a file cannot be downloaded": func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				peer.save("echo 3 >a; echo 4 >c; echo 5 >d/b")
				client.failRequestsFor(peer.entry("a").ID, http.StatusInternalServerError)
			})
			client.waitUntilNamed("a")
			client.waitForFiles("a=1 c=4 d/ d/b=5")
			client.Restore()
			expectBoth(client, peer, "a=3 c=4 d/ d/b=5")
		},

		"the feed names a folder that is hidden": func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				peer.put("c", "3")
				client.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
					resp, err := pass()
					if err != nil || !strings.HasSuffix(r.URL.Path, "/changes") || resp.StatusCode != http.StatusOK || !client.Restore() {
						return resp, err
					}
					return rewriteJSON(resp, func(page *api.DriveChanges) {
						hidden := page.Changes[len(page.Changes)-1]
						hidden.DriveEntry = api.DriveEntry{ID: strings.Repeat("a", len(hidden.ID)), Parent: client.folder.ID, Name: "hidden", Folder: true}
						page.Changes = append(page.Changes, hidden)
					})
				})
			})
			expectBoth(client, peer, "a=1 c=3 d/ d/b=2")
		},
	}
	for _, status := range []int{http.StatusNotFound, http.StatusLocked, http.StatusServiceUnavailable} {
		cases[fmt.Sprint("a new folder with status ", status)] = func(_ *testing.T, client, peer *syncClient) {
			client.whileStopped(func() {
				peer.save("mkdir bad good; echo 3 >bad/c; echo 4 >good/e")
				client.failRequestsFor(peer.entry("bad").ID, status)
			})
			client.waitUntilNamed("bad")
			exchangeFiles(client, peer)
			client.waitForFiles(startFiles + " down=9 good/ good/e=4 up=8")
			client.Restore()
			expectBoth(client, peer, "a=1 bad/ bad/c=3 d/ d/b=2 down=9 good/ good/e=4 up=8")
		}
	}
	runWithTwoClients(t, cases)
}

func TestRestrictedSubfolderArrives(t *testing.T) {
	m := startTeam(t)
	m.ann.save("mkdir -p Offers/Bridge/Fees; echo 3 >Offers/Bridge/Fees/c; echo 4 >Offers/Bridge/e")
	share(t, m.ann.drive, m.ann.entry("Offers").ID)
	m.nest("Offers/Bridge/Fees", true)
	m.ann.move("Offers/Bridge", "Team/Bridge")
	m.bob.waitForFiles("Team/ Team/Bridge/ Team/Bridge/e=4 Team/a=1 Team/d/ Team/d/b=2")
	m.settle()
	m.bob.waitInSync()
}

func TestUnsentWorkStaysWhenItsFolderIsTakenAway(t *testing.T) {
	m := startTeam(t)
	m.ann.save("mkdir Archive; echo 3 >Team/d/c")
	m.bob.waitForFiles(teamStart + " Team/d/c=3")
	m.bob.failRequestsFor(m.bob.entry("Team/d").ID, http.StatusServiceUnavailable)
	m.bob.sh("echo 4 >Team/d/new; mkdir Team/d/sub; echo 5 >Team/d/sub/new")
	m.bob.waitUntilNamed("Team/d/new")
	m.bob.whileStopped(func() {
		m.bob.sh("echo 6 >Team/d/b")
		m.ann.move("Team/d", "Archive/d")
		m.bob.Restore()
	})
	m.bob.waitForFiles("Team/ Team/a=1 Team/d/ Team/d/b=6 Team/d/new=4 Team/d/sub/ Team/d/sub/new=5")
	m.bob.waitInSync()
}
