package node

import (
	"fmt"
	"net/http"
	"net/netip"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/accounts/loginchanges"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/directory/provisioning"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/mail/compose"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/web/filesserver"
	"github.com/valise-mail/valise/node/web/session"
)

// failedLoginsFile is the file in the data directory that records failed logins, so that rate limits survive a restart.
const failedLoginsFile = "guesses"

// openAuthenticator opens the authenticator of the app server. The server's address must be bound already.
func (n *Node) openAuthenticator() error {
	c := n.Cluster
	proxies, err := n.cfg.proxies()
	if err != nil {
		return err
	}

	failedLogins, err := c.FS.OpenReadWrite(c.FS.PathJoin(c.Dir, failedLoginsFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("open the failed-login file: %w", err)
	}
	n.lifecycle.AddCloser("failed-login file", failedLogins)
	n.Accounts.OpenProviders()

	selfService := struct {
		mailbox.SelfService
		*compose.Composer
	}{mailbox.SelfService{Mailboxes: n.Mailboxes}, n.servers.composer}
	authenticator, err := session.New(session.Config{
		Ledger: accounts.LoginLedger{Cluster: c},
		Sealer: keyring.Sealer{Keys: c.Keys, Now: c.Clock},
		Origin: n.appOrigin(),
		Source: func(r *http.Request) netip.Addr { return filesserver.Client(r, proxies) },
		LoggedIn: func(id authz.AccountID, method string) {
			n.AuditLog.Record(auditchain.Event{Action: adminlog.LoginSucceeded, Account: string(id), About: method})
		},
		Changed: func(id authz.AccountID, change string) {
			event := auditchain.Event{Action: adminlog.LoginChanged, Account: string(id), About: change}
			// These forms change no credential.
			if about, ok := map[string]string{"attachments": "recipients who get attachments", "name": "name"}[change]; ok {
				event.Action = adminlog.AccountChanged
				event.By = string(id)
				event.About = about
			}
			n.AuditLog.Record(event)
		},
		CodeRejected: func(id authz.AccountID) {
			n.AuditLog.Record(auditchain.Event{Action: adminlog.CodeRejected, Account: string(id)})
		},
		Space: func(tx authz.Reader, id authz.AccountID) (int64, int64, error) {
			quota, err := blobs.QuotaOf(tx, id)
			return filerecords.Space(tx, id), quota, err
		},
		WatchLogins:          loginchanges.Watch,
		IsProvisioned:        provisioning.HasUser,
		SecondFactors:        accounts.SecondFactors{Cluster: c},
		Directory:            n.LDAP,
		Provider:             n.Accounts.Provider,
		Registered:           n.Accounts.Registered,
		Reevaluated:          n.Accounts.RecordAdmissionChange,
		IsContested:          provisioning.IsContested,
		LinkedByEmail:        n.Accounts.RecordLinkByEmail,
		SyncGroups:           n.Directory.SyncLogin,
		Audit:                n.Accounts.OperatorActions,
		Mailboxes:            selfService,
		Confirmations:        selfService,
		RequestPasswordReset: n.startPasswordResets(),
		CheckQuorum:          c.CatchUp,
		Folders:              n.Folders,
		Guesses:              failedLogins,
		Hashes:               n.servers.budget.hashes, // the limit on concurrent password hashes
		Clock:                c.Clock,
		Logger:               c.Log,

		InsecureHashes: n.cfg.TestHooks.InsecureHashes, // a test hook
	})
	if err != nil {
		return err
	}

	n.Authenticator = authenticator
	n.Accounts.LoginURLs = authenticator
	n.Links.Passwords = authenticator
	return nil
}

// startPasswordResets returns the function that queues a reset link.
func (n *Node) startPasswordResets() func(authz.Address, i18n.Lang) {
	resets := accounts.NewPasswordResets(n.Accounts)
	n.lifecycle.Start("password resets", resets.Run)
	return resets.Request
}
