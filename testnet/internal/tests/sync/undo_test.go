//go:build long

package sync

import (
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
)

// An interruption keeps a client from learning that its change has reached the drive.
type interruption string

const (
	lostResponse  interruption = "lost response"
	killed        interruption = "killed"
	killedOffline interruption = "killed and restarted offline"
)

// undoUnconfirmed runs a script whose change reaches the drive, and interrupts the client. It calls undo before the client
// can read the change feed again.
func (c *syncClient) undoUnconfirmed(script string, how interruption, undo func()) {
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
	if how != lostResponse {
		c.stop(os.Kill)
	}
	undo()
	close(release)
	if how == killed {
		c.Restore()
		c.start()
		return
	}
	if how == killedOffline {
		c.start()
	}
	c.waitFor("the client to scan its folder while it is offline", func() bool {
		return strings.Contains(c.status().Problem, "no response from")
	})
	c.Restore()
}

// undoDuringLostUpload runs the script change, and the script undo once the upload has been sent. The upload never
// reaches the node.
func (c *syncClient) undoDuringLostUpload(change, undo string) {
	undone := make(chan struct{})
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		if r.Method != http.MethodPut || !c.Restore() {
			return pass()
		}
		defer close(undone)
		_, _ = io.Copy(io.Discard, r.Body) // until then, the client would notice the undo and know the outcome
		c.sh(undo)
		panic(http.ErrAbortHandler)
	})
	c.sh(change)
	<-undone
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
		for _, how := range []interruption{lostResponse, killed, killedOffline} {
			cases[name+", "+string(how)] = func(_ *testing.T, client, peer *syncClient) {
				client.undoUnconfirmed(u.change, how, func() {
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

	cases["the state was saved in the middle of the edit"] = func(_ *testing.T, client, peer *syncClient) {
		client.Disconnect()
		client.whileStopped(func() { client.sh("mv a ..") })
		client.waitForMessage("no response from")
		client.stop(os.Interrupt)
		client.sh("cp .valise/state ..; cp -p ../a a")
		client.undoUnconfirmed("echo 3 >a", killed, func() { client.sh("cat ../state >.valise/state; mv ../a a") })
		client.waitReportsSynced()
		expectBoth(client, peer, startFiles)
	}
	cases["the change never arrived"] = func(_ *testing.T, client, peer *syncClient) {
		client.undoDuringLostUpload("echo 3 >a", "echo 1 >a")
		client.waitFor("the note to expire", func() bool { return client.sh("cat .valise/unconfirmed") == "" })
		peer.save("echo 4 >a")
		expectBoth(client, peer, "a=4 d/ d/b=2")
	}
	cases["the change arrives after the undo"] = func(_ *testing.T, client, peer *syncClient) {
		client.undoDuringLostUpload("echo 3 >a", "echo 1 >a; echo 5 >d/b")
		peer.waitForFiles("a=1 d/ d/b=5")
		client.waitReportsSynced()
		peer.save("echo 3 >a") // the same effect as the delayed request
		expectBoth(client, peer, "a=1 d/ d/b=5")
	}
	runWithTwoClients(t, cases)
}
