package accounts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/cluster"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/keys"
	"github.com/valise-mail/valise/internal/mailbox"
	"github.com/valise-mail/valise/node/audit"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// GuessesFile is the file in a node's folder that remembers who has tried wrong passwords here.
const GuessesFile = "guesses"

// OpenAuthenticator opens what says who is calling. The address that people log in at is bound by then.
func (a *Accounts) OpenAuthenticator() error {
	file, err := a.Cluster.FS.OpenReadWrite(a.Cluster.FS.PathJoin(a.Cluster.Dir, GuessesFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("record of wrong passwords: %w", err)
	}
	a.Life.Opened("record of wrong passwords", file)
	a.openProviders()
	a.Authenticator, err = session.New(session.Config{
		Ledger: people{a}, Sealer: keys.Sealer{Keys: a.Cluster.Keys, Now: a.Cluster.Clock}, Origin: a.Config.Origin(),
		Source: func(r *http.Request) netip.Addr { return gateway.Client(r, a.Config.Proxies) },
		LoggedIn: func(id authz.AccountID, how string) {
			a.Trail.Tell(audit.Event{Act: acts.LoginBegun, Account: string(id), About: how})
		},
		Changed: func(id authz.AccountID, what string) {
			a.Trail.Tell(audit.Event{Act: acts.LoginChanged, Account: string(id), About: what})
		},
		Space: func(tx authz.Reader, id authz.AccountID) (int64, int64, error) {
			quota, err := contents.QuotaOf(tx, id)
			return drive.Space(tx, id), quota, err
		},
		Provider: a.provider, Registered: a.registered, Reevaluated: a.reevaluated, Audit: a.operatorActions,
		Mailboxes: mailbox.Own{Mailboxes: a.Mailboxes}, Confirmations: mailbox.Own{Mailboxes: a.Mailboxes}, NoCodes: a.Mailboxes.Config.System == "",
		Folders: a.Folders, Guesses: file, Hashes: a.Config.Hashes, Clock: a.Cluster.Clock, Logger: a.Cluster.Log,
	})
	return err
}

// people is the ledger for whoever asks about accounts.
type people struct{ n *Accounts }

var (
	_ session.Ledger = people{}
	_ session.Sealer = keys.Sealer{}
)

// errUnsettled says that this node knows nobody yet: it can refuse nobody either.
var errUnsettled = errors.New("this node has no copy of the ledger yet")

// View implements session.Ledger.
func (p people) View(fn func(authz.Reader) error) error {
	if !p.n.Cluster.IsSettled() {
		return errUnsettled
	}
	return p.n.Cluster.Ledger.View(func(tx *replication.Tx) error { return fn(tx) })
}

// Fresh implements session.Ledger.
func (p people) Fresh(ctx context.Context, fn func(authz.Reader) error) error {
	heard := p.n.Cluster.CatchUp(ctx)
	err := p.View(fn)
	if heard != nil && (errors.Is(err, authz.ErrWrongSecret) || errors.Is(err, authz.ErrNotFound)) {
		return &cluster.UnsureError{Missing: err}
	}
	return err
}

// Update implements session.Ledger.
func (p people) Update(ctx context.Context, fn func(authz.ReadWriter) error) error {
	return p.n.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error { return fn(tx) })
}
