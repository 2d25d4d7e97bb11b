package mail

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// The gateway replaces each attachment with a link, and the sender can later replace or delete the file behind it.
// These tests check which messages such a change reaches if several carried the same file.
//   - Everywhere, in a request, extends the change to all those messages.
//   - Others, in a response, counts the other messages that carried the file.
//   - The version "as sent" is the original attachment. Adding "?v=sent" to a link requests it.

// checkLink checks that a link serves want on every node, or is denied if want is nil.
func checkLink(t *testing.T, ctx context.Context, cluster *testnet.Cluster, label, link string, want []byte) {
	t.Helper()
	for i := range cluster.Hosts {
		resp, got, err := cluster.Fetch(ctx, i, link, nil)
		switch {
		case err != nil:
			t.Errorf("%s: %v", label, err)
		case want == nil && resp.StatusCode != http.StatusForbidden:
			t.Errorf("%s: %s, want 403", label, resp.Status)
		case want != nil && !bytes.Equal(got, want):
			t.Errorf("%s: %s, %d bytes %.20q, want %.20q", label, resp.Status, len(got), got, want)
		}
	}
}

// An attachment sent to two customers is stored once. Replacing, withdrawing or deleting it through one message's link
// affects all deliveries of that message, but no other message.
func TestChangesThroughLinkAffectOnlyItsMessage(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	admin := cluster.Node(0).Admin()
	content := clustertest.RandomBytes(300_000)

	// replace uploads a new version. The target is a link or a file ID.
	const defaultScope, allMessages = false, true
	replace := func(target string, text []byte, everywhere bool) api.PutDone {
		t.Helper()
		result, err := admin.Put(ctx, api.PutRequest{
			Account:    user.Address,
			Replace:    target,
			Everywhere: everywhere,
		}, bytes.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	send := func(message []byte, to string) string {
		t.Helper()
		mailCount := len(cluster.Mail.Messages())
		if err := cluster.Send(ctx, 0, user, []string{to}, message); err != nil {
			t.Fatal(err)
		}
		return clustertest.OnlyLink(t, ctx, cluster, mailCount)
	}

	offer := clustertest.Message("offer.pdf", content)
	firstLink := send(offer, "ann@example.net")
	sameMessageLink := send(offer, "bob@example.net") // the same message, to another recipient
	otherMessageLink := send(clustertest.Message("offer.pdf", content), "eve@example.com")
	files, err := admin.Files(ctx, api.FilesRequest{Account: user.Address})
	if err != nil || len(files.Files) != 1 {
		t.Fatalf("%+v, %v: want one file", files, err)
	}
	fileID := files.Files[0].File

	// Replace the file through the first message's link. AsSent in the response means that the version as sent is still
	// available.
	betterOffer := []byte("a better offer, for one customer")
	if result := replace(firstLink, betterOffer, defaultScope); result.Others != 1 || !result.AsSent {
		t.Errorf("got %+v, want Others = 1 and AsSent", result)
	}
	checkLink(t, ctx, cluster, "the message", firstLink, betterOffer)
	checkLink(t, ctx, cluster, "its other delivery", sameMessageLink, betterOffer)
	checkLink(t, ctx, cluster, "another message", otherMessageLink, content)
	checkLink(t, ctx, cluster, "as sent", firstLink+"?v=sent", content)

	// In a RevokeRequest, AsSent withdraws only the version as sent. That requires a newer version to exist.
	if _, err := admin.Revoke(ctx, api.RevokeRequest{Link: otherMessageLink, AsSent: true}); err == nil {
		t.Error("withdrawing the only version succeeded")
	}
	if _, err := admin.Revoke(ctx, api.RevokeRequest{Link: sameMessageLink, AsSent: true}); err != nil {
		t.Error(err)
	}
	checkLink(t, ctx, cluster, "newest version after the withdrawal", firstLink, betterOffer)
	checkLink(t, ctx, cluster, "withdrawn version", firstLink+"?v=sent", nil)
	checkLink(t, ctx, cluster, "sent version of another message", otherMessageLink+"?v=sent", content)

	// Both original messages can still be restored from a text that contains their link.
	for _, link := range []string{firstLink, otherMessageLink} {
		linkPath := link[strings.Index(link, "/a/"):]
		text := "Subject: x\r\n\r\n<" + cluster.Host(0).Config().Listen.Files + linkPath + ">\r\n"
		m, err := admin.Original(ctx, strings.NewReader(text))
		if err != nil {
			t.Errorf("the original: %v", err)
			continue
		}
		m.Close()
	}

	// Delete the file through the first message's link.
	if _, err := admin.Delete(ctx, api.DeleteRequest{Account: user.Address, File: firstLink}); err != nil {
		t.Error(err)
	}
	checkLink(t, ctx, cluster, "the message, deleted", firstLink, nil)
	checkLink(t, ctx, cluster, "its other delivery, deleted", sameMessageLink, nil)
	checkLink(t, ctx, cluster, "another message, after that", otherMessageLink, content)

	// Replacing by file ID, or by link with Everywhere, affects every message.
	thirdMessageLink := send(clustertest.Message("offer.pdf", content), "joe@example.com")
	replace(fileID, []byte("for all"), defaultScope)
	checkLink(t, ctx, cluster, "by its id", otherMessageLink, []byte("for all"))
	checkLink(t, ctx, cluster, "by its id", thirdMessageLink, []byte("for all"))
	if result := replace(thirdMessageLink, []byte("everywhere"), allMessages); result.Others != 1 {
		t.Errorf("got %+v, want Others = 1", result)
	}
	checkLink(t, ctx, cluster, "everywhere", otherMessageLink, []byte("everywhere"))
	cluster.SetExpectedFiles(nil)
	clustertest.Verify(t, ctx, cluster)
}

// A message with per-recipient links still counts once.
func TestOthersCountsMessagesNotLinks(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Adjust: linkEach})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	content := clustertest.RandomBytes(300_000)
	for _, domain := range []string{"example.net", "example.com", "example.edu"} {
		to := []string{"ann@" + domain, "bob@" + domain, "eve@" + domain, "joe@" + domain}
		if err := cluster.Send(ctx, 0, user, to, clustertest.Message("offer.pdf", content)); err != nil {
			t.Fatal(err)
		}
	}
	// Wait for all 12 copies: three messages with four recipients each.
	if _, err := cluster.Mail.Next(ctx, 11); err != nil {
		t.Fatal(err)
	}

	link := testnet.Links(cluster.Mail.Messages()[0].Data)[0]
	result, err := cluster.Node(0).Admin().Put(ctx, api.PutRequest{Account: user.Address, Replace: link},
		strings.NewReader("better"))
	if err != nil || result.Others != 2 {
		t.Errorf("got %+v, %v; want Others = 2", result, err)
	}

	updated := 0
	for _, m := range cluster.Mail.Messages() {
		_, got, err := cluster.Fetch(ctx, 0, testnet.Links(m.Data)[0], nil)
		if err != nil {
			t.Error(err)
		}
		if string(got) == "better" {
			updated++
		}
	}
	if updated != 4 {
		t.Errorf("%d links give the new version, want the 4 of that message", updated)
	}
}

// Everywhere covers all messages that carried the same file, even after one of them got its own version.
func TestEverywhereAfterPerMessageChange(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	admin := cluster.Node(0).Admin()
	content := clustertest.RandomBytes(300_000)
	bobLink := clustertest.SendFile(t, ctx, cluster, 0, user, "price.pdf", content)
	eveLink := clustertest.SendFile(t, ctx, cluster, 0, user, "price.pdf", content)
	zoeLink := clustertest.SendFile(t, ctx, cluster, 0, user, "price.pdf", content)

	// Replace the file three times through Bob's link.
	steps := []struct {
		text             string
		everywhere       bool
		wantAtOtherLinks []byte // content expected at Eve's and Zoe's links
	}{
		{text: "for bob", wantAtOtherLinks: content},
		{text: "for bob again", wantAtOtherLinks: content},
		{text: "for all", everywhere: true, wantAtOtherLinks: []byte("for all")},
	}
	for _, step := range steps {
		result, err := admin.Put(ctx, api.PutRequest{Account: user.Address, Replace: bobLink, Everywhere: step.everywhere},
			strings.NewReader(step.text))
		if err != nil || result.Others != 2 {
			t.Errorf("%s: got %+v, %v; want Others = 2", step.text, result, err)
		}
		checkLink(t, ctx, cluster, step.text+": bob", bobLink, []byte(step.text))
		checkLink(t, ctx, cluster, step.text+": eve", eveLink, step.wantAtOtherLinks)
		checkLink(t, ctx, cluster, step.text+": zoe", zoeLink, step.wantAtOtherLinks)
	}

	// Deleting through Bob's link spares the file of the other messages, which the response lists in Also.
	deleted, err := admin.Delete(ctx, api.DeleteRequest{Account: user.Address, File: bobLink})
	if err != nil || deleted.Others != 2 || len(deleted.Also) != 1 {
		t.Fatalf("got %+v, %v; want Others = 2 and one file in Also", deleted, err)
	}
	checkLink(t, ctx, cluster, "deleted: bob", bobLink, nil)
	checkLink(t, ctx, cluster, "deleted for bob: eve", eveLink, []byte("for all"))
	if _, err := admin.Delete(ctx, api.DeleteRequest{Account: user.Address, File: deleted.Also[0]}); err != nil {
		t.Error(err)
	}
	checkLink(t, ctx, cluster, "shared file deleted: eve", eveLink, nil)
	checkLink(t, ctx, cluster, "shared file deleted: zoe", zoeLink, nil)

	// With Everywhere, one deletion removes both files.
	bobLink = clustertest.SendFile(t, ctx, cluster, 0, user, "price.pdf", content)
	eveLink = clustertest.SendFile(t, ctx, cluster, 0, user, "price.pdf", content)
	_, err = admin.Put(ctx, api.PutRequest{Account: user.Address, Replace: bobLink}, strings.NewReader("for bob"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Delete(ctx, api.DeleteRequest{Account: user.Address, File: bobLink, Everywhere: true}); err != nil {
		t.Error(err)
	}
	checkLink(t, ctx, cluster, "deleted everywhere: bob", bobLink, nil)
	checkLink(t, ctx, cluster, "deleted everywhere: eve", eveLink, nil)
	// The links were deleted, so Verify must not try to download them.
	cluster.SetExpectedFiles(nil)
	clustertest.Verify(t, ctx, cluster)
}

// Replacing an uploaded file through a link for named people changes only that link, once the same content was mailed to others.
func TestReplacingThroughANamedLinkChangesNoOther(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	admin := cluster.Node(0).Admin()
	content := clustertest.RandomBytes(300_000)
	uploaded, err := admin.Put(ctx, api.PutRequest{Account: user.Address, Name: "plan.pdf"}, bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	shared, err := admin.Share(ctx, api.ShareRequest{
		Account: user.Address,
		File:    uploaded.File,
		Terms:   api.Terms{To: []string{"ann@example.net"}, Open: true},
	})
	if err != nil {
		t.Fatal(err)
	}

	mailedLink := clustertest.SendFile(t, ctx, cluster, 0, user, "plan.pdf", content)
	result, err := admin.Put(ctx, api.PutRequest{Account: user.Address, Replace: shared.Links[0].Link},
		strings.NewReader("new"))
	if err != nil || result.Others != 2 {
		t.Errorf("got %+v, %v; want the upload's link and the mail as others", result, err)
	}

	checkLink(t, ctx, cluster, "the first link", uploaded.Link, content)
	checkLink(t, ctx, cluster, "the second", shared.Links[0].Link, []byte("new"))
	checkLink(t, ctx, cluster, "the mail", mailedLink, content)
	clustertest.Verify(t, ctx, cluster)
}
