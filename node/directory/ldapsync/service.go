// Package ldapsync connects an LDAP directory. It passes the differences between the directory and the ledger to the
// provisioning code that SCIM uses, and checks users' passwords. See DESIGN.md.
package ldapsync

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/directory"
	"github.com/valise-mail/valise/node/directory/ldapclient"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// rejectionPause is how long a rejected service password is not tried again, so that its account is not locked.
const rejectionPause = time.Hour

// Service keeps its state in the ledger.
type Service struct {
	directory.Service
	guard *loginGuard
	tests *serverTests
}

// New returns a node's only Service.
func New(d directory.Service) Service { return Service{d, new(loginGuard), new(serverTests)} }

// Status describes the directory without contacting it.
func (s Service) Status(context.Context) (status api.LDAPStatus, err error) {
	err = s.Cluster.Ledger.View(func(tx *replication.Tx) error {
		c, err := loadConnection(tx)
		status = c.status()
		status.Tests = s.tests.report(c.server)
		if err != nil || !c.server.IsConnected() {
			return err
		}
		disputes, err := currentDisputes(tx)
		status.Disputes = describeDisputes(disputes)
		return err
	})
	return status, err
}

// A connection is all that the ledger has about the directory.
type connection struct {
	server   provisioning.LDAPServer
	settings provisioning.Settings
	state    provisioning.LDAPState
}

func loadConnection(tx authz.Reader) (connection, error) {
	server, serverErr := provisioning.LoadLDAPServer(tx)
	settings, settingsErr := provisioning.LoadSettings(tx)
	state, stateErr := provisioning.LoadLDAPState(tx)
	return connection{server, settings, state}, errors.Join(serverErr, settingsErr, stateErr)
}

func (c connection) status() api.LDAPStatus {
	return api.LDAPStatus{
		URLs: c.server.URLs, BindDN: c.server.BindDN, BaseDN: c.server.BaseDN, Group: c.server.Group, KeepLinks: c.settings.KeepLinks,
		Synced: c.state.Synced, Error: c.state.Error, Users: c.state.Users, Groups: c.state.Groups,
		Waiting: c.state.Waiting, Conflicts: c.state.Conflicts, Rejected: !c.state.Rejected.IsZero(),
	}
}

func (c connection) isRejected(now time.Time) bool {
	return !hasPassed(rejectionPause, c.state.Rejected, now)
}

// hasPassed is also true if since is from a wrong clock.
func hasPassed(d time.Duration, since, now time.Time) bool {
	return now.Sub(since) >= d || timeline.IsFuture(since, now)
}

// checkRestoreFinished fails while a restored ledger may still name a former server, or lack the departure of a user.
func checkRestoreFinished(tx *replication.Tx) error {
	restored, err := links.LoadRestored(tx)
	if err == nil && restored.AwaitsJournal() {
		return errhint.Add(errkind.Invalidf("the directory is not used until the restore is complete"), `"valise check" shows the remaining step`)
	}
	if err != nil {
		return err
	}
	return links.CheckRestoreFinished(tx)
}

func passwordContext(server provisioning.LDAPServer) []byte {
	return fmt.Appendf(nil, "valise ldap 1\x00%q", server.URLs)
}

func (s Service) open(ctx context.Context, server provisioning.LDAPServer, guard func(logIn func() error) error) (*ldapclient.Conn, error) {
	config, err := s.clientConfig(server)
	if err != nil {
		return nil, err
	}
	config.GuardLogin = guard
	return ldapclient.Open(ctx, config)
}

func unguarded(logIn func() error) error { return logIn() }

func (s Service) clientConfig(server provisioning.LDAPServer) (ldapclient.Config, error) {
	password, err := s.Cluster.Keys.OpenUnder(keyring.Mail, server.Password.Epoch, passwordContext(server), server.Password.Box)
	if err != nil {
		err = errhint.Add(fmt.Errorf("decrypt the service account's password: %w", err), `run "valise ldap --password-file FILE"`)
	}
	return ldapclient.Config{
		URLs: server.URLs, BindDN: server.BindDN, Password: string(password), BaseDN: server.BaseDN, CA: server.CA,
		Dial: s.Accounts.Config.Dial,
	}, err
}

// printable returns the text of an error, which may quote a server.
func printable(err error) string {
	return textinput.Truncate(i18n.Printable(strings.ToValidUTF8(err.Error(), "?")), 1000)
}

var errSuperseded = errkind.Invalidf("a newer synchronisation has replaced this one")

// updateState changes the state, unless another run has begun.
func (s Service) updateState(ctx context.Context, run string, change func(*provisioning.LDAPState)) error {
	return s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		state, err := stateOfRun(tx, run)
		if err == nil {
			change(&state)
			records.Put(tx, provisioning.LDAPStateKey, state)
		}
		return err
	})
}

func stateOfRun(tx authz.Reader, run string) (provisioning.LDAPState, error) {
	state, err := provisioning.LoadLDAPState(tx)
	if err == nil && state.Run != run {
		err = errSuperseded
	}
	return state, err
}

// recordFailure lets another node try at once, since it may be able to reach the server.
func (s Service) recordFailure(ctx context.Context, run string, failure error) error {
	return s.updateState(ctx, run, func(state *provisioning.LDAPState) {
		state.Error, state.Renewed = printable(failure), time.Time{}
		if errors.Is(failure, ldapclient.ErrServiceLogin) {
			state.Rejected = s.Cluster.Now()
		}
	})
}
