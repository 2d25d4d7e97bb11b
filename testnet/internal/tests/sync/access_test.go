package sync

import (
	"io"
	"net/http"
	"path"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func TestSyncKeepsMailedVersionsAndLogsAccessChanges(t *testing.T) {
	t.Parallel()
	testAccessChanges(t, newSyncClient)
}

func testAccessChanges(t *testing.T, newClient func(testing.TB, *driveapi.Client, string, string) *syncClient) {
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	drive := addUserWithDrive(t, ctx, cluster, "you@example.org")
	c := newClient(t, drive, "Work", t.TempDir())
	c.wrapper = []string{"env", "VALISE_TEST_WARNINGS=1"}
	c.start().sh("mkdir public; printf blank >offer; echo 1 >notes")
	waitConverged(c)
	link := func(name, route string) string {
		var shared api.ShareResponse
		must.OK(t, drive.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "files/" + c.entry(name).ID + route}, nil, &shared))
		return shared.Links[0].Link
	}
	link("public", "/links")
	mailed := []string{link("offer", "/choose"), link("offer", "/choose")}

	c.sh("printf prices >offer")
	c.waitForMessage(`Saved "Work/offer": 2 sent links keep their version`)
	for _, url := range mailed {
		resp := must.Value[*http.Response](t)(http.Get(url))
		if got := must.Value[[]byte](t)(io.ReadAll(resp.Body)); string(got) != "blank" {
			t.Errorf("a message serves %q", got)
		}
		resp.Body.Close()
	}

	c.sh("echo 2 >public/new")
	c.waitForMessage(`Added files to "Work/public": this gives outsiders access`)

	var previews atomic.Int64
	c.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		if path.Base(r.URL.Path) == "preview" {
			previews.Add(1)
		}
		return pass()
	})
	c.sh("mkdir $(seq 30) public/a public/b; for folder in $(seq 30) public/a; do echo 3 >$folder/new; done")
	c.waitForMessage(`Added files to "Work/public/a": this gives outsiders access`)
	waitConverged(c)
	c.sh("echo 4 >public/b/new")
	c.waitForMessage(`Added files to "Work/public/b": this gives outsiders access`)
	if previews.Load() > 15 {
		t.Errorf("%d requests checked the access to 30 folders without links", previews.Load())
	}

	c.sh("mv notes public")
	c.waitForMessage(`notes": this gives outsiders access`)
	c.sh("rm offer")
	c.waitForMessage("this removes access through 2 links")
}
