package userapi

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/node/api"
)

var update = flag.Bool("update", false, "regenerate openapi.json")

// rawBody is the media type of a body that is not JSON.
type rawBody string

// An operation describes a route for the OpenAPI document.
type operation struct {
	summary  string
	query    string // query parameters as "NAME: DESCRIPTION", separated by "; "
	request  any    // nil: no body
	response any    // nil: no body, and 204
	status   []int  // possible statuses other than 200 and commonErrors
}

// commonErrors are the error statuses that any request can get.
var commonErrors = []int{
	http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnauthorized, http.StatusForbidden,
	http.StatusNotFound, http.StatusUnprocessableEntity, http.StatusInternalServerError, http.StatusServiceUnavailable,
}

// Additional error statuses of some requests.
var (
	changeErrors = []int{http.StatusConflict, http.StatusPreconditionFailed, http.StatusLocked}
	uploadErrors = []int{
		http.StatusBadRequest, http.StatusConflict, http.StatusPreconditionFailed, http.StatusRequestEntityTooLarge,
		http.StatusLocked, statusChecksumMismatch, http.StatusInsufficientStorage,
	}
)

// These types stand in for the anonymous structs that some handlers decode or return.
type (
	nameRequest struct {
		Name string `json:"name"`
	}
	rewindRequest struct {
		At time.Time `json:"at"`
	}
	shareRequest struct {
		api.Terms
		ShareTo string `json:"share_to,omitempty"`
		Note    string `json:"note,omitempty"`
	}
)

// releasedSchemaNames maps Go type names to the schema names under which they were released. Generated clients
// derive their type names from the schemas, so renaming a Go type must not rename its schema.
var releasedSchemaNames = map[string]string{
	"AccountsResponse":  "AccountsAnswer",
	"BatchResult":       "Arranged",
	"ChatsResponse":     "ChatsAnswer",
	"FilesResponse":     "FilesAnswer",
	"LinksResponse":     "LinksAnswer",
	"Listing":           "Looked",
	"Message":           "Letter",
	"MessagePreview":    "LetterPreview",
	"ReceiptResponse":   "ReceiptAnswer",
	"RejectedRecipient": "RefusedRecipient",
	"RevokeResponse":    "Revoked",
	"RewindResult":      "Rewound",
	"SearchResult":      "Found",
	"SendResult":        "LetterSent",
	"ShareResponse":     "Shared",
	"batchRequest":      "steps",
	"nameRequest":       "named",
	"rewindRequest":     "moments",
	"shareRequest":      "sharing",
}

const (
	fileBody     = rawBody("application/octet-stream")
	lookupParams = "path: relative path; after: next of the previous page; " +
		"trash: list the trash of the folder's drive; limit: page size, 1,000 by default; at: list the state at this time" +
		freshParam + outsidersParam
	outsidersParam  = "; outsiders: mark the entries that people without an account can reach"
	freshParam      = "; fresh: respond with 503 unless every committed change is included"
	attributeParams = "; modified: the modification time on the client; " +
		"executable: mark the file executable (requires modified)"
	uploadPrefix = "Resumable upload (tus 1.0.0 or draft-ietf-httpbis-resumable-upload): "
)

// operations describes every route, by its ServeMux pattern. TestOpenAPI generates openapi.json from this table and
// from the doc comments in package api.
var operations = map[string]operation{
	"GET /api/v1/files": {
		summary:  "Lists the files in the Attachments folder.",
		response: api.FilesResponse{},
	},
	"PUT /api/v1/files": {
		summary: "Stores the body as a new file in the Attachments folder.",
		query: "name: the file name; expires: the link's expiry, as a duration such as 30d or an RFC 3339 time; " +
			"to: a recipient of the message that the link is for, repeated for each",
		request:  fileBody,
		response: api.PutDone{},
		status:   uploadErrors,
	},
	"GET /api/v1/files/{id}": {
		summary:  "Downloads the newest version of a file.",
		response: fileBody,
		status:   []int{206, 304, 412, 416},
	},
	"PUT /api/v1/files/{id}": {
		summary:  "Stores the body as the newest version of a file. If the id is a link, only the recipients of its message get it.",
		query:    "everywhere: 1 also updates all messages that the file was attached to, if there are several",
		request:  fileBody,
		response: api.PutDone{},
		status:   uploadErrors,
	},
	"DELETE /api/v1/files/{id}": {
		summary:  "Permanently deletes a file.",
		query:    "force: 1 deletes even the only copy of a slimmed message's attachment",
		response: api.ReceiptResponse{},
		status:   changeErrors,
	},
	"POST /api/v1/files/{id}/links": {
		summary:  "Creates links to a file or folder.",
		request:  shareRequest{},
		response: api.ShareResponse{},
	},
	"POST /api/v1/files/{id}/choose": {
		summary:  "Creates links for a message that is being written.",
		request:  shareRequest{},
		response: api.ShareResponse{},
	},
	"GET /api/v1/links": {
		summary:  "Lists the caller's links, newest first.",
		query:    "all: include expired and revoked links; to: only links with this current or former recipient; before: next of the previous page",
		response: api.LinksResponse{},
	},
	"GET /api/v1/links/{id}": {
		summary:  "Describes a link, with its URL if that can be shown again.",
		response: api.LinkDetails{},
	},
	"PATCH /api/v1/links/{id}": {
		summary:  "Changes a link's settings without changing its URL.",
		request:  api.LinkChange{},
		response: api.LinkDetails{},
	},
	"GET /api/v1/files/{id}/members": {
		summary:  "Lists the users and groups that a file is shared with.",
		response: api.FolderMembers{},
	},
	"POST /api/v1/files/{id}/members": {
		summary:  "Shares a file with users and groups, changes their rights, or removes them. They find it in the folder with the id shared.",
		request:  api.FileMembersChange{},
		response: api.FolderMembers{},
	},
	"GET /api/v1/favourites": {
		summary:  "Lists the caller's favourite files and folders.",
		response: api.Favourites{},
	},
	"PUT /api/v1/favourites/{id}": {
		summary:  "Adds a file or folder to the caller's favourites.",
		response: nothing{},
	},
	"DELETE /api/v1/favourites/{id}": {
		summary:  "Removes a file or folder from the caller's favourites.",
		response: nothing{},
	},
	"GET /api/v1/closed": {
		summary:  "Lists the files, folders and links that a restore has closed, and that the caller may reopen.",
		response: api.ClosedList{},
	},
	"POST /api/v1/closed/reopen": {
		summary:  "Reopens files, folders and links that a restore has closed.",
		request:  api.ReopenRequest{},
		response: api.Reopened{},
		status:   []int{http.StatusConflict},
	},
	"GET /api/v1/colleagues": {
		summary:  "Searches for other users.",
		query:    "q: part of a name or an address",
		response: api.Colleagues{},
	},
	"GET /api/v1/drive/{id}/activity": {
		summary:  "Lists the latest changes in a folder and its subfolders.",
		response: api.FolderEvents{},
	},
	"GET /api/v1/drive/{id}/access": {
		summary:  "Lists who has access to a file or folder, and through what.",
		query:    "path: relative path",
		response: api.Access{},
	},
	"POST /api/v1/access/preview": {
		summary:  "Reports who would gain or lose access through an action, without performing it.",
		request:  api.AccessAction{},
		response: api.AccessChange{},
		status:   append([]int{507}, changeErrors...),
	},
	"GET /api/v1/audit.csv": {
		summary:  "Exports the audit log as CSV. It takes the same filters as /api/v1/audit.",
		response: rawBody("text/csv"),
	},
	"GET /api/v1/link-policy": {
		summary:  "Returns the organisation's sharing policy as it applies to the caller.",
		response: api.LinkPolicy{},
	},
	"GET /api/v1/settings": {
		summary:  "Returns the organisation's sharing policy and branding. Requires a role.",
		response: api.Settings{},
	},
	"PATCH /api/v1/settings": {
		summary:  "Changes the organisation's sharing policy or branding. Requires the administrator role.",
		request:  api.SettingsChange{},
		response: api.Settings{},
	},
	"DELETE /api/v1/links/{id}": {
		summary: "Revokes a link, or withdraws a file from its message.",
		query: "recipient: revoke it only for this address; " +
			"file: withdraw only the file with this ID or name, from all links of the message; " +
			"as_sent: 1 to withdraw only the sent version of that file",
		response: api.RevokeResponse{},
	},
	"GET /api/v1/links/{id}/message": {
		summary:  "Downloads the original of the message that carried a link.",
		response: rawBody("message/rfc822"),
		status:   []int{206, 416},
	},
	"GET /api/v1/chats": {
		summary:  "Lists the chats that links can be posted to.",
		response: api.ChatsResponse{},
	},
	"PUT /api/v1/chats/{name}": {
		summary:  "Adds a personal chat.",
		request:  api.ChatRequest{},
		response: nothing{},
	},
	"DELETE /api/v1/chats/{name}": {summary: "Removes a personal chat.", response: nothing{}},
	"GET /api/v1/drive": {
		summary:  "Lists the root folder, or the entry at a path.",
		query:    lookupParams,
		response: api.Listing{},
	},
	"GET /api/v1/drive/{id}": {
		summary:  "Returns a file, or a folder with its children.",
		query:    lookupParams,
		response: api.Listing{},
		status:   []int{http.StatusGone},
	},
	"PUT /api/v1/drive": {
		summary:  "Stores the body as a file at a path.",
		query:    "path: the file's path; beside: use the next free name if the name is taken" + attributeParams,
		request:  fileBody,
		response: api.DriveEntry{},
		status:   append([]int{104, 201}, uploadErrors...),
	},
	"PUT /api/v1/drive/{id}": {
		summary:  "Stores the body as a file in a folder, or as a new version of a file.",
		query:    "path: relative path; beside: use the next free name if the name is taken" + attributeParams,
		request:  fileBody,
		response: api.DriveEntry{},
		status:   append([]int{104, 201}, uploadErrors...),
	},
	"POST /api/v1/drive": {
		summary:  "Creates, moves, copies, deletes and restores entries in one atomic batch.",
		request:  batchRequest{},
		response: api.BatchResult{},
		status:   append([]int{507}, changeErrors...),
	},
	"POST /api/v1/drive/{id}/rewind": {
		summary:  "Restores a folder to its state at an earlier time.",
		request:  rewindRequest{},
		response: api.RewindResult{},
		status:   changeErrors,
	},
	"DELETE /api/v1/drive/{id}": {
		summary:  "Permanently deletes entries in the trash.",
		query:    "force: 1 deletes even the only copy of a slimmed message's attachment",
		response: nothing{},
		status:   changeErrors,
	},
	"GET /api/v1/drive/{id}/chunks": {
		summary:  "Returns the chunking and chunk-naming keys of an entry's drive.",
		response: api.ChunkKeys{},
	},
	"POST /api/v1/drive/{id}/chunks": {
		summary:  "Reports which chunks the drive has. An upload of type application/vnd.valise.delta can omit them.",
		request:  api.ChunkNames{},
		response: api.KnownChunks{},
	},
	"POST /api/v1/drive/{id}/copy": {
		summary:  "Copies a file or folder, or moves it to another drive. Repeat an interrupted request to resume it.",
		request:  api.CopyRequest{},
		response: api.BatchResult{},
		status:   append([]int{507}, changeErrors...),
	},
	"GET /api/v1/changes": {
		summary: "Returns the changes after a cursor, as server-sent events if Accept requests them.",
		query: "since: cursor; from: read the retained history since this time (not as events); " +
			"content: include the content of a few small files; " +
			"uploads: list the account's running uploads, and stop waiting when their ids differ from these, separated by spaces; " +
			"locks: list the locks that have changed since this position, or all for 0, and stop waiting if there are any; " +
			"wait: seconds to wait for the first change; limit: page size, 1,000 by default" + freshParam,
		response: api.DriveChanges{},
	},
	"GET /api/v1/uploads/{id}/content": {
		summary:  "Streams the content of one of the account's running uploads as it arrives, without its last bytes.",
		response: rawBody("application/octet-stream"),
	},
	"POST /api/v1/batch/lookup": {
		summary:  "Returns many entries or listings, or whole trees. Repeat it with the remaining lookups until there are none.",
		request:  api.LookupBatch{},
		response: api.Listings{},
		status:   []int{http.StatusGone},
	},
	"POST /api/v1/batch/actions": {
		summary:  "Copies, permanently deletes or previews many entries, and returns a result for each.",
		request:  api.ActionBatch{},
		response: api.ActionResults{},
	},
	"POST /api/v1/batch/chunks": {
		summary:  "Reports which chunks the drive has, for each of up to 1,000 files.",
		request:  api.ChunkBatch{},
		response: api.KnownChunkBatch{},
	},
	"POST /api/v1/batch/upload": {
		summary:  "Stores up to 1,000 files, and returns a result for each. A file is a line of JSON followed by its content.",
		request:  rawBody(filebatch.MediaType),
		response: api.UploadResults{},
		status:   []int{http.StatusUnsupportedMediaType},
	},
	"POST /api/v1/batch/download": {
		summary:  "Downloads up to 1,000 files of at most 256 KiB. A file is a line of JSON followed by its content.",
		request:  api.DownloadRequest{},
		response: rawBody(filebatch.MediaType),
	},
	"GET /api/v1/zip": {
		summary:  "Downloads files and folders as a ZIP archive.",
		query:    "id: a file or folder (repeatable)",
		response: rawBody("application/zip"),
	},
	"GET /api/v1/search": {
		summary: "Finds files and folders.",
		query: "q: words in the name; kind: image, video, audio, document, pdf, table, presentation, archive, " +
			"mail or folder; since: earliest modification time; until: latest modification time; " +
			"with: address of a recipient or folder member; shared: only entries that others can open; " +
			"content: also match the text of documents, subjects and correspondents, with quotes for exact words; " +
			"person: name or address of a sender, a recipient, or the user who saved the newest version, " +
			"which implies content; " +
			"unread: only documents whose text is not fully searchable, with the reason, which implies content; " +
			"limit: maximum number of entries, 100 by default" + outsidersParam,
		response: api.SearchResult{},
	},
	"GET /api/v1/files/{id}/searchability": {
		summary:  "Says whether a search finds a file by its contents, or why not.",
		response: api.Searchability{},
	},
	"GET /api/v1/files/{id}/versions": {
		summary:  "Lists the versions of a file, the newest first.",
		response: api.FileVersions{},
	},
	"GET /api/v1/files/{id}/versions/{version}": {
		summary:  "Downloads one version of a file.",
		response: fileBody,
		status:   []int{206, 304, 412, 416},
	},
	"GET /api/v1/files/{id}/versions/{version}/chunks": {
		summary:  "Lists the first 100,000 chunks of a version, so that a device fetches only the ranges that it lacks.",
		response: api.VersionChunks{},
	},
	"PATCH /api/v1/files/{id}/versions/{version}": {
		summary:  "Names a version, which exempts it from pruning.",
		request:  nameRequest{},
		response: nothing{},
		status:   []int{http.StatusPreconditionFailed},
	},
	"DELETE /api/v1/files/{id}/versions/{version}": {
		summary:  "Permanently deletes an older version.",
		response: nothing{},
		status:   changeErrors,
	},
	"POST /api/v1/files/{id}/versions/{version}/newest": {
		summary:  "Restores an older version by adding a copy of it as the newest.",
		response: api.DriveEntry{},
		status:   changeErrors,
	},
	"POST /api/v1/files/{id}/links/{link}/newest": {
		summary:  "Gives a link's message the newest version. For a folder, it confirms the link after a move, or else includes restored files.",
		query:    "live: 1 also lets the link follow later changes; pinned: 1 ends that; version: pins the link to this version instead",
		response: api.PutDone{},
		status:   changeErrors,
	},
	"PUT /api/v1/links/{id}/recipients": {
		summary:  "Decides again who can open a link that a mail client has requested for a message.",
		request:  api.DraftRecipients{},
		response: api.LinkDetails{},
		status:   changeErrors,
	},
	"POST /api/v1/links/{id}/replace": {
		summary:  "Gives a link's message the right file, and takes the wrong one from its recipients.",
		request:  api.Replacement{},
		response: api.ReplacementResult{},
		status:   changeErrors,
	},
	"POST /api/v1/shared": {
		summary:  "Creates a shared folder.",
		request:  api.ShareFolderRequest{},
		response: api.ShareFolderResponse{},
		status:   changeErrors,
	},
	"GET /api/v1/shared": {
		summary:  "Lists the caller's shared folders, and marks the new ones.",
		response: api.MyShared{},
	},
	"POST /api/v1/shared/{id}/seen": {
		summary:  "Marks a shared folder as seen.",
		response: nothing{},
	},
	"GET /api/v1/shared/{id}/links": {
		summary:  "Lists all members' links into a shared folder, without their recipients.",
		response: api.FolderLinks{},
	},
	"DELETE /api/v1/shared/{id}/links/{link}": {
		summary:  "Revokes a link's access to a shared folder.",
		response: api.RevokeResponse{},
	},
	"GET /api/v1/activity": {
		summary:  "Reports who last changed entries, who has them open, and how many links they have.",
		query:    "id: a file or folder (repeatable, up to 200)",
		response: api.Activities{},
	},
	"GET /api/v1/files/{id}/links": {
		summary:  "Lists the caller's active links to a file or folder.",
		response: api.LinksResponse{},
	},
	"PUT /api/v1/files/{id}/open": {
		summary:  "Shows other users for 150 seconds that the caller has a file open.",
		response: nothing{},
	},
	"DELETE /api/v1/files/{id}/open": {
		summary:  "Shows other users that the caller has closed a file.",
		response: nothing{},
	},
	"GET /api/v1/locks": {
		summary:  "Lists the locked files in the caller's drive and shared folders.",
		response: api.FileLocks{},
	},
	"PUT /api/v1/locks/lease": {
		summary:  "Keeps this device's automatic locks for at least five minutes.",
		response: api.Lease{},
		status:   []int{http.StatusConflict},
	},
	"PUT /api/v1/files/{id}/lock": {
		summary:  "Makes a file read-only for everyone but the caller.",
		query:    "holder: a name for the client, which makes the lock end with the device's lease",
		response: api.FileLock{},
		status:   []int{http.StatusConflict, http.StatusLocked},
	},
	"DELETE /api/v1/files/{id}/lock": {
		summary:  "Ends the caller's locks on a file.",
		query:    "holder: end only the lock of this client; break: end another user's lock, and tell them",
		response: nothing{},
		status:   []int{http.StatusLocked},
	},
	"POST /api/v1/files/{id}/lock/conflict": {
		summary:  "Tells a lock's holder that the caller keeps a refused save as a conflict copy.",
		response: nothing{},
		status:   []int{http.StatusConflict},
	},
	"POST /api/v1/letters/preview": {
		summary:  "Returns the text that a message's recipients would get.",
		request:  api.Message{},
		response: api.MessagePreview{},
	},
	"GET /api/v1/groups": {
		summary:  "Lists groups that a folder can be shared with.",
		response: api.GroupNames{},
	},
	"GET /api/v1/shared/{id}/members": {
		summary:  "Lists the members of a shared folder.",
		response: api.FolderMembers{},
	},
	"POST /api/v1/shared/{id}/members": {
		summary:  "Adds, changes or removes a member of a shared folder.",
		request:  api.FolderMember{},
		response: api.FolderMembers{},
		status:   changeErrors,
	},
	"GET /api/v1/letters/senders": {
		summary:  "Lists the addresses that the caller can send from.",
		response: api.Senders{},
	},
	"POST /api/v1/letters": {
		summary:  "Sends mail with links to files and folders.",
		request:  api.Message{},
		response: api.SendResult{},
	},
	"OPTIONS /api/v1/uploads": {summary: uploadPrefix + "lists the supported protocols."},
	"POST /api/v1/uploads": {
		summary:  uploadPrefix + "starts an upload.",
		query:    "in: id of the folder; path: the file's path in that folder" + attributeParams,
		response: api.UploadState{},
		status:   append([]int{104, 201, 415}, uploadErrors...),
	},
	"GET /api/v1/uploads/{id}": {
		summary:  uploadPrefix + "returns the current offset.",
		response: api.UploadState{},
		status:   append([]int{204}, uploadErrors...),
	},
	"PATCH /api/v1/uploads/{id}": {
		summary:  uploadPrefix + "appends.",
		request:  fileBody,
		response: api.DriveEntry{},
		status:   append([]int{204, 415}, uploadErrors...),
	},
	"PUT /api/v1/uploads/{id}": {
		summary:  uploadPrefix + "appends a part that Content-Range names.",
		request:  fileBody,
		response: api.DriveEntry{},
		status:   append([]int{204}, uploadErrors...),
	},
	"POST /api/v1/uploads/{id}": {
		summary:  uploadPrefix + "for clients that can send neither PATCH nor DELETE.",
		request:  fileBody,
		response: api.DriveEntry{},
		status:   append([]int{204, 415}, uploadErrors...),
	},
	"DELETE /api/v1/uploads/{id}": {
		summary: uploadPrefix + "cancels the upload.",
		status:  []int{412},
	},
	"GET /api/v1/audit": {
		summary: "Streams the audit log, oldest first.",
		query: "file: id; account: id or address; link: URL or id; message-id: a Message-ID; " +
			"to: address of a recipient; since: time or date; until: time or date",
		response: rawBody("application/x-ndjson"),
	},
	"POST /api/v1/audit/messages/{id}": {
		summary:  "Downloads an original message, and records the access in the audit log.",
		response: rawBody("message/rfc822"),
	},
	"GET /api/v1/accounts": {summary: "Lists accounts.", response: api.AccountsResponse{}},
	"POST /api/v1/accounts": {
		summary:  "Adds an account.",
		request:  api.AccountRequest{},
		response: api.AccountInvited{},
	},
	"POST /api/v1/accounts/{id}": {
		summary:  "Changes an account.",
		request:  api.ChangeAccountRequest{},
		response: api.AccountStatus{},
	},
	"POST /api/v1/accounts/{id}/invitation": {
		query:    "send: 1 also emails the invitation",
		summary:  "Creates a new invitation for an account.",
		response: api.AccountInvited{},
	},
}

// TestOpenAPI checks that openapi.json matches the routes and types. With -update, it regenerates the file.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	routes := newTestServer(unauthenticated).routes()
	if diff := cmp.Diff(slices.Sorted(maps.Keys(routes)), slices.Sorted(maps.Keys(operations))); diff != "" {
		t.Fatalf("routes and operations differ (-routes +operations)\n%s", diff)
	}

	g := generator{comments: comments(t), schemas: map[string]any{}}
	data, err := json.MarshalIndent(g.document(), "", " ")
	if err != nil {
		t.Fatal(err)
	}
	data = append(data, '\n')

	if *update {
		if err := os.WriteFile("openapi.json", data, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := cmp.Diff(string(document), string(data)); diff != "" {
		t.Errorf("openapi.json is out of date: run this test with -update (-document +source)\n%s", diff)
	}
}

// comments returns the doc comments of the API's types and fields, under keys such as "Message" and "Message.To".
func comments(t *testing.T) map[string]string {
	t.Helper()
	docs := map[string]string{}
	files, err := filepath.Glob("../../api/*.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range files {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			if decl, ok := n.(*ast.GenDecl); ok && decl.Tok == token.TYPE {
				addTypeComments(docs, decl)
			}
			return true
		})
	}
	return docs
}

// addTypeComments adds the comments of the types in decl, and of their fields, to docs.
func addTypeComments(docs map[string]string, decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		typ := spec.(*ast.TypeSpec)
		docs[typ.Name.Name] = commentText(decl.Doc)
		structType, ok := typ.Type.(*ast.StructType)
		if !ok {
			continue
		}
		for _, field := range structType.Fields.List {
			text := strings.TrimSpace(commentText(field.Doc) + " " + commentText(field.Comment))
			for _, id := range field.Names {
				docs[typ.Name.Name+"."+id.Name] = text
			}
		}
	}
}

func commentText(c *ast.CommentGroup) string {
	if c == nil {
		return ""
	}
	return strings.Join(strings.Fields(c.Text()), " ")
}

// A generator builds the OpenAPI document, and converts Go types to JSON Schema.
type generator struct {
	comments map[string]string
	schemas  map[string]any
}

type object = map[string]any

var pathParam = regexp.MustCompile(`\{(\w+)\}`)

// document returns the root object of the OpenAPI document.
func (g *generator) document() any {
	paths := object{}
	for pattern, op := range operations {
		method, path, _ := strings.Cut(pattern, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path].(object)[strings.ToLower(method)] = g.operation(path, op)
	}

	return object{
		"openapi": "3.1.0",
		"info": object{
			"title": "Valise", "version": "1",
			"description": "The HTTP API that every node offers to users' apps and scripts. " +
				"Authenticate with a token from \"My account\", as a Bearer token or as the Basic password.",
		},
		"paths":    paths,
		"security": []any{object{"token": []any{}}, object{"basic": []any{}}},
		"components": object{
			"schemas": g.schemas,
			"securitySchemes": object{
				"token": object{"type": "http", "scheme": "bearer"},
				"basic": object{"type": "http", "scheme": "basic"},
			},
		},
	}
}

// operation returns the OpenAPI Operation Object of a route.
func (g *generator) operation(path string, op operation) object {
	spec := object{"summary": op.summary}
	if parameters := parametersOf(path, op); len(parameters) > 0 {
		spec["parameters"] = parameters
	}
	if op.request != nil {
		spec["requestBody"] = object{"content": g.body(op.request)}
	}
	spec["responses"] = g.responses(op)
	return spec
}

// parametersOf describes the path and query parameters of a route.
func parametersOf(path string, op operation) []any {
	var parameters []any
	for _, found := range pathParam.FindAllStringSubmatch(path, -1) {
		parameters = append(parameters, object{
			"name":     found[1],
			"in":       "path",
			"required": true,
			"schema":   object{"type": "string"},
		})
	}
	for item := range strings.SplitSeq(op.query, "; ") {
		if name, description, ok := strings.Cut(item, ": "); ok {
			parameters = append(parameters, object{
				"name":        name,
				"in":          "query",
				"description": description,
				"schema":      object{"type": "string"},
			})
		}
	}
	return parameters
}

// responses describes the possible responses of a route, by status.
func (g *generator) responses(op operation) object {
	responses := object{}
	if op.response == nil {
		responses["204"] = object{"description": "done"}
	} else {
		responses["200"] = object{"description": "done", "content": g.body(op.response)}
	}

	for _, status := range slices.Concat(commonErrors, op.status) {
		response := object{"description": strings.ToLower(http.StatusText(status))}
		switch {
		case status >= 400 && status != http.StatusRequestedRangeNotSatisfiable:
			response["content"] = object{api.ProblemType: object{"schema": g.schema(reflect.TypeFor[api.Problem]())}}
		case status == http.StatusCreated:
			response["content"] = g.body(api.UploadState{})
		case status == http.StatusPartialContent:
			response["content"] = g.body(op.response)
		}
		if status == statusChecksumMismatch {
			response["description"] = "checksum mismatch (tus clients only)"
		}
		if status == statusResumable {
			response["description"] = "the upload can be resumed at the URL in Location"
		}
		responses[fmt.Sprint(status)] = response
	}
	return responses
}

func (g *generator) body(v any) object {
	if media, ok := v.(rawBody); ok {
		return object{string(media): object{}}
	}
	return object{"application/json": object{"schema": g.schema(reflect.TypeOf(v))}}
}

// schema returns the JSON Schema of t. A struct is added to g.schemas and returned as a reference.
func (g *generator) schema(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[time.Duration]():
		return object{"type": "integer", "description": "nanoseconds"}
	case reflect.TypeFor[json.RawMessage]():
		return object{}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return g.schema(t.Elem())
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": g.schema(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": g.schema(t.Elem())}
	case reflect.Struct:
		name, renamed := releasedSchemaNames[t.Name()]
		if !renamed {
			name = t.Name()
		}
		if g.schemas[name] == nil {
			g.schemas[name] = object{} // a placeholder, for recursive types
			g.schemas[name] = g.fields(t)
		}
		return object{"$ref": "#/components/schemas/" + name}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	}
	return object{"type": "integer"}
}

// fields returns the schema of a struct. Embedded structs are flattened, and fields without tag options are required.
func (g *generator) fields(t reflect.Type) object {
	properties, required := object{}, []string{}
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			inner := g.fields(f.Type)
			maps.Copy(properties, inner["properties"].(object))
			if more, ok := inner["required"].([]string); ok {
				required = append(required, more...)
			}
			continue
		case !f.IsExported() || name == "-" || name == "":
			continue
		}

		s := g.schema(f.Type)
		if description := g.comments[t.Name()+"."+f.Name]; description != "" {
			if unit, ok := s["description"].(string); ok {
				description = unit + "; " + description
			}
			s["description"] = description
		}
		properties[name] = s
		if options == "" {
			required = append(required, name)
		}
	}

	schema := object{"type": "object", "properties": properties}
	if len(required) > 0 {
		slices.Sort(required)
		schema["required"] = required
	}
	if description := g.comments[t.Name()]; description != "" {
		schema["description"] = description
	}
	return schema
}
