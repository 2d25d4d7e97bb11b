package testnet

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/smtp"
	"net/textproto"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
)

// This file acts as a user of the cluster. It sends mail, whose attachments a node replaces with links, and downloads
// those links.

// A User has an account, an app password, and one mailbox whose mail is relayed to the cluster's MailSink.
type User struct {
	Account  string
	Address  string
	Password string
}

// AddUser creates a user through node i.
func (c *Cluster) AddUser(ctx context.Context, i int, address string) (User, error) {
	admin := c.Host(i).node.Admin()
	account, err := admin.AddAccount(ctx, api.AccountRequest{Address: address})
	if err != nil {
		return User{}, fmt.Errorf("add account %s: %w", address, err)
	}

	err = admin.AddMailbox(ctx, c.Mail.mailbox(address, address))
	if err != nil {
		return User{}, fmt.Errorf("add mailbox %s: %w", address, err)
	}
	return User{Account: account.Account, Address: address, Password: account.AppPassword}, nil
}

// Send submits a message through node i as a mail client would, with AUTH, MAIL, RCPT and DATA. A negative reply is
// returned as a *textproto.Error.
func (c *Cluster) Send(ctx context.Context, i int, user User, to []string, message []byte) error {
	return c.SendFrom(ctx, i, user, to, bytes.NewReader(message))
}

// SendFrom is like Send but streams the message, so that a test can inject a fault midway.
func (c *Cluster) SendFrom(ctx context.Context, i int, user User, to []string, message io.Reader) error {
	addr := c.Host(i).cfg.Listen.SMTP
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	// net/smtp sends passwords without TLS only to localhost, not to other loopback addresses.
	const host = "localhost"
	client, err := smtp.NewClient(conn, host)
	if err != nil {
		return err
	}
	if err := client.Auth(smtp.PlainAuth("", user.Address, user.Password, host)); err != nil {
		return fmt.Errorf("auth: %w", err)
	}

	if err := client.Mail(user.Address); err != nil {
		return fmt.Errorf("mail: %w", err)
	}
	for _, rcpt := range to {
		if err := client.Rcpt(rcpt); err != nil {
			return fmt.Errorf("rcpt: %w", err)
		}
	}

	if err := sendData(client.Text, message); err != nil {
		return err
	}
	_ = client.Quit()
	return nil
}

// sendData sends the DATA command and the message. If the server rejects the message, its reply is the error.
func sendData(conn *textproto.Conn, message io.Reader) error {
	if err := smtpCommand(conn, 354, "DATA"); err != nil {
		return fmt.Errorf("data: %w", err)
	}
	w := &dotWriter{w: conn.W, atLineStart: true}
	if _, err := io.Copy(w, message); err != nil {
		return fmt.Errorf("data: %w", err)
	}
	if !w.atLineStart {
		_, _ = conn.W.WriteString("\r\n") // the next write reports any error
	}
	return smtpCommand(conn, 250, ".")
}

// smtpCommand sends a line, and returns an error unless the reply has the status code want.
func smtpCommand(c *textproto.Conn, want int, line string) error {
	if err := c.PrintfLine("%s", line); err != nil {
		return err
	}
	_, _, err := c.ReadResponse(want)
	return err
}

// dotWriter applies SMTP dot-stuffing and converts bare LF to CRLF. Unlike the writer in net/smtp, it leaves messages
// with a bare CR otherwise unchanged.
type dotWriter struct {
	w           *bufio.Writer
	atLineStart bool
	last        byte
}

// Write encodes p and writes it to the underlying buffer.
func (d *dotWriter) Write(p []byte) (int, error) {
	for i, c := range p {
		if d.atLineStart && c == '.' {
			_ = d.w.WriteByte('.')
		}
		if c == '\n' && d.last != '\r' {
			_ = d.w.WriteByte('\r')
		}
		if err := d.w.WriteByte(c); err != nil { // also reports errors of the earlier writes
			return i, err
		}
		d.atLineStart = c == '\n'
		d.last = c
	}
	return len(p), nil
}

// Fetch downloads a link through node i, whichever node issued it, as curl would. header adds request headers.
func (c *Cluster) Fetch(ctx context.Context, i int, link string, header http.Header) (*http.Response, []byte, error) {
	u, err := url.Parse(link)
	if err != nil {
		return nil, nil, err
	}
	u.Host = c.Host(i).cfg.Listen.Files
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, nil, err
	}
	for k, values := range header {
		req.Header[k] = values
	}

	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	return resp, data, err
}

// linkPattern matches a link to a single file (/a/) or to a message's landing page (/m/).
var linkPattern = regexp.MustCompile(`https?://[^\s<>"]+/[am]/[^\s<>"]+`)

// escapePattern matches the quoted-printable escapes that can occur in a link: a soft line break, "=", and the
// characters that are escaped at the start of a line.
var escapePattern = regexp.MustCompile(`=(?:\r\n|3D|2E|2D|46)`)

// base64Pattern matches consecutive lines of base64.
var base64Pattern = regexp.MustCompile(`(?:(?:^|\n)[A-Za-z0-9+/]{4,}={0,2}\r)+`)

// Links returns the distinct Valise links in a message's text, after decoding quoted-printable and base64.
func Links(message []byte) []string {
	text := escapePattern.ReplaceAllFunc(message, func(escape []byte) []byte {
		plain, _ := hex.DecodeString(string(escape[1:])) // a soft line break decodes to nothing
		return plain
	})
	for _, encoded := range base64Pattern.FindAll(message, -1) {
		plain, _ := base64.StdEncoding.DecodeString(string(encoded)) // ignores line breaks
		text = append(text, '\n')
		text = append(text, plain...)
	}

	var links []string
	for _, match := range linkPattern.FindAll(text, -1) {
		if link := string(bytes.TrimRight(match, ".,;)")); !slices.Contains(links, link) {
			links = append(links, link)
		}
	}
	return links
}

// filePattern captures the URL of a file in the HTML of a landing page.
var filePattern = regexp.MustCompile(`href="([^"]*/a/[^"?]+)`)

// FileLinks opens a landing page through node i, as a browser would, and returns the links to its files. A direct link
// to a file is returned unchanged.
func (c *Cluster) FileLinks(ctx context.Context, i int, link string) ([]string, error) {
	u, err := url.Parse(link)
	if err != nil {
		return nil, err
	}
	if _, linkPath := linktypes.CutPartner(u.Path); strings.HasPrefix(linkPath, "/a/") {
		return []string{link}, nil
	}

	resp, page, err := c.Fetch(ctx, i, link, http.Header{"Accept": {"text/html"}})
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned status %s", u.Host, resp.Status)
	}

	var links []string
	for _, match := range filePattern.FindAllSubmatch(page, -1) {
		ref, err := url.Parse(string(match[1]))
		if err != nil {
			return nil, err
		}
		if full := u.ResolveReference(ref).String(); !slices.Contains(links, full) {
			links = append(links, full)
		}
	}
	if len(links) == 0 {
		return nil, errors.New("the landing page lists no file")
	}
	return links, nil
}
