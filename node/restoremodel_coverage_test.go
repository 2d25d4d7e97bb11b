package node_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/links"
)

// The restore model (in backup/integration) is a randomised test: it applies operations after a backup, and checks that
// a restore does not undo them. This file checks that the model knows every operation. An operation is named
// "admin.Method" for the admin API, "user.Method" for the user API, "step.Field" for a field of api.DriveStep, or
// "authz.Function" for a write that a web page makes directly.

// outsideRestoreModel lists the operations that the restore model does not exercise, by reason. An operation that
// deletes, revokes, moves or hands over anything does not belong here: add it to modelOperations, and give its
// records a role in the schema.
var outsideRestoreModel = map[string]string{
	"changes nothing": `
		admin.Accounts admin.AllShared admin.AuditHeads admin.AuditList admin.AuditVerify admin.Backups
		admin.Chats admin.Check admin.MailProblems admin.Domains admin.DriveFiles admin.Export admin.Files admin.Groups
		admin.Holds admin.Links admin.LostFiles admin.Mailboxes admin.Original admin.Outbox
		admin.Partners admin.Providers admin.Receipt admin.Settings admin.Status admin.TestMailbox
		admin.TestDomain admin.SystemSender admin.TestScanners
		user.AccessBeyond user.ActivityOf user.Archive user.Changes user.Chats user.ChunkKeys user.ChunksOf user.LinkWarnings
		user.Files user.FolderMembers user.Groups user.KnownChunks user.Links user.LinksTo user.Lookup user.LookupBatch
		user.DescribeLinks user.SentMessages
		admin.LDAPStatus admin.Overview admin.SiteConnections admin.FindFolders admin.AccessReport
		user.Message user.MyShared user.Preview user.Search user.Searchability user.Senders user.UploadState admin.SearchLinks
		user.Colleagues user.Favourites user.FileMembers user.FolderActivity
		user.Link user.LinkPolicy user.Version user.OpenToCopy user.OpenUnrecorded user.RecordRead user.Versions admin.MailDecisions admin.MailStats
		admin.ExplainMail admin.MailRules user.Access user.PreviewAccess user.SharedContent
		step.If step.New step.Since`,
	"a restore loses the change, which opens nothing and destroys nothing": `
		admin.AddChat admin.Quota admin.RemoveChat admin.RotatePassword admin.SharedQuota
		user.Lock user.Unlock user.RenewLease user.ReportLockConflict user.Locks
		user.FollowUpload user.AddChat user.Append user.BeginUpload user.CancelUpload user.MarkSeen user.NameVersion user.RemoveChat
		admin.SendTestMessage user.Send user.SetFavourite user.SetOpen step.Modified step.Touch authz.PutAppPassword`,
	"concerns nodes, backups or sessions, which a restore replaces": `
		admin.Backup admin.ForgetBackup admin.CancelTicket admin.Replication admin.DeclareRollback admin.Drain
		admin.ListClosed admin.Reopen admin.GiveUpGenerations admin.BackupStatus admin.StartBackup admin.NewKeysFile admin.KeysFileStored
		admin.Invite admin.Move admin.OpenLinks admin.RestoreTested admin.Reload admin.Remove
		admin.RestoreFile admin.Revocations admin.Scrub admin.SetCapacity admin.SetPrimarySite admin.PrepareRestart admin.Witness
		authz.RevokeLogIn authz.RevokeVerifications authz.ApproveDevice authz.PutDeviceRequest authz.DenyDevice
		authz.SpendSecret authz.RemoveInvitation admin.InviteUsers admin.InvitationProgress`,
	"runs the same code as an operation that the model covers": `
		user.Delete user.Put user.Revoke user.Share user.ShareForMessage user.UpdateMessage
		user.StoreBatch`,
	"is covered by the sharing model, which also restores": `user.ReplaceAttachment`,
	"TestRestoreKeepsAFoldersRuleAndClosedLinks restores it": `
		admin.ChangeFolders admin.Undelete`,
	"saves the list of recipients who get attachments, a preference that grants no access": `
		authz.PutAccount`,
	"the tests of the audit log restore it": `
		admin.AuditErase`,
	"TestRestoreDoesNotSendAMessageThatWasDroppedFromTheOutbox restores it": `
		admin.ChangeOutbox`,
	"TestRestoreKeepsLinkEditsAndThePolicy restores it": `
		admin.ChangeSettings user.EditLink`,
	"TestRestoreKeepsTheRecipientsOfADraftsLink restores it": `
		user.AddressDraft`,
	"reads users and groups, or sets a name that grants no access": `
		admin.FindAccounts admin.AccountDetails admin.FindGroups admin.DescribeGroup admin.RenameAccount`,
	"makes the same changes as a rename through SCIM, and removes no address": `
		admin.SetPrimaryAddress`,
	"makes the same changes as ImportAccounts": `
		admin.ImportFile`,
	"TestRestoreFollowsGroupChanges restores it": `
		admin.CreateGroup admin.RenameGroup admin.DeleteGroup`,
	"writes the same record as user.EditLink": `
		admin.UnlockLink`,
	"needs a scanner, so TestRestoreServesNothingUnchecked restores it": `
		admin.DLP`,
	"TestRestoreKeepsTheSystemSender restores it": `
		admin.SetSystemSender`,
	"TestRestoreKeepsTheArchiveAddressAndItsCopies restores it": `
		admin.MailArchive`,
	"TestRestoreKeepsTheLinkToAMovedFile restores it": `
		step.Successor`,
	"needs an LDAP server, so TestRestoreKeepsTheDirectoryAndItsLeavers restores it": `
		admin.SyncLDAP`,
	"needs an LDAP server, so TestRestoreKeepsBindingsApart restores it": `
		admin.SettleLDAP`,
	"needs a source, so TestImportResumesAfterARestore and TestRestoreKeepsACutOver restore it": `
		admin.ImportDirectory admin.ImportRecords admin.ImportEntries admin.ImportContent`,
	"TestRestoreAcceptsNoLoginThatASecondFactorHasRefused restores it": `
		authz.PutSecondFactor authz.RemoveSecondFactor authz.SpendRecoveryCode authz.StartSecondFactor authz.TryTOTP`,
	"TestRestoreKeepsMailRules restores it": `
		admin.ChangeMailRules`,
	"differs from Purge only for slimmed mail, so TestOriginalSurvivesBackupAndMerge restores it": `
		user.ForcePurge`,
	"TestRestoreDropsTheScheduleAndKeepsExclusions restores it": `
		admin.StartSlim admin.SlimStatus admin.CancelSlim admin.DomainSlimming`,
	"needs other organisations, so TestRestoreKeepsPartnersUpToDate restores it": `
		admin.AddPartner admin.RemovePartner admin.TestPartner`,
}

// A new operator command, API call, drive step or change on the account pages fails this test until the restore model
// covers it, or outsideRestoreModel explains why it need not.
func TestRestoreModelIsComplete(t *testing.T) {
	t.Parallel()
	covered := operationsUsedIn(t,
		"backup/integration/restoremodel_ops_test.go", "backup/integration/restoremodel_directory_test.go")
	var exempt []string
	for _, names := range outsideRestoreModel {
		exempt = append(exempt, strings.Fields(names)...)
	}

	operations := allOperations(t)
	for _, name := range operations {
		if !covered[name] && !slices.Contains(exempt, name) {
			t.Errorf("the restore model does not cover %s", name)
		}
	}
	for _, name := range exempt {
		if covered[name] || !slices.Contains(operations, name) {
			t.Errorf("remove %s from outsideRestoreModel", name)
		}
	}
}

// allOperations lists the admin methods, user methods and drive steps, and the ledger writes that the web pages make.
func allOperations(t *testing.T) (operations []string) {
	for name := range operationsUsedIn(t, "web/userapi/*.go") {
		isField := name == "user.Members" || name == "user.Feed" || name == "user.Uploads"
		if strings.HasPrefix(name, "user.") && !isField {
			operations = append(operations, name)
		}
	}
	for method := range reflect.TypeFor[links.UserService]().Methods() {
		operations = append(operations, "user."+method.Name)
	}
	for field := range reflect.TypeFor[api.Admin]().Fields() {
		operations = append(operations, "admin."+field.Name)
	}
	for field := range reflect.TypeFor[api.DriveStep]().Fields() {
		operations = append(operations, "step."+field.Name)
	}

	// The pages call the functions of authz directly. Those that write take a Writer or ReadWriter as their first
	// parameter.
	onPages := operationsUsedIn(t, "web/session/*.go", "web/console/*.go")
	for _, file := range parseSources(t, "../authz/*.go") {
		for _, declaration := range file.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok || f.Type.Params.NumFields() == 0 || !onPages["authz."+f.Name.Name] {
				continue
			}
			if strings.HasSuffix(types.ExprString(f.Type.Params.List[0].Type), "Writer") {
				operations = append(operations, "authz."+f.Name.Name)
			}
		}
	}
	return operations
}

// operationsUsedIn returns the operations that source files mention.
func operationsUsedIn(t *testing.T, patterns ...string) map[string]bool {
	// prefixes maps the receiver of a call, as it is written in the source, to the prefix of the operation's name.
	prefixes := map[string]string{
		"m.Node.Admin()": "admin.", "m.Node.Folders": "user.", "m.Node.Folders.Members": "user.", "authz": "authz.",
		"s.Folders": "user.", "s.Folders.Members": "user.", "s.Folders.Feed": "user.", "s.Folders.Uploads": "user.",
		"s.Composer": "user.", "s.attachments": "user.", "h.uploads": "user.", "services.Folders": "user.",
	}
	used := map[string]bool{}
	for _, file := range parseSources(t, patterns...) {
		for node := range ast.Preorder(file) {
			if selector, ok := node.(*ast.SelectorExpr); ok {
				used[prefixes[types.ExprString(selector.X)]+selector.Sel.Name] = true
			}
			literal, ok := node.(*ast.CompositeLit)
			if !ok || literal.Type == nil || types.ExprString(literal.Type) != "api.DriveStep" {
				continue
			}
			for _, element := range literal.Elts {
				used["step."+types.ExprString(element.(*ast.KeyValueExpr).Key)] = true
			}
		}
	}
	return used
}

// parseSources parses the Go files that match the patterns. It includes a test file only if a pattern names it exactly.
func parseSources(t *testing.T, patterns ...string) (files []*ast.File) {
	for _, pattern := range patterns {
		names := must.Value[[]string](t)(filepath.Glob(pattern))
		if len(names) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, name := range names {
			if name == pattern || !strings.HasSuffix(name, "_test.go") {
				files = append(files, must.Value[*ast.File](t)(parser.ParseFile(token.NewFileSet(), name, nil, 0)))
			}
		}
	}
	return files
}
