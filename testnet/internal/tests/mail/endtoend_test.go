package mail

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// In these tests, cluster.Mail is the mail server behind the gateway. clustertest.Verify downloads each link that
// was passed to ExpectFile through every node, and then closes the cluster.

// The demo sends a message with attachments through three nodes at two sites, and downloads a file from a node that has
// no replica of it.
//
//test:endtoend
func TestSendAndDownloadEndToEnd(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	demo, err := testnet.OpenDemo(ctx, t.TempDir(), testnet.DemoConfig{Out: t.Output(), Keep: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer demo.Close()

	result, err := demo.Run(ctx)
	if err != nil {
		t.Fatal(err)
	}

	if len(result.Attachments) != 2 || !result.OK {
		t.Fatalf("got %+v, want two attachments", result)
	}
	for _, a := range result.Attachments {
		if len(a.Nodes) != 2 || siteOfNode(a.Nodes[0]) == siteOfNode(a.Nodes[1]) {
			t.Errorf("%s: replicas on %q, want two nodes at two sites", a.Name, a.Nodes)
		}
	}
	if result.Attachments[0].Name != "Foto 照片.png" || result.Attachments[1].Name != "site plan.pdf" {
		t.Errorf("got names %q and %q, want the demo's photo and site plan", result.Attachments[0].Name, result.Attachments[1].Name)
	}
	clustertest.Verify(t, ctx, demo.Cluster) // Village is the demo's cluster
}

// siteOfNode returns the site (location) in a node's name, which has the form SITE-N.
func siteOfNode(name string) string {
	site, _, _ := strings.Cut(name, "-")
	return site
}

// The gateway adds a Received field and changes nothing else, not even unusual whitespace.
func TestMessageWithoutAttachmentPassesByteForByte(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	message := "From: sender@example.org\r\nTo: recipient@example.net\r\nSubject:  odd   spacing\r\n\tfolded\r\n" +
		"X-Strange: \r\n\r\nBody with trailing blanks   \r\n.leading dot\r\n\r\n\r\n"

	if err := cluster.Send(ctx, 0, user, clustertest.Recipients, []byte(message)); err != nil {
		t.Fatal(err)
	}
	m, err := cluster.Mail.Next(ctx, 0)
	if err != nil {
		t.Fatal(err)
	}

	got := string(m.Data)
	if !strings.HasPrefix(got, "Received: ") {
		t.Fatalf("no trace header in front:\n%s", got)
	}
	for strings.HasPrefix(got, "Received: ") || strings.HasPrefix(got, "\t") || strings.HasPrefix(got, " ") {
		_, got, _ = strings.Cut(got, "\r\n")
	}
	if diff := cmp.Diff(message, got); diff != "" {
		t.Error(diff)
	}
	clustertest.Verify(t, ctx, cluster)
}

// One account sends the same attachment from two mailboxes. Each message gets its own link, but the content is
// deduplicated.
func TestContentIsStoredOnceForAllMailboxes(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	admin := cluster.Node(0).Admin()
	err := admin.AddMailbox(ctx, clustertest.Mailbox(user.Address, "private@example.com", cluster.Mail.Addr()))
	if err != nil {
		t.Fatal(err)
	}

	content := clustertest.RandomBytes(1 << 20)
	first := clustertest.SendFile(t, ctx, cluster, 0, user, "report.bin", content)
	before := blockBytes(t, cluster.Host(0))

	// Send the same content from the second mailbox.
	user.Address = "private@example.com"
	message := bytes.Replace(clustertest.Message("report.bin", content), []byte("From: sender@example.org"),
		[]byte("From: private@example.com"), 1)
	if err := cluster.Send(ctx, 0, user, clustertest.Recipients, message); err != nil {
		t.Fatal(err)
	}
	second := clustertest.OnlyLink(t, ctx, cluster, 1)
	cluster.ExpectFile(second, content)

	if first == second {
		t.Error("two messages have one link: neither can be revoked alone")
	}
	if clustertest.CIDOf(first) != clustertest.CIDOf(second) {
		t.Errorf("equal content has CIDs %s and %s", clustertest.CIDOf(first), clustertest.CIDOf(second))
	}

	status, err := admin.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if status.Replication.Files != 3 { // the file and two message records
		t.Errorf("got %d blobs in the ledger, want one file and two messages", status.Replication.Files)
	}
	if grown := blockBytes(t, cluster.Host(0)) - before; grown > 64<<10 {
		t.Errorf("sending the same megabyte again stored %d bytes", grown)
	}
	clustertest.Verify(t, ctx, cluster)
}

// blockBytes returns the total size of a node's pack files, which hold the stored content.
func blockBytes(t *testing.T, host *testnet.Host) int64 {
	t.Helper()
	var sum int64
	var walk func(dir string)
	walk = func(dir string) {
		names, err := host.Disk().List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			fullPath := host.Disk().PathJoin(dir, name)
			info, err := host.Disk().Stat(fullPath)
			if err != nil {
				continue // removed meanwhile
			}
			if info.IsDir() {
				walk(fullPath)
			} else if strings.HasSuffix(name, ".car") {
				sum += info.Size()
			}
		}
	}

	walk(host.Config().Dir + "/store")
	if sum == 0 {
		t.Fatal("found no pack")
	}
	return sum
}

// After an attachment is replaced, its link serves the new version on every node, and "?v=sent" serves the old one.
func TestChangedFileReachesSentLink(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  clustertest.ThreeNodesTwoSites,
		Adjust: clustertest.TwoReplicas,
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	old := clustertest.RandomBytes(600_000)
	changed := clustertest.RandomBytes(700_000)

	mailsBefore := len(cluster.Mail.Messages())
	if err := cluster.Send(ctx, 0, user, clustertest.Recipients, clustertest.Message("plan.bin", old)); err != nil {
		t.Fatal(err)
	}
	link := clustertest.OnlyLink(t, ctx, cluster, mailsBefore)

	file := clustertest.FileID(t, ctx, cluster, user, "plan.bin")
	put, err := cluster.Node(2).Admin().Put(ctx,
		api.PutRequest{Account: user.Address, Name: "plan.bin", Replace: file}, bytes.NewReader(changed))
	if err != nil {
		t.Fatal(err)
	}

	// Other nodes may apply the change later.
	wantETag := `"` + put.CID + `"`
	for i, host := range cluster.Hosts {
		err := cluster.Wait(ctx, host.Name+" to know the new version", func() (bool, error) {
			response := clustertest.Request(t, ctx, cluster, i, http.MethodHead, link, "", nil)
			return response.Header.Get("Etag") == wantETag, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	cluster.ExpectFile(link, changed)
	cluster.ExpectFile(link+"?v=sent", old)
	if got := len(cluster.Mail.Messages()); got != mailsBefore+1 {
		t.Errorf("%d messages went out, want none for the change", got-mailsBefore-1)
	}
	clustertest.Verify(t, ctx, cluster)
}

// Requests alternate between two nodes, and each uses a record that was only just created.
func TestNewRecordsAreImmediatelyUsableOnOtherNodes(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  clustertest.ThreeNodesTwoSites,
		Adjust: clustertest.TwoReplicas,
	})
	for i := range 10 {
		nodeA := cluster.Node(i % 3).Admin()
		nodeB := cluster.Node((i + 1) % 3).Admin()
		address := fmt.Sprintf("sender%d@example.org", i)

		if _, err := nodeA.AddAccount(ctx, api.AccountRequest{Address: address}); err != nil {
			t.Fatal(err)
		}
		put, err := nodeB.Put(ctx, api.PutRequest{Account: address, Name: "a.txt"}, strings.NewReader("first"))
		if err != nil {
			t.Fatalf("account made elsewhere: %v", err)
		}
		_, err = nodeA.Put(ctx, api.PutRequest{Account: address, Name: "a.txt", Replace: put.File},
			strings.NewReader("second"))
		if err != nil {
			t.Fatalf("file made elsewhere: %v", err)
		}
		_, err = nodeB.Put(ctx, api.PutRequest{Account: address, Name: "a.txt", Replace: put.Link},
			strings.NewReader("third"))
		if err != nil {
			t.Fatalf("link made elsewhere: %v", err)
		}
	}
	clustertest.Verify(t, ctx, cluster)
}

// The password for a mailbox's mail server must not appear in plain text anywhere in the data directory.
func TestMailboxPasswordIsEncryptedOnDisk(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	const secret = "correct horse battery staple 4711"
	mailbox := api.MailboxRequest{
		Account:  user.Address,
		Address:  user.Address,
		NextHop:  cluster.Mail.Addr(),
		TLS:      "none",
		User:     "sender",
		Password: secret,
	}
	if err := cluster.Node(0).Admin().AddMailbox(ctx, mailbox); err != nil {
		t.Fatal(err)
	}

	host := cluster.Host(0)
	if err := cluster.Stop(0); err != nil {
		t.Fatal(err)
	}
	// As a control, search for a string that is stored unencrypted.
	if found := grepDisk(t, host, []byte("example.org")); len(found) == 0 {
		t.Fatal("the search finds nothing at all")
	}
	if found := grepDisk(t, host, []byte(secret)); len(found) > 0 {
		t.Errorf("the mailbox's password is readable in %q", found)
	}

	if err := cluster.Restart(ctx, 0); err != nil {
		t.Fatal(err)
	}
	clustertest.Verify(t, ctx, cluster)
}

// grepDisk returns the files in a node's data directory that contain needle.
func grepDisk(t *testing.T, host *testnet.Host, needle []byte) []string {
	t.Helper()
	var found []string
	var walk func(dir string)
	walk = func(dir string) {
		names, err := host.Disk().List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			fullPath := host.Disk().PathJoin(dir, name)
			info, err := host.Disk().Stat(fullPath)
			if err != nil {
				t.Fatal(err)
			}
			if info.IsDir() {
				walk(fullPath)
				continue
			}
			data, err := clustertest.ReadFile(host.Disk(), fullPath)
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Contains(data, needle) {
				found = append(found, fullPath)
			}
		}
	}

	walk(host.Config().Dir)
	return found
}

// A link that is revoked on one node is eventually denied by all of them.
func TestRevocationReachesEveryNode(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  clustertest.ThreeNodesTwoSites,
		Adjust: clustertest.TwoReplicas,
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	err := cluster.Send(ctx, 0, user, clustertest.Recipients,
		clustertest.Message("secret.bin", clustertest.RandomBytes(400_000)))
	if err != nil {
		t.Fatal(err)
	}
	link := clustertest.OnlyLink(t, ctx, cluster, 0)

	for i := range cluster.Hosts {
		if resp, _, err := cluster.Fetch(ctx, i, link, nil); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("before revocation: got %v, %v; want 200", resp, err)
		}
	}

	if _, err := cluster.Node(1).Admin().Revoke(ctx, api.RevokeRequest{Link: link}); err != nil {
		t.Fatal(err)
	}
	for i, h := range cluster.Hosts {
		err := cluster.Wait(ctx, h.Name+" to refuse", func() (bool, error) {
			resp, body, err := cluster.Fetch(ctx, i, link, nil)
			return err == nil && resp.StatusCode == http.StatusForbidden &&
				bytes.Contains(body, []byte("access denied")), err
		})
		if err != nil {
			t.Error(err)
		}
	}
	clustertest.Verify(t, ctx, cluster)
}
