//go:build external

package mail

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// These tests send a corpus of real messages through the SMTP gateway, which extracts attachments above a size
// threshold and replaces them with links. cluster.Mail is the mail server that receives the result.

// corpus returns the real messages in the directory $VALISE_MAIL_CORPUS. Without one, it skips the test.
func corpus(t *testing.T) map[string][]byte {
	t.Helper()
	dir := os.Getenv("VALISE_MAIL_CORPUS")
	if dir == "" {
		t.Skip("set VALISE_MAIL_CORPUS to a directory of real messages to run this test")
	}

	files, err := filepath.Glob(filepath.Join(dir, "*", "*.eml"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no messages in VALISE_MAIL_CORPUS=%s: %v", dir, err)
	}

	messages := map[string][]byte{}
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		messages[filepath.Join(filepath.Base(filepath.Dir(f)), filepath.Base(f))] = data
	}
	return messages
}

// normalize is an independent implementation of message.Normalise: bare LF becomes CRLF, bare CR becomes a space, and a
// final CRLF is added.
func normalize(in []byte) []byte {
	var out []byte
	for i, c := range in {
		switch {
		case c == '\n' && (i == 0 || in[i-1] != '\r'):
			out = append(out, '\r', '\n')
		case c == '\r' && (i+1 == len(in) || in[i+1] != '\n'):
			out = append(out, ' ')
		default:
			out = append(out, c)
		}
	}
	if len(out) > 0 && !bytes.HasSuffix(out, []byte("\r\n")) {
		out = append(out, '\r', '\n')
	}
	return out
}

// authorizeSender lets user send a message by adding its originator addresses as mailboxes. If that is impossible, it
// prepends a Resent-From field instead. It returns the message to send.
func authorizeSender(
	t *testing.T, ctx context.Context, cluster *testnet.Cluster, user testnet.User, name string, raw []byte,
) []byte {
	t.Helper()
	// A negative threshold parses the message without extracting anything.
	parsed, err := message.Read(ctx, bytes.NewReader(raw), message.Options{Threshold: -1}, nil)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	defer parsed.Close()

	// The "responsible" field is the one that names the originator, such as From.
	header := parsed.Header()
	originator, ok := header.Responsible()
	if !ok {
		return raw
	}

	// Add a mailbox for each address, and stop at the first error.
	addresses, err := originator.Addresses()
	for _, a := range addresses {
		if err != nil {
			break
		}
		err = cluster.Node(0).Admin().AddMailbox(ctx, clustertest.Mailbox(user.Address, a.Address, cluster.Mail.Addr()))
	}
	if err == nil && len(addresses) > 0 {
		return raw
	}

	t.Logf("%s is sent on with Resent-From: %s %q: %v", name, originator.Name, originator.Value(), err)
	return append([]byte("Resent-From: "+user.Address+"\r\n"), raw...)
}

// stripReceived removes the gateway's Received field.
func stripReceived(t *testing.T, name string, got []byte) []byte {
	t.Helper()
	if !bytes.HasPrefix(got, []byte("Received: from client.example.org ")) {
		t.Fatalf("%s: the gateway's Received field is missing:\n%s", name, clustertest.Excerpt(got))
	}
	// Drop the field's first line and its continuation lines.
	_, got, _ = bytes.Cut(got, []byte("\r\n"))
	for bytes.HasPrefix(got, []byte("\t")) {
		_, got, _ = bytes.Cut(got, []byte("\r\n"))
	}
	return got
}

// No corpus message exceeds the default threshold. Each is sent with BDAT, and also with DATA if it ends in CRLF.
func TestCorpusPassesThroughUnchanged(t *testing.T) {
	t.Parallel()
	messages := corpus(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	client := newMailer(t, ctx, cluster, user)

	sentWithDATA := 0
	for _, name := range slices.Sorted(maps.Keys(messages)) {
		raw := authorizeSender(t, ctx, cluster, user, name, messages[name])
		methods := []func([]byte){client.bdat}
		if bytes.HasSuffix(raw, []byte("\r\n")) {
			methods = append(methods, client.data)
			sentWithDATA++
		}
		for _, send := range methods {
			mailCount := len(cluster.Mail.Messages())
			send(raw)
			got, err := cluster.Mail.Next(ctx, mailCount)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(string(normalize(raw)), string(stripReceived(t, name, got.Data))); diff != "" {
				t.Errorf("%s was modified:\n%s", name, diff)
			}
		}
	}

	t.Logf("%d messages by BDAT, %d of them by DATA, too", len(messages), sentWithDATA)
	if files, err := cluster.Node(0).Files(user.Account); err != nil || len(files) != 0 {
		t.Errorf("got stored files %v and error %v, want none", files, err)
	}
	clustertest.Verify(t, ctx, cluster)
}

// With threshold 0, each link must serve exactly what Python decodes from one of the message's parts.
func TestCorpusLinksMatchPythonDecoding(t *testing.T) {
	t.Parallel()
	messages := corpus(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Adjust: func(_ int, c *node.Config) { c.Mail.Threshold = 0 },
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	client := newMailer(t, ctx, cluster, user)

	names := slices.Sorted(maps.Keys(messages))
	var normalized, delivered [][]byte
	for i, name := range names {
		raw := authorizeSender(t, ctx, cluster, user, name, messages[name])
		client.bdat(raw)
		got, err := cluster.Mail.Next(ctx, i)
		if err != nil {
			t.Fatal(err)
		}
		normalized = append(normalized, normalize(raw))
		delivered = append(delivered, stripReceived(t, name, got.Data))
	}

	// Parse each message as sent and as delivered, to find the links that the gateway added.
	parsedSent := parseWithPython(t, ctx, normalized)
	parsedDelivered := parseWithPython(t, ctx, delivered)
	compared := 0
	for i, sent := range parsedSent {
		existingLinks := testnet.Links([]byte(sent.Text))
		links := slices.DeleteFunc(testnet.Links([]byte(parsedDelivered[i].Text)), func(l string) bool {
			return slices.Contains(existingLinks, l)
		})
		if len(links) == 0 && !bytes.Equal(normalized[i], delivered[i]) {
			t.Errorf("%s changed although nothing was extracted", names[i])
		}

		// Each linked file must have the checksum of a different part of the sent message.
		files := fileLinks(t, ctx, cluster, links)
		if want := countExtractable(t, ctx, normalized[i]); len(files) != want {
			t.Errorf("%s: got %d linked files, want %d", names[i], len(files), want)
		}
		for _, f := range files {
			response := clustertest.Get(t, ctx, cluster, 0, f, nil)
			sum := sha256.Sum256([]byte(response.Body))
			partIndex := slices.Index(sent.Sums, hex.EncodeToString(sum[:]))
			if response.Status != http.StatusOK || partIndex < 0 {
				t.Errorf("%s: %s: got %d, and python decodes no part to these %d bytes: %.200q",
					names[i], f, response.Status, len(response.Body), response.Body)
				continue
			}
			sent.Sums = slices.Delete(sent.Sums, partIndex, partIndex+1)
			cluster.ExpectFile(f, []byte(response.Body))
			compared++
		}
	}

	t.Logf("%d messages, %d parts extracted and compared", len(names), compared)
	if parsedSent != nil && compared == 0 {
		t.Error("no part was compared")
	}
	clustertest.Verify(t, ctx, cluster)
}

// countExtractable returns the number of parts that are extracted with threshold 0.
func countExtractable(t *testing.T, ctx context.Context, raw []byte) int {
	t.Helper()
	m, err := message.Read(ctx, bytes.NewReader(raw), message.Options{},
		func(_ context.Context, _ message.Attachment, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	return len(m.Taken())
}

// fileLinks expands the links in a message into distinct links to single files.
func fileLinks(t *testing.T, ctx context.Context, cluster *testnet.Cluster, links []string) []string {
	t.Helper()
	var files []string
	for _, link := range links {
		more, err := cluster.FileLinks(ctx, 0, link)
		if err != nil {
			t.Errorf("%s: %v", link, err)
		}
		for _, f := range more {
			if !slices.Contains(files, f) {
				files = append(files, f)
			}
		}
	}
	return files
}

// Every corpus message whose attachments were extracted can be restored byte for byte, apart from line endings.
func TestCorpusOriginalsAreRestored(t *testing.T) {
	t.Parallel()
	messages := corpus(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Adjust: func(_ int, c *node.Config) { c.Mail.Threshold = 0 },
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	client := newMailer(t, ctx, cluster, user)

	restored := 0
	for i, name := range slices.Sorted(maps.Keys(messages)) {
		raw := authorizeSender(t, ctx, cluster, user, name, messages[name])
		client.bdat(raw)
		got, err := cluster.Mail.Next(ctx, i)
		if err != nil {
			t.Fatal(err)
		}
		if countExtractable(t, ctx, normalize(raw)) == 0 {
			continue
		}

		original, err := clustertest.Original(ctx, cluster, 0, got.Data)
		if err != nil || !bytes.Equal(original, normalize(raw)) {
			t.Errorf("%s was not restored: %v", name, err)
		}
		restored++
	}

	if restored < 25 {
		t.Errorf("%d messages were restored, want at least 25", restored)
	}
	clustertest.Verify(t, ctx, cluster)
}
