//go:build external

package mailservers

import (
	"bytes"
	"context"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/mailgw/message"
	"github.com/valise-mail/valise/testnet"
)

// corpus returns the real messages in the directory $VALISE_MAIL_CORPUS, in normal form. Without one, it skips the test.
func corpus(t *testing.T) map[string][]byte {
	t.Helper()
	dir := os.Getenv("VALISE_MAIL_CORPUS")
	if dir == "" {
		t.Skip("set VALISE_MAIL_CORPUS to a directory of real messages to run this test")
	}

	names, err := filepath.Glob(filepath.Join(dir, "*", "*.eml"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no messages in VALISE_MAIL_CORPUS=%s: %v", dir, err)
	}

	messages := map[string][]byte{}
	for _, name := range names {
		data, err := os.ReadFile(name)
		check(t, err)
		normalised, err := io.ReadAll(message.Normalise(bytes.NewReader(data)))
		check(t, err)
		shortName := filepath.Join(filepath.Base(filepath.Dir(name)), filepath.Base(name))
		messages[shortName] = normalised
	}
	return messages
}

// No corpus message exceeds the size above which attachments become links, so each must arrive unchanged. Valise runs
// in front of Postfix, and as each kind of filter.
func TestCorpusPassesThroughPostfixUnchanged(t *testing.T) {
	t.Parallel()
	messages := corpus(t)
	t.Run("Submission", func(t *testing.T) {
		t.Parallel()
		cluster, ctx := startValise(t, testnet.Config{Sites: []string{"berlin"}})
		mta := startPostfix(t, postfixConfig{Next: recipientMX(cluster.Mail)})
		sender := addUser(t, ctx, cluster, "sender@example.org", mta.Addr)
		compareAll(t, ctx, cluster, messages, func(sent []byte) ([]byte, error) {
			sent = append([]byte("Resent-From: "+sender.Address+"\r\n"), sent...) // satisfies the sender check
			return sent, cluster.Send(ctx, 0, sender, []string{recipient}, sent)
		})
	})
	// Each heading selects a configuration from docs/admin/mail-filters.md.
	for _, heading := range []string{"After the queue", "Before the queue", "As a milter"} {
		t.Run(heading, func(t *testing.T) {
			t.Parallel()
			dovecot := startDovecot(t)
			setup := startOutgoing(t, heading, dovecot)
			compareAll(t, setup.ctx, setup.cluster, messages, func(sent []byte) ([]byte, error) {
				return sent, submit(t, setup.submissionAddr, setup.sender.Address, dovecot.Password, setup.sender.Address,
					[]string{recipient}, sent)
			})
		})
	}
}

// compareAll sends each message and compares what arrives at the mail sink with the bytes that send returns.
func compareAll(
	t *testing.T,
	ctx context.Context,
	cluster *testnet.Cluster,
	messages map[string][]byte,
	send func([]byte) ([]byte, error),
) {
	t.Helper()
	for i, name := range slices.Sorted(maps.Keys(messages)) {
		sent, err := send(messages[name])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		m, err := cluster.Mail.Next(ctx, i)
		check(t, err)
		trace, same := bytes.CutSuffix(m.Data, sent)
		if !same {
			t.Errorf("%s was modified:\n%s", name, cmp.Diff(string(sent), string(m.Data)))
		}
		if !traceOnly.Match(trace) {
			t.Errorf("%s: fields other than Received were prepended:\n%s", name, trace)
		}
	}
	check(t, cluster.Verify(ctx))
}

// traceOnly matches one or more Received fields and nothing else.
var traceOnly = regexp.MustCompile(`^(Received: .*\r\n([ \t].*\r\n)*)+$`)
