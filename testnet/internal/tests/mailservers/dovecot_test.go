//go:build external

package mailservers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/imaptest"
)

// A dovecot is a running Dovecot, with methods that read its mailboxes.
type dovecot struct{ *imaptest.Dovecot }

func startDovecot(t testing.TB, more ...string) *dovecot {
	t.Helper()
	return &dovecot{imaptest.StartDovecot(t, more...)}
}

// pop3 reads all messages of a mailbox, in order.
func (d *dovecot) pop3(t testing.TB, ctx context.Context, address string) (messages [][]byte) {
	t.Helper()
	conn := d.dial(t, ctx, d.POP3)
	defer conn.Close()
	// command sends a command and returns its +OK reply. With an empty format, it only reads, as for the greeting.
	command := func(format string, args ...any) string {
		t.Helper()
		if format != "" {
			check(t, conn.PrintfLine(format, args...))
		}
		line, err := conn.ReadLine()
		check(t, err)
		if !strings.HasPrefix(line, "+OK") {
			t.Fatalf("POP3, %s: got %q, want +OK", format, line)
		}
		return line
	}

	command("")
	command("USER %s", address)
	command("PASS %s", d.Password)

	var n int
	_, err := fmt.Sscanf(command("STAT"), "+OK %d", &n)
	check(t, err)
	for i := range n {
		command("RETR %d", i+1)
		data, err := readDotted(conn.R)
		check(t, err)
		messages = append(messages, data)
	}
	command("QUIT")
	return messages
}

// readDotted reads lines up to a lone dot. Unlike textproto's ReadDotBytes, it preserves CRLF.
func readDotted(r interface{ ReadBytes(byte) ([]byte, error) }) ([]byte, error) {
	var out bytes.Buffer
	for {
		line, err := r.ReadBytes('\n')
		if err != nil || string(line) == ".\r\n" {
			return out.Bytes(), err
		}
		out.Write(bytes.TrimPrefix(line, []byte(".")))
	}
}

// imap reads all messages of a folder of a mailbox by IMAP4, in order.
func (d *dovecot) imap(t testing.TB, ctx context.Context, address, folder string) (messages [][]byte) {
	t.Helper()
	conn := d.dial(t, ctx, d.IMAP)
	defer conn.Close()
	_, err := conn.ReadLine() // the greeting
	check(t, err)

	commands := []string{
		fmt.Sprintf("LOGIN %q %q", address, d.Password),
		fmt.Sprintf("EXAMINE %q", folder),
		"FETCH 1:* BODY.PEEK[]",
		"LOGOUT",
	}
	for i, command := range commands {
		tag := fmt.Sprintf("a%d ", i)
		check(t, conn.PrintfLine("%s%s", tag, command))
		for {
			line, err := conn.ReadLine()
			check(t, err)
			if status, ok := strings.CutPrefix(line, tag); ok {
				// A tagged line ends the response. FETCH may fail, because the folder may be empty.
				if !strings.HasPrefix(status, "OK") && !strings.HasPrefix(command, "FETCH") {
					t.Fatalf("IMAP, %s: got %q", command, line)
				}
				break
			}

			// A message is sent as a literal: "{size}" at the end of a line, followed by that many bytes.
			brace := strings.LastIndexByte(line, '{')
			if brace < 0 || !strings.Contains(line, "BODY[]") {
				continue
			}
			var size int
			if _, err := fmt.Sscanf(line[brace:], "{%d}", &size); err != nil {
				t.Fatalf("IMAP: %q: %v", line, err)
			}
			data := make([]byte, size)
			_, err = io.ReadFull(conn.R, data)
			check(t, err)
			messages = append(messages, data)
		}
	}
	return messages
}

func (d *dovecot) dial(t testing.TB, ctx context.Context, addr string) *textproto.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	check(t, err)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	t.Cleanup(func() { stop() })
	return textproto.NewConn(conn)
}
