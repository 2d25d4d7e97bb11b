//go:build long

package storage

import (
	"net/http"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// Crashes, a new leader and the rollback of one node lose no committed entry. Only the rollback of all nodes does.
func TestOnlyRollbackOfAllNodesForksTheBackup(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: clustertest.ThreeNodesTwoSites})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	link := clustertest.SendFile(t, ctx, cluster, 0, user, "a.bin", clustertest.RandomBytes(400_000))
	target := backup.Options{FS: vfs.NewMem(), Dir: "/backup"}
	backUp := func(i int, wantRollback bool) {
		t.Helper()
		must.OK(t, cluster.Wait(ctx, "a backup", func() (bool, error) {
			_, err := cluster.Node(i).Backup(ctx, target) // fails until there is a leader
			if err != nil {
				t.Log(err)
			}
			return err == nil, nil
		}))
		findings := must.Value[api.Checked](t)(cluster.Node(i).Admin().Check(ctx)).Findings
		if slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Check == "rollback" }) != wantRollback {
			t.Fatalf("want a rollback: %t; findings: %+v", wantRollback, findings)
		}
		must.OK(t, cluster.WaitSettled(ctx))
	}
	backUp(2, false)

	var snapshots []*vfs.MemFS
	restart := func(rollBack bool, hosts ...int) {
		t.Helper()
		for _, i := range hosts {
			must.OK(t, cluster.Kill(i))
		}
		for _, i := range hosts {
			if rollBack {
				cluster.Host(i).ReplaceDisk(snapshots[i].CrashClone(vfs.CrashCloneCfg{}))
			} else if i == len(snapshots) {
				snapshots = append(snapshots, cluster.Host(i).Disk().CrashClone(vfs.CrashCloneCfg{}))
			}
			must.OK(t, cluster.Restart(ctx, i))
		}
	}
	restart(false, 0, 1, 2)
	backUp(2, false)
	must.Value[api.RevokeResponse](t)(cluster.Node(0).Admin().Revoke(ctx, api.RevokeRequest{Link: link}))
	restart(false, must.Value[int](t)(cluster.Leader(ctx)))
	backUp(0, false)
	restart(true, 2)
	backUp(2, false)

	restart(true, 0, 1, 2)
	backUp(1, true)
	must.OK(t, cluster.Wait(ctx, "the operator to open the links", func() (bool, error) { // which a manual backup leaves closed
		_, err := cluster.Node(1).Admin().OpenLinks(ctx, api.OpenRequest{Lost: true}, nil)
		return err == nil, nil
	}))
	must.OK(t, cluster.Wait(ctx, "the revocation", func() (bool, error) {
		response, _, err := cluster.Fetch(ctx, 0, link, nil)
		return err == nil && response.StatusCode == http.StatusForbidden, nil
	}))
}
