package integration

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/retention"
	"github.com/valise-mail/valise/replication"
)

// closeEntry closes a file or folder for all but the given managers.
func closeEntry(t *testing.T, n *nodetest.Node, id string, withheld bool, managers ...nodetest.Employee) {
	t.Helper()
	c := closure.Closure{Subject: closure.Entry, ID: id, Reason: closure.OtherReaders, Withheld: withheld}
	c.Rights = map[authz.AccountID]uint8{}
	for _, e := range managers {
		c.Rights[e.ID] = uint8(drivetree.Manage)
	}
	nodetest.PutClosure(t, n, c)
}

func TestClosedEntryExistsOnlyForThoseInItsRights(t *testing.T) {
	t.Parallel()
	for _, closed := range []string{"file", "folder", "folder around a nested one", "shared folder"} {
		t.Run(closed, func(t *testing.T) {
			t.Parallel()
			n, advance := nodetest.NewWithClock(t)
			ctx := t.Context()
			ann, bob, cat := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "cat")
			team := ann.NewSharedFolder("Team", bob.Address, "manage").ID
			cursor := must.Value[api.DriveChanges](t)(bob.Changes(ctx, "", 0)).Cursor
			outer := ann.Apply(api.DriveStep{Make: "Outer", In: team}).ID
			middle := ann.Apply(api.DriveStep{Make: "Middle", In: outer}).ID
			inner := ann.Apply(api.DriveStep{Make: "Inner", In: middle}).ID
			if closed == "folder around a nested one" {
				nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: inner, Members: []api.FolderMember{{Address: bob.Address, Permission: "manage"}}})
			}
			file := ann.Save(inner, "bonus.txt", "secret").ID
			trashed := ann.Save(inner, "old.txt", "old").ID
			ann.ShareFile(file, cat, "read")
			link := ann.NewLink(outer, api.Terms{})
			direct := ann.NewLink(file, api.Terms{})
			advance(time.Minute)
			at := url.Values{"at": {advance(time.Minute).Format(time.RFC3339)}}

			type request struct {
				user   nodetest.Employee
				path   string
				query  url.Values
				reveal string
			}
			requests := []request{
				{bob, "drive/" + inner, nil, file},
				{bob, "drive/" + file, nil, file},
				{bob, "drive/top", url.Values{"path": {"Team/Outer/Middle/Inner/bonus.txt"}}, file},
				{bob, "drive/" + inner, at, file},
				{bob, "files/" + file + "/versions", nil, "cid"},
				{bob, "files/" + file + "/versions/1", nil, "secret"},
				{bob, "changes", url.Values{"since": {cursor}}, file},
				{bob, "changes", url.Values{"from": {n.Now().Add(-time.Hour).Format(time.RFC3339)}}, file},
				{bob, "search", url.Values{"q": {"bonus"}}, file},
				{bob, "drive/" + outer + "/activity", nil, "bonus.txt"},
				{bob, "shared/" + team + "/links", nil, "bonus.txt"},
				{bob, "zip", url.Values{"id": {outer}}, "bonus.txt"},
				{cat, "drive/" + api.DriveSharedWithMe, nil, file},
				{cat, "files/" + file + "/versions/1", nil, "secret"},
			}
			wantRevealed := func(want bool) {
				t.Helper()
				for _, r := range requests {
					if got := respond(r.user, r.path, r.query); strings.Contains(got, r.reveal) != want {
						t.Errorf("%s?%s: revealed is not %t: %.200q", r.path, r.query.Encode(), want, got)
					}
				}
			}
			wantRevealed(true)
			id := map[string]string{"file": file, "folder": middle, "folder around a nested one": middle, "shared folder": team}[closed]
			closeEntry(t, n, id, false, ann)
			wantRevealed(false)

			ann.Apply(api.DriveStep{Delete: trashed})
			trash := map[bool]string{true: inner, false: team}[closed == "folder around a nested one"]
			listing := respond(bob, "drive/"+trash, url.Values{"trash": {"1"}})
			nodetest.WantEqual(t, "Bob sees the deleted file", strings.Contains(listing, trashed), closed == "file")

			nodetest.WantEqual(t, "Ann's download", respond(ann, "files/"+file+"/versions/1", nil), "secret")
			nodetest.WantServed(t, direct, "secret")
			status, _, _ := nodetest.HTTPGet(t, link+"/Middle/Inner/bonus.txt", "")
			nodetest.WantEqual(t, "served by the folder's link", status == http.StatusOK, closed == "shared folder")
			nodetest.DAVClient{Client: bob.Client, T: t, Address: bob.Address}.Do(http.StatusNotFound, "GET Team/Outer/Middle/Inner/bonus.txt")

			own := bob.Save("", "bonus.txt", "mine").ID
			for what, err := range map[string]error{
				"link":               errOf(n.Admin().Share(ctx, api.ShareRequest{Account: string(bob.ID), File: file})),
				"upload":             errOf(bob.Store(ctx, inner, "bonus.txt", "*", strings.NewReader("new"), 0)),
				"copy over it":       errOf(bob.Copy(ctx, own, api.CopyRequest{In: inner, Replace: true})),
				"delete its folder":  errOf(bob.BatchUpdate(ctx, api.DriveStep{Delete: outer})),
				"move its folder":    errOf(bob.Copy(ctx, outer, api.CopyRequest{In: api.DriveTop, Move: true})),
				"copy it by its ID":  errOf(bob.BatchUpdate(ctx, api.DriveStep{Copy: file, In: api.DriveTop, Name: "copy"})),
				"purge it by its ID": bob.Purge(ctx, file),
			} {
				if err == nil {
					t.Errorf("Bob could %s", what)
				}
			}
			if closed != "shared folder" {
				copied := must.Value[api.BatchResult](t)(bob.Copy(ctx, outer, api.CopyRequest{In: api.DriveTop})).Entries[0]
				if tree := strings.Join(nodetest.ListTree(t, bob.Client, copied.ID, ""), " "); strings.Contains(tree, "bonus") {
					t.Errorf("the copy has %s", tree)
				}
			}
			if closed == "folder" {
				must.OK(t, bob.Purge(ctx, team))
				nodetest.WantEqual(t, "survives Bob's emptying of the trash", ann.CanOpen(trashed), true)
			}
		})
	}
}

func errOf[T any](_ T, err error) error { return err }

func TestOwnerDoesNotSeeAFileThatIsClosedForEveryone(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	file := ann.Save(folder, "bonus.txt", "secret").ID
	must.OK(t, n.Folders.SetFavourite(t.Context(), ann.Caller(), file, true))
	for _, isClosed := range []bool{false, true} {
		if isClosed {
			closeEntry(t, n, file, true)
		}
		for _, path := range []string{"drive/" + folder, "drive/" + folder + "/activity", "favourites"} {
			nodetest.WantEqual(t, path, strings.Contains(respond(ann, path, nil), "bonus"), !isClosed)
		}
	}
}

func TestWithheldAttachmentReachesNeitherRecipientsNorAuditors(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	mail := ann.PrepareMail("plan.txt", "first")
	link := ann.Link(ann.Send(mail))
	ann.Send(ann.PrepareMail("plan.txt", "first"))
	file := ann.Save(api.DriveAttachments, "plan.txt", "second").ID
	closeEntry(t, n, file, true, ann)

	for what, err := range map[string]error{
		"update the message": errOf(n.UserAPI().Links.UpdateMessage(ctx, ann.Caller(), file, link.Link, filerecords.Choice{}, nil)),
		"read the message":   errOf(n.Links.ReadMessage(ctx, n.Operator(), string(mail.SentMessage.ID))),
	} {
		if !errors.Is(err, drivetree.ErrWithheld) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestWithheldFileIsListedButNotReadable(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	file := ann.Save(folder, "plan.txt", "secret")
	closeEntry(t, n, file.ID, true, ann)

	nodetest.WantEqual(t, "listing", strings.Join(nodetest.ListNames(t, ann.Client, folder), " "), "plan.txt")
	_, _, zipErr := n.Folders.Archive(ctx, ann.Caller(), []string{folder})
	for what, err := range map[string]error{
		"read":        errOf(ann.Open(ctx, file.ID, 1, 0, "")),
		"write":       errOf(ann.Store(ctx, folder, "plan.txt", file.CID, strings.NewReader("new"), 0)),
		"copy":        errOf(ann.BatchUpdate(ctx, api.DriveStep{Copy: file.ID, Name: "copy.txt"})),
		"copy folder": errOf(ann.Copy(ctx, folder, api.CopyRequest{In: api.DriveTop, Name: "Copy"})),
		"link":        errOf(n.Admin().Share(ctx, api.ShareRequest{Account: string(ann.ID), File: file.ID})),
		"archive":     zipErr,
	} {
		if err == nil || !strings.Contains(err.Error(), "valise reopen") {
			t.Errorf("%s: %v", what, err)
		}
	}
	dav := nodetest.DAVClient{Client: ann.Client, T: t, Address: ann.Address}
	dav.Do(http.StatusForbidden, "GET Plans/plan.txt")
	ann.Save("", "other.txt", "other")
	dav.Do(http.StatusForbidden, "COPY Plans/plan.txt\nDestination: /dav/other.txt")
	dav.Do(http.StatusForbidden, "MOVE Plans/plan.txt\nDestination: /dav/other.txt")
	ann.Apply(api.DriveStep{Delete: file.ID})
}

func TestMailDoesNotReuseAClosedAttachment(t *testing.T) {
	t.Parallel()
	n, id, first := nodetest.NewWithLink(t)
	send := func() authz.FileID {
		return must.Value[links.Shared](t)(n.Links.Share(t.Context(), nodetest.PrepareShare(t, n, id, "a.txt", "same"))).IDs[0]
	}
	file := send()
	nodetest.WantEqual(t, "reused while open", send(), file)
	closeEntry(t, n, string(file), false)
	if again := send(); again == file || again == first.IDs[0] {
		t.Errorf("the message has the closed file %s", again)
	}
}

func TestClosedLinkServesNothingAndCanBeRevoked(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	file := ann.Save(folder, "plan.txt", "secret").ID
	for _, link := range []string{
		ann.NewLink(file, api.Terms{}), ann.NewLink(folder, api.Terms{}), ann.NewLink(folder, api.Terms{FileRequest: true}),
	} {
		id := ann.Link(link).Link
		nodetest.PutClosure(t, n, closure.Closure{Subject: closure.Link, ID: id, Reason: closure.OtherTerms})
		status, _, _ := nodetest.HTTPGet(t, link, "text/html")
		nodetest.WantEqual(t, "status", status, http.StatusServiceUnavailable)
		nodetest.WantEqual(t, "state", ann.Link(link).State, "closed")
		must.OK(t, errOf(n.Admin().Revoke(t.Context(), api.RevokeRequest{Link: id})))
		nodetest.WantEqual(t, "state", ann.Link(link).State, "revoked")
	}
}

func TestClosedSettingBlocksOnlyItsArea(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		closure.Closure
		blocks string
	}{
		{closure.Closure{Subject: closure.Setting, ID: "azi"}, "login"},
		{closure.Closure{Subject: closure.Setting, ID: "nip"}, "link"},
		{closure.Closure{Subject: closure.Setting, ID: "dk"}, "deletion"},
		{closure.Closure{Subject: closure.Hold, ID: "drive"}, "deletion"},
		{closure.Closure{Subject: closure.Setting, ID: "npnpartner"}, ""},
	} {
		t.Run(c.ID, func(t *testing.T) {
			t.Parallel()
			n, advance := nodetest.NewWithClock(t)
			ann := nodetest.NewEmployee(t, n, "ann")
			file := ann.Save("", "plan.txt", "plan").ID
			limited := ann.Link(ann.NewLink(file, api.Terms{Downloads: 1})).Link
			scim := nodetest.NewSCIMClient(t, n)
			must.OK(t, errOf(n.Backup(t.Context(), backup.Options{FS: vfs.NewMem(), Dir: "backup"}))) // closes a segment of the audit log
			nodetest.PutClosure(t, n, c.Closure)

			deletion := n.Cluster.Ledger.View(func(tx *replication.Tx) error { return filerecords.CheckNotHeld(tx, ann.ID) })
			link := errOf(n.Admin().Share(t.Context(), api.ShareRequest{Account: string(ann.ID), File: file}))
			nodetest.WantEqual(t, "login is blocked", !ann.CanOpen(""), c.blocks == "login")
			nodetest.WantEqual(t, "link is refused", link != nil, c.blocks == "link")
			nodetest.WantEqual(t, "deletion is blocked", errors.Is(deletion, filerecords.ErrHeld), c.blocks == "deletion")

			ctx := t.Context()
			_, widening := n.UserAPI().Links.EditLink(ctx, ann.Caller(), limited, api.LinkChange{Downloads: new(uint32(2))})
			nodetest.WantEqual(t, "widening is refused", widening != nil, c.blocks == "link")
			scim.Do(map[bool]int{false: http.StatusOK, true: http.StatusServiceUnavailable}[c.blocks == "login"], "GET /Users", "")
			_, ldap := n.Admin().SyncLDAP(ctx, api.LDAPRequest{}, func(int) {})
			nodetest.WantEqual(t, "LDAP is blocked", errors.Is(ldap, authtypes.ErrRestoring), c.blocks == "login")

			must.OK(t, errOf(n.Admin().Retention(ctx, api.RetentionRequest{Trail: 30 * 24 * time.Hour})))
			advance(31 * 24 * time.Hour)
			must.OK(t, retention.New(n.Cluster).Job().Run(ctx))
			status := must.Value[api.RetentionStatus](t)(n.Admin().Retention(ctx, api.RetentionRequest{}))
			nodetest.WantEqual(t, "the audit log is kept", status.OldSegments > 0, c.ID == "dk")
		})
	}
}
