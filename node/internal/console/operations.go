package console

import (
	"context"
	"slices"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// An administrator has fewer rights than the operator. Never list an operation here that returns keys, credentials,
// link tokens or the content of files or mail, or that reads or writes a path named in its request.

// ErrReadOnly means that a page, rather than a form, has tried to change something.
var ErrReadOnly = errkind.Errorf(errkind.Forbidden, "only a form can make changes")

// Reading returns the operations of all that a page may call.
func Reading(all adminapi.Table) adminapi.Table {
	return append(all.Only(reading...), readOnly(all)...)
}

// readOnly restricts the operations that read or write depending on their request.
func readOnly(all adminapi.Table) adminapi.Table {
	quota := func(ctx context.Context, r apitypes.QuotaRequest) (apitypes.QuotaResponse, error) {
		if r.Quota != "" {
			return apitypes.QuotaResponse{}, ErrReadOnly
		}
		return adminapi.Quota.On(all)(ctx, r)
	}
	credentials := func(ctx context.Context, r apitypes.CredentialsRequest) (apitypes.CredentialsResponse, error) {
		if r.EndAll || len(r.End) > 0 {
			return apitypes.CredentialsResponse{}, ErrReadOnly
		}
		return adminapi.Credentials.On(all)(ctx, r)
	}
	return adminapi.Table{adminapi.Quota.Bind(quota), adminapi.Credentials.Bind(credentials)}
}

// Acting returns the operations of all that a submitted form may call.
func Acting(all adminapi.Table) adminapi.Table { return all.Only(slices.Concat(reading, changing)...) }

var reading = []adminapi.Operation{
	// Overview and cluster
	adminapi.Overview,
	adminapi.SiteConnections,

	// Mail
	adminapi.Domains,
	adminapi.Mailboxes,
	adminapi.SystemSender,
	adminapi.MailRules,
	adminapi.MailDecisions,
	adminapi.Outbox,    // pages show only the status codes of replies
	adminapi.AuditList, // for traces, which omit file names

	// Users and groups
	adminapi.FindGroups,
	adminapi.DescribeGroup,
	adminapi.FindAccounts,
	adminapi.AccountDetails,
	adminapi.LDAPStatus,
	adminapi.InvitationProgress,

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
	adminapi.SetSystemSender,
	adminapi.ChangeMailRules,
	adminapi.ExplainMail,
	adminapi.ChangeOutbox,

	// Users and groups
	adminapi.ChangeGroup,
	adminapi.CreateGroup,
	adminapi.RenameGroup,
	adminapi.DeleteGroup,
	adminapi.RenameAccount,
	adminapi.SetPrimaryAddress,
	adminapi.SetAliases,
	adminapi.Quota,
	adminapi.Credentials,
	adminapi.Offboard,
	adminapi.ImportFile,
	adminapi.InviteUsers,
	adminapi.SettleLDAP,

	// Links and backups
	adminapi.Revoke,
	adminapi.StartBackup,
}
