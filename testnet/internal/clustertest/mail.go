package clustertest

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// Message returns a message with a text part and one attachment.
func Message(name string, content []byte) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b,
		"From: sender@example.org\r\nTo: recipient@example.net\r\nSubject: test\r\n"+
			"Date: Mon, 02 Nov 2026 10:00:00 +0000\r\nMessage-ID: <%x@example.org>\r\n", RandomBytes(8))
	b.WriteString("MIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=XX\r\n\r\n--XX\r\n" +
		"Content-Type: text/plain; charset=utf-8\r\n\r\nHello.\r\n")
	fmt.Fprintf(&b,
		"--XX\r\nContent-Type: application/octet-stream\r\nContent-Disposition: attachment; filename=%q\r\n"+
			"Content-Transfer-Encoding: base64\r\n\r\n", name)

	encoded := base64.StdEncoding.EncodeToString(content)
	for len(encoded) > 0 {
		n := min(76, len(encoded))
		b.WriteString(encoded[:n] + "\r\n")
		encoded = encoded[n:]
	}
	b.WriteString("--XX--\r\n")
	return b.Bytes()
}

// LinkedMessage is like Message, but its sender requires a link, so a node that cannot store it must reject it.
func LinkedMessage(name string, content []byte) []byte {
	return append([]byte("X-Valise: link\r\n"), Message(name, content)...)
}

// LargeMessage streams a message with one attachment of size bytes.
func LargeMessage(size int64) io.Reader {
	r, w := io.Pipe()
	go func() {
		fmt.Fprintf(w,
			"From: sender@example.org\r\nTo: recipient@example.net\r\nSubject: large\r\nMIME-Version: 1.0\r\n"+
				"Content-Type: multipart/mixed; boundary=XX\r\n\r\n--XX\r\nContent-Type: text/plain\r\n\r\nHello.\r\n")
		fmt.Fprintf(w,
			"--XX\r\nContent-Type: application/octet-stream\r\nContent-Disposition: attachment; "+
				"filename=\"large.bin\"\r\nContent-Transfer-Encoding: base64\r\n\r\n")

		if err := writeBase64Lines(w, RandomReader(size)); err != nil {
			return // the reader was closed
		}
		fmt.Fprint(w, "--XX--\r\n")
		w.Close()
	}()
	return r
}

// writeBase64Lines encodes src until it ends, in lines of 76 characters. It returns only errors from w.
func writeBase64Lines(w io.Writer, src io.Reader) error {
	const bytesPerLine, linesPerWrite = 57, 1000
	raw := make([]byte, bytesPerLine*linesPerWrite)
	encoded := make([]byte, 0, 80*linesPerWrite)
	for {
		n, readErr := io.ReadFull(src, raw)
		encoded = encoded[:0]
		for line := range slices.Chunk(raw[:n], bytesPerLine) {
			encoded = base64.StdEncoding.AppendEncode(encoded, line)
			encoded = append(encoded, "\r\n"...)
		}
		if _, err := w.Write(encoded); err != nil {
			return err
		}
		if readErr != nil {
			return nil
		}
	}
}

// Recipients are the recipients of Message.
var Recipients = []string{"recipient@example.net"}

// SendFile sends content through node i and returns its link, which Verify will check.
func SendFile(
	t testing.TB, ctx context.Context, cluster *testnet.Cluster, i int, user testnet.User, name string, content []byte,
) string {
	t.Helper()
	index := len(cluster.Mail.Messages())
	if err := cluster.Send(ctx, i, user, Recipients, Message(name, content)); err != nil {
		t.Fatalf("send through %s: %v", cluster.Host(i).Name, err)
	}
	for ; ; index++ { // a notice to a user may arrive first
		m, err := cluster.Mail.Next(ctx, index)
		must.OK(t, err)
		if slices.Contains(m.To, Recipients[0]) {
			break
		}
	}
	link := OnlyLink(t, ctx, cluster, index)
	cluster.ExpectFile(link, content)
	return link
}

// OnlyLink waits for the message with the given index, and returns its only link.
func OnlyLink(t testing.TB, ctx context.Context, cluster *testnet.Cluster, index int) string {
	t.Helper()
	m, err := cluster.Mail.Next(ctx, index)
	if err != nil {
		t.Fatal(err)
	}
	links := testnet.Links(m.Data)
	if len(links) != 1 {
		t.Fatalf("got links %q, want exactly one, in\n%s", links, Excerpt(m.Data))
	}
	return links[0]
}

// Excerpt returns the start of a message, for use in a failure report.
func Excerpt(b []byte) []byte { return b[:min(len(b), 2000)] }

// SMTPCode returns the SMTP status code in err, or 0.
func SMTPCode(err error) int {
	if e, ok := errors.AsType[*textproto.Error](err); ok {
		return e.Code
	}
	return 0
}

// Halfway returns a reader of message that calls action once, after half of the bytes have been read.
func Halfway(message []byte, action func()) io.Reader {
	return &halfwayReader{r: bytes.NewReader(message), half: int64(len(message) / 2), action: action}
}

// halfwayReader returns at most 16 KiB per read, so that action runs close to the middle of the message.
type halfwayReader struct {
	r      *bytes.Reader
	half   int64
	action func()
	done   atomic.Bool
}

func (h *halfwayReader) Read(p []byte) (int, error) {
	if int64(h.r.Len()) <= h.half && h.done.CompareAndSwap(false, true) {
		h.action()
	}
	return h.r.Read(p[:min(len(p), 16<<10)])
}

// Original asks node i for the message as it was before its attachments were replaced.
func Original(ctx context.Context, cluster *testnet.Cluster, i int, altered []byte) ([]byte, error) {
	m, err := cluster.Node(i).Admin().Original(ctx, bytes.NewReader(altered))
	if err != nil {
		return nil, err
	}
	defer m.Close()
	return io.ReadAll(m)
}

// ThroughFilter submits a message to the mail filter as an MTA does, and returns what the next hop received.
func ThroughFilter(
	t *testing.T, socket string, lmtp bool, next *testnet.MailSink, from, to, header string, content []byte,
) []byte {
	t.Helper()
	conn, err := net.Dial("unix", socket)
	must.OK(t, err)
	c := smtp.NewClient(conn)
	if lmtp {
		c = smtp.NewClientLMTP(conn)
	}
	defer c.Close()

	msg := header + "From: " + from + "\r\nTo: " + to +
		"\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n" +
		"--b\r\n\r\nSee the plan.\r\n--b\r\nContent-Type: application/pdf; name=plan.pdf\r\n" +
		"Content-Transfer-Encoding: base64\r\n\r\n" +
		base64.StdEncoding.EncodeToString(content) + "\r\n--b--\r\n"

	before := len(next.Messages())
	must.OK(t, c.SendMail(from, []string{to}, strings.NewReader(msg)))
	m, err := next.Next(t.Context(), before)
	must.OK(t, err)
	return m.Data
}

// ShortCode matches the six-digit code in a verification message.
var ShortCode = regexp.MustCompile(`(?m)^    (\d{6})\r?$`)

// MailedCode waits for message number n, which must be about plan.pdf, and returns the code in it.
func MailedCode(t *testing.T, ctx context.Context, cluster *testnet.Cluster, n int, pattern *regexp.Regexp) string {
	t.Helper()
	return MailedCodeAbout(t, ctx, cluster, n, pattern, "plan.pdf")
}

// MailedCodeAbout waits for message number n, which must be auto-generated and mention topic. It returns the code that
// the first group of pattern matches.
func MailedCodeAbout(
	t *testing.T, ctx context.Context, cluster *testnet.Cluster, n int, pattern *regexp.Regexp, topic string,
) string {
	t.Helper()
	m, err := cluster.Mail.Next(ctx, n)
	must.OK(t, err)
	head, body, _ := bytes.Cut(m.Data, []byte("\r\n\r\n"))
	text, err := io.ReadAll(quotedprintable.NewReader(bytes.NewReader(body)))
	must.OK(t, err)

	if !bytes.Contains(head, []byte("Auto-Submitted: auto-generated")) {
		t.Fatalf("mail %d to %v is not marked as auto-generated:\n%s\n%s", n, m.To, head, text)
	}
	if !bytes.Contains(text, []byte(topic)) {
		t.Fatalf("mail %d to %v does not mention %q:\n%s\n%s", n, m.To, topic, head, text)
	}
	found := pattern.FindSubmatch(text)
	if found == nil {
		t.Fatalf("mail %d to %v has no code:\n%s\n%s", n, m.To, head, text)
	}
	return string(found[1])
}

// Mailbox returns the request that lets an account send from address, with a login at the submission server nextHop.
func Mailbox(account, address, nextHop string) api.MailboxRequest {
	return api.MailboxRequest{
		Account:  account,
		Address:  address,
		NextHop:  nextHop,
		TLS:      "none",
		User:     address,
		Password: smtptest.Password,
	}
}
