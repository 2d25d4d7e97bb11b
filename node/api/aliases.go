package api

import "github.com/valise-mail/valise/internal/types/apitypes"

// Types that are declared and documented in [apitypes].
type (
	AccountAdded          = apitypes.AccountAdded
	AccountDeletion       = apitypes.AccountDeletion
	AccountInvited        = apitypes.AccountInvited
	AccountRequest        = apitypes.AccountRequest
	AccountStatus         = apitypes.AccountStatus
	AccountsRequest       = apitypes.AccountsRequest
	AccountsResponse      = apitypes.AccountsResponse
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
	BackupRetention       = apitypes.BackupRetention
	BackupSelector        = apitypes.BackupSelector
	BackupRequest         = apitypes.BackupRequest
	BackupsResponse       = apitypes.BackupsResponse
	BatchResult           = apitypes.BatchResult
	CancelRequest         = apitypes.CancelRequest
	ChangeAccountRequest  = apitypes.ChangeAccountRequest
	ChangesRequest        = apitypes.ChangesRequest
	ChatName              = apitypes.ChatName
	ChatRequest           = apitypes.ChatRequest
	ChatStatus            = apitypes.ChatStatus
	ChatsRequest          = apitypes.ChatsRequest
	ChatsResponse         = apitypes.ChatsResponse
	Checked               = apitypes.Checked
	Chunk                 = apitypes.Chunk
	ChunkKeys             = apitypes.ChunkKeys
	ChunkNames            = apitypes.ChunkNames
	Colleague             = apitypes.Colleague
	Colleagues            = apitypes.Colleagues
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
	DomainStatus          = apitypes.DomainStatus
	DomainsResponse       = apitypes.DomainsResponse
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
	ExportRequest         = apitypes.ExportRequest
	Exported              = apitypes.Exported
	Favourites            = apitypes.Favourites
	FileMembersChange     = apitypes.FileMembersChange
	FileStatus            = apitypes.FileStatus
	FileVersion           = apitypes.FileVersion
	FileVersions          = apitypes.FileVersions
	FilesRequest          = apitypes.FilesRequest
	FilesResponse         = apitypes.FilesResponse
	Finding               = apitypes.Finding
	FolderEvent           = apitypes.FolderEvent
	FolderEvents          = apitypes.FolderEvents
	FolderLink            = apitypes.FolderLink
	FolderLinks           = apitypes.FolderLinks
	FolderMember          = apitypes.FolderMember
	FolderMembers         = apitypes.FolderMembers
	FolderName            = apitypes.FolderName
	ForgetBackupRequest   = apitypes.ForgetBackupRequest
	GroupNames            = apitypes.GroupNames
	GroupRequest          = apitypes.GroupRequest
	GroupStatus           = apitypes.GroupStatus
	GroupsResponse        = apitypes.GroupsResponse
	ImportAccount         = apitypes.ImportAccount
	ImportError           = apitypes.ImportError
	ImportRequest         = apitypes.ImportRequest
	ImportResult          = apitypes.ImportResult
	LoginPolicy           = apitypes.LoginPolicy
	SCIMRequest           = apitypes.SCIMRequest
	SCIMStatus            = apitypes.SCIMStatus
	Health                = apitypes.Health
	HoldRequest           = apitypes.HoldRequest
	HoldStatus            = apitypes.HoldStatus
	HoldsResponse         = apitypes.HoldsResponse
	InviteAccountRequest  = apitypes.InviteAccountRequest
	InviteRequest         = apitypes.InviteRequest
	InviteResponse        = apitypes.InviteResponse
	KeysResponse          = apitypes.KeysResponse
	KeysRotated           = apitypes.KeysRotated
	KnownChunk            = apitypes.KnownChunk
	KnownChunks           = apitypes.KnownChunks
	LedgerStatus          = apitypes.LedgerStatus
	LinkChange            = apitypes.LinkChange
	LinkDetails           = apitypes.LinkDetails
	LinkFile              = apitypes.LinkFile
	LinkPolicy            = apitypes.LinkPolicy
	LinkStatus            = apitypes.LinkStatus
	LinkUse               = apitypes.LinkUse
	LinksRequest          = apitypes.LinksRequest
	LinksResponse         = apitypes.LinksResponse
	ListenersStatus       = apitypes.ListenersStatus
	Listing               = apitypes.Listing
	LookupRequest         = apitypes.LookupRequest
	LostFile              = apitypes.LostFile
	LostFiles             = apitypes.LostFiles
	LostRequest           = apitypes.LostRequest
	MailServer            = apitypes.MailServer
	MailboxName           = apitypes.MailboxName
	MailboxRequest        = apitypes.MailboxRequest
	MailboxStatus         = apitypes.MailboxStatus
	MailboxesRequest      = apitypes.MailboxesRequest
	MailboxesResponse     = apitypes.MailboxesResponse
	MemberStatus          = apitypes.MemberStatus
	Message               = apitypes.Message
	MessagePreview        = apitypes.MessagePreview
	MoveRequest           = apitypes.MoveRequest
	MoveResponse          = apitypes.MoveResponse
	MyShared              = apitypes.MyShared
	MySharedFolder        = apitypes.MySharedFolder
	OffboardRequest       = apitypes.OffboardRequest
	Offboarding           = apitypes.Offboarding
	OpenRequest           = apitypes.OpenRequest
	OutboxChange          = apitypes.OutboxChange
	OutboxChanged         = apitypes.OutboxChanged
	OutboxCopy            = apitypes.OutboxCopy
	OutboxMessage         = apitypes.OutboxMessage
	OutboxRequest         = apitypes.OutboxRequest
	OutboxResponse        = apitypes.OutboxResponse
	PasswordRequest       = apitypes.PasswordRequest
	Problem               = apitypes.Problem
	Protection            = apitypes.Protection
	ProviderAdmission     = apitypes.ProviderAdmission
	ProviderName          = apitypes.ProviderName
	ProviderRequest       = apitypes.ProviderRequest
	ProviderStatus        = apitypes.ProviderStatus
	ProvidersResponse     = apitypes.ProvidersResponse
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
	ReplayResult          = apitypes.ReplayResult
	ReplayedLink          = apitypes.ReplayedLink
	ReplicationPolicy     = apitypes.ReplicationPolicy
	ReplicationRequest    = apitypes.ReplicationRequest
	RepairProgress        = apitypes.RepairProgress
	ReplicationStatus     = apitypes.ReplicationStatus
	RestartReadiness      = apitypes.RestartReadiness
	RestoreFileDone       = apitypes.RestoreFileDone
	RestoreFileRequest    = apitypes.RestoreFileRequest
	RestoredFile          = apitypes.RestoredFile
	RetentionRequest      = apitypes.RetentionRequest
	RetentionStatus       = apitypes.RetentionStatus
	RevokeRequest         = apitypes.RevokeRequest
	RevokeResponse        = apitypes.RevokeResponse
	RewindResult          = apitypes.RewindResult
	RotateRequest         = apitypes.RotateRequest
	ScrubRequest          = apitypes.ScrubRequest
	Scrubbed              = apitypes.Scrubbed
	SearchRequest         = apitypes.SearchRequest
	SearchResult          = apitypes.SearchResult
	SendResult            = apitypes.SendResult
	SenderAddress         = apitypes.SenderAddress
	Senders               = apitypes.Senders
	Settings              = apitypes.Settings
	SettingsChange        = apitypes.SettingsChange
	ShareFolderRequest    = apitypes.ShareFolderRequest
	ShareFolderResponse   = apitypes.ShareFolderResponse
	ShareRequest          = apitypes.ShareRequest
	ShareResponse         = apitypes.ShareResponse
	SharedFoldersResponse = apitypes.SharedFoldersResponse
	SharedLink            = apitypes.SharedLink
	SharedQuotaRequest    = apitypes.SharedQuotaRequest
	SharedStatus          = apitypes.SharedStatus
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
	ErrOwnAccount      = apitypes.ErrOwnAccount
	ErrPartial         = apitypes.ErrPartial
	ErrPolicy          = apitypes.ErrPolicy
	ErrTooLarge        = apitypes.ErrTooLarge
	ErrUnavailable     = apitypes.ErrUnavailable
	ErrUpgradePending  = apitypes.ErrUpgradePending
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

type (
	// CapacityRequest sets the disk space that a node offers for replicas.
	CapacityRequest = apitypes.CapacityRequest
	// NodeSpace describes a node's space for replicas.
	NodeSpace = apitypes.NodeSpace
)
