package api

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/httpapi"
)

// Handler serves the admin API. explain converts an error into a message and a hint for the operator.
func Handler(admin Admin, explain func(error) (detail, hint string), log *slog.Logger) http.Handler {
	responder := httpapi.Responder{Explain: explain, Log: log}
	if node, ok := admin.(adminapi.Provider); ok { // a node also has operations that no interface lists
		return node.Operations().Handler(responder)
	}
	return append(bindAdmin(admin), bindOptional(admin)...).Handler(responder)
}

// StatusHandler serves the admin API of a node that only reports its status. All other calls fail with the error
// unsupported.
func StatusHandler(
	status func(context.Context) (Status, error),
	unsupported error,
	explain func(error) (detail, hint string),
	log *slog.Logger,
) http.Handler {
	operations := adminapi.Table{adminapi.Status.Bind(status)}
	return operations.PartialHandler(httpapi.Responder{Explain: explain, Log: log}, unsupported)
}

// WithScrub adds the scrub route to the handler of a node that has no Admin, such as StatusHandler.
func WithScrub(next http.Handler, node Scrubber, explain func(error) (detail, hint string), log *slog.Logger) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	adminapi.Table{adminapi.Scrub.Bind(node.Scrub)}.Mount(mux, httpapi.Responder{Explain: explain, Log: log})
	return mux
}

// bindAdmin adapts another program's implementation of Admin.
func bindAdmin(a Admin) adminapi.Table {
	return adminapi.Table{
		adminapi.Status.Bind(a.Status),
		adminapi.Invite.Bind(a.Invite),
		adminapi.CancelTicket.Bind(a.CancelTicket),
		adminapi.Remove.Bind(a.Remove),
		adminapi.Drain.Bind(a.Drain),
		adminapi.Move.Bind(a.Move),
		adminapi.Witness.Bind(a.Witness),
		adminapi.Replication.Bind(a.Copies),
		adminapi.RotateKeys.Bind(a.RotateKeys),
		adminapi.Accounts.Bind(a.Accounts),
		adminapi.AddAccount.Bind(a.AddAccount),
		adminapi.ChangeAccount.Bind(a.ChangeAccount),
		adminapi.InviteAccount.Bind(a.InviteAccount),
		adminapi.DeleteAccount.Bind(a.DeleteAccount),
		adminapi.Quota.Bind(a.Quota),
		adminapi.AddPassword.Bind(a.AddPassword),
		adminapi.Credentials.Bind(a.Credentials),
		adminapi.Providers.Bind(a.Providers),
		adminapi.AddProvider.Bind(a.AddProvider),
		adminapi.RemoveProvider.Bind(a.RemoveProvider),
		adminapi.Domains.Bind(a.Domains),
		adminapi.AddDomain.Bind(a.AddDomain),
		adminapi.RemoveDomain.Bind(a.RemoveDomain),
		adminapi.Mailboxes.Bind(a.Mailboxes),
		adminapi.AddMailbox.Bind(a.AddMailbox),
		adminapi.SetAliases.Bind(a.SetAliases),
		adminapi.TestMailbox.Bind(a.TestMailbox),
		adminapi.RotatePassword.Bind(a.RotatePassword),
		adminapi.RemoveMailbox.Bind(a.RemoveMailbox),
		adminapi.Outbox.Bind(a.Outbox),
		adminapi.ChangeOutbox.Bind(a.ChangeOutbox),
		adminapi.Original.Bind(a.Original),
		adminapi.Chats.Bind(a.Chats),
		adminapi.AddChat.Bind(a.AddChat),
		adminapi.RemoveChat.Bind(a.RemoveChat),
		adminapi.Files.Bind(a.Files),
		adminapi.Put.Bind(a.Put),
		adminapi.Delete.Bind(a.Delete),
		adminapi.Receipt.Bind(a.Receipt),
		adminapi.Links.Bind(a.Links),
		adminapi.Share.Bind(a.Share),
		adminapi.Revoke.Bind(a.Revoke),
		adminapi.Backup.Bind(a.Backup),
		adminapi.Backups.Bind(a.Backups),
		adminapi.BackupKeys.Bind(a.BackupKeys),
		adminapi.ForgetBackup.Bind(a.BackupGone),
		adminapi.RestoreFile.Bind(a.RestoreFile),
		adminapi.Revocations.Bind(a.Revocations),
		adminapi.OpenLinks.Bind(a.OpenLinks),
		adminapi.AuditList.Bind(a.AuditList),
		adminapi.AuditHeads.Bind(a.AuditHeads),
		adminapi.AuditVerify.Bind(a.AuditVerify),
		adminapi.AuditErase.Bind(a.AuditErase),
	}
}

// bindOptional adapts the other released interfaces that admin implements.
func bindOptional(admin Admin) (t adminapi.Table) {
	if a, ok := admin.(SiteAdmin); ok {
		t = append(t,
			adminapi.Check.Bind(a.Check),
			adminapi.Reload.Bind(a.Reload),
			adminapi.PrepareRestart.Bind(a.Turn),
			adminapi.RestoreTested.Bind(a.Rehearsed),
			adminapi.Export.Bind(a.Export),
		)
	}
	if a, ok := admin.(Scrubber); ok {
		t = append(t, adminapi.Scrub.Bind(a.Scrub))
	}
	if a, ok := admin.(DamageAdmin); ok {
		t = append(t, adminapi.LostFiles.Bind(a.LostFiles))
	}
	if a, ok := admin.(CapacityAdmin); ok {
		t = append(t, adminapi.SetCapacity.Bind(a.SetCapacity))
	}
	if a, ok := admin.(RollbackAdmin); ok {
		t = append(t, adminapi.DeclareRollback.Bind(a.DeclareRollback))
	}
	if a, ok := admin.(OffboardingAdmin); ok {
		t = append(t, adminapi.Offboard.Bind(a.Offboard))
	}
	if a, ok := admin.(DirectoryAdmin); ok {
		t = append(t,
			adminapi.ImportAccounts.Bind(a.ImportAccounts),
			adminapi.ConfigureSCIM.Bind(a.ConfigureSCIM),
			adminapi.LoginPolicy.Bind(a.LoginPolicy),
		)
	}
	if a, ok := admin.(DriveAdmin); ok {
		t = append(t,
			adminapi.Groups.Bind(a.Groups),
			adminapi.ChangeGroup.Bind(a.ChangeGroup),
			adminapi.AllShared.Bind(a.AllShared),
			adminapi.AssignFolder.Bind(a.GiveShared),
			adminapi.SharedQuota.Bind(a.SharedQuota),
			adminapi.Holds.Bind(a.Holds),
			adminapi.Hold.Bind(a.Hold),
		)
	}
	if a, ok := admin.(DriveFilesAdmin); ok {
		t = append(t, adminapi.DriveFiles.Bind(a.DriveFiles))
	}
	if a, ok := admin.(SettingsAdmin); ok {
		t = append(t,
			adminapi.Settings.Bind(a.Settings),
			adminapi.ChangeSettings.Bind(a.ChangeSettings),
		)
	}
	if a, ok := admin.(PartnerAdmin); ok {
		t = append(t,
			adminapi.Partners.Bind(a.Partners),
			adminapi.AddPartner.Bind(a.AddPartner),
			adminapi.TestPartner.Bind(a.TestPartner),
			adminapi.RemovePartner.Bind(a.RemovePartner),
		)
	}
	if a, ok := admin.(RetentionAdmin); ok {
		t = append(t, adminapi.Retention.Bind(a.Keep))
	}
	return t
}
