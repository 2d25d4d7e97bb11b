package ldapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/directory/ldapclient"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/replication"
)

const (
	loginTimeout = 20 * time.Second
	clockMargin  = time.Minute
)

// HasPassword implements authtypes.PasswordDirectory.
func (Service) HasPassword(tx authz.Reader, id authz.AccountID) bool {
	return provisioning.HasLDAPPassword(tx, id)
}

// CheckPassword implements authtypes.PasswordDirectory.
func (s Service) CheckPassword(ctx context.Context, id authz.AccountID, password string, isKnownBrowser bool) (time.Duration, error) {
	if password == "" {
		return 0, authz.ErrWrongSecret
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loginTimeout) // a double click must not count as a failure
	defer cancel()
	conn, entryID, err := s.openFor(ctx, id)
	if err != nil {
		return 0, s.loginError(ctx, err)
	}
	defer conn.Close()
	login, err := conn.FindLogin(entryID, s.Cluster.Now())
	if err != nil {
		return 0, s.loginError(ctx, err)
	}

	if wait, err := s.reserveAttempt(ctx, id, login, isKnownBrowser); wait > 0 || err != nil {
		return wait, err
	}
	err = conn.CheckPassword(login, password)
	isCorrect := err == nil || errors.Is(err, authtypes.ErrPasswordExpired) || errors.Is(err, authtypes.ErrLoginRestricted)
	if isCorrect {
		return 0, cmp.Or(s.finishAttempt(ctx, id, isCorrect), err)
	}
	_ = s.finishAttempt(ctx, id, false) // the attempt stays counted either way
	return 0, s.loginError(ctx, err)
}

// finishAttempt forgets the failures before a correct password, but not the attempts that are still under way.
func (s Service) finishAttempt(ctx context.Context, id authz.AccountID, isCorrect bool) error {
	key := provisioning.LDAPFailuresKey(id)
	return s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var failures provisioning.LDAPFailures
		if found, err := records.Get(tx, key, &failures); !found {
			return err
		}
		if failures.Pending = max(0, failures.Pending-1); isCorrect {
			failures.Count = failures.Pending
		}
		records.Put(tx, key, failures)
		return nil
	})
}

// loginError keeps an outage apart from the directory's decisions.
func (s Service) loginError(ctx context.Context, err error) error {
	if errors.Is(err, authz.ErrWrongSecret) || errors.Is(err, authz.ErrDisabled) {
		return err
	}
	s.Cluster.Log.WarnContext(ctx, "cannot check a password with the directory", "err", err)
	return fmt.Errorf("%w: %w", authtypes.ErrDirectoryUnavailable, err)
}

// openFor connects to the directory, and returns an account's ID there.
func (s Service) openFor(ctx context.Context, id authz.AccountID) (conn *ldapclient.Conn, entryID string, err error) {
	if err := s.Cluster.CatchUp(ctx); err != nil { // the server may have been replaced
		return nil, "", err
	}
	var c connection
	err = s.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		user, userErr := provisioning.LoadUser(tx, id)
		entryID = strings.TrimPrefix(user.ExternalID, provisioning.LDAPPrefix)
		c, err = loadConnection(tx)
		if err := cmp.Or(err, userErr); err != nil {
			return err
		}
		return checkRestoreFinished(tx)
	})
	if err != nil || c.isRejected(s.Cluster.Now()) {
		return nil, "", cmp.Or(err, ldapclient.ErrServiceLogin)
	}
	conn, err = s.open(ctx, c.server, func(logIn func() error) error { return s.guard.try(c.state.Run, logIn) })
	if errors.Is(err, ldapclient.ErrServiceLogin) {
		err = errors.Join(err, s.recordFailure(ctx, c.state.Run, err))
	}
	return conn, entryID, err
}

// reserveAttempt counts an attempt before it is made, so that concurrent ones on any nodes cannot lock the account.
func (s Service) reserveAttempt(ctx context.Context, id authz.AccountID, login ldapclient.Login, isKnownBrowser bool) (wait time.Duration, err error) {
	if login.LockoutThreshold == 0 {
		return 0, nil
	}
	limit := max(1, login.LockoutThreshold-1)
	if limit > 2 && !isKnownBrowser && !login.IsReset { // someone else's guesses must not keep the user out
		limit--
	}
	now, window, key := s.Cluster.Now(), login.LockoutWindow+clockMargin, provisioning.LDAPFailuresKey(id)
	err = s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var failures provisioning.LDAPFailures
		if _, err := records.Get(tx, key, &failures); err != nil {
			return err
		}
		if hasPassed(window, failures.Last, now) {
			failures.Count, failures.Pending = 0, 0
		}
		// After a reset, the server's own count applies. Servers do not share theirs, so it must have seen every attempt.
		if login.PasswordVersion > failures.PasswordVersion && login.Server == failures.Server {
			failures.Count = min(failures.Count, login.Failures+failures.Pending)
		}
		failures.PasswordVersion = max(failures.PasswordVersion, login.PasswordVersion)
		if failures.Count == 0 {
			failures.Server = login.Server
		} else if failures.Server != login.Server {
			failures.Server = ""
		}
		if login.Failures > failures.Count && !hasPassed(window, login.LastFailure, now) {
			failures.Count, failures.Last = login.Failures, login.LastFailure
		}
		if wait = 0; failures.Count >= limit {
			wait = failures.Last.Add(window).Sub(now)
			return nil
		}
		failures.Count++
		failures.Pending++
		failures.Last = now
		records.Put(tx, key, failures)
		return nil
	})
	return wait, err
}
