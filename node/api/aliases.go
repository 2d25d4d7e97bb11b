package api

import "github.com/valise-mail/valise/internal/types/apitypes"

// Types that are declared and documented in [apitypes].
type (
	AccountAdded          = apitypes.AccountAdded
	AccountDeletion       = apitypes.AccountDeletion
	AccountInvited        = apitypes.AccountInvited
	AccountRequest        = apitypes.AccountRequest
	AccountsRequest       = apitypes.AccountsRequest
	AccountsResponse      = apitypes.AccountsResponse
	AccountStatus         = apitypes.AccountStatus
	Activities            = apitypes.Activities
	AliasesRequest        = apitypes.AliasesRequest
	AssignFolderRequest   = apitypes.AssignFolderRequest
	Attributes            = apitypes.Attributes
	AuditChain            = apitypes.AuditChain
	AuditEraseRequest     = apitypes.AuditEraseRequest
	AuditEvent            = apitypes.AuditEvent
	AuditFile             = apitypes.AuditFile
	AuditHead             = apitypes.AuditHead
	AuditHeads            = apitypes.AuditHeads
	AuditListed           = apitypes.AuditListed
	AuditMember           = apitypes.AuditMember
	AuditPerson           = apitypes.AuditPerson
	AuditRequest          = apitypes.AuditRequest
	AuditVerified         = apitypes.AuditVerified
	AuditVerifyRequest    = apitypes.AuditVerifyRequest
	BackupDone            = apitypes.BackupDone
	BackupProgress        = apitypes.BackupProgress
	BackupRequest         = apitypes.BackupRequest
	BackupsResponse       = apitypes.BackupsResponse
	BatchResult           = apitypes.BatchResult
	CancelRequest         = apitypes.CancelRequest
	ChangeAccountRequest  = apitypes.ChangeAccountRequest
	ChangesRequest        = apitypes.ChangesRequest
	ChatName              = apitypes.ChatName
	ChatRequest           = apitypes.ChatRequest
	ChatsRequest          = apitypes.ChatsRequest
	ChatsResponse         = apitypes.ChatsResponse
	ChatStatus            = apitypes.ChatStatus
	Checked               = apitypes.Checked
	Chunk                 = apitypes.Chunk
	ChunkKeys             = apitypes.ChunkKeys
	ChunkNames            = apitypes.ChunkNames
	Condition             = apitypes.Condition
	Content               = apitypes.Content
	CopyRequest           = apitypes.CopyRequest
	Credential            = apitypes.Credential
	CredentialsRequest    = apitypes.CredentialsRequest
	CredentialsResponse   = apitypes.CredentialsResponse
	DeleteAccountRequest  = apitypes.DeleteAccountRequest
	DeleteRequest         = apitypes.DeleteRequest
	DiskHealth            = apitypes.DiskHealth
	DomainName            = apitypes.DomainName
	DomainRequest         = apitypes.DomainRequest
	DomainsResponse       = apitypes.DomainsResponse
	DomainStatus          = apitypes.DomainStatus
	DrainRequest          = apitypes.DrainRequest
	DrainResponse         = apitypes.DrainResponse
	DriveChange           = apitypes.DriveChange
	DriveChanges          = apitypes.DriveChanges
	DriveEntry            = apitypes.DriveEntry
	DriveFile             = apitypes.DriveFile
	DriveFiles            = apitypes.DriveFiles
	DriveFilesRequest     = apitypes.DriveFilesRequest
	DriveLocation         = apitypes.DriveLocation
	DriveStep             = apitypes.DriveStep
	EntryActivity         = apitypes.EntryActivity
	Exported              = apitypes.Exported
	ExportRequest         = apitypes.ExportRequest
	FilesRequest          = apitypes.FilesRequest
	FilesResponse         = apitypes.FilesResponse
	FileStatus            = apitypes.FileStatus
	FileVersion           = apitypes.FileVersion
	FileVersions          = apitypes.FileVersions
	Finding               = apitypes.Finding
	FolderLink            = apitypes.FolderLink
	FolderLinks           = apitypes.FolderLinks
	FolderMember          = apitypes.FolderMember
	FolderMembers         = apitypes.FolderMembers
	FolderName            = apitypes.FolderName
	ForgetBackupRequest   = apitypes.ForgetBackupRequest
	GroupNames            = apitypes.GroupNames
	GroupRequest          = apitypes.GroupRequest
	GroupsResponse        = apitypes.GroupsResponse
	GroupStatus           = apitypes.GroupStatus
	Health                = apitypes.Health
	HoldRequest           = apitypes.HoldRequest
	HoldsResponse         = apitypes.HoldsResponse
	HoldStatus            = apitypes.HoldStatus
	InviteAccountRequest  = apitypes.InviteAccountRequest
	InviteRequest         = apitypes.InviteRequest
	InviteResponse        = apitypes.InviteResponse
	KeysResponse          = apitypes.KeysResponse
	KeysRotated           = apitypes.KeysRotated
	KnownChunk            = apitypes.KnownChunk
	KnownChunks           = apitypes.KnownChunks
	LedgerStatus          = apitypes.LedgerStatus
	LinkFile              = apitypes.LinkFile
	LinkChange            = apitypes.LinkChange
	LinkDetails           = apitypes.LinkDetails
	LinkPolicy            = apitypes.LinkPolicy
	Protection            = apitypes.Protection
	Settings              = apitypes.Settings
	SettingsChange        = apitypes.SettingsChange
	LinksRequest          = apitypes.LinksRequest
	LinksResponse         = apitypes.LinksResponse
	LinkStatus            = apitypes.LinkStatus
	LinkUse               = apitypes.LinkUse
	ListenersStatus       = apitypes.ListenersStatus
	Listing               = apitypes.Listing
	LookupRequest         = apitypes.LookupRequest
	LostFile              = apitypes.LostFile
	LostFiles             = apitypes.LostFiles
	LostRequest           = apitypes.LostRequest
	MailboxesRequest      = apitypes.MailboxesRequest
	MailboxesResponse     = apitypes.MailboxesResponse
	MailboxName           = apitypes.MailboxName
	MailboxRequest        = apitypes.MailboxRequest
	MailboxStatus         = apitypes.MailboxStatus
	MailServer            = apitypes.MailServer
	MemberStatus          = apitypes.MemberStatus
	Message               = apitypes.Message
	MessagePreview        = apitypes.MessagePreview
	MoveRequest           = apitypes.MoveRequest
	MoveResponse          = apitypes.MoveResponse
	MyShared              = apitypes.MyShared
	MySharedFolder        = apitypes.MySharedFolder
	Offboarding           = apitypes.Offboarding
	OffboardRequest       = apitypes.OffboardRequest
	OpenRequest           = apitypes.OpenRequest
	OutboxChange          = apitypes.OutboxChange
	OutboxChanged         = apitypes.OutboxChanged
	OutboxCopy            = apitypes.OutboxCopy
	OutboxMessage         = apitypes.OutboxMessage
	OutboxRequest         = apitypes.OutboxRequest
	OutboxResponse        = apitypes.OutboxResponse
	PasswordRequest       = apitypes.PasswordRequest
	Problem               = apitypes.Problem
	ProviderAdmission     = apitypes.ProviderAdmission
	ProviderName          = apitypes.ProviderName
	ProviderRequest       = apitypes.ProviderRequest
	ProvidersResponse     = apitypes.ProvidersResponse
	ProviderStatus        = apitypes.ProviderStatus
	PutDone               = apitypes.PutDone
	PutRequest            = apitypes.PutRequest
	QuotaRequest          = apitypes.QuotaRequest
	QuotaResponse         = apitypes.QuotaResponse
	Receipt               = apitypes.Receipt
	ReceiptBackup         = apitypes.ReceiptBackup
	ReceiptNode           = apitypes.ReceiptNode
	ReceiptRequest        = apitypes.ReceiptRequest
	ReceiptResponse       = apitypes.ReceiptResponse
	RejectedRecipient     = apitypes.RejectedRecipient
	Reloaded              = apitypes.Reloaded
	RemainingAccess       = apitypes.RemainingAccess
	Removal               = apitypes.Removal
	RemoveMailboxRequest  = apitypes.RemoveMailboxRequest
	RemoveRequest         = apitypes.RemoveRequest
	ReplayDetails         = apitypes.ReplayDetails
	ReplayedLink          = apitypes.ReplayedLink
	ReplayResult          = apitypes.ReplayResult
	ReplicationPolicy     = apitypes.ReplicationPolicy
	ReplicationRequest    = apitypes.ReplicationRequest
	ReplicationStatus     = apitypes.ReplicationStatus
	RestartReadiness      = apitypes.RestartReadiness
	RestoredFile          = apitypes.RestoredFile
	RestoreFileDone       = apitypes.RestoreFileDone
	RestoreFileRequest    = apitypes.RestoreFileRequest
	RetentionRequest      = apitypes.RetentionRequest
	RetentionStatus       = apitypes.RetentionStatus
	RevokeRequest         = apitypes.RevokeRequest
	RevokeResponse        = apitypes.RevokeResponse
	RewindResult          = apitypes.RewindResult
	RotateRequest         = apitypes.RotateRequest
	Scrubbed              = apitypes.Scrubbed
	ScrubRequest          = apitypes.ScrubRequest
	SearchRequest         = apitypes.SearchRequest
	SearchResult          = apitypes.SearchResult
	SenderAddress         = apitypes.SenderAddress
	Senders               = apitypes.Senders
	SendResult            = apitypes.SendResult
	SharedFoldersResponse = apitypes.SharedFoldersResponse
	SharedLink            = apitypes.SharedLink
	SharedQuotaRequest    = apitypes.SharedQuotaRequest
	SharedStatus          = apitypes.SharedStatus
	ShareFolderRequest    = apitypes.ShareFolderRequest
	ShareFolderResponse   = apitypes.ShareFolderResponse
	ShareRequest          = apitypes.ShareRequest
	ShareResponse         = apitypes.ShareResponse
	Space                 = apitypes.Space
	Status                = apitypes.Status
	StoreRequest          = apitypes.StoreRequest
	StoreStatus           = apitypes.StoreStatus
	Terms                 = apitypes.Terms
	TokenAccess           = apitypes.TokenAccess
	UploadBody            = apitypes.UploadBody
	UploadPart            = apitypes.UploadPart
	UploadRequest         = apitypes.UploadRequest
	UploadState           = apitypes.UploadState
	VersionChunks         = apitypes.VersionChunks
	WitnessRequest        = apitypes.WitnessRequest
	WitnessResponse       = apitypes.WitnessResponse
)

// Constants that are declared and documented in [apitypes].
const (
	DriveAttachments = apitypes.DriveAttachments
	DriveTop         = apitypes.DriveTop
	DriveTrash       = apitypes.DriveTrash
	Failure          = apitypes.Failure
	Forever          = apitypes.Forever
	Good             = apitypes.Good
	KeepLinks        = apitypes.KeepLinks
	LostAudit        = apitypes.LostAudit
	LostCurrent      = apitypes.LostCurrent
	LostDeleted      = apitypes.LostDeleted
	LostMessage      = apitypes.LostMessage
	LostOther        = apitypes.LostOther
	LostOutbox       = apitypes.LostOutbox
	LostVersion      = apitypes.LostVersion
	MaxChunkNames    = apitypes.MaxChunkNames
	MaxDigested      = apitypes.MaxDigested
	MaxFileSize      = apitypes.MaxFileSize
	MaxListedChunks  = apitypes.MaxListedChunks
	MaxSteps         = apitypes.MaxSteps
	RevokeLinks      = apitypes.RevokeLinks
	TitleDamaged     = apitypes.TitleDamaged
	Warning          = apitypes.Warning
)

// Errors that are declared and documented in [apitypes].
var (
	ErrChanged         = apitypes.ErrChanged
	ErrDamaged         = apitypes.ErrDamaged
	ErrForbidden       = apitypes.ErrForbidden
	ErrFull            = apitypes.ErrFull
	ErrGone            = apitypes.ErrGone
	ErrInvalidLocation = apitypes.ErrInvalidLocation
	ErrInvalidServer   = apitypes.ErrInvalidServer
	ErrLength          = apitypes.ErrLength
	ErrNameTaken       = apitypes.ErrNameTaken
	ErrNoAddress       = apitypes.ErrNoAddress
	ErrNotFound        = apitypes.ErrNotFound
	ErrOffset          = apitypes.ErrOffset
	ErrPolicy          = apitypes.ErrPolicy
	ErrUpgradePending  = apitypes.ErrUpgradePending
	ErrOwnAccount      = apitypes.ErrOwnAccount
	ErrPartial         = apitypes.ErrPartial
	ErrTooLarge        = apitypes.ErrTooLarge
	ErrUnavailable     = apitypes.ErrUnavailable
)

// CheckFileSize returns an error that matches ErrTooLarge if an announced size exceeds MaxFileSize.
func CheckFileSize(size int64) error {
	return apitypes.CheckFileSize(size)
}

// Types for partner organisations that are declared and documented in [apitypes].
type (
	AddPartnerRequest    = apitypes.AddPartnerRequest
	Partner              = apitypes.Partner
	PartnerList          = apitypes.PartnerList
	PartnerName          = apitypes.PartnerName
	PartnerRemoved       = apitypes.PartnerRemoved
	PartnerState         = apitypes.PartnerState
	RemovePartnerRequest = apitypes.RemovePartnerRequest
)

// The stages of a partnership.
const (
	PartnerActive  = apitypes.PartnerActive
	PartnerEnded   = apitypes.PartnerEnded
	PartnerPending = apitypes.PartnerPending
)
