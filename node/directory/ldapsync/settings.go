package ldapsync

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/directory/ldapclient"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/replication"
)

// Sync is the operator's command. It stores new settings only after it has read the directory with them.
func (s Service) Sync(ctx context.Context, r api.LDAPRequest, progress func(percent int)) (status api.LDAPStatus, err error) {
	if r.Disconnect {
		return s.disconnect(ctx, r)
	}
	if err := s.Cluster.CatchUp(ctx); err != nil {
		return status, err
	}
	var c connection
	err = s.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		c, err = loadConnection(tx)
		if err != nil {
			return err
		}
		return checkRestoreFinished(tx)
	})
	if err != nil {
		return status, err
	}
	before := c
	if err := s.applyRequest(&c, r); err != nil {
		return status, err
	}

	if r.DryRun || !reflect.DeepEqual(c, before) {
		listing, err := s.list(ctx, &c.server)
		if err != nil {
			return status, err
		}
		if r.DryRun {
			status, err = s.preview(c, listing, r.Confirm)
			status.Tests = s.testNow(ctx, c.server, logInTo)
			return status, err
		}
		if err := s.save(ctx, c); err != nil {
			return status, err
		}
	}
	status, err = s.run(ctx, runOptions{isRequested: true, confirmed: r.Confirm, progress: progress})
	if err == nil && len(r.URLs) > 1 { // TestJob tries the logins, at a rate that cannot lock the service account
		status.Tests = s.testNow(ctx, c.server, ldapclient.Reach)
	}
	return status, err
}

func (s Service) applyRequest(c *connection, r api.LDAPRequest) (err error) {
	server := &c.server
	for _, url := range r.URLs {
		if _, err := ldapclient.ParseURL(url); err != nil {
			return err
		}
	}
	if len(r.URLs) > 0 && !slices.Equal(r.URLs, server.URLs) { // a mistyped host must not receive the stored password
		server.URLs, server.Password = r.URLs, authz.Sealed{}
	}
	if r.Password != "" {
		server.Password.Epoch, server.Password.Box, err = s.Cluster.Keys.SealUnder(keyring.Mail, passwordContext(*server), []byte(r.Password))
	}
	if r.Group != nil {
		server.Group, server.GroupID = *r.Group, ""
	}
	server.BindDN = cmp.Or(r.BindDN, server.BindDN)
	server.BaseDN = cmp.Or(r.BaseDN, server.BaseDN)
	server.CA = *cmp.Or(r.CA, &server.CA)
	c.settings.KeepLinks = *cmp.Or(r.KeepLinks, &c.settings.KeepLinks)
	if err == nil && (!server.IsConnected() || server.BindDN == "" || server.Password.Box == nil) {
		return errkind.Invalidf("connecting a directory requires --url, --bind-dn and --password-file")
	}
	return err
}

func (s Service) preview(c connection, listing ldapclient.Listing, confirmed int) (api.LDAPStatus, error) {
	p, err := s.newPlan(c.server, listing)
	if err != nil {
		return api.LDAPStatus{}, err
	}
	p.holdMassRemoval(confirmed)
	p.summarise(&c.state)
	status := c.status()
	status.Changes = p.report()
	status.Disputes = describeDisputes(p.disputeRecords())
	return status, nil
}

// save also stops a run that uses the previous settings.
func (s Service) save(ctx context.Context, c connection) error {
	event := s.Cluster.NewEvent(adminlog.LDAPChanged).WithDetail("%s, base: %s, group: %s, keep links: %t",
		strings.Join(c.server.URLs, " "), c.server.BaseDN, cmp.Or(c.server.Group, "none"), c.settings.KeepLinks)
	return records.WithHint(s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if authz.HasSCIMToken(tx) {
			return errhint.Add(errkind.Invalidf("SCIM already provisions the users"), `run "valise scim --revoke-token" first`)
		}
		records.Put(tx, provisioning.LDAPServerKey, c.server)
		records.Put(tx, provisioning.SettingsKey, c.settings)
		records.Put(tx, provisioning.LDAPStateKey, provisioning.LDAPState{Renewed: s.Cluster.Now(), Synced: c.state.Synced})
		adminlog.Record(tx, event)
		return nil
	}))
}

func (s Service) disconnect(ctx context.Context, r api.LDAPRequest) (api.LDAPStatus, error) {
	if !reflect.DeepEqual(r, api.LDAPRequest{Disconnect: true}) {
		return api.LDAPStatus{}, errkind.Invalidf("--disconnect cannot be combined with other flags")
	}
	event := s.Cluster.NewEvent(adminlog.LDAPChanged).WithDetail("disconnected")
	err := s.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		records.Put(tx, provisioning.LDAPServerKey, provisioning.LDAPServer{})
		tx.Delete(provisioning.LDAPStateKey)
		adminlog.Record(tx, event)
		return nil
	})
	if err == nil {
		err = s.dropDisputes(ctx)
	}
	if err != nil {
		return api.LDAPStatus{}, records.WithHint(err)
	}
	return s.Status(ctx)
}
