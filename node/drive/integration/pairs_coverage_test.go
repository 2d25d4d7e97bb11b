package integration

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/web/userapi"
)

// notInPairs lists what the table of pairs leaves out, by reason. Add an operation to the table instead, if you can.
var notInPairs = map[string]string{
	"it changes no tree, member, link or lock": `
		POST /access/preview, POST /accounts, POST /accounts/{id}/invitation, POST /audit/messages/{id}, POST /batch/chunks,
		POST /batch/download, POST /batch/lookup, DELETE /chats/{name}, PUT /chats/{name}, POST /drive/{id}/chunks,
		DELETE /favourites/{id}, PUT /favourites/{id}, POST /files/{id}/lock/conflict, DELETE /files/{id}/open, PUT /files/{id}/open,
		POST /letters/preview, PUT /locks/lease, PATCH /settings, POST /shared/{id}/seen, OPTIONS /uploads, DELETE /uploads/{id},

		WebDAV OPTIONS, WebDAV GET, WebDAV HEAD, WebDAV PROPFIND, WebDAV PROPPATCH,

		step version, step if, step since, step new,

		Check, MailProblems, Reload, PrepareRestart, Scrub, LostFiles, Invite, CancelTicket, Remove, Drain, Move, Witness, Replication,
		SetCapacity, SetPrimarySite, RotateKeys, RenameAccount, SetPrimaryAddress, ImportFile, AddAccount, InviteAccount, InviteUsers,
		ImportAccounts, Quota, AddPassword, Credentials, Groups, CreateGroup, RenameGroup, Providers, AddProvider, RemoveProvider,
		ConfigureSCIM, LoginPolicy, AddDomain, TestDomain, SendTestMessage, SetSystemSender, RemoveDomain, AddMailbox, SetAliases,
		TestMailbox, RotatePassword, RemoveMailbox, SlimStatus, CancelSlim, DomainSlimming, MailStats, ChangeMailRules, ExplainMail,
		ChangeOutbox, MailArchive, DLP, TestScanners, Original, Chats, AddChat, RemoveChat, Files, DriveFiles, Receipt, AllShared,
		SharedQuota, Links, ChangeSettings, AddPartner, TestPartner, RemovePartner, Backup, Backups, StartBackup, NewKeysFile,
		KeysFileStored, ForgetBackup, GiveUpGenerations, RestoreTested, ListClosed, AuditHeads, AuditVerify, AuditErase,
		Retention, Holds, Export, ImportDirectory, ImportRecords`,

	"it runs the transactions of an operation in the table": `
		POST /batch/actions, PUT /drive, DELETE /files/{id}, PUT /files/{id}, POST /letters, PATCH /uploads/{id}, POST /uploads/{id},
		PUT /uploads/{id}, POST /accounts/{id}, Share, Revoke, ChangeFolders, DeleteGroup, SyncLDAP, SettleLDAP`,

	"it only adds a file under Attachments": `PUT /files, StartSlim`,

	"it needs a restore or a rollback, which the restore model plays": `
		POST /closed/reopen, DeclareRollback, RestoreFile, OpenLinks, Reopen, UnlockLink`,
}

func TestEveryOperationIsInTheTableOfPairs(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	for _, op := range pairOperations {
		s.reset()
		op.run(s)
	}

	all := slices.Concat(apiRoutes(t), webDAVMethods(s), stepFields(), adminOperationNames())
	exempt := map[string]bool{}
	for _, names := range notInPairs {
		for name := range strings.SplitSeq(names, ",") {
			name = strings.TrimSpace(name)
			exempt[name] = true
			if s.used[name] || !slices.Contains(all, name) {
				t.Errorf("remove %q from notInPairs", name)
			}
		}
	}
	for _, name := range all {
		if !s.used[name] && !exempt[name] {
			t.Errorf("add %q to pairOperations, or to notInPairs", name)
		}
	}
}

// apiRoutes returns the routes of the HTTP API that may change something.
func apiRoutes(t *testing.T) (routes []string) {
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	must.OK(t, json.Unmarshal(userapi.Document(), &document))
	for path, methods := range document.Paths {
		for method := range methods {
			if method != "get" && method != "head" {
				routes = append(routes, strings.ToUpper(method)+" "+strings.TrimPrefix(path, "/api/v1"))
			}
		}
	}
	return routes
}

func stepFields() (names []string) {
	for field := range reflect.TypeFor[api.DriveStep]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		names = append(names, "step "+name)
	}
	return names
}

// adminOperationNames omits the operations that are declared as reading.
func adminOperationNames() (names []string) {
	for field := range reflect.TypeFor[api.Admin]().Fields() {
		if !strings.HasPrefix(field.Tag.Get("route"), "GET") && field.Tag.Get("console") != "read" {
			names = append(names, field.Name)
		}
	}
	return names
}

func webDAVMethods(s *scene) (names []string) {
	client := nodetest.DAVClient{Client: s.ann.Client, T: s.t, Address: s.ann.Address}
	for method := range strings.SplitSeq(client.Do(200, "OPTIONS ").Get("Allow"), ",") {
		names = append(names, "WebDAV "+strings.TrimSpace(method))
	}
	return names
}
