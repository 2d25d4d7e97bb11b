package integration

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/format/filebatch"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// An operation changes the tree, its members, links or locks. It returns an HTTP status.
type operation struct {
	name string
	run  func(s *scene) int
	// isDivisible means that it consists of several transactions, between which others may commit.
	isDivisible bool
	batchWrites int // makes its batches small
}

const inBatches = ", in batches"

func atomically(name string, run func(s *scene) int) []operation {
	return []operation{{name: name, run: run}}
}

func inSteps(name string, run func(s *scene) int) []operation {
	return []operation{{name: name, run: run, isDivisible: true}}
}

// transfer returns a move to another drive, which is one transaction if it is small.
func transfer(name string, batchWrites int, run func(s *scene) int) []operation {
	return []operation{{name: name, run: run}, {name: name + inBatches, run: run, isDivisible: true, batchWrites: batchWrites}}
}

var touchedAt = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func member(user nodetest.Employee, right string) api.FolderMember {
	return api.FolderMember{Address: user.Address, Permission: right}
}

var pairOperations = slices.Concat(
	storingOperations, treeOperations, memberOperations, linkOperations, webDAVOperations, adminOperations, importOperations,
)

var storingOperations = slices.Concat(
	atomically("upload", func(s *scene) int { return s.upload(s.bob, s.inner, "uploaded") }),
	atomically("upload into a nested folder", func(s *scene) int { return s.upload(s.bob, s.open, "uploaded-nested") }),
	atomically("upload into a private folder", func(s *scene) int { return s.upload(s.ann, s.sub, "uploaded-private") }),
	atomically("upload into the leaver's folder", func(s *scene) int { return s.upload(s.bob, s.desk, "uploaded-own") }),
	atomically("save", func(s *scene) int { return s.save(s.bob, s.plan, "saved") }),
	atomically("save as a file's member", func(s *scene) int { return s.save(s.cat, s.plan, "saved-by-member") }),
	atomically("upload in a batch", func(s *scene) int {
		var body bytes.Buffer
		content := []byte(contentOf("batch"))
		_ = filebatch.Write(&body, api.UploadHeader{In: s.project, Path: "batch.txt", Size: int64(len(content))}, content)
		status, response := s.callAPI(s.bob, "POST /batch/upload", nil, body.String(), "Content-Type", filebatch.MediaType)
		var results api.UploadResults
		if json.Unmarshal(response, &results) == nil && len(results.Files) == 1 && results.Files[0].Error != nil {
			return results.Files[0].Error.Status
		}
		return status
	}),
	atomically("resumable upload", func(s *scene) int {
		content := contentOf("resumable")
		status, _ := s.callAPI(s.bob, "POST /uploads?path=resumable.txt&in="+s.project, nil, content,
			"Tus-Resumable", "1.0.0", "Upload-Length", strconv.Itoa(len(content)), "Content-Type", "application/offset+octet-stream")
		return status
	}),
	atomically("upload through a link", func(s *scene) int {
		body := "--cut\r\nContent-Disposition: form-data; name=file; filename=bid.txt\r\n\r\n" + contentOf("bid") + "\r\n--cut--\r\n"
		status, _ := s.send(http.MethodPost, s.request.Link, body, "Content-Type", "multipart/form-data; boundary=cut")
		return status
	}),
	atomically("touch", func(s *scene) int { return s.step(s.bob, api.DriveStep{Touch: s.plan.ID, Modified: touchedAt}) }),
	atomically("restore a version", func(s *scene) int {
		return s.call(s.bob, "POST /files/{id}/versions/{version}/newest", nil, s.plan.ID, "1")
	}),
	atomically("name a version", func(s *scene) int {
		return s.call(s.bob, "PATCH /files/{id}/versions/{version}", map[string]string{"name": " (named)"}, s.plan.ID, "1")
	}),
	atomically("delete a version", func(s *scene) int {
		return s.call(s.ann, "DELETE /files/{id}/versions/{version}", nil, s.draft.ID, "1")
	}),
	atomically("lock", func(s *scene) int { return s.call(s.ann, "PUT /files/{id}/lock", nil, s.plan.ID) }),
	atomically("unlock", func(s *scene) int { return s.call(s.ann, "DELETE /files/{id}/lock", nil, s.memo.ID) }),
)

var treeOperations = slices.Concat(
	atomically("make a folder", func(s *scene) int { return s.step(s.bob, api.DriveStep{Make: "New", In: s.project}) }),
	atomically("rename a file", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.plan.ID, Name: "agenda.txt"}) }),
	atomically("rename a folder", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.project, Name: "Bridge"}) }),
	atomically("move a file out", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.plan.ID, In: s.spare}) }),
	atomically("move a locked file in", func(s *scene) int { return s.step(s.ann, api.DriveStep{Move: s.memo.ID, In: s.inner}) }),
	atomically("move a folder in", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.spare, In: s.inner}) }),
	atomically("move a folder out", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.project, In: s.spare}) }),
	atomically("move a restricted folder in", func(s *scene) int { return s.step(s.ann, api.DriveStep{Move: s.secret, In: s.inner}) }),
	atomically("move a shared folder into a private one", func(s *scene) int {
		return s.step(s.ann, api.DriveStep{Move: s.archive, In: s.sub})
	}),
	atomically("move a file onto another", func(s *scene) int {
		request := api.CopyRequest{In: s.project, Name: "plan.txt", Move: true, Replace: true}
		return s.call(s.bob, "POST /drive/{id}/copy", request, s.spareFile.ID)
	}),
	atomically("delete with a successor", func(s *scene) int {
		return s.step(s.bob, api.DriveStep{Delete: s.spareFile.ID, Successor: s.plan.ID})
	}),
	atomically("move a file into a restricted folder", func(s *scene) int {
		return s.step(s.ann, api.DriveStep{Move: s.plan.ID, In: s.secret})
	}),
	atomically("move a file into a nested folder", func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.plan.ID, In: s.open}) }),
	transfer("move a folder to another team", 20, func(s *scene) int { return s.step(s.ann, api.DriveStep{Move: s.project, In: s.archive}) }),
	transfer("take a folder away", 26, func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.project, In: s.desk}) }),
	transfer("move a private folder in", 14, func(s *scene) int { return s.step(s.ann, api.DriveStep{Move: s.private, In: s.inner}) }),
	transfer("move a folder into a nested one", 5, func(s *scene) int { return s.step(s.bob, api.DriveStep{Move: s.inner, In: s.open}) }),
	atomically("copy a file", func(s *scene) int {
		return s.step(s.bob, api.DriveStep{Copy: s.plan.ID, In: s.inner, Name: "copy.txt"})
	}),
	inSteps("copy a folder", func(s *scene) int {
		return s.call(s.bob, "POST /drive/{id}/copy", api.CopyRequest{In: s.inner, Name: "Copy"}, s.spare)
	}),
	atomically("delete a file", func(s *scene) int { return s.step(s.bob, api.DriveStep{Delete: s.plan.ID}) }),
	atomically("delete a folder", func(s *scene) int { return s.step(s.bob, api.DriveStep{Delete: s.project}) }),
	atomically("delete a private folder", func(s *scene) int { return s.step(s.ann, api.DriveStep{Delete: s.private}) }),
	atomically("restore a folder", func(s *scene) int { return s.step(s.bob, api.DriveStep{Undelete: s.oldFolder.ID}) }),
	inSteps("delete a folder permanently", func(s *scene) int { return s.call(s.ann, "DELETE /drive/{id}", nil, s.oldFolder.ID) }),
	inSteps("rewind", func(s *scene) int {
		return s.call(s.ann, "POST /drive/{id}/rewind", map[string]any{"at": s.earlier.Truncate(time.Second)}, s.project)
	}),
)

var memberOperations = slices.Concat(
	inSteps("share a private folder", func(s *scene) int {
		return s.call(s.ann, "POST /shared", api.ShareFolderRequest{Folder: s.private, Members: []api.FolderMember{member(s.cat, "write")}})
	}),
	inSteps("restrict a folder", func(s *scene) int {
		return s.call(s.ann, "POST /shared", api.ShareFolderRequest{Folder: s.project, Restricted: new(true)})
	}),
	atomically("restrict a nested folder", func(s *scene) int {
		return s.call(s.ann, "POST /shared", api.ShareFolderRequest{Folder: s.open, Restricted: new(true)})
	}),
	atomically("end a restriction", func(s *scene) int {
		return s.call(s.ann, "POST /shared", api.ShareFolderRequest{Folder: s.secret, Restricted: new(false)})
	}),
	atomically("add a member", func(s *scene) int {
		return s.call(s.ann, "POST /shared/{id}/members", member(s.dan, "write"), s.archive)
	}),
	atomically("remove a member", func(s *scene) int { return s.call(s.ann, "POST /shared/{id}/members", member(s.bob, "none"), s.team) }),
	atomically("share a file", func(s *scene) int {
		change := api.FileMembersChange{Members: []api.FolderMember{member(s.dan, "read")}}
		return s.call(s.ann, "POST /files/{id}/members", change, s.nestedFile.ID)
	}),
)

var linkOperations = slices.Concat(
	atomically("link to a file", func(s *scene) int {
		return s.call(s.bob, "POST /files/{id}/links", api.Terms{Newest: true, Downloads: 4}, s.plan.ID)
	}),
	atomically("link to a version", func(s *scene) int {
		return s.call(s.bob, "POST /files/{id}/links", api.Terms{Pinned: true, Downloads: 5}, s.spareFile.ID)
	}),
	atomically("link to a folder", func(s *scene) int {
		return s.call(s.ann, "POST /files/{id}/links", api.Terms{}, s.inner)
	}),
	atomically("link for a message", func(s *scene) int {
		return s.call(s.ann, "POST /files/{id}/choose", api.Terms{Downloads: 7}, s.draft.ID)
	}),
	atomically("update a link", func(s *scene) int {
		return s.call(s.ann, "POST /files/{id}/links/{link}/newest?live=1", nil, s.plan.ID, s.pinnedLink.ID)
	}),
	atomically("change a link", func(s *scene) int {
		return s.call(s.ann, "PATCH /links/{id}", api.LinkChange{Expires: s.earlier.AddDate(0, 1, 0)}, s.planLink.ID)
	}),
	atomically("address a draft's link", func(s *scene) int {
		return s.call(s.ann, "PUT /links/{id}/recipients", api.DraftRecipients{To: []string{"guest@example.net"}}, s.draftLink.ID)
	}),
	inSteps("replace a link's file", func(s *scene) int {
		return s.call(s.ann, "POST /links/{id}/replace", api.Replacement{With: s.spareFile.ID}, s.pinnedLink.ID)
	}),
	atomically("revoke a link", func(s *scene) int { return s.call(s.ann, "DELETE /links/{id}", nil, s.request.ID) }),
	atomically("revoke a link as a manager", func(s *scene) int {
		return s.call(s.ann, "DELETE /shared/{id}/links/{link}", nil, s.team, s.planLink.ID)
	}),
)

const davLock = `<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>`

var webDAVOperations = slices.Concat(
	atomically("WebDAV upload", func(s *scene) int {
		return s.dav(s.dan, http.MethodPut, "Team/Project/webdav.txt", contentOf("webdav-new"), "If-None-Match", "*")
	}),
	atomically("WebDAV save", func(s *scene) int {
		return s.dav(s.dan, http.MethodPut, "Team/Project/plan.txt", contentOf("webdav-saved"), "If-Match", s.davTag)
	}),
	atomically("WebDAV end of a save", func(s *scene) int {
		return s.dav(s.dan, http.MethodPut, "Team/Project/report.txt", contentOf("report-2"))
	}),
	atomically("WebDAV folder", func(s *scene) int { return s.dav(s.dan, "MKCOL", "Team/Project/Inner/Scans", "") }),
	atomically("WebDAV move", func(s *scene) int {
		return s.dav(s.dan, "MOVE", "Team/Spare/spare.txt", "", "Destination", s.dan.Site+"/dav/Team/Project/moved.txt")
	}),
	atomically("WebDAV copy", func(s *scene) int {
		return s.dav(s.dan, "COPY", "Team/Spare/spare.txt", "", "Destination", s.dan.Site+"/dav/Team/Project/copied.txt")
	}),
	atomically("WebDAV deletion", func(s *scene) int { return s.dav(s.dan, http.MethodDelete, "Team/Project/Inner", "") }),
	atomically("WebDAV lock", func(s *scene) int { return s.dav(s.dan, "LOCK", "Team/Project/Inner/a.txt", davLock) }),
	atomically("WebDAV lock of a folder", func(s *scene) int { return s.dav(s.bob, "LOCK", "Team/Project", davLock) }),
	atomically("WebDAV unlock", func(s *scene) int {
		return s.dav(s.ann, "UNLOCK", "Private/Sub/notes.txt", "", "Lock-Token", s.davToken)
	}),
)

var adminOperations = slices.Concat(
	inSteps("offboard", func(s *scene) int {
		request := api.OffboardRequest{Account: string(s.bob.ID), To: s.ann.Address, Links: api.KeepLinks}
		for {
			progress, err := s.node.Admin().Offboard(s.context(), request)
			if err != nil || progress.Done {
				return s.admin("Offboard", err)
			}
		}
	}),
	inSteps("merge accounts", func(s *scene) int {
		request := api.MergeRequest{Account: string(s.bob.ID), Into: s.cat.Address}
		for {
			progress, err := s.node.Admin().MergeAccounts(s.context(), request)
			if err != nil || progress.Done {
				return s.admin("MergeAccounts", err)
			}
		}
	}),
	inSteps("delete an account", func(s *scene) int {
		for {
			progress, err := s.node.Admin().DeleteAccount(s.context(), api.DeleteAccountRequest{Account: string(s.bob.ID)})
			if err != nil || progress.Done {
				return s.admin("DeleteAccount", err)
			}
		}
	}),
	inSteps("remove from a group", func(s *scene) int {
		_, err := s.node.Admin().ChangeGroup(s.context(), api.GroupRequest{Name: "staff", Remove: []string{s.dan.Address}})
		return s.admin("ChangeGroup", err)
	}),
	inSteps("restore a user's deletions", func(s *scene) int {
		_, err := s.node.Admin().Undelete(s.context(), api.UndeleteRequest{Account: s.ann.Address, Since: s.earlier})
		return s.admin("Undelete", err)
	}),
	atomically("disable an account", func(s *scene) int {
		_, err := s.node.Admin().ChangeAccount(s.context(), api.ChangeAccountRequest{Account: s.ann.Address, Status: "disabled"})
		return s.admin("ChangeAccount", err)
	}),
	atomically("name a manager", func(s *scene) int {
		err := s.node.Admin().AssignFolder(s.context(), api.AssignFolderRequest{Folder: s.team, Address: s.bob.Address})
		return s.admin("AssignFolder", err)
	}),
	atomically("place a hold", func(s *scene) int {
		return s.admin("Hold", s.node.Admin().Hold(s.context(), api.HoldRequest{Of: s.team, Why: "a dispute"}))
	}),
	atomically("replace as the operator", func(s *scene) int {
		request := api.PutRequest{Account: s.ann.Address, Replace: s.draft.ID}
		_, err := s.node.Admin().Put(s.context(), request, strings.NewReader(contentOf("replaced-by-operator")))
		return s.admin("Put", err)
	}),
	inSteps("delete as the operator", func(s *scene) int {
		_, err := s.node.Admin().Delete(s.context(), api.DeleteRequest{Account: s.ann.Address, File: s.draft.ID})
		return s.admin("Delete", err)
	}),
)
