//go:build external

package mailservers

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-sasl"
	gosmtp "github.com/emersion/go-smtp"
	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/testnet"
)

const recipient = "recipient@example.net"

// files are attachments by name.
type files map[string][]byte

// Equal makes cmp.Diff fast; without it, a comparison takes seconds per megabyte.
func (f files) Equal(other files) bool { return maps.EqualFunc(f, other, bytes.Equal) }

// Three SMTP clients send through Valise to an unmodified Postfix and Dovecot. The recipient needs only an HTTP client
// to download the attachments.
func TestReadBackOverPOP3AndIMAP4(t *testing.T) {
	t.Parallel()
	dovecot := startDovecot(t)
	mta := startPostfix(t, postfixConfig{Next: lmtp(dovecot.LMTP)})
	cluster, ctx := startValise(t, testnet.Config{Sites: []string{"berlin"}})
	sender := addUser(t, ctx, cluster, "sender@example.org", mta.Addr)

	clients := []struct {
		name string
		send func(t *testing.T, ctx context.Context, cluster *testnet.Cluster, sender testnet.User, attached files)
	}{
		{"net/smtp", sendNetSMTP},
		{"go-smtp", sendGoSMTP},
		{"swaks", sendSwaks},
	}
	for i, client := range clients {
		attached := files{"site plan.pdf": random(1 << 20), "Foto 照片.png": random(300 << 10)}
		client.send(t, ctx, cluster, sender, attached)

		var viaPOP3 [][]byte
		eventually(t, ctx, "message by "+client.name, func() error {
			viaPOP3 = dovecot.pop3(t, ctx, recipient)
			if len(viaPOP3) <= i {
				return fmt.Errorf("only %d messages so far", len(viaPOP3))
			}
			return nil
		})

		got := viaPOP3[len(viaPOP3)-1]
		viaIMAP := dovecot.imap(t, ctx, recipient, "INBOX")
		if len(viaIMAP) != i+1 || !slices.ContainsFunc(viaIMAP, func(m []byte) bool { return bytes.Equal(m, got) }) {
			t.Errorf("%s: the %d messages read over IMAP4 differ from those over POP3", client.name, len(viaIMAP))
		}
		if len(got) > 20<<10 {
			t.Errorf("%s: the message has %d bytes, want less than 20 KiB", client.name, len(got))
		}
		if diff := cmp.Diff(attached, downloadLinks(t, ctx, cluster, got)); diff != "" {
			t.Errorf("%s: downloaded files differ from the attachments (-want +got):\n%.2000s", client.name, diff)
		}
	}
	check(t, cluster.Verify(ctx))
}

// downloadLinks downloads all files that a message links to.
func downloadLinks(t testing.TB, ctx context.Context, cluster *testnet.Cluster, message []byte) files {
	t.Helper()
	return downloadLinksWith(t, ctx, cluster, message, nil)
}

// downloadLinksWith is like downloadLinks, with the cookies of a verified recipient.
func downloadLinksWith(
	t testing.TB, ctx context.Context, cluster *testnet.Cluster, message []byte, cookies http.Header,
) files {
	t.Helper()
	got := files{}
	for _, link := range testnet.Links(message) {
		fileLinks, err := cluster.FileLinks(ctx, 0, link)
		check(t, err)
		for _, file := range fileLinks {
			resp, data, err := cluster.Fetch(ctx, 0, file, cookies)
			check(t, err)
			if resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %s", file, resp.Status)
				continue
			}
			name, err := url.PathUnescape(path.Base(file))
			check(t, err)
			got[name] = data
			if cookies == nil {
				cluster.ExpectFile(file, data)
			}
		}
	}
	return got
}

// compose returns a MIME message with the given attachments.
func compose(from string, attached files) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b,
		"From: %s\r\nTo: %s\r\nSubject: test\r\nDate: Mon, 02 Nov 2026 10:00:00 +0000\r\nMessage-ID: <%x@example.org>\r\n",
		from, recipient, random(8))
	b.WriteString("MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=XX\r\n\r\n--XX\r\n" +
		"Content-Type: text/plain; charset=utf-8\r\n\r\nHello.\r\n")

	for _, name := range slices.Sorted(maps.Keys(attached)) {
		fmt.Fprintf(&b,
			"--XX\r\nContent-Type: application/octet-stream\r\nContent-Disposition: attachment;\r\n"+
				" filename*=UTF-8''%s\r\nContent-Transfer-Encoding: base64\r\n\r\n", url.PathEscape(name))
		for line := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString(attached[name])), 76) {
			b.Write(line)
			b.WriteString("\r\n")
		}
	}
	b.WriteString("--XX--\r\n")
	return b.Bytes()
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

func sendNetSMTP(t *testing.T, ctx context.Context, cluster *testnet.Cluster, sender testnet.User, attached files) {
	check(t, cluster.Send(ctx, 0, sender, []string{recipient}, compose(sender.Address, attached)))
}

func sendGoSMTP(t *testing.T, _ context.Context, cluster *testnet.Cluster, sender testnet.User, attached files) {
	c, err := gosmtp.Dial(cluster.Host(0).Config().Listen.SMTP)
	check(t, err)
	defer c.Close()
	check(t, c.Auth(sasl.NewPlainClient("", sender.Address, sender.Password)))
	check(t, c.SendMail(sender.Address, []string{recipient}, bytes.NewReader(compose(sender.Address, attached))))
	check(t, c.Quit())
}

// sendSwaks uses swaks both to compose and to send the message.
func sendSwaks(t *testing.T, ctx context.Context, cluster *testnet.Cluster, sender testnet.User, attached files) {
	dir := t.TempDir()
	args := []string{
		"--server", cluster.Host(0).Config().Listen.SMTP, "--auth", "LOGIN", "--auth-user", sender.Address,
		"--auth-password", sender.Password,
		"--from", sender.Address, "--to", recipient, "--body", "Hello.", "--hide-all",
	}
	for name, content := range attached {
		file := filepath.Join(dir, name)
		check(t, os.WriteFile(file, content, 0o600))
		args = append(args, "--attach-type", "application/octet-stream", "--attach-name", name, "--attach", "@"+file)
	}
	if out, err := exec.CommandContext(ctx, daemon.Program(t, "swaks", "swaks"), args...).CombinedOutput(); err != nil {
		t.Fatalf("swaks: %v\n%s", err, strings.TrimSpace(string(out)))
	}
}
