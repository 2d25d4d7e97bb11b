package sentfolder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/valise-mail/valise/internal/netio/imapconn"
)

// A conn is an authenticated IMAP connection with the Sent folder selected.
type conn struct {
	client *imapconn.Conn
	folder string
}

// open connects, logs in and selects the folder.
func (f *Filer) open(ctx context.Context, m Mailbox) (*conn, error) {
	client, err := imapconn.Open(ctx, imapconn.Config{
		Addr: m.Addr, TLS: m.TLS, User: m.User, Password: m.Password, Dial: f.Dial, RootCAs: f.RootCAs,
	})
	if err != nil {
		return nil, err
	}

	c := &conn{client: client}
	stopWatching := context.AfterFunc(ctx, c.abort)
	err = c.selectFolder(m.Folder)
	cancelled := !stopWatching()
	if cancelled || err != nil {
		c.abort()
		return nil, errors.Join(err, ctx.Err())
	}
	return c, nil
}

// commonNames are the names to try, in order of preference, if no folder has the \Sent attribute.
var commonNames = []string{
	"Sent", "Sent Items", "Sent Messages", "Sent Mail", "Gesendet", "Gesendete Elemente", "Gesendete Objekte",
	"已发送", "已发送邮件",
}

// selectFolder selects the configured folder read-only. If none is configured, it discovers the Sent folder.
func (c *conn) selectFolder(configured string) error {
	c.folder = configured
	if configured == "" {
		caps, err := c.client.Capability().Wait() // capabilities change after login
		if err != nil {
			return err
		}
		var o imap.ListOptions
		// Ask for the \Sent attribute if possible (RFC 6154, section 2). Other servers may report it unasked.
		o.ReturnSpecialUse = caps.Has(imap.CapSpecialUse) && caps.Has(imap.CapListExtended)
		folders, err := c.client.List("", "*", &o).Collect()
		if err != nil {
			return fmt.Errorf("list folders: %w", err)
		}
		c.folder = findSentFolder(folders)
		if c.folder == "" {
			return fmt.Errorf("%w: none of its folders is marked as \\Sent or has a usual name", ErrRefused)
		}
	}

	if _, err := c.client.Select(c.folder, &imap.SelectOptions{ReadOnly: true}).Wait(); err != nil {
		return fmt.Errorf("open folder %q: %w", c.folder, err)
	}
	return nil
}

// findSentFolder returns the folder with the \Sent attribute, or else the best match in commonNames, or "".
func findSentFolder(folders []*imap.ListData) string {
	best, bestRank := "", len(commonNames)
	for _, f := range folders {
		if slices.Contains(f.Attrs, imap.MailboxAttrNoSelect) || slices.Contains(f.Attrs, imap.MailboxAttrNonExistent) {
			continue
		}
		if slices.Contains(f.Attrs, imap.MailboxAttrSent) {
			return f.Mailbox
		}

		name := f.Mailbox
		inbox := "INBOX" + string(f.Delim)
		if len(name) > len(inbox) && strings.EqualFold(name[:len(inbox)], inbox) {
			name = name[len(inbox):] // some servers put all folders under INBOX
		}
		i := slices.IndexFunc(commonNames, func(u string) bool { return strings.EqualFold(u, name) })
		if i >= 0 && i < bestRank {
			best, bestRank = f.Mailbox, i
		}
	}
	return best
}

// appendMessage appends a message, unless the folder already has one with that Message-ID.
func (c *conn) appendMessage(messageID string, size int64, write func(io.Writer) error) error {
	if messageID != "" {
		found, err := c.client.UIDSearch(&imap.SearchCriteria{
			Header: []imap.SearchCriteriaHeaderField{{Key: "Message-ID", Value: "<" + messageID + ">"}},
		}, nil).Wait()
		if err != nil {
			return fmt.Errorf("search for the message in %q: %w", c.folder, err)
		}
		if len(found.AllUIDs()) > 0 {
			return nil
		}
	}

	cmd := c.client.Append(c.folder, size, &imap.AppendOptions{Flags: []imap.Flag{imap.FlagSeen}})
	err := write(cmd)
	if err != nil {
		c.abort() // the only way to abort mid-message
	}
	if closeErr := cmd.Close(); err == nil {
		err = closeErr
	}
	// Prefer the server's rejection, which may have caused the write error.
	if _, serverErr := cmd.Wait(); serverErr != nil {
		err = serverErr
	}
	if err != nil {
		return fmt.Errorf("append to %q: %w", c.folder, err)
	}
	return nil
}

// abort closes the connection. It may be called at any time.
func (c *conn) abort() { c.client.Abort() }
