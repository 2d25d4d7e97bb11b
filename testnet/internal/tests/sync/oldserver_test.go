package sync

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/node/api"
)

func TestSyncWaitsForTheUpgradeOfAnOldServer(t *testing.T) {
	t.Parallel()
	runWithTwoClients(t, map[string]func(*testing.T, *syncClient, *syncClient){
		"and then uploads": func(t *testing.T, client, peer *syncClient) {
			var upgraded atomic.Bool
			client.whileStopped(func() {
				client.sh("echo 3 >a")
				client.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
					resp, err := pass()
					if err != nil {
						return nil, err
					}
					if stated := resp.Header.Get(api.ReleaseHeader); stated != release.Version {
						t.Errorf("the server states the release %q", stated)
					}
					if !upgraded.Load() {
						resp.Header.Set(api.ReleaseHeader, "0.5.0")
					}
					return resp, nil
				})
			})
			client.waitForMessage("the server needs an upgrade")
			if version := peer.entry("a").Version; version != 1 {
				t.Errorf("the old server got version %d", version)
			}

			upgraded.Store(true)
			expectBoth(client, peer, "a=3 d/ d/b=2")
		},
	})
}
