// Package session authenticates HTTP requests by session cookie, token or app password, and serves the login and
// account pages. Every server acts only as the Caller that this package identifies.
package session

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/authz/login"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
)

// A Ledger is the replicated database that stores accounts and their logins. It must be safe for concurrent use.
type Ledger interface {
	// View calls fn with a snapshot of this node's copy.
	View(fn func(authz.Reader) error) error
	// Fresh is like View, but first waits until this node has applied everything committed before the call. If it
	// cannot catch up, a missing record proves nothing, so it replaces authz.ErrWrongSecret and authz.ErrNotFound from
	// fn with an availability error.
	Fresh(ctx context.Context, fn func(authz.Reader) error) error
	// Update makes fn's changes durable and visible here before it returns. fn may run again.
	Update(ctx context.Context, fn func(authz.ReadWriter) error) error
}

// A Sealer encrypts and authenticates values for browsers to carry, such as cookies. A sealed value is bound to a
// purpose and an expiry, and any full node can read it. v is a struct with CBOR tags.
type Sealer interface {
	Write(purpose string, until time.Time, v any) (string, error)
	Read(purpose, text string, v any) error
	// Epoch returns the generation number of the current key. Values sealed in earlier epochs are rejected.
	Epoch() uint32
}

// A File is read and written in place.
type File interface {
	io.ReaderAt
	io.WriterAt
}

// Config configures an Authenticator.
type Config struct {
	Ledger Ledger
	Sealer Sealer
	Origin *url.URL // of the app server, as browsers see it
	// Source returns a request's client address, or zero if it is unknown. The default is the connection's peer.
	Source  func(*http.Request) netip.Addr
	Guesses File             // optional; persists failed-login counters across restarts
	Hashes  int              // concurrent password hashes, at 64 MiB each; default 1
	Clock   func() time.Time // nil: time.Now
	// Optional hooks. LoggedIn is called with the authentication method after a browser logs in. Changed is called with
	// the form's path below /account/ after a user changes their account.
	LoggedIn, Changed func(id authz.AccountID, what string)
	// WatchLogins, if set, is called instead of every update that may change how an account logs in. It must call update.
	WatchLogins func(tx authz.ReadWriter, id authz.AccountID, now time.Time, update func() error) error
	// CodeRejected is optional. It is called when someone who has passed the first factor fails the second.
	CodeRejected  func(authz.AccountID)
	SecondFactors SecondFactors
	// Space returns an account's usage and quota in bytes; a quota of 0 is unlimited. If it is nil, the account page
	// shows no usage.
	Space func(tx authz.Reader, id authz.AccountID) (stored, quota int64, err error)
	// IsProvisioned reports whether a directory manages an account's name. It may be nil.
	IsProvisioned func(tx authz.Reader, id authz.AccountID) bool
	// Directory, if set, checks the passwords of the accounts that it manages.
	Directory authtypes.PasswordDirectory
	// Provider returns the client for one of authz.Providers, or authz.ErrNotFound. If it is nil, login through
	// identity providers is disabled.
	Provider func(name string) (*login.Provider, error)
	// Registered is optional. It returns a function to run in the transaction that creates an account on a user's first
	// login through a provider.
	Registered func(id authz.AccountID, provider string) func(authz.ReadWriter)
	// Reevaluated records, in the same transaction, that a provider's admission rules changed an account's roles
	// or suspended or readmitted it. nil: nothing is recorded.
	Reevaluated func(tx authz.ReadWriter, a authz.Account, provider string)
	// IsContested, if set, reports whether two people claim an address, so that it must not link an account.
	IsContested func(tx authz.Reader, address authz.Address) bool
	// LinkedByEmail, if set, records in the same transaction that a first login linked an existing account.
	LinkedByEmail func(tx authz.ReadWriter, id authz.AccountID, provider string)
	// SyncGroups, if set, updates a user's groups from a provider's claims. If it fails, so does the login.
	SyncGroups func(ctx context.Context, provider string, identity authz.Identity) error
	// Audit helps to classify old identity records. It may be nil.
	Audit authz.AuditLookup
	// Mailboxes, if set, lets users add their own mailboxes.
	Mailboxes Mailboxes
	// Confirmations, if set, lets users without a password or passkey reauthenticate with an emailed code.
	Confirmations Confirmations
	NoCodes       bool // codes cannot be emailed, so new users are not asked to verify a mailbox
	// Folders resolves the folders to which tokens can be restricted. If it is nil, only full-access tokens can be
	// created.
	Folders authtypes.Folders
	Logger  *slog.Logger
	// InsecureHashes makes new password hashes cost almost nothing. It is for tests. Without it, such a hash is replaced
	// at the next login.
	InsecureHashes bool

	// RequestPasswordReset, if set, enables "Forgot password". It must not block, or depend on whether the account exists.
	RequestPasswordReset func(authz.Address, i18n.Lang)
	// CheckQuorum, if set, fails while the ledger cannot be written. A password reset is then refused instead of queued.
	CheckQuorum func(context.Context) error
}

// An Authenticator identifies the caller of a request. It is safe for concurrent use.
type Authenticator struct {
	config     Config
	hasher     *hasher
	linkQueues linkQueues
	throttle   *throttle

	languageWriteFailed atomic.Int64 // when a browser's language could last not be recorded, in Unix seconds
}

// New returns an Authenticator.
func New(c Config) (*Authenticator, error) {
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Source == nil {
		c.Source = peerAddr
	}
	if c.LoggedIn == nil {
		c.LoggedIn = func(authz.AccountID, string) {}
	}
	if c.Changed == nil {
		c.Changed = func(authz.AccountID, string) {}
	}
	if c.CodeRejected == nil {
		c.CodeRejected = func(authz.AccountID) {}
	}
	if c.Registered == nil {
		c.Registered = func(authz.AccountID, string) func(authz.ReadWriter) { return func(authz.ReadWriter) {} }
	}

	counters, err := openThrottle(c.Guesses)
	if err != nil {
		return nil, fmt.Errorf("open failed-login counters: %w", err)
	}
	hashCost := standardCost
	if c.InsecureHashes {
		hashCost = insecureCost
	}
	return &Authenticator{config: c, hasher: newHasher(max(c.Hashes, 1), hashCost), throttle: counters}, nil
}

func peerAddr(r *http.Request) netip.Addr {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	return peer.Addr().Unmap().WithZone("")
}

// Authenticate identifies the caller by the Authorization header if there is one, and otherwise by the session cookie. It has no
// side effects, and returns ErrUnauthenticated if the request is not authenticated.
//
// Authenticate does not prevent CSRF. A handler that accepts the cookie for methods other than GET and HEAD must use
// http.CrossOriginProtection.
func (auth *Authenticator) Authenticate(r *http.Request) (authtypes.Caller, error) {
	if r.Header.Get("Authorization") != "" {
		return auth.callerFromHeader(r)
	}
	return auth.callerFromCookie(r)
}
