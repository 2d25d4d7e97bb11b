package mailbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

// Directory gives the mail gateway access to the accounts and mailboxes in the ledger (the replicated metadata
// database).
//
// A mail client logs in with an app password, which Valise generates, or by pass-through, where the mailbox's own mail
// server verifies the password. For an app password, Sender.LogIn holds the password's hash. For pass-through,
// Sender.Own is true.
type Directory struct{ Mailboxes *Mailboxes }

// Authenticate accepts a mailbox address with an app password of its account. A node that has just started may have a
// stale ledger, so it does not reject an app password until it has caught up.
func (d Directory) Authenticate(ctx context.Context, login mailgw.Login) (mailgw.Sender, error) {
	if !d.Mailboxes.Cluster.HasSynced() {
		return mailgw.Sender{}, fmt.Errorf("%w: no copy of the ledger yet", errkind.ErrTryLater)
	}
	if sender, ok := d.Mailboxes.oneTimeLogins.take(login.Password); ok {
		return sender, nil
	}
	if err := d.checkRestoreFinished(); err != nil {
		return mailgw.Sender{}, err
	}
	address, err := authz.ParseAddress(login.User)
	if err != nil {
		return mailgw.Sender{}, mailgw.ErrBadCredentials
	}

	var sender mailgw.Sender
	err = d.Mailboxes.Cluster.ViewFresh(ctx, authz.ErrBadCredentials, func(tx *replication.Tx) error {
		secret := authz.ParseSecret(login.Password)
		account, box, err := authz.CheckAppPassword(tx, address, secret)
		hash := secret.Hash()
		sender = mailgw.Sender{Account: string(account.ID), Mailbox: string(box.Address), LogIn: string(hash[:])}
		return err
	})

	// A password that does not have the form of an app password (IsRevealed) can be rejected even with a stale ledger.
	// That lets the gateway try pass-through authentication.
	if stale, ok := errors.AsType[*records.StaleReadError](err); ok && !authz.IsRevealed(login.Password) {
		err = stale.Missing // the error that the lookup itself returned
	}
	if errors.Is(err, authz.ErrBadCredentials) {
		return mailgw.Sender{}, errkind.Errorf(mailgw.ErrBadCredentials, "%w", err)
	}
	return sender, err
}

// checkRestoreFinished defers logins and mail while a restore is waiting for its journal, or a sharing policy is closed.
func (d Directory) checkRestoreFinished() error {
	err := d.Mailboxes.Cluster.Ledger.View(func(tx *replication.Tx) error {
		deferred := errkind.Errorf(errkind.Unavailable, "mail is deferred")
		if err := d.Mailboxes.CheckRestoreFinished(tx); err != nil {
			return err
		}
		return closure.CheckPolicy(tx, schema.SharingPolicy, deferred)
	})
	if err != nil {
		return fmt.Errorf("%w: %v", errkind.ErrTryLater, err)
	}
	return nil
}

// checkStaleness defers mail if this node's ledger is known to lack changes or is older than max-staleness, because the
// sender may have been disabled since.
func (d Directory) checkStaleness() error {
	if err := d.Mailboxes.Cluster.CheckNotBehind(d.Mailboxes.Cluster.Lifecycle.Context()); err != nil {
		return fmt.Errorf("%w: %v", errkind.ErrTryLater, err)
	}
	limit := d.Mailboxes.Config.MaxStaleness
	if limit <= 0 {
		return nil
	}
	status := d.Mailboxes.Cluster.Ledger.Status()
	if !status.Confirmed || status.Age > limit {
		return fmt.Errorf("%w: this node's copy of the ledger is %s old, and max-staleness is %s",
			errkind.ErrTryLater, status.Age.Round(time.Second), limit)
	}
	return nil
}

// CheckCurrent defers the mail that the node sends by itself, with links or codes, until a rollback is ruled out.
func (m *Mailboxes) CheckCurrent(ctx context.Context) error {
	if err := m.Cluster.CheckCurrent(ctx); err != nil {
		return fmt.Errorf("%w: %v", errkind.ErrTryLater, err)
	}
	return Directory{m}.checkStaleness()
}

// errNoNextHop means that this node's ledger names no outgoing mail server for a mailbox.
var errNoNextHop = errkind.Invalidf("no next hop")

// Upstream returns the mail server and the credentials with which sender sends from the address from.
func (d Directory) Upstream(ctx context.Context, sender mailgw.Sender, from string) (smtpclient.NextHop, error) {
	if err := d.checkStaleness(); err != nil {
		return smtpclient.NextHop{}, err
	}
	if from == "" {
		from = sender.Mailbox
	}
	if sender.LogIn == relayLogin {
		return d.Mailboxes.relayUpstream(sender, from)
	}
	if sender.Own { // a pass-through login
		return PassThrough(d).upstream(sender)
	}

	var box authz.Mailbox
	err := d.Mailboxes.Cluster.ViewFresh(ctx, errNoNextHop, func(tx *replication.Tx) (err error) {
		box, err = sendingMailbox(tx, sender, from)
		if err == nil && box.NextHop == "" {
			err = errNoNextHop
		}
		return err
	})
	if errors.Is(err, errNoNextHop) {
		return smtpclient.NextHop{}, errhint.Add(
			&errhint.Summary{Text: fmt.Sprintf("no next hop is set for %s", box.Address), Err: mailgw.ErrNoServer},
			`set one with "valise mailbox add", or with "valise domain add" for all addresses of the domain that `+
				`users add themselves`)
	}
	if err != nil {
		return smtpclient.NextHop{}, err
	}
	return d.nextHopWithCredentials(box)
}

// nextHopWithCredentials returns a mailbox's server, with its decrypted password or a source of access tokens.
func (d Directory) nextHopWithCredentials(box authz.Mailbox) (smtpclient.NextHop, error) {
	hop := smtpclient.NextHop{Addr: box.NextHop, TLS: box.TLS, User: box.User}
	if box.TokenURL != "" {
		hop.Token = func(ctx context.Context, rejected string) (string, error) {
			return d.Mailboxes.accessToken(ctx, box.Key(), rejected)
		}
		return hop, nil
	}
	if box.Password.Box != nil {
		password, err := d.Mailboxes.Cluster.Keys.OpenUnder(keyring.Mail, box.Password.Epoch, PasswordAAD(box),
			box.Password.Box)
		if err != nil {
			return smtpclient.NextHop{}, fmt.Errorf("%w: password of %s: %w", errkind.ErrTryLater, box.Address, err)
		}
		hop.Password = string(password)
	}
	return hop, nil
}

// Vouched returns the sender for a login that a trusted MTA has authenticated. The MTA decides from which addresses that
// login may send.
func (d Directory) Vouched(ctx context.Context, login, _ string) (mailgw.Sender, error) {
	if !d.Mailboxes.Cluster.HasSynced() {
		return mailgw.Sender{}, fmt.Errorf("%w: no copy of the ledger yet", errkind.ErrTryLater)
	}
	if err := d.checkRestoreFinished(); err != nil {
		return mailgw.Sender{}, err
	}
	if err := d.checkStaleness(); err != nil {
		return mailgw.Sender{}, err
	}
	address, err := authz.ParseAddress(login)
	if err != nil {
		return mailgw.Sender{}, fmt.Errorf("%w: %w", mailgw.ErrNotYours, err)
	}
	if sender, isDisputed := d.Mailboxes.disputedSender(address); isDisputed {
		return sender, nil
	}

	box, err := records.Load(d.Mailboxes.Cluster.Ledger, authz.FindMailbox, address)
	if errors.Is(err, authz.ErrNotFound) {
		return mailgw.Sender{}, fmt.Errorf("%w: %w", mailgw.ErrNotYours, err)
	}
	if err != nil {
		return mailgw.Sender{}, err
	}
	sender := mailgw.Sender{Account: string(box.Account), Mailbox: string(box.Address)}
	return sender, d.Owns(ctx, sender, sender.Mailbox)
}

// Owns returns nil if sender may name addr as the author of a message.
func (d Directory) Owns(ctx context.Context, sender mailgw.Sender, addr string) error {
	return d.Mailboxes.Cluster.Ledger.View(func(tx *replication.Tx) error {
		_, err := sendingMailbox(tx, sender, addr)
		return err
	})
}

// mailboxOf returns the sender's mailbox for an address, after checking that the sender may still send.
func mailboxOf(tx *replication.Tx, sender mailgw.Sender, text string) (authz.Mailbox, error) {
	address, err := authz.ParseAddress(text)
	if err != nil {
		return authz.Mailbox{}, fmt.Errorf("%w: %w", mailgw.ErrNotYours, err)
	}
	if mailhooks.IsDisputed(sender.Account) { // its mail server has accepted the login, and there is no account to check
		return authz.Mailbox{Address: address}, nil
	}

	account, err := authz.LoadAccount(tx, authz.AccountID(sender.Account))
	if err == nil && account.Status != authz.Active { // it may have been merged while its message was on the way
		account, err = authz.LoadAccount(tx, drivetree.CurrentAccount(tx, account.ID))
	}
	if err != nil {
		return authz.Mailbox{}, err
	}
	if !account.CanLogIn() {
		return authz.Mailbox{}, errkind.ErrDenied
	}
	usedAppPassword := !sender.Own && sender.LogIn != "" && sender.LogIn != relayLogin
	if usedAppPassword && !authz.HasAppPassword(tx, account.ID, [32]byte([]byte(sender.LogIn))) {
		return authz.Mailbox{}, errkind.ErrDenied // revoked during the session
	}
	box, err := authz.MailboxOf(tx, account.ID, address)
	if err != nil {
		return box, err
	}
	return authz.ResolveServer(tx, box)
}

// PasswordAAD returns the associated data that binds an encrypted password to its mailbox.
func PasswordAAD(m authz.Mailbox) []byte {
	return []byte("valise mailbox password 1\x00" + string(m.Account) + "\x00" + string(m.Address))
}

// MailError wraps a storage, ledger or authorisation error with the matching mailgw error, which selects the SMTP
// reply.
func MailError(err error) error {
	if errors.Is(err, mailgw.ErrTooManyFiles) {
		return err
	}
	kinds := []struct{ cause, gatewayErr error }{
		{blockstore.ErrNoSpace, mailgw.ErrNoSpace},
		{replicas.ErrNoSpace, mailgw.ErrNoSpace},
		{replicas.ErrNotDurable, mailgw.ErrNotDurable},
		{replication.ErrNoQuorum, mailgw.ErrNoQuorum},
		{replication.ErrUnknown, mailgw.ErrNoQuorum},
		{replication.ErrTooLarge, mailgw.ErrTooManyLinks},
		{authz.ErrNotYours, mailgw.ErrNotYours},
		{authz.ErrDisabled, errkind.ErrDenied},
	}
	for _, kind := range kinds {
		if errors.Is(err, kind.cause) && !errors.Is(err, kind.gatewayErr) {
			return fmt.Errorf("%w: %w", kind.gatewayErr, err)
		}
	}
	return err
}

// Mark returns the keyed hash by which the gateway recognises messages that it has already processed.
func (m *Mailboxes) Mark(random []byte) []byte {
	mark, err := m.keyedHash([]byte("sending"), random)
	if err != nil {
		m.Cluster.Log.Warn("cannot mark a message as processed", "err", err)
		return nil
	}
	const markSize = 6
	return mark[:markSize]
}

var _ mailgw.Directory = Directory{}

// LanguageOf returns the language that an operator has set for an account's messages to others, or "".
func (m *Mailboxes) LanguageOf(id authz.AccountID) string {
	return records.ViewOr(m.Cluster.Ledger, "", func(tx *replication.Tx) (string, error) {
		a, err := authz.LoadAccount(tx, id)
		return a.Language, err
	})
}
