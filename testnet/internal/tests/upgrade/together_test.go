//go:build long

package upgrade

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The nodes in the archives find each other at these ports, so only one such cluster can run at a time.
const archivedFirstPort = 9600

var threeSites = []string{"berlin", "paris", "rome"}

// A clusterFixture describes an archive with the data directories of three stopped nodes.
type clusterFixture struct {
	Address string
	Link    string // to archivedText
	Revoked string
}

const archivedText = "Two invoices for the scaffolding"

// All nodes of every release are stopped and upgraded together. One stays down at first, so its member record keeps the
// old version.
func TestClustersAreUpgradedTogether(t *testing.T) {
	t.Parallel()
	if archive := archiveToWrite("clusters"); archive != "" {
		writeClusterFixture(t, archive)
		return
	}

	for _, archive := range goldenArchives(t, "clusters") {
		t.Run(filepath.Base(archive), func(t *testing.T) { upgradeTogether(t, archive) })
	}
}

func writeClusterFixture(t *testing.T, archive string) {
	binary := proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	c := proctest.New(t, binary, nil)
	c.FirstPort = archivedFirstPort
	for _, site := range threeSites {
		c.AddNode(t, ctx, site, binary)
	}
	c.WaitStatus(t, ctx, 0, "to see all voters", func(s api.Status) bool { return s.Ledger.Voters == len(threeSites) })

	user := c.AddUser(t, ctx, "ann@example.org")
	fixture := clusterFixture{
		Address: user.Address,
		Link:    c.Put(t, ctx, user, "letter.txt", []byte(archivedText)).Link,
		Revoked: c.Put(t, ctx, user, "revoked.txt", []byte("revoked")).Link,
	}
	c.Run(t, ctx, "", binary, "revoke", "--dir", c.Daemons[0].Dir, fixture.Revoked)
	c.Finish(t, ctx)

	dir := t.TempDir()
	for i, d := range c.Daemons {
		must.OK(t, os.Rename(d.Dir, filepath.Join(dir, threeSites[i])))
	}
	manifest := must.Value[[]byte](t)(json.MarshalIndent(fixture, "", "\t"))
	must.OK(t, os.WriteFile(filepath.Join(dir, "fixture.json"), manifest, 0o600))
	must.OK(t, pack(archive, dir))
}

func upgradeTogether(t *testing.T, archive string) {
	c := proctest.New(t, proctest.Binary(t), nil)
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	must.OK(t, proctest.Unpack(archive, c.LogDir))
	var fixture clusterFixture
	must.OK(t, json.Unmarshal(must.Value[[]byte](t)(os.ReadFile(filepath.Join(c.LogDir, "fixture.json"))), &fixture))
	for _, site := range threeSites {
		c.Register(t, site, &proctest.Daemon{Dir: filepath.Join(c.LogDir, site), Binary: c.Binary})
	}

	c.StartNode(t, 0)
	c.StartNode(t, 1)
	waitForFormat(t, ctx, c, replication.PreviousFormat, 0, 1)
	c.SendRandom(t, ctx, 1, c.AddUser(t, ctx, "bob@example.org"), "new.bin", 1<<20)
	c.ExpectFile(fixture.Link, []byte(archivedText))
	must.OK(t, c.VerifyThrough(ctx, 0))

	// The migrations have not waited for the third node, and the index is rebuilt.
	ann := testnet.User{Address: fixture.Address}
	checkFixtureDrive(t, ctx, c, ann, proctest.Fixture{})
	drive := c.DriveClient(t, ctx, ann)
	must.OK(t, c.Wait(ctx, "the text to be found", func() (bool, error) {
		result, err := drive.Search(ctx, api.SearchRequest{Words: "scaffolding", Content: true})
		return len(result.Entries) == 1, err
	}))
	waitForFormat(t, ctx, c, replication.PreviousFormat, 0, 1)

	c.StartNode(t, 2)
	waitForFormat(t, ctx, c, replication.NewestFormat, 0, 1, 2)
	if resp, _, err := c.Fetch(ctx, 2, fixture.Revoked, nil); err != nil || resp.StatusCode != http.StatusForbidden {
		t.Errorf("the revoked link: got %v, %v, want status 403", resp, err)
	}
	c.Finish(t, ctx)
}

// waitForFormat waits until these nodes have a quorum, and their ledger has the format.
func waitForFormat(t *testing.T, ctx context.Context, c *proctest.Cluster, format uint64, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		c.WaitStatus(t, ctx, i, "to have the ledger's format", func(s api.Status) bool {
			return s.Ledger.Quorum && s.Ledger.Format == format
		})
	}
}
