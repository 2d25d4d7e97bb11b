package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
)

// spoolDir returns the directory for messages and uploads in progress. The system's temporary directory may be backed
// by memory, so it is used only if the data directory is on a virtual file system.
func (c *Config) spoolDir() string {
	switch {
	case c.Mail.SpoolDir != "":
		return c.path(c.Mail.SpoolDir)
	case c.fs() != vfs.Default:
		return os.TempDir()
	}
	return c.Dir
}

// checkSpool verifies that the spool directory is writable, so that a problem shows at start-up rather than with the
// first large message.
func (c *Config) checkSpool() error {
	dir := c.spoolDir()
	f, err := os.CreateTemp(dir, "valise-spool-check-*")
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(f.Name()))
	}
	if err != nil {
		return errhint.Add(fmt.Errorf("mail.spool-dir %s cannot be used: %w", dir, err),
			"messages in progress are stored there: create the directory and make it writable for the user that runs "+
				"the node, or change mail.spool-dir; if it is empty, the data directory is used")
	}
	return nil
}

// mailServer is the gateway behind all mail listeners.
type mailServer struct {
	lifecycle *lifecycle.Group
	tls       *tls.Config // nil without a certificate
	gateway   *mailgw.Gateway
	ctx       context.Context // cancelled to stop accepting mail
	cancel    context.CancelFunc
	listeners sync.WaitGroup
}

// close waits for messages in progress, and aborts them after the drain timeout.
func (m *mailServer) close() {
	if m.cancel != nil {
		m.cancel()
		m.listeners.Wait()
	}
}

// openMail creates the mail gateway. It serves only the in-process listener for messages composed in Valise; the
// network listeners are added later.
func (n *Node) openMail() error {
	n.mailboxes.SendLimiter = mailbox.NewSendLimiter(n.mailboxes)
	n.lifecycle.Start("allowance", n.mailboxes.RunSendLimiter)
	n.links.OpenPublisher()
	m := &n.servers.mail
	if n.servers.tls != nil { // drop the ALPN protocols, which are for HTTP
		m.tls = n.servers.tls.Clone()
		m.tls.NextProtos = nil
	}

	gateway, err := mailgw.New(mailgw.Config{
		Hostname:  n.cfg.mailHostname(),
		TLS:       m.tls,
		Publisher: links.Publisher{Core: n.links},
		Directory: mailbox.Directory{Mailboxes: n.mailboxes},
		// Table lets users log in with the password of their own mail server.
		Table:     mailbox.PassThrough{Mailboxes: n.mailboxes},
		Threshold: int64(n.cfg.Mail.Threshold),
		Policy:    n.cfg.mailPolicy(),
		// Originals keeps what is needed to restore a message with its attachments.
		Originals:       n.cfg.Mail.Restore,
		SpoolDir:        n.cfg.spoolDir(),
		SpoolMemory:     n.servers.budget.spoolMemory,
		MaxMessageBytes: int64(n.cfg.Mail.MaxMessage),
		Language:        n.cfg.Language,
		Intro:           n.cfg.Mail.Intro,
		OwnLink:         n.links.IsOwnLink,
		Limits: mailgw.Limits{
			Messages: n.servers.budget.messages,
			Sessions: n.servers.budget.mailSessions,
			Filings:  min(100, n.servers.budget.mailSessions/2), // copies being saved to Sent folders
		},
		// Ended is called when the next mail server has, or may have, accepted a message with links.
		Ended:     links.Publisher{Core: n.links}.Ended,
		Refused:   func() { n.auditLog.Count(adminlog.LoginRefused) },
		Allowance: n.mailboxes.SendLimiter,
		Dial:      n.cfg.dial,
		Clock:     n.cluster.Clock,
		Logger:    n.cluster.Log,
		// Mark lets the gateway recognise a message that it has already processed.
		Mark:     n.mailboxes.Mark,
		Filing:   n.mailboxes.Filing,  // for saving a copy in the sender's Sent folder
		Unfiled:  n.mailboxes.Unfiled, // called if that copy could not be saved
		Fallback: links.Fallback{Core: n.links},
		Outbox:   n.outbox,
		LinkEach: n.cfg.Mail.Links == linksEach,
	})
	if err != nil {
		return err
	}

	n.mailboxes.Filer.Dial = n.cfg.dial
	n.lifecycle.AddCloser("Sent folders", &n.mailboxes.Filer)
	m.lifecycle = n.lifecycle
	m.gateway = gateway
	m.ctx, m.cancel = context.WithCancel(context.WithoutCancel(n.lifecycle.Context()))
	return m.serveSubmission(n.servers.composer.Listener())
}

// serve runs a mail listener until the node closes.
func (m *mailServer) serve(l net.Listener, p mailgw.Port) {
	m.listeners.Add(1)
	m.lifecycle.Start("mail server", func(context.Context) error {
		defer m.listeners.Done()
		return m.gateway.Serve(m.ctx, l, p)
	})
}

// serveSubmission serves the submission port for mail clients.
func (m *mailServer) serveSubmission(l net.Listener) error {
	m.serve(l, mailgw.Port{})
	return nil
}

// serveSubmissionTLS is serveSubmission with implicit TLS (RFC 8314, section 3.3).
func (m *mailServer) serveSubmissionTLS(l net.Listener) error {
	return m.serveSubmission(tls.NewListener(l, m.tls))
}
