package console

import (
	"slices"

	"github.com/valise-mail/valise/internal/adminapi"
)

// An administrator has fewer rights than the operator. Never list an operation here that returns keys, credentials,
// link tokens or the content of files or mail, or that reads or writes a path named in its request.

// Reading returns the operations of all that a page may call.
func Reading(all adminapi.Table) adminapi.Table { return all.Only(reading...) }

// Acting returns the operations of all that a submitted form may call.
func Acting(all adminapi.Table) adminapi.Table { return all.Only(slices.Concat(reading, changing)...) }

var reading = []adminapi.Operation{
	// Overview and cluster
	adminapi.Status,
	adminapi.Overview,
	adminapi.SiteConnections,

	// Mail
	adminapi.Domains,
	adminapi.Mailboxes,
	adminapi.MailRules,
	adminapi.MailDecisions,
	adminapi.Outbox,    // pages show only the status codes of replies
	adminapi.AuditList, // for traces, which omit file names

	// Users and groups
	adminapi.FindGroups,
	adminapi.DescribeGroup,
	adminapi.FindAccounts,
	adminapi.AccountDetails,
	adminapi.Quota,
	adminapi.Credentials,

	// Links and backups
	adminapi.SearchLinks,
	adminapi.BackupStatus,
}

var changing = []adminapi.Operation{
	// Overview and cluster

	// Mail
	adminapi.AddDomain,
	adminapi.TestDomain,
	adminapi.RemoveDomain,
	adminapi.SendTestMessage,
	adminapi.ChangeMailRules,
	adminapi.ExplainMail,
	adminapi.ChangeOutbox,

	// Users and groups
	adminapi.ChangeGroup,
	adminapi.CreateGroup,
	adminapi.RenameGroup,
	adminapi.DeleteGroup,
	adminapi.RenameAccount,
	adminapi.SetAliases,
	adminapi.Offboard,
	adminapi.ImportFile,

	// Links and backups
	adminapi.Revoke,
	adminapi.StartBackup,
}
