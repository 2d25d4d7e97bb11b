//go:build external

package mailgw

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/d--j/go-milter"

	"github.com/valise-mail/valise/mailgw/message"
)

// These tests send a corpus of real messages through the gateway, which replaces attachments above a size
// threshold with links. A fakeHop is the mail server that the gateway forwards to. A fakeBackend stands in for
// the store, and records a grant for each message that gets links.

// corpus returns the real messages in the directory $VALISE_MAIL_CORPUS, by path. Without one, it skips the test.
func corpus(t testing.TB) map[string][]byte {
	t.Helper()
	dir := os.Getenv("VALISE_MAIL_CORPUS")
	if dir == "" {
		t.Skip("set VALISE_MAIL_CORPUS to a directory of real messages to run this test")
	}

	messages := make(map[string][]byte)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		isMessage := filepath.Ext(path) == ".eml" || filepath.Ext(path) == ".txt"
		if err != nil || d.IsDir() || !isMessage {
			return err
		}
		messages[path], err = os.ReadFile(path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return messages
}

// Real messages below the threshold, sent by DATA or BDAT, arrive in normal form with only a Received field added.
func TestCorpusPassesUnchanged(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	backend.ownsAllAddresses = true
	c := dial(t, startGateway(t, backend, nil)).login()

	messages := corpus(t)
	for path, raw := range messages {
		normal, err := io.ReadAll(message.Normalise(strings.NewReader(string(raw))))
		if err != nil {
			t.Fatal(err)
		}
		tests := map[string]func() string{
			"DATA": func() string { return c.sendDATA(string(normal)) }, // dot-stuffing needs proper line endings
			"BDAT": func() string { return c.sendBDAT(string(raw)) },
		}
		for method, send := range tests {
			c.sendEnvelope()
			if got := send(); got != "250 2.0.0 queued as ABC123" {
				t.Errorf("%s by %s: got %q, want the next hop's 250", path, method, got)
				continue
			}
			mails := hop.mails()
			if got := stripReceived(t, mails[len(mails)-1].data); got != dotStuff(string(normal)) {
				t.Errorf("%s by %s: got %.2000q, want %.2000q", path, method, got, dotStuff(string(normal)))
			}
		}
	}

	if grants, _ := backend.grantCounts(); len(messages) < 84 || grants != 0 {
		t.Errorf("%d messages tried, %d grants; want at least 84 and none", len(messages), grants)
	}
}

func TestCorpusForecastMatchesRealRun(t *testing.T) {
	t.Parallel()
	checkForecast(t, corpus(t))
}

// With threshold 0, the milter's edits must produce exactly the output of package message, also with an old MTA. A
// message without extractable parts gets no edits.
func TestMilterRewritesCorpus(t *testing.T) {
	t.Parallel()
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	backend.ownsAllAddresses = true
	addr := startMilter(t, backend, func(c *Config) {
		c.Threshold = 0
		c.Publisher = fixedLinkBackend{backend}
	})
	mtas := map[string]*mta{
		"current": newMTA(t, addr).login("ann"),
		"version 2": newMTA(t, addr, milter.WithMaximumVersion(2), milter.WithProtocols(0),
			milter.WithActions(milter.OptAddHeader|milter.OptChangeHeader|milter.OptChangeBody)).login("ann"),
	}

	messagesWithLinks := 0
	for path, raw := range corpus(t) {
		normal, err := io.ReadAll(message.Normalise(bytes.NewReader(raw)))
		if err != nil {
			t.Fatal(err)
		}

		want, wantEdits := rewriteWithoutGateway(t, path, normal)
		if wantEdits {
			messagesWithLinks++
		}

		for name, mta := range mtas {
			out, changes, reply := mta.submit("ann@example.org", string(normal))
			if edited := changes > 0; reply != "Accept" || edited != wantEdits {
				t.Errorf("%s, MTA %s: reply %s with %d edits; want Accept, edits: %v", path, name, reply, changes, wantEdits)
			}
			if out != want {
				t.Errorf("%s, MTA %s: got\n%.3000s\nwant\n%.3000s", path, name, out, want)
			}
		}
	}

	if messagesWithLinks < 10 {
		t.Errorf("only %d messages had attachments extracted, want at least 10", messagesWithLinks)
	}
}

// rewriteWithoutGateway replaces the attachments of the message from path with fixed links, using package message
// alone.
func rewriteWithoutGateway(t *testing.T, path string, text []byte) (rewritten string, hasLinks bool) {
	t.Helper()
	discardAttachment := func(_ context.Context, _ message.Attachment, r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		return err
	}
	m, err := message.Read(t.Context(), bytes.NewReader(text), message.Options{}, discardAttachment)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()

	links := message.Block{Lang: m.Language(), Landing: fixedLandingLink}
	for _, extracted := range m.Taken() {
		file := message.File{Name: extracted.Name, Size: extracted.Size, URL: fixedLink(extracted.Name)}
		links.Files = append(links.Files, file)
	}
	var out strings.Builder
	if err := m.WriteRewritten(&out, nil, links); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return out.String(), len(links.Files) > 0
}
