// Package admincmd has the commands with which an operator manages accounts, mailboxes, links, the audit log and the
// members of the cluster. They reach a running node through its admin socket.
package admincmd

import (
	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/mailoauth"
	"github.com/valise-mail/valise/node/api"
)

// Commands returns the commands of this package.
func Commands() []cli.Command {
	return cli.Commands(
		func(c *cli.Call) *call { return &call{Call: c} },
		inviteCommand,
		revokeTicketCommand,
		removeCommand,
		rolledBackCommand,
		drainCommand,
		undrainCommand,
		capacityCommand,
		witnessCommand,
		leaveCommand,
		moveCommand,
		replicationCommand,
		primarySiteCommand,
		retentionCommand,
		foldersCommand,
		groupCommand,
		holdCommand,
		accountAddCommand,
		accountListCommand,
		accountShowCommand,
		accountInviteCommand,
		accountPasswordCommand,
		accountPasswordsCommand,
		accountLoginsCommand,
		accountRoleCommand,
		accountQuotaCommand,
		accountLanguageCommand,
		accountDisableCommand,
		accountEnableCommand,
		accountOffboardCommand,
		accountDeleteCommand,
		accountImportCommand,
		loginPolicyCommand,
		scimCommand,
		domainAddCommand,
		domainListCommand,
		domainRemoveCommand,
		providerAddCommand,
		providerListCommand,
		providerRemoveCommand,
		partnerAddCommand,
		partnerListCommand,
		partnerTestCommand,
		partnerRemoveCommand,
		policyCommand,
		brandingCommand,
		chatAddCommand,
		chatListCommand,
		chatRemoveCommand,
		outboxRetryCommand,
		outboxDropCommand,
		outboxCommand,
		mailboxAddCommand,
		mailboxListCommand,
		mailboxTestCommand,
		mailboxRotateCommand,
		mailboxAliasCommand,
		mailboxRemoveCommand,
		putCommand,
		filesCommand,
		shareCommand,
		linksCommand,
		revokeCommand,
		deleteCommand,
		receiptCommand,
		keysRotateCommand,
		auditListCommand,
		auditHeadCommand,
		auditVerifyCommand,
		auditEraseCommand,
	)
}

type command = cli.Spec[*call]

// A call is one invocation of a command of this package.
type call struct {
	*cli.Call
	opt options
}

// options holds the flag values of all commands in this package. Each command binds only the fields that it uses, and
// documents them in its Flags function.
type options struct {
	site           string
	name           string
	ticket         string
	replaces       string
	yes            bool
	signed         bool
	successor      bool
	force          bool
	dryRun         bool
	witness        bool
	blocksOnly     bool
	account        string
	replace        string
	everywhere     bool
	revokeID       string
	nextHop        string
	tls            string
	user           string
	domain         api.DomainRequest
	imap           string
	imapTLS        string
	sent           string
	oauth          mailoauth.Request
	provider       api.ProviderRequest
	chat           api.ChatRequest
	partner        api.AddPartnerRequest
	forgetPartner  bool
	settings       api.SettingsChange
	logoFile       *string
	chatURLFile    string
	chatSecretFile string
	audit          auditOptions
	replication    api.ReplicationRequest
	clearPrimary   bool
	retention      retentionOptions
	terms          api.Terms
	revoke         api.RevokeRequest
	all            bool
	limit          int
	before         string
	group          api.GroupRequest
	hold           api.HoldRequest
	offboard       api.OffboardRequest
	scim           api.SCIMRequest
	loginPolicy    api.LoginPolicy
	encoding       string
	sharedFolder   string // the ID of a shared folder
	quota          string // the quota of a shared folder
}
