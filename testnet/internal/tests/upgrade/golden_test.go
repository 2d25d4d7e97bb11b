//go:build long

package upgrade

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The golden archives depend on these values: the address of and the login at the next hop (the mail server to which
// the node submits messages), and the passphrase of the backup's key file.
const (
	fixtureNextHop    = "127.0.0.1:9587"
	fixtureUser       = "sender"
	fixturePassword   = "the upstream's own password"
	fixturePassphrase = "correct horse battery staple"
)

// The current binary opens the golden archive of every release: the data directory of a killed node, and a backup. The
// test also checks an archive that the current binary writes, and saves it to the directory in VALISE_WRITE_GOLDEN, if
// that is set.
//
//test:soak
func TestOpensGoldenArchives(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	currentArchive := filepath.Join(t.TempDir(), release.Version+".tar.gz")
	writeFixture(t, ctx, currentArchive)
	if archive := archiveToWrite(""); archive != "" {
		data, err := os.ReadFile(currentArchive)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(archive, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	for _, name := range append(goldenArchives(t, ""), currentArchive) {
		t.Run(filepath.Base(filepath.Dir(name))+"/"+filepath.Base(name), func(t *testing.T) { checkArchive(t, ctx, name) })
	}
}

// writeFixture runs a short workload on one node, kills it, and archives its data directory, backup, keys and journal.
func writeFixture(t *testing.T, ctx context.Context, archive string) {
	cluster := &proctest.Cluster{Cluster: &testnet.Cluster{}, LogDir: t.TempDir()}
	cluster.Binary = proctest.Binary(t)
	startNextHop(t, cluster)
	cluster.AddNode(t, ctx, "berlin", cluster.Binary)
	dir := cluster.Daemons[0].Dir
	user := cluster.AddUser(t, ctx, "sender@example.org")
	cluster.Run(t, ctx, fixturePassword, cluster.Binary, "mailbox", "add", "--dir", dir,
		"--next-hop", fixtureNextHop, "--tls", "none", "--user", fixtureUser, user.Address)

	fixture := proctest.Fixture{
		Program:  cluster.Status(t, ctx, 0).Program,
		Address:  user.Address,
		Password: user.Password,
		NextHop:  fixtureNextHop,
	}
	// addFile records what a link must serve. sent is its original content, or nil if the file has not changed.
	addFile := func(link string, content, sent []byte) {
		f := proctest.FixtureFile{Link: link, SHA256: digest(content)}
		if sent != nil {
			f.Sent = digest(sent)
		}
		fixture.Files = append(fixture.Files, f)
	}

	// One file is sent by email.
	sent := clustertest.RandomBytes(270_000)
	addFile(sendContent(t, ctx, cluster, user, sent), sent, nil)

	// One gets a second version.
	first := clustertest.RandomBytes(20_000)
	second := clustertest.RandomBytes(30_000)
	changed := cluster.Put(t, ctx, user, "changed.bin", first)
	cluster.Put(t, ctx, user, "changed.bin", second, "--replace", changed.File)
	addFile(changed.Link, second, first)

	// Three links must be denied.
	revoked := cluster.Put(t, ctx, user, "revoked.bin", clustertest.RandomBytes(1000))
	revokedAfterBackup := cluster.Put(t, ctx, user, "late.bin", clustertest.RandomBytes(1001))
	deleted := cluster.Put(t, ctx, user, "deleted.bin", clustertest.RandomBytes(1002))
	cluster.Run(t, ctx, "", cluster.Binary, "revoke", "--dir", dir, revoked.Link)
	cluster.Run(t, ctx, "", cluster.Binary, "delete", "--dir", dir, "--account", user.Address, "--yes", deleted.File)
	fixture.Refused = []string{revoked.Link, revokedAfterBackup.Link, deleted.Link}

	// The drive has a file with two versions, and a folder in the trash.
	drive := cluster.DriveClient(t, ctx, user)
	created, err := drive.BatchUpdate(ctx, api.DriveStep{Make: "Projects/2026"}, api.DriveStep{Make: "old"})
	must.OK(t, err)
	projectFolder, oldFolder := created.Entries[0].ID, created.Entries[1].ID
	plan := clustertest.RandomBytes(5000)
	draft, err := drive.Store(ctx, projectFolder, "plan.bin", "", bytes.NewReader(clustertest.RandomBytes(4000)), 0)
	must.OK(t, err)
	_, err = drive.Store(ctx, projectFolder, "plan.bin", draft.CID, bytes.NewReader(plan), 0)
	must.OK(t, err)
	_, err = drive.BatchUpdate(ctx, api.DriveStep{Delete: oldFolder})
	must.OK(t, err)
	fixture.Drive = map[string]string{"Projects/2026/plan.bin": digest(plan)}
	fixture.Trash = []string{"old"}

	fixture.Colleague = addTeamFolder(t, ctx, cluster, user)

	// Make a backup, with a change set. The revocation that follows it reaches a restored node only through the journal.
	fixtureDir := filepath.Join(cluster.LogDir, "fixture")
	cluster.Run(t, ctx, "", cluster.Binary, "backup", "--dir", dir, filepath.Join(fixtureDir, "backup"))
	cluster.Run(t, ctx, fixturePassphrase, cluster.Binary, "backup", "keys", "--dir", dir,
		filepath.Join(fixtureDir, "keys.age"))
	addChangeSet(t, ctx, cluster, user, filepath.Join(fixtureDir, "backup"))
	cluster.Run(t, ctx, "", cluster.Binary, "revoke", "--dir", dir, revokedAfterBackup.Link)
	cluster.Run(t, ctx, "", cluster.Binary, "revocations", "--dir", dir, filepath.Join(fixtureDir, "journal"))

	// Kill the node, and archive everything with the fixture's description, heirloom.json.
	cluster.KillNodes(0)
	if err := os.Rename(dir, filepath.Join(fixtureDir, "node")); err != nil {
		t.Fatal(err)
	}
	manifest, err := json.MarshalIndent(fixture, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(fixtureDir, "heirloom.json"), manifest, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := pack(archive, fixtureDir); err != nil {
		t.Fatal(err)
	}
	cluster.Mail.Close()
}

// checkArchive checks both the archive's node and a node restored from its backup.
func checkArchive(t *testing.T, ctx context.Context, archive string) {
	cluster, fixture := proctest.StartFixture(t, ctx, archive)
	startNextHop(t, cluster)
	fixtureDir := cluster.LogDir
	checkFixture(t, ctx, cluster, fixture)
	cluster.StopNode(t, 0)

	// The restored node continues the release's backup in the newest format, and both generations stay restorable.
	restored := &proctest.Cluster{Cluster: &testnet.Cluster{Mail: cluster.Mail}, LogDir: fixtureDir, Binary: cluster.Binary}
	dir := filepath.Join(fixtureDir, "restored")
	cluster.Run(t, ctx, fixturePassphrase, cluster.Binary, "backup", "restore",
		"--from", filepath.Join(fixtureDir, "backup"),
		"--keys", filepath.Join(fixtureDir, "keys.age"),
		"--revocations", filepath.Join(fixtureDir, "journal"),
		"--org", "example.org", "--site", "rome", "--dir", dir,
		"--listen-base", strconv.Itoa(proctest.FreePorts(t)))
	restored.Register(t, "restored", &proctest.Daemon{Dir: dir, Binary: cluster.Binary})
	restored.StartNode(t, 0)
	restored.WaitReady(t, ctx)
	checkFixture(t, ctx, restored, fixture)
	target := filepath.Join(fixtureDir, "backup")
	cluster.Run(t, ctx, "", cluster.Binary, "backup", "--dir", dir, "--keep-hourly", "24", target)
	cluster.Run(t, ctx, "", cluster.Binary, "backup", "verify", "--at", "1", target)
	cluster.Run(t, ctx, fixturePassphrase, cluster.Binary, "backup", "test-restore", "--dir", dir,
		"--keys", filepath.Join(fixtureDir, "keys.age"), target)
	restored.StopNode(t, 0)
}

// checkFixture checks that the node has the fixture's data, and accepts new messages and uploads.
func checkFixture(t *testing.T, ctx context.Context, cluster *proctest.Cluster, fixture proctest.Fixture) {
	t.Helper()
	checkDownload := func(link, want string) {
		t.Helper()
		resp, data, err := cluster.Fetch(ctx, 0, link, nil)
		if err != nil || resp.StatusCode != http.StatusOK || digest(data) != want {
			t.Errorf("%s: %v, %v, %d bytes %s, want %s", link, resp, err, len(data), digest(data), want)
		}
	}

	for _, f := range fixture.Files {
		checkDownload(f.Link, f.SHA256)
		if f.Sent != "" {
			checkDownload(f.Link+"?v=sent", f.Sent)
		}
	}
	for _, link := range fixture.Refused {
		if resp, data, err := cluster.Fetch(ctx, 0, link, nil); err != nil || resp.StatusCode != http.StatusForbidden {
			t.Errorf("%s: %v, %v, %d bytes, want status 403", link, resp, err, len(data))
		}
	}

	user := testnet.User{Address: fixture.Address, Password: fixture.Password}
	checkFixtureDrive(t, ctx, cluster, user, fixture)
	if fixture.Colleague != "" {
		checkTeamFolder(t, ctx, cluster, fixture)
	}
	content := clustertest.RandomBytes(300_000)
	// This uses the app password, and the stored password for the next hop.
	checkDownload(sendContent(t, ctx, cluster, user, content), digest(content))
	content = clustertest.RandomBytes(1000)
	checkDownload(cluster.Put(t, ctx, user, "put.bin", content).Link, digest(content))
}

// checkFixtureDrive checks the fixture's folders and trash. Attachments must appear in the drive even if the release
// that stored them had no drive.
func checkFixtureDrive(
	t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User, fixture proctest.Fixture,
) {
	t.Helper()
	drive := cluster.DriveClient(t, ctx, user)
	files, err := api.Dial(cluster.Daemons[0].Dir).Files(ctx, api.FilesRequest{Account: user.Address})
	must.OK(t, err)
	want := map[string]uint32{}
	for _, f := range files.Files {
		want[f.File] = f.Version
	}

	got := map[string]uint32{}
	err = cluster.Wait(ctx, "attachments in the drive", func() (bool, error) {
		got = map[string]uint32{}
		for e, err := range drive.List(ctx, api.DriveAttachments) {
			if err != nil {
				return false, err
			}
			got[e.ID] = e.Version
		}
		return maps.Equal(got, want), nil
	})
	if err != nil || len(want) == 0 {
		t.Errorf("got attachments %v, want %v: %v", got, want, err)
	}

	for name, sum := range fixture.Drive {
		found, err := drive.Lookup(ctx, "", name, "")
		must.OK(t, err)
		content, err := drive.Open(ctx, found.Entry.ID, 0, 0, "")
		must.OK(t, err)
		data, err := io.ReadAll(content)
		content.Close()
		if err != nil || digest(data) != sum || found.Entry.Version != 2 {
			t.Errorf("%s: got %+v, %d bytes, %v; want version 2 with the recorded checksum", name, found.Entry, len(data), err)
		}
	}

	trash, err := drive.Lookup(ctx, api.DriveTrash, "", "")
	must.OK(t, err)
	for _, name := range fixture.Trash {
		if !slices.ContainsFunc(trash.Entries, func(e api.DriveEntry) bool { return e.Name == name }) {
			t.Errorf("%s is not in the trash: %+v", name, trash.Entries)
		}
	}
}

// startNextHop gives the cluster a mail server that requires a login.
func startNextHop(t *testing.T, cluster *proctest.Cluster) {
	t.Helper()
	var err error
	cluster.Mail, err = testnet.ListenMailSink(fixtureNextHop, nil)
	if err != nil {
		t.Fatal(err)
	}
	cluster.Mail.RequireLogin(fixtureUser, fixturePassword)
	t.Cleanup(func() {
		if t.Failed() {
			cluster.ShowLogs(t)
		}
		cluster.Mail.Close()
	})
}

// sendContent emails content through the first node, and returns its link.
func sendContent(t *testing.T, ctx context.Context, cluster *proctest.Cluster, user testnet.User, content []byte) string {
	t.Helper()
	received := len(cluster.Mail.Messages())
	if err := cluster.Send(ctx, 0, user, clustertest.Recipients, clustertest.Message("sent.bin", content)); err != nil {
		t.Fatal(err)
	}
	return clustertest.OnlyLink(t, ctx, cluster.Cluster, received)
}

func digest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}
