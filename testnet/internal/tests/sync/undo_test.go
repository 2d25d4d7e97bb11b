//go:build long

package sync

import (
	"net/http"
	"os"
	"sync/atomic"
	"testing"
)

// undoUnconfirmed runs a script whose change reaches the drive without the client learning that. It then calls undo, and
// reconnects the client. With kill, the client is also killed while it waits for the response.
func (c *syncClient) undoUnconfirmed(script string, kill bool, undo func()) {
	stored, release := make(chan struct{}), make(chan struct{})
	var offline atomic.Bool
	c.stop(os.Interrupt) // its long poll must pass through the interceptor too
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		resp, err := pass()
		if err == nil && r.Method != http.MethodGet && !offline.Swap(true) {
			close(stored)
			<-release
		}
		if err == nil && offline.Load() {
			resp.Body.Close()
			panic(http.ErrAbortHandler)
		}
		return resp, err
	})

	c.start().waitReportsSynced()
	c.sh(script)
	<-stored
	if kill {
		c.stop(os.Kill)
	}
	undo()
	close(release)
	if kill {
		c.start()
	}
	c.waitFor("the client to be offline", func() bool { return c.status().Problem != "" }) // the request makes it scan
	c.Restore()
}

// A user changes a file, and then puts the previous content back. If the client does not know that the drive has accepted
// the first change, the file looks untouched, and the drive's copy looks like someone else's newer work.
func TestUndoSurvivesALostResponse(t *testing.T) {
	t.Parallel()
	undos := map[string]struct{ change, undo, atPeer, want string }{
		"an edit":            {change: "echo 3 >a", undo: "echo 1 >a", want: startFiles},
		"a replacement":      {change: "mv a ../a; echo 3 >a", undo: "mv ../a a", want: startFiles},
		"a deletion":         {change: "mv a ..", undo: "mv ../a .", want: startFiles},
		"a deleted folder":   {change: "mv d ..", undo: "mv ../d .", want: startFiles},
		"edited again there": {change: "echo 3 >a", undo: "echo 1 >a", atPeer: "echo 4 >a", want: "a!=1 a=4 d/ d/b=2"},
		"deleted there":      {change: "echo 3 >a", undo: "echo 1 >a", atPeer: "rm a", want: startFiles},
		"edited again here":  {change: "echo 3 >a", undo: "echo 4 >a", want: "a=4 d/ d/b=2"},
		"no undo":            {change: "mv d ..", undo: "true", want: "a=1"},
	}

	cases := map[string]func(t *testing.T, client, peer *syncClient){}
	for name, u := range undos {
		for suffix, kill := range map[string]bool{"": false, ", killed": true} {
			cases[name+suffix] = func(_ *testing.T, client, peer *syncClient) {
				client.undoUnconfirmed(u.change, kill, func() {
					client.sh(u.undo)
					if u.atPeer != "" {
						peer.waitForFiles("a=3 d/ d/b=2")
						peer.save(u.atPeer)
					}
				})
				client.waitReportsSynced()
				expectBoth(client, peer, u.want)
			}
		}
	}

	cases["the change never arrived"] = func(_ *testing.T, client, peer *syncClient) {
		undone := make(chan struct{})
		client.Before(http.MethodPut, "", func() {
			client.sh("echo 1 >a")
			close(undone)
			panic(http.ErrAbortHandler)
		})
		client.sh("echo 3 >a")
		<-undone
		client.waitFor("the doubt to end", func() bool { return client.sh("cat .valise/unconfirmed") == "" })
		peer.save("echo 4 >a")
		expectBoth(client, peer, "a=4 d/ d/b=2")
	}
	cases["the change arrives after the undo"] = func(_ *testing.T, client, peer *syncClient) {
		client.Before(http.MethodPut, "", func() {
			client.sh("echo 1 >a; echo 5 >d/b")
			panic(http.ErrAbortHandler)
		})
		client.sh("echo 3 >a")
		peer.waitForFiles("a=1 d/ d/b=5")
		client.waitReportsSynced()
		peer.save("echo 3 >a") // the same effect as the delayed request
		expectBoth(client, peer, "a=1 d/ d/b=5")
	}
	runWithTwoClients(t, cases)
}
