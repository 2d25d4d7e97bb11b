package node

import (
	"context"

	"github.com/valise-mail/valise/node/accounts/invitations"
	"github.com/valise-mail/valise/node/accounts/loginchanges"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/export"
	"github.com/valise-mail/valise/node/backup/reopening"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/cluster/service"
	"github.com/valise-mail/valise/node/drive/accessreport"
	"github.com/valise-mail/valise/node/drive/treecheck"
	"github.com/valise-mail/valise/node/fileimport"
	"github.com/valise-mail/valise/node/mail/mailrules"
	"github.com/valise-mail/valise/node/mailbox/notices"
)

// listServices names every service that has background work, admin operations or health findings.
func (n *Node) listServices(context.Context) error {
	n.TreeCheck = &treecheck.Checker{Cluster: n.Cluster, Mailboxes: n.Mailboxes, Language: n.cfg.pageLanguage(), App: n.appOrigin}
	loginChanges := loginchanges.Notifier{Ledger: n.Cluster.Ledger, Mailboxes: n.Mailboxes, App: n.appOrigin, Lang: n.cfg.pageLanguage()}
	n.services = service.List{
		service.ClusterParts(n.Cluster),
		n.Schedule.Parts(n.Folders),
		n.Backups.Journal.Parts(),
		reopening.Service{Operator: n.operator()}.Parts(),
		(&export.Service{Links: n.Links, Folders: n.Folders}).Parts(),
		n.AuditLog.Parts(),
		n.Retention.Parts(),
		n.Links.Parts(),
		n.Links.DLP.Parts(),
		n.Folders.Parts(),
		n.Folders.Members.Parts(),
		n.TreeCheck.Parts(),
		accessreport.New(n.Links).Parts(),
		fileimport.Parts(n.Folders, n.LDAP),
		n.Accounts.Parts(),
		invitations.Parts(n.Accounts),
		n.Directory.Parts(),
		n.LDAP.Parts(),
		notices.Parts(n.Cluster,
			notices.Listed(n.LinkNotices.DueNotices),
			notices.Listed(n.LinkNotices.DuePinNotices),
			notices.Listed(n.Links.DueLostLinkNotices),
			notices.Listed(n.Links.DLP.DueNotices),
			notices.Listed(n.Fallback.DueQuotaNotices),
			notices.Listed(n.Folders.Members.DueNotices),
			notices.Listed(n.Folders.Members.DueAdminNotices),
			notices.Listed(n.TreeCheck.DueNotices),
			notices.Listed(loginChanges.DueNotices),
			invitations.Queue(n.Accounts, n.cfg.pageLanguage()),
		),
		n.Mailboxes.Parts(),
		mailrules.Parts(n.localMailRules),
		n.MailStats.Parts(),
		n.HeldMail.Parts(),
		n.Outbox.Parts(),
		n.servers.composer.Parts(),
		n.Slimming.Parts(),
		n.federation.registry.Parts(),
		n.configParts(),
		n.Collector.Parts(),
	}
	return nil
}

// startServices starts the services' background work, which may use all other components.
func (n *Node) startServices(context.Context) error {
	n.services.Start(n.lifecycle)
	return nil
}

// Admin returns the API of the admin socket, for programs that embed a Node.
func (n *Node) Admin() *api.Admin { return n.services.Operations(n.operator()) }

// operator returns the actor of the admin socket.
func (n *Node) operator() operator.Operator { return operator.Operator{Cluster: n.Cluster} }
