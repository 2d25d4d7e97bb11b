package links

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/provisioning"
	"github.com/valise-mail/valise/replication"
)

// Links in incoming mail are restricted to the account that received the files. Its user gets access with an emailed
// code, like any recipient, or by being logged in.

// LoginTokenTTL is the lifetime of the URL that returns from a login. It is short because the URL ends up in browser
// histories and proxy logs.
const LoginTokenTTL = 2 * time.Minute

// UnverifiedWarning tracks, for the node's status, the latest mailbox whose incoming mail got unrestricted links.
type UnverifiedWarning struct {
	mu     sync.Mutex // guards the fields below
	box    authz.Address
	reason error
}

// record notes why a mailbox got unrestricted links. A nil reason clears the warning if it is about that mailbox.
func (w *UnverifiedWarning) record(box authz.Address, reason error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if reason != nil || box == w.box {
		w.box = box
		w.reason = reason
	}
}

// String returns the warning, or "" if there is none.
func (w *UnverifiedWarning) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reason == nil {
		return ""
	}
	return fmt.Sprintf(`links in incoming mail for %s work for anyone who has them, `+
		`including recipients of replies that quote them: the user can neither log in ("valise account invite") nor `+
		`be sent a verification code (%v)`, w.box, w.reason)
}

// incomingTerms returns the terms for links in a mailbox's incoming mail. They are unrestricted if nothing is set up with
// which the user could verify the address. A route that fails does not lift the restriction: Terms.check then rejects the
// links, and the message keeps its attachments.
func (l *Links) incomingTerms(ctx context.Context, account authz.AccountID, box authz.Address) Terms {
	restricted := Terms{To: []authz.Address{box}, Proof: true, viaLogin: !l.hasNoLogin(account)}
	if !restricted.viaLogin {
		if err := l.Mailboxes.CheckCanSend(ctx, account, box); errors.Is(err, mailbox.ErrNoSystemRoute) {
			l.UnverifiedWarning.record(box, err)
			return Terms{}
		}
	}
	l.UnverifiedWarning.record(box, nil)
	return restricted
}

// hasNoLogin reports whether an account certainly has no password, passkey or provider identity. A read error must not
// result in unrestricted links.
func (l *Links) hasNoLogin(account authz.AccountID) bool {
	var none bool
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		none = hasNoLogin(tx, account)
		return nil
	})
	return none && err == nil
}

func hasNoLogin(tx authz.Reader, account authz.AccountID) bool {
	for range authz.Passkeys(tx, account) {
		return false
	}
	for range authz.Identities(tx, account) {
		return false
	}
	_, err := authz.LoadPassword(tx, account)
	return errors.Is(err, authz.ErrNotFound) && !provisioning.HasLDAPPassword(tx, account)
}

// LoggedIn exchanges a login token from the app server for a proof, the cookie that lists a browser's verified
// addresses. The proof covers those addresses of the account that open the link.
func (l Library) LoggedIn(r linktypes.Request, token string) (string, error) {
	var login LoginPayload
	if err := l.Core.Cluster.Sealer().Read(LogInPurpose, token, &login); err != nil {
		return "", fmt.Errorf("%w: %w", linktypes.ErrVerificationRequired, err)
	}

	if !l.isStillLoggedIn(login) {
		_ = l.Core.Cluster.CatchUp(context.Background()) // another node may just have created the session
		if !l.isStillLoggedIn(login) {
			return "", linktypes.ErrVerificationRequired
		}
	}

	var addresses []authz.Address
	err := l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, _ := l.Core.grantOf(tx, r.Token) // decideIfVerified rejects a bad token
		for m, err := range authz.Mailboxes(tx, authz.AccountID(login.Account)) {
			if err != nil {
				return err
			}
			for _, a := range addressesOfMailbox(tx, &g, m) {
				_, err := l.decideIfVerified(tx, l.Core.tokenFor(tx, r.Token, a), r.Version == linktypes.Message, a)
				if err == nil && len(addresses) < maxProofs {
					addresses = append(addresses, a)
				}
			}
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	if len(addresses) == 0 {
		return "", l.denyLogin(r, authz.AccountID(login.Account))
	}
	return l.IssueProof(r, addresses...)
}

// addressesOfMailbox returns a mailbox's address and aliases, and its +tags to which a link was sent.
func addressesOfMailbox(tx authz.Reader, g *authz.Grant, m authz.Mailbox) []authz.Address {
	addresses := append([]authz.Address{m.Address}, m.Aliases...)
	for _, a := range sentTo(tx, g) {
		if base, tagged := a.Tagged(); tagged && slices.Contains(addresses, base) && OwnerOfAddress(tx, a) == m.Account {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// isStillLoggedIn reports whether the session behind a login token is still valid. Older releases name no session.
func (l Library) isStillLoggedIn(login LoginPayload) (valid bool) {
	err := l.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		account, err := authz.LoadAccount(tx, authz.AccountID(login.Account))
		valid = account.CanLogIn() && (login.Session == [32]byte{} || authz.HasLogIn(tx, account.ID, login.Session))
		return err
	})
	return valid && err == nil
}
