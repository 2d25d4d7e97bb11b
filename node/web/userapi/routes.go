package userapi

import (
	"maps"
	"net/http"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
)

// A right is the permission that a route requires.
type right struct {
	op     authz.Op
	object authz.Object
}

// A handler serves an authorised request. If it returns an error, the server sends the problem response.
type handler func(w http.ResponseWriter, r *http.Request, c authtypes.Caller) error

// A route pairs a handler with the permission that it requires.
type route struct {
	right
	handle       handler
	allowPartial bool // the request may have a Content-Range header
}

func (required right) allows(h handler) route { return route{right: required, handle: h} }

// routes returns all routes by their ServeMux pattern.
func (s *userServer) routes() map[string]route {
	var (
		listDrive   = right{authz.List, authz.Drive}
		readDrive   = right{authz.Get, authz.Drive}
		addToDrive  = right{authz.Put, authz.Drive}
		changeDrive = right{authz.Change, authz.Drive}
		// A restricted token lacks this right. So it learns nothing about recipients, enclosing folders, or what happened in
		// a subfolder before it was moved there, and gets no link's URL, which gives as much access as a new link.
		shareDrive = right{authz.Share, authz.Drive}

		shareAttachments = right{authz.Share, authz.Attachments}
		chooseForMail    = right{authz.Choose, authz.Attachments} // weaker: only for a message that is being written
		listLinks        = right{authz.List, authz.Grants}
	)
	routes := map[string]route{
		// Attachments.
		"GET /api/v1/files":         right{authz.List, authz.Attachments}.allows(s.files),
		"PUT /api/v1/files":         right{authz.Put, authz.Attachments}.allows(s.put),
		"GET /api/v1/files/{id}":    right{authz.Get, authz.Attachments}.allows(s.get),
		"PUT /api/v1/files/{id}":    right{authz.Change, authz.Attachments}.allows(s.put),
		"DELETE /api/v1/files/{id}": right{authz.Change, authz.Attachments}.allows(jsonRoute(s.remove)),

		// Links.
		"POST /api/v1/files/{id}/links":               shareAttachments.allows(jsonRoute(s.share)),
		"POST /api/v1/files/{id}/choose":              chooseForMail.allows(jsonRoute(s.choose)),
		"GET /api/v1/files/{id}/links":                listLinks.allows(callWithID(s.Folders.LinksTo)),
		"POST /api/v1/files/{id}/links/{link}/newest": shareDrive.allows(jsonRoute(s.updateMessage)),
		"GET /api/v1/links":                           listLinks.allows(jsonRoute(s.links)),
		"GET /api/v1/links/{id}":                      shareDrive.allows(callWithID(s.Links.Link)),
		"PATCH /api/v1/links/{id}":                    shareDrive.allows(callWithIDAndBody(s.Links.EditLink)),
		"DELETE /api/v1/links/{id}":                   right{authz.Revoke, authz.Grants}.allows(jsonRoute(s.revoke)),
		"GET /api/v1/links/{id}/message":              right{authz.Get, authz.Grants}.allows(s.message),
		"POST /api/v1/links/{id}/replace":             shareDrive.allows(callWithIDAndBody(s.Links.ReplaceAttachment)),
		"PUT /api/v1/links/{id}/recipients":           shareDrive.allows(callWithIDAndBody(s.Links.AddressDraft)),
		"GET /api/v1/link-policy":                     chooseForMail.allows(call(s.Links.LinkPolicy)),

		// Chats, and email messages ("letters").
		"GET /api/v1/chats":            listLinks.allows(jsonRoute(s.chats)),
		"PUT /api/v1/chats/{name}":     shareAttachments.allows(withBody(s.addChat)),
		"DELETE /api/v1/chats/{name}":  shareAttachments.allows(jsonRoute(s.removeChat)),
		"GET /api/v1/letters/senders":  shareDrive.allows(call(s.Composer.Senders)),
		"POST /api/v1/letters/preview": shareDrive.allows(withMessage(s.Composer.Preview)),
		"POST /api/v1/letters":         shareDrive.allows(withMessage(s.Composer.Send)),

		// Files and folders.
		"GET /api/v1/drive":                    listDrive.allows(jsonRoute(s.lookup)),
		"GET /api/v1/drive/{id}":               listDrive.allows(jsonRoute(s.lookup)),
		"PUT /api/v1/drive":                    addToDrive.allows(s.store),
		"PUT /api/v1/drive/{id}":               addToDrive.allows(s.store),
		"POST /api/v1/drive":                   changeDrive.allows(withBody(s.batchUpdate)),
		"POST /api/v1/drive/{id}/rewind":       changeDrive.allows(withBody(s.rewind)),
		"DELETE /api/v1/drive/{id}":            changeDrive.allows(jsonRoute(s.purge)),
		"GET /api/v1/drive/{id}/chunks":        changeDrive.allows(callWithID(s.Folders.ChunkKeys)),
		"POST /api/v1/drive/{id}/chunks":       changeDrive.allows(withBody(s.knownChunks)),
		"POST /api/v1/drive/{id}/copy":         changeDrive.allows(callWithIDAndBody(s.Folders.Copy)),
		"GET /api/v1/changes":                  listDrive.allows(s.changes),
		"POST /api/v1/batch/lookup":            listDrive.allows(callWithBody(s.Folders.LookupBatch)),
		"POST /api/v1/batch/actions":           listDrive.allows(withBody(s.actionBatch)),
		"POST /api/v1/batch/chunks":            changeDrive.allows(withBody(s.knownChunkBatch)),
		"POST /api/v1/batch/upload":            addToDrive.allows(s.uploadBatch),
		"POST /api/v1/batch/download":          readDrive.allows(s.limitedBatchDownload()),
		"GET /api/v1/uploads/{id}/content":     readDrive.allows(s.followUpload),
		"GET /api/v1/zip":                      readDrive.allows(s.archive),
		"GET /api/v1/search":                   listDrive.allows(jsonRoute(s.search)),
		"GET /api/v1/files/{id}/searchability": readDrive.allows(callWithID(s.Folders.Searchability)),

		// Versions.
		"GET /api/v1/files/{id}/versions":                   listDrive.allows(callWithID(s.Folders.Versions)),
		"GET /api/v1/files/{id}/versions/{version}":         readDrive.allows(s.downloadVersion),
		"GET /api/v1/files/{id}/versions/{version}/chunks":  readDrive.allows(jsonRoute(s.versionChunks)),
		"PATCH /api/v1/files/{id}/versions/{version}":       changeDrive.allows(jsonRoute(s.nameVersion)),
		"DELETE /api/v1/files/{id}/versions/{version}":      changeDrive.allows(jsonRoute(s.deleteVersion)),
		"POST /api/v1/files/{id}/versions/{version}/newest": changeDrive.allows(jsonRoute(s.restoreVersion)),

		// Activity and favourites.
		"GET /api/v1/activity":            listDrive.allows(jsonRoute(s.activity)),
		"GET /api/v1/drive/{id}/activity": shareDrive.allows(callWithID(s.Folders.FolderActivity)),
		"PUT /api/v1/files/{id}/open":     readDrive.allows(jsonRoute(s.setOpen)),
		"DELETE /api/v1/files/{id}/open":  readDrive.allows(jsonRoute(s.setOpen)),
		"GET /api/v1/favourites":          listDrive.allows(call(s.Folders.Favourites)),
		"PUT /api/v1/favourites/{id}":     changeDrive.allows(jsonRoute(s.setFavourite)),
		"DELETE /api/v1/favourites/{id}":  changeDrive.allows(jsonRoute(s.setFavourite)),

		// Locks.
		"GET /api/v1/locks":                     listDrive.allows(call(s.Folders.Locks)),
		"PUT /api/v1/locks/lease":               changeDrive.allows(call(s.Folders.RenewLease)),
		"PUT /api/v1/files/{id}/lock":           changeDrive.allows(jsonRoute(s.lock)),
		"DELETE /api/v1/files/{id}/lock":        changeDrive.allows(jsonRoute(s.unlock)),
		"POST /api/v1/files/{id}/lock/conflict": changeDrive.allows(jsonRoute(s.reportLockConflict)),

		// Sharing with colleagues.
		"POST /api/v1/shared":                     shareDrive.allows(withBody(s.shareFolder)),
		"GET /api/v1/shared":                      listDrive.allows(call(s.Folders.Members.MyShared)),
		"POST /api/v1/shared/{id}/seen":           shareDrive.allows(jsonRoute(s.markSeen)),
		"GET /api/v1/shared/{id}/links":           shareDrive.allows(callWithID(s.Folders.FolderLinks)),
		"DELETE /api/v1/shared/{id}/links/{link}": shareDrive.allows(jsonRoute(s.revokeFolderLink)),
		"GET /api/v1/shared/{id}/members":         listDrive.allows(callWithID(s.Folders.Members.FolderMembers)),
		"POST /api/v1/shared/{id}/members":        shareDrive.allows(callWithIDAndBody(s.Folders.Members.ChangeFolderMember)),
		"GET /api/v1/files/{id}/members":          shareDrive.allows(callWithID(s.Folders.Members.FileMembers)),
		"POST /api/v1/files/{id}/members":         shareDrive.allows(withBody(s.changeFileMembers)),
		"GET /api/v1/groups":                      shareDrive.allows(jsonRoute(s.groups)),
		"GET /api/v1/colleagues":                  shareDrive.allows(jsonRoute(s.colleagues)),
		"GET /api/v1/drive/{id}/access":           shareDrive.allows(jsonRoute(s.access)),
		"POST /api/v1/access/preview":             shareDrive.allows(callWithBody(s.Folders.PreviewAccess)),

		// What a restore has closed.
		"GET /api/v1/closed":         shareDrive.allows(call(s.Reopening.ListClosed)),
		"POST /api/v1/closed/reopen": shareDrive.allows(callWithBody(s.Reopening.Reopen)),

		// For administrators and auditors. Reading a message uses POST because it writes an audit event.
		"GET /api/v1/audit":                     right{authz.Get, authz.AuditLog}.allows(s.audit),
		"GET /api/v1/audit.csv":                 right{authz.Get, authz.AuditLog}.allows(s.audit),
		"POST /api/v1/audit/messages/{id}":      right{authz.Get, authz.Messages}.allows(s.readMessage),
		"GET /api/v1/accounts":                  right{authz.List, authz.AllAccounts}.allows(jsonRoute(s.accounts)),
		"POST /api/v1/accounts":                 right{authz.Put, authz.AllAccounts}.allows(callWithBody(s.roles.AddAccount)),
		"POST /api/v1/accounts/{id}":            right{authz.Change, authz.AllAccounts}.allows(withBody(s.changeAccount)),
		"POST /api/v1/accounts/{id}/invitation": right{authz.Change, authz.AllAccounts}.allows(jsonRoute(s.inviteAccount)),
		"GET /api/v1/settings":                  right{authz.List, authz.Nodes}.allows(jsonRoute(s.settings)),
		"PATCH /api/v1/settings":                right{authz.Change, authz.Nodes}.allows(withBody(s.changeSettings)),
	}
	maps.Copy(routes, s.uploadRoutes(s.Folders.Uploads))
	return routes
}
