// Package api declares the admin operations, carries them over a node's admin socket, and defines the JSON types and
// errors that they share with the HTTP API for users. See DESIGN.md.
package api

import (
	"context"
	"io"

	"github.com/valise-mail/valise/node/api/importtypes"
)

// Admin has a function for each admin operation. Dial returns one that uses the admin socket, and Node.Admin one that
// calls the services of a node in this process. An error has a hint if the operator can do something about it.
//
// The route and the JSON of a released operation cannot change. The tag "console" allows an administrator's page
// ("read") or submitted form ("change") to call the operation. An administrator has fewer rights than the operator, so
// never allow one that returns keys, credentials, link tokens or the content of files or mail, or that reads or writes
// a path named in its request. The one exception is Invite, because administrators add nodes.
type Admin struct {
	// The local node.

	// Status returns the node's view of the cluster.
	Status func(context.Context) (Status, error) `route:"GET /v1/status"`
	// Check runs all health checks on the node.
	Check func(context.Context) (Checked, error) `route:"POST /v1/check"`
	// Overview returns the setup progress, and the figures for mail and storage.
	Overview func(context.Context, OverviewRequest) (Overview, error) `route:"POST /v1/overview" console:"read"`
	// SiteConnections returns the state of the network between each pair of sites.
	SiteConnections func(context.Context) ([]SiteConnection, error) `route:"POST /v1/sites/connections" console:"read"`
	// MailProblems lists the settings that stop mail. Unlike Check, it contacts nothing.
	MailProblems func(context.Context) (Checked, error) `route:"POST /v1/check/mail"`
	// Reload reloads the node's configuration file.
	Reload func(context.Context) (Reloaded, error) `route:"POST /v1/reload"`
	// PrepareRestart asks whether the node may restart.
	PrepareRestart func(context.Context) (RestartReadiness, error) `route:"POST /v1/members/turn"`
	// Scrub verifies the blocks on the node's disk.
	Scrub func(context.Context, ScrubRequest, func(percent int)) (Scrubbed, error) `route:"POST /v1/scrub"`
	// LostFiles returns one page of the data of which no node has a complete replica.
	LostFiles func(context.Context, LostRequest) (LostFiles, error) `route:"POST /v1/scrub/lost"`

	// The cluster.

	// Invite creates a join ticket, with which a new node joins the cluster.
	Invite func(context.Context, InviteRequest) (InviteResponse, error) `route:"POST /v1/tickets" console:"change"`
	// CancelTicket revokes an unused join ticket.
	CancelTicket func(context.Context, CancelRequest) error `route:"POST /v1/tickets/cancel"`
	// Remove removes a node from the cluster, or does a dry run.
	Remove func(context.Context, RemoveRequest) (Removal, error) `route:"POST /v1/members/remove" console:"change"`
	// Drain moves all replicas off a node, or undoes that.
	Drain func(context.Context, DrainRequest) (DrainResponse, error) `route:"POST /v1/members/drain" console:"change"`
	// Move changes a node's site, the label of its physical location.
	Move func(context.Context, MoveRequest) (MoveResponse, error) `route:"POST /v1/members/move"`
	// Witness turns a node into a witness, which votes but stores no file content, or undoes that.
	Witness func(context.Context, WitnessRequest) (WitnessResponse, error) `route:"POST /v1/members/witness"`
	// Replication returns or changes the replication policy.
	Replication func(context.Context, ReplicationRequest) (ReplicationPolicy, error) `route:"POST /v1/copies" console:"change"`
	// SetCapacity sets the disk space that nodes offer for replicas.
	SetCapacity func(context.Context, CapacityRequest) error `route:"POST /v1/members/capacity"`
	// SetPrimarySite sets or clears the site that holds the majority of the votes.
	SetPrimarySite func(context.Context, PrimarySiteRequest) error `route:"POST /v1/members/primary-site"`
	// DeclareRollback tells the cluster that it was rolled back to a snapshot.
	DeclareRollback func(context.Context) error `route:"POST /v1/rollback"`
	// RotateKeys creates a new generation of each of the organisation's secrets.
	RotateKeys func(context.Context) (KeysRotated, error) `route:"POST /v1/keys/rotate"`

	// Accounts and logins.

	// Accounts lists accounts.
	Accounts func(context.Context, AccountsRequest) (AccountsResponse, error) `route:"POST /v1/accounts/list" console:"read"`
	// FindAccounts returns a page of the accounts that match a query.
	FindAccounts func(context.Context, AccountQuery) (AccountPage, error) `route:"POST /v1/accounts/find" console:"read"`
	// AccountDetails returns an account's groups and the state of its offboarding.
	AccountDetails func(context.Context, AccountsRequest) (AccountDetails, error) `route:"POST /v1/accounts/details" console:"read"`
	// RenameAccount sets a user's name.
	RenameAccount func(context.Context, RenameAccountRequest) error `route:"POST /v1/accounts/rename" console:"change"`
	// SetPrimaryAddress changes a user's first address, and keeps the others.
	SetPrimaryAddress func(context.Context, PrimaryAddressRequest) error `route:"POST /v1/accounts/primary-address" console:"change"`
	// ImportFile starts or continues the import of a CSV file.
	ImportFile func(context.Context, ImportFileRequest) (ImportPlan, error) `route:"POST /v1/accounts/import-file" console:"change"`
	// AddAccount adds an account.
	AddAccount func(context.Context, AccountRequest) (AccountAdded, error) `route:"POST /v1/accounts"`
	// ChangeAccount changes an account's status, role, quota or language.
	ChangeAccount func(context.Context, ChangeAccountRequest) (AccountStatus, error) `route:"POST /v1/accounts/change"`
	// InviteAccount creates an invitation.
	InviteAccount func(context.Context, InviteAccountRequest) (AccountInvited, error) `route:"POST /v1/accounts/invite"`
	// InviteUsers starts or cancels emailing invitations to many users.
	InviteUsers func(context.Context, InviteUsersRequest) error `route:"POST /v1/accounts/invite-many" console:"change"`
	// InvitationProgress describes the latest call of InviteUsers.
	InvitationProgress func(context.Context) (InvitationProgress, error) `route:"POST /v1/accounts/invite-many/progress" console:"read"`
	// DeleteAccount starts or resumes the deletion of an account.
	DeleteAccount func(context.Context, DeleteAccountRequest) (AccountDeletion, error) `route:"POST /v1/accounts/delete"`
	// MergeAccounts starts or continues the merge of two accounts of one user.
	MergeAccounts func(context.Context, MergeRequest) (MergeProgress, error) `route:"POST /v1/accounts/merge"`
	// Offboard starts or continues the offboarding of a user.
	Offboard func(context.Context, OffboardRequest) (Offboarding, error) `route:"POST /v1/accounts/offboard" console:"change"`
	// ImportAccounts creates up to 100 accounts. It can be repeated after a failure.
	ImportAccounts func(context.Context, ImportRequest) (ImportResult, error) `route:"POST /v1/accounts/import"`
	// Quota returns or changes the default quota.
	Quota func(context.Context, QuotaRequest) (QuotaResponse, error) `route:"POST /v1/accounts/quota" console:"change"`
	// AddPassword gives an account another app password.
	AddPassword func(context.Context, PasswordRequest) (AccountAdded, error) `route:"POST /v1/passwords"`
	// Credentials lists and revokes an account's credentials.
	Credentials func(context.Context, CredentialsRequest) (CredentialsResponse, error) `route:"POST /v1/accounts/credentials" console:"change"`
	// Groups lists the groups and their members.
	Groups func(context.Context) (GroupsResponse, error) `route:"POST /v1/groups/list"`
	// FindGroups returns a page of groups, without their members.
	FindGroups func(context.Context, GroupQuery) (GroupPage, error) `route:"POST /v1/groups/find" console:"read"`
	// DescribeGroup returns the size and the uses of a group.
	DescribeGroup func(context.Context, GroupName) (GroupSummary, error) `route:"POST /v1/groups/describe" console:"read"`
	// CreateGroup creates a group that is kept even without members.
	CreateGroup func(context.Context, GroupRequest) error `route:"POST /v1/groups/create" console:"change"`
	// RenameGroup renames a group.
	RenameGroup func(context.Context, RenameGroupRequest) error `route:"POST /v1/groups/rename" console:"change"`
	// DeleteGroup removes a group with its memberships and shares.
	DeleteGroup func(context.Context, GroupName) error `route:"POST /v1/groups/delete" console:"change"`
	// ChangeGroup creates a group or changes its members.
	ChangeGroup func(context.Context, GroupRequest) (GroupStatus, error) `route:"POST /v1/groups" console:"change"`
	// Providers lists the identity providers.
	Providers func(context.Context) (ProvidersResponse, error) `route:"POST /v1/providers/list"`
	// AddProvider adds an identity provider, or changes the one with the same name.
	AddProvider func(context.Context, ProviderRequest) (ProviderStatus, error) `route:"POST /v1/providers"`
	// RemoveProvider removes an identity provider.
	RemoveProvider func(context.Context, ProviderName) error `route:"POST /v1/providers/remove"`
	// ConfigureSCIM applies any changes to the SCIM settings, and returns them.
	ConfigureSCIM func(context.Context, SCIMRequest) (SCIMStatus, error) `route:"POST /v1/scim"`
	// LDAPStatus describes the LDAP directory without contacting it.
	LDAPStatus func(context.Context) (LDAPStatus, error) `route:"POST /v1/ldap/status" console:"read"`
	// SyncLDAP applies any changes to the LDAP settings, and synchronises users and groups.
	SyncLDAP func(context.Context, LDAPRequest, func(percent int)) (LDAPStatus, error) `route:"POST /v1/ldap"`
	// SettleLDAP applies a decision about disputed accounts, addresses and groups, and synchronises.
	SettleLDAP func(context.Context, LDAPSettlement, func(percent int)) (LDAPStatus, error) `route:"POST /v1/ldap/settle" console:"change"`
	// LoginPolicy applies any changes to the login policy, and returns it.
	LoginPolicy func(context.Context, LoginPolicy) (LoginPolicy, error) `route:"POST /v1/login-policy"`

	// Mail and chats.

	// Domains lists domains.
	Domains func(context.Context) (DomainsResponse, error) `route:"POST /v1/domains/list" console:"read"`
	// AddDomain sets a domain's next hop.
	AddDomain func(context.Context, DomainRequest) (DomainStatus, error) `route:"POST /v1/domains" console:"change"`
	// TestDomain validates a domain's settings and tests its next hop, without storing them.
	TestDomain func(context.Context, DomainRequest) (MailServer, error) `route:"POST /v1/domains/test" console:"change"`
	// SendTestMessage sends a message with a small attachment through the gateway.
	SendTestMessage func(context.Context, TestMessageRequest) (SendResult, error) `route:"POST /v1/mail/test" console:"change"`
	// SystemSender returns the address for Valise's own mail.
	SystemSender func(context.Context) (SystemSender, error) `route:"POST /v1/mail/sender" console:"read"`
	// SetSystemSender sets that address, if a test message from it is accepted.
	SetSystemSender func(context.Context, SystemSenderRequest) (SystemSenderTest, error) `route:"POST /v1/mail/sender/set" console:"change"`
	// RemoveDomain removes a domain.
	RemoveDomain func(context.Context, DomainName) error `route:"POST /v1/domains/remove" console:"change"`
	// Mailboxes lists mailboxes.
	Mailboxes func(context.Context, MailboxesRequest) (MailboxesResponse, error) `route:"POST /v1/mailboxes/list" console:"read"`
	// AddMailbox adds a mailbox.
	AddMailbox func(context.Context, MailboxRequest) error `route:"POST /v1/mailboxes"`
	// SetAliases replaces a mailbox's aliases.
	SetAliases func(context.Context, AliasesRequest) error `route:"POST /v1/mailboxes/aliases" console:"change"`
	// TestMailbox tests the login to a mailbox's server.
	TestMailbox func(context.Context, MailboxName) (MailServer, error) `route:"POST /v1/mailboxes/test"`
	// RotatePassword replaces a mailbox's stored password.
	RotatePassword func(context.Context, RotateRequest) (MailServer, error) `route:"POST /v1/mailboxes/rotate"`
	// RemoveMailbox removes a mailbox from its account.
	RemoveMailbox func(context.Context, RemoveMailboxRequest) error `route:"POST /v1/mailboxes/remove"`
	// StartSlim starts slimming or unslimming a mailbox in the background.
	StartSlim func(context.Context, SlimRequest) (SlimStatus, error) `route:"POST /v1/mailboxes/slim"`
	// SlimStatus returns a mailbox's latest run, and any obstacle to a request.
	SlimStatus func(context.Context, SlimRequest) (SlimStatus, error) `route:"POST /v1/mailboxes/slim/status"`
	// CancelSlim asks a run to stop.
	CancelSlim func(context.Context, SlimRunName) error `route:"POST /v1/mailboxes/slim/cancel"`
	// DomainSlimming changes and returns a domain's server, master login and schedule for slimming.
	DomainSlimming func(context.Context, DomainSlimmingRequest) (DomainSlimming, error) `route:"POST /v1/domains/slimming"`
	// MailStats returns the daily mail statistics of the whole cluster.
	MailStats func(context.Context, MailStatsRequest) (MailStats, error) `route:"POST /v1/mail/stats"`
	// MailDecisions returns which attachments of a recent message became links, and why.
	MailDecisions func(context.Context, MailDecisionsRequest) (MailDecisions, error) `route:"POST /v1/mail/decisions" console:"read"`
	// MailRules lists the rules for attachments.
	MailRules func(context.Context) (MailRules, error) `route:"POST /v1/mail/rules" console:"read"`
	// ChangeMailRules changes one of the cluster's mail rules, or observe mode.
	ChangeMailRules func(context.Context, MailRulesChange) (MailRules, error) `route:"POST /v1/mail/rules/change" console:"change"`
	// ExplainMail describes what would happen to a message.
	ExplainMail func(context.Context, MailEnvelope, io.Reader) (MailExplanation, error) `route:"POST /v1/mail/explain" console:"change"`
	// Outbox lists the queued messages. The console shows only the status codes of their replies.
	Outbox func(context.Context, OutboxRequest) (OutboxResponse, error) `route:"POST /v1/outbox/list" console:"read"`
	// ChangeOutbox retries queued messages immediately, or drops one.
	ChangeOutbox func(context.Context, OutboxChange) (OutboxChanged, error) `route:"POST /v1/outbox" console:"change"`
	// MailArchive shows or changes the archive address.
	MailArchive func(context.Context, MailArchiveRequest) (MailArchive, error) `route:"POST /v1/mail/archive"`
	// DLP shows or changes the settings for data loss prevention. A change first tests the scanner.
	DLP func(context.Context, DLPRequest, func(ScannerTest) error) (DLP, error) `route:"POST /v1/dlp"`
	// TestScanners sends test files to the virus and DLP scanners.
	TestScanners func(context.Context, ScannerTestRequest, func(ScannerTest) error) (ScannersTested, error) `route:"POST /v1/scanners/test"`
	// Original returns the original of a rewritten message.
	Original func(context.Context, io.Reader) (io.ReadCloser, error) `route:"POST /v1/originals"`
	// Chats lists chats.
	Chats func(context.Context, ChatsRequest) (ChatsResponse, error) `route:"POST /v1/chats/list"`
	// AddChat adds a chat.
	AddChat func(context.Context, ChatRequest) error `route:"POST /v1/chats"`
	// RemoveChat removes a chat.
	RemoveChat func(context.Context, ChatName) error `route:"POST /v1/chats/remove"`

	// Files and links.

	// Files lists an account's files.
	Files func(context.Context, FilesRequest) (FilesResponse, error) `route:"POST /v1/files/list"`
	// DriveFiles returns one page of a drive's files.
	DriveFiles func(context.Context, DriveFilesRequest) (DriveFiles, error) `route:"POST /v1/files/list-drive"`
	// Put stores a file.
	Put func(context.Context, PutRequest, io.Reader) (PutDone, error) `route:"PUT /v1/files"`
	// Delete permanently deletes a file.
	Delete func(context.Context, DeleteRequest) (ReceiptResponse, error) `route:"POST /v1/files/delete"`
	// Receipt returns the deletion receipt of a file.
	Receipt func(context.Context, ReceiptRequest) (ReceiptResponse, error) `route:"POST /v1/receipts"`
	// AllShared lists all shared folders.
	AllShared func(context.Context) (SharedFoldersResponse, error) `route:"POST /v1/shared/list"`
	// AssignFolder makes a user a manager of a shared folder.
	AssignFolder func(context.Context, AssignFolderRequest) error `route:"POST /v1/shared/give"`
	// SharedQuota sets a shared folder's quota.
	SharedQuota func(context.Context, SharedQuotaRequest) error `route:"POST /v1/shared/quota"`
	// FindFolders returns a page of the tree of shared folders.
	FindFolders func(context.Context, FolderQuery) (FolderPage, error) `route:"POST /v1/shared/find" console:"read"`
	// ChangeFolders sets a quota, appoints a manager or forbids links for outsiders.
	ChangeFolders func(context.Context, FoldersChange) (FoldersChanged, error) `route:"POST /v1/shared/change" console:"change"`
	// AccessReport passes each right to a file or folder, or of a person, to a function. The console sets Names only for auditors.
	AccessReport func(context.Context, AccessQuery, func(AccessRow) error) (AccessAnswer, error) `route:"POST /v1/access" console:"read"`
	// Undelete restores a user's deletions of a period, and closes their links.
	Undelete func(context.Context, UndeleteRequest) (Undeleted, error) `route:"POST /v1/files/undelete" console:"change"`
	// Links lists an account's links.
	Links func(context.Context, LinksRequest) (LinksResponse, error) `route:"POST /v1/links/list"`
	// SearchLinks returns one page of the links of all accounts that match a search.
	SearchLinks func(context.Context, LinkSearch) (FoundLinks, error) `route:"POST /v1/links/search" console:"read"`
	// Share creates links to an existing file.
	Share func(context.Context, ShareRequest) (ShareResponse, error) `route:"POST /v1/links"`
	// Revoke revokes links.
	Revoke func(context.Context, RevokeRequest) (RevokeResponse, error) `route:"POST /v1/revocations" console:"change"`
	// Settings returns the organisation's sharing policy and branding.
	Settings func(context.Context) (Settings, error) `route:"POST /v1/settings" console:"read"`
	// ChangeSettings changes the organisation's sharing policy or branding.
	ChangeSettings func(context.Context, SettingsChange) (Settings, error) `route:"POST /v1/settings/change" console:"change"`

	// Partner organisations.

	// Partners lists the current and former partners.
	Partners func(context.Context) (PartnerList, error) `route:"POST /v1/partners/list" console:"read"`
	// AddPartner adds a partner or changes its settings. Without a fingerprint, it only returns a preview.
	AddPartner func(context.Context, AddPartnerRequest) (Partner, error) `route:"POST /v1/partners" console:"change"`
	// TestPartner checks that the node and a partner can reach each other.
	TestPartner func(context.Context, PartnerName) (Partner, error) `route:"POST /v1/partners/test" console:"change"`
	// RemovePartner ends a partnership.
	RemovePartner func(context.Context, RemovePartnerRequest) (PartnerRemoved, error) `route:"POST /v1/partners/remove" console:"change"`

	// Backups.

	// Backup writes a backup.
	Backup func(context.Context, BackupRequest, func(BackupProgress)) (BackupDone, error) `route:"POST /v1/backups"`
	// Backups lists the backups that the cluster knows of.
	Backups func(context.Context) (BackupsResponse, error) `route:"POST /v1/backups/list"`
	// BackupStatus returns the configured targets, their latest runs and the generations, without contacting anything.
	BackupStatus func(context.Context) (BackupStatus, error) `route:"POST /v1/backups/status" console:"read"`
	// StartBackup requests a backup to the configured target from the node that has it, and does not wait.
	StartBackup func(context.Context) error `route:"POST /v1/backups/start" console:"change"`
	// NewKeysFile returns the organisation's secrets.
	NewKeysFile func(context.Context) (KeysResponse, error) `route:"POST /v1/backups/keys/new"`
	// KeysFileStored records that they were saved. That file then replaces the previous one, which is returned.
	KeysFileStored func(context.Context, KeysFile) (KeysFile, error) `route:"POST /v1/backups/keys/stored"`
	// ForgetBackup records that a backup's directory was deleted.
	ForgetBackup func(context.Context, ForgetBackupRequest) error `route:"POST /v1/backups/gone"`
	// GiveUpGenerations accepts the damage of backup generations.
	GiveUpGenerations func(context.Context, GiveUpRequest) error `route:"POST /v1/backups/give-up"`
	// RestoreTested records that a restore test succeeded.
	RestoreTested func(context.Context) error `route:"POST /v1/backups/rehearsed"`
	// RestoreFile restores files from a backup.
	RestoreFile func(context.Context, RestoreFileRequest, func(BackupProgress)) (RestoreFileDone, error) `route:"POST /v1/backups/files"`
	// Revocations writes the revocation journal.
	Revocations func(context.Context, io.Writer) error `route:"GET /v1/revocations"`
	// OpenLinks completes a restore: it compares the cluster with the revocation journal, and enables links again.
	OpenLinks func(context.Context, OpenRequest, io.Reader) (OpenResult, error) `route:"POST /v1/links/open"`
	// ListClosed lists what a restore has closed.
	ListClosed func(context.Context) ([]Closed, error) `route:"POST /v1/closed/list"`
	// Reopen reopens what a restore has closed.
	Reopen func(context.Context, ReopenRequest) (Reopened, error) `route:"POST /v1/closed/reopen"`
	// UnlockLink unlocks a link that a restore has locked.
	UnlockLink func(context.Context, UnlockRequest) error `route:"POST /v1/links/unlock"`

	// The audit log, retention and legal holds.

	// AuditList passes each matching audit event to a function. The console uses it for traces, which omit file names.
	AuditList func(context.Context, AuditRequest, func(AuditEvent) error) (AuditListed, error) `route:"POST /v1/audit" console:"read"`
	// AuditHeads returns the head of each node's audit log.
	AuditHeads func(context.Context) (AuditHeads, error) `route:"POST /v1/audit/heads"`
	// AuditVerify verifies all nodes' audit logs.
	AuditVerify func(context.Context, AuditVerifyRequest, func(BackupProgress)) (AuditVerified, error) `route:"POST /v1/audit/verify"`
	// AuditErase erases a person's record.
	AuditErase func(context.Context, AuditEraseRequest) error `route:"POST /v1/audit/erase"`
	// Retention returns the retention periods, after changing them if requested.
	Retention func(context.Context, RetentionRequest) (RetentionStatus, error) `route:"POST /v1/keep"`
	// Holds lists the legal holds.
	Holds func(context.Context) (HoldsResponse, error) `route:"POST /v1/holds/list"`
	// Hold places or releases a legal hold.
	Hold func(context.Context, HoldRequest) error `route:"POST /v1/holds"`
	// Export writes files and messages to a directory, as plain files.
	Export func(context.Context, ExportRequest, func(BackupProgress)) (Exported, error) `route:"POST /v1/export"`

	// Importing a file server.

	// ImportDirectory lists the users and groups, with their quotas.
	ImportDirectory func(context.Context) (importtypes.Directory, error) `route:"POST /v1/import/directory"`
	// ImportRecords lists what earlier runs have imported.
	ImportRecords func(context.Context, importtypes.RecordsRequest) (importtypes.RecordsPage, error) `route:"POST /v1/import/records"`
	// ImportEntries carries out the actions of a batch, and reports which of its files need ImportContent.
	ImportEntries func(context.Context, io.Reader) ([]importtypes.Result, error) `route:"POST /v1/import/entries"`
	// ImportContent stores a batch of files.
	ImportContent func(context.Context, io.Reader) ([]importtypes.Result, error) `route:"POST /v1/import/content"`
}
