package api

import (
	"context"
	"net/http"
)

// The admin calls with a JSON request and a JSON response. Each line defines the route for both the server and Client,
// and the method determines the request and response types.
//
// Paths and method names are released API and cannot change. Where a variable's name differs from them, it is the
// better description of the call.
var (
	callAddAccount     = newCall("/v1/accounts", Admin.AddAccount)
	callChangeAccount  = newCall("/v1/accounts/change", Admin.ChangeAccount)
	callCredentials    = newCall("/v1/accounts/credentials", Admin.Credentials)
	callDeleteAccount  = newCall("/v1/accounts/delete", Admin.DeleteAccount)
	callInviteAccount  = newCall("/v1/accounts/invite", Admin.InviteAccount)
	callOffboard       = newCall("/v1/accounts/offboard", OffboardingAdmin.Offboard)
	callAccounts       = newCall("/v1/accounts/list", Admin.Accounts)
	callQuota          = newCall("/v1/accounts/quota", Admin.Quota)
	callConfigureSCIM  = newCall("/v1/scim", DirectoryAdmin.ConfigureSCIM)
	callLoginPolicy    = newCall("/v1/login-policy", DirectoryAdmin.LoginPolicy)
	callImportAccounts = newCall("/v1/accounts/import", DirectoryAdmin.ImportAccounts)
	callAuditErase     = newCall("/v1/audit/erase", noResponse(Admin.AuditErase))
	callAuditHeads     = newCall("/v1/audit/heads", noRequest(Admin.AuditHeads))
	callForgetBackup   = newCall("/v1/backups/gone", noResponse(Admin.BackupGone))
	callBackupKeys     = newCall("/v1/backups/keys", noRequest(Admin.BackupKeys))
	callBackups        = newCall("/v1/backups/list", noRequest(Admin.Backups))
	callRestoreTested  = newCall("/v1/backups/rehearsed", noPayload(SiteAdmin.Rehearsed))
	callCheck          = newCall("/v1/check", noRequest(SiteAdmin.Check))
	callReload         = newCall("/v1/reload", noRequest(SiteAdmin.Reload))
	callPrepareRestart = newCall("/v1/members/turn", noRequest(SiteAdmin.Turn))
	callAddChat        = newCall("/v1/chats", noResponse(Admin.AddChat))
	callChats          = newCall("/v1/chats/list", Admin.Chats)
	callRemoveChat     = newCall("/v1/chats/remove", noResponse(Admin.RemoveChat))
	callReplication    = newCall("/v1/copies", Admin.Copies)
	callAddDomain      = newCall("/v1/domains", Admin.AddDomain)
	callDomains        = newCall("/v1/domains/list", noRequest(Admin.Domains))
	callRemoveDomain   = newCall("/v1/domains/remove", noResponse(Admin.RemoveDomain))
	callDelete         = newCall("/v1/files/delete", Admin.Delete)
	callFiles          = newCall("/v1/files/list", Admin.Files)
	callDriveFiles     = newCall("/v1/files/list-drive", DriveFilesAdmin.DriveFiles)
	callChangeGroup    = newCall("/v1/groups", DriveAdmin.ChangeGroup)
	callGroups         = newCall("/v1/groups/list", noRequest(DriveAdmin.Groups))
	callHold           = newCall("/v1/holds", noResponse(DriveAdmin.Hold))
	callHolds          = newCall("/v1/holds/list", noRequest(DriveAdmin.Holds))
	callRetention      = newCall("/v1/keep", RetentionAdmin.Keep)
	callRotateKeys     = newCall("/v1/keys/rotate", noRequest(Admin.RotateKeys))
	callShare          = newCall("/v1/links", Admin.Share)
	callLinks          = newCall("/v1/links/list", Admin.Links)
	callAddMailbox     = newCall("/v1/mailboxes", noResponse(Admin.AddMailbox))
	callSetAliases     = newCall("/v1/mailboxes/aliases", noResponse(Admin.SetAliases))
	callMailboxes      = newCall("/v1/mailboxes/list", Admin.Mailboxes)
	callRemoveMailbox  = newCall("/v1/mailboxes/remove", noResponse(Admin.RemoveMailbox))
	callRotatePassword = newCall("/v1/mailboxes/rotate", Admin.RotatePassword)
	callTestMailbox    = newCall("/v1/mailboxes/test", Admin.TestMailbox)
	callSetCapacity    = newCall("/v1/members/capacity", noResponse(CapacityAdmin.SetCapacity))
	callSetPrimarySite = newCall("/v1/members/primary-site", noResponse(PrimarySiteAdmin.SetPrimarySite))
	callDrain          = newCall("/v1/members/drain", Admin.Drain)
	callMove           = newCall("/v1/members/move", Admin.Move)
	callRemove         = newCall("/v1/members/remove", Admin.Remove)
	callWitness        = newCall("/v1/members/witness", Admin.Witness)
	callChangeOutbox   = newCall("/v1/outbox", Admin.ChangeOutbox)
	callOutbox         = newCall("/v1/outbox/list", Admin.Outbox)
	callAddPartner     = newCall("/v1/partners", PartnerAdmin.AddPartner)
	callPartners       = newCall("/v1/partners/list", noRequest(PartnerAdmin.Partners))
	callRemovePartner  = newCall("/v1/partners/remove", PartnerAdmin.RemovePartner)
	callTestPartner    = newCall("/v1/partners/test", PartnerAdmin.TestPartner)
	callSettings       = newCall("/v1/settings", noRequest(SettingsAdmin.Settings))
	callChangeSettings = newCall("/v1/settings/change", SettingsAdmin.ChangeSettings)
	callAddPassword    = newCall("/v1/passwords", Admin.AddPassword)
	callAddProvider    = newCall("/v1/providers", Admin.AddProvider)
	callProviders      = newCall("/v1/providers/list", noRequest(Admin.Providers))
	callRemoveProvider = newCall("/v1/providers/remove", noResponse(Admin.RemoveProvider))
	callReceipt        = newCall("/v1/receipts", Admin.Receipt)
	callRevoke         = newCall("/v1/revocations", Admin.Revoke)
	callAssignFolder   = newCall("/v1/shared/give", noResponse(DriveAdmin.GiveShared))
	callAllShared      = newCall("/v1/shared/list", noRequest(DriveAdmin.AllShared))
	callSharedQuota    = newCall("/v1/shared/quota", noResponse(DriveAdmin.SharedQuota))
	callInvite         = newCall("/v1/tickets", Admin.Invite)
	callCancelTicket   = newCall("/v1/tickets/cancel", noResponse(Admin.CancelTicket))
)

// calls holds every call that newCall created. It does not change after package initialisation.
var calls []interface{ serve(*http.ServeMux, *server) }

// A call maps a POST route to a method of the interface Service.
type call[Service, Req, Resp any] struct {
	path   string
	method adminMethod[Service, Req, Resp]
}

// An adminMethod is a method expression such as Admin.AddAccount, whose first argument is the receiver.
type adminMethod[Service, Req, Resp any] func(Service, context.Context, Req) (Resp, error)

// newCall defines a call and adds it to calls.
func newCall[Service, Req, Resp any](path string, method adminMethod[Service, Req, Resp]) call[Service, Req, Resp] {
	c := call[Service, Req, Resp]{path, method}
	calls = append(calls, c)
	return c
}

// noRequest adapts a method that takes no request.
func noRequest[Service, Resp any](
	method func(Service, context.Context) (Resp, error),
) adminMethod[Service, struct{}, Resp] {
	return func(admin Service, ctx context.Context, _ struct{}) (Resp, error) {
		return method(admin, ctx)
	}
}

// noResponse adapts a method that returns only an error.
func noResponse[Service, Req any](
	method func(Service, context.Context, Req) error,
) adminMethod[Service, Req, struct{}] {
	return func(admin Service, ctx context.Context, req Req) (struct{}, error) {
		return struct{}{}, method(admin, ctx, req)
	}
}

// noPayload adapts a method that has neither a request nor a response.
func noPayload[Service any](method func(Service, context.Context) error) adminMethod[Service, struct{}, struct{}] {
	return func(admin Service, ctx context.Context, _ struct{}) (struct{}, error) {
		return struct{}{}, method(admin, ctx)
	}
}

// serve registers the route if the server's Admin implements Service.
func (c call[Service, Req, Resp]) serve(mux *http.ServeMux, s *server) {
	admin, ok := s.admin.(Service)
	if !ok {
		return
	}
	mux.HandleFunc("POST "+c.path, handle(s, func(ctx context.Context, req Req) (Resp, error) {
		return c.method(admin, ctx, req)
	}))
}

// invoke makes the call through client.
func (c call[Service, Req, Resp]) invoke(ctx context.Context, client *Client, req Req) (resp Resp, err error) {
	err = client.do(ctx, http.MethodPost, c.path, req, &resp)
	return resp, err
}
