// Package links creates, lists, changes and revokes links to files, folders and original messages. See DESIGN.md.
package links

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/links/dlp"
	"github.com/valise-mail/valise/node/links/linkindex"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Links creates and changes links. The packages linkaccess, publisher and linknotices build on it.
type Links struct {
	Config    Config
	Cluster   *cluster.Cluster
	Blobs     *blobs.Service
	AuditLog  *auditlog.Log
	Mailboxes *mailbox.Mailboxes
	Lifecycle *lifecycle.Group
	DLP       *dlp.Checker

	// Origin returns the base URL of links.
	Origin func() *url.URL
	// InternalDomains returns the patterns in mail.internal, or their default.
	InternalDomains func() []string
	// App returns the base URL of the web app.
	App       func() *url.URL
	Passwords Passwords

	index linkindex.Index
}

// Config holds the operator's settings for links.
type Config struct {
	Organisation   string
	Language       i18n.Lang     // default language of pages
	MaxStaleness   time.Duration // maximum age of this node's copy of the ledger; 0: unlimited
	Dial           func(ctx context.Context, network, addr string) (net.Conn, error)
	ShortIntervals bool // shortens delays, for tests
}

// Admin implements the operator's commands for links and chats.
type Admin struct {
	operator.Operator
	Core *Links

	mailOnly     bool // the caller is a mail client, which may see only attachments
	withSubjects bool
}

// LacksQuorum reports whether a write to the ledger failed, or may have failed, for lack of a quorum.
func LacksQuorum(err error) bool {
	return errors.Is(err, replication.ErrNoQuorum) || errors.Is(err, replication.ErrUnknown)
}

// Passwords hashes and checks the passwords of links.
type Passwords interface {
	HashLinkPassword(ctx context.Context, password string) (string, error)
	// CheckLinkPassword limits the failed attempts for each link and each client.
	CheckLinkPassword(ctx context.Context, link string, client netip.Addr, hash, password string) error
}
