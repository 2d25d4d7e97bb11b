package integration

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// respond returns the body of a GET request, or "" if it is refused.
func respond(e nodetest.Employee, path string, query url.Values) string {
	e.T.Helper()
	resp, err := e.Client.Send(e.T.Context(), driveapi.Request{Method: http.MethodGet, Path: path, Query: query})
	if err != nil {
		return ""
	}
	resp.Body.Close()
	return fetch(e, path, query)
}

func wantTrash(e nodetest.Employee, drive string, want ...string) {
	e.T.Helper()
	nodetest.WantEqual(e.T, "the trash for "+e.Address, strings.Join(trashOf(e.T, e.Client, drive), ", "), strings.Join(want, ", "))
}

func TestMoveIntoRestrictedSubfolderLeavesNothingReadable(t *testing.T) {
	t.Parallel()
	moveByRequest := func(d *department, id string) {
		must.Value[api.BatchResult](d.t)(d.ann.Copy(d.t.Context(), id, api.CopyRequest{In: d.salaries, Move: true}))
	}
	for name, move := range map[string]func(d *department, folder, file string){
		"step":         func(d *department, _, file string) { d.ann.Apply(api.DriveStep{Move: file, In: d.salaries}) },
		"copy request": func(d *department, _, file string) { moveByRequest(d, file) },
		"folder":       func(d *department, folder, _ string) { moveByRequest(d, folder) },
		"successor from sync": func(d *department, _, file string) {
			d.ann.Apply(api.DriveStep{Delete: file, Successor: d.ann.Save(d.salaries, "bonus.txt", "secret 3").ID})
		},
		"through a private folder": func(d *department, _, file string) {
			d.ann.Apply(api.DriveStep{Move: file, In: api.DriveTop})
			d.ann.Apply(api.DriveStep{Move: file, In: d.salaries})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, advance := nodetest.NewWithClock(t)
			d, ctx := newDepartment(t, n), t.Context()
			d.share(true, d.cat)
			folder := d.ann.Apply(api.DriveStep{Make: "Drafts", In: d.hr}).ID
			d.ann.Save(folder, "bonus.txt", "secret 1")
			file := d.ann.Save(folder, "bonus.txt", "secret 2").ID
			d.ann.ShareFile(file, d.bob, "read")
			advance(time.Minute)
			before := advance(time.Minute)
			advance(time.Minute)
			cursor := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, "", 0)).Cursor
			move(d, folder, file)

			wantTrash(d.bob, d.hr)
			for _, r := range []struct {
				path   string
				query  url.Values
				reveal string
			}{
				{"drive/" + file, nil, file},
				{"drive/" + folder, url.Values{"at": {before.Format(time.RFC3339)}}, file},
				{"files/" + file + "/versions", nil, "cid"},
				{"files/" + file + "/versions/1", nil, "secret 1"},
				{"files/" + file + "/versions/2", nil, "secret 2"},
			} {
				if got := respond(d.ann, r.path, r.query); !strings.Contains(got, r.reveal) {
					t.Errorf("%s?%s does not show it to Ann: %s", r.path, r.query.Encode(), got)
				}
				if got := respond(d.bob, r.path, r.query); strings.Contains(got, r.reveal) {
					t.Errorf("%s?%s shows it to Bob: %s", r.path, r.query.Encode(), got)
				}
			}

			wantStatus(t, "restoring", tryStep(d.bob, api.DriveStep{Undelete: file}), http.StatusNotFound)
			wantStatus(t, "copying", tryStep(d.bob, api.DriveStep{Copy: file, Version: 1, In: d.hr}), http.StatusNotFound)
			found := must.Value[api.SearchResult](t)(d.bob.Search(ctx, api.SearchRequest{Words: "bonus"}))
			nodetest.WantEqual(t, "Bob's search results", len(found.Entries), 0)
			must.Value[api.BatchResult](t)(d.bob.Copy(ctx, d.hr, api.CopyRequest{In: api.DriveTop, Name: "Past", At: before}))
			must.Value[api.RewindResult](t)(d.bob.Rewind(ctx, d.hr, before))
			if tree := strings.Join(nodetest.ListTree(t, d.bob.Client, "", ""), "\n"); strings.Contains(tree, "secret") {
				t.Errorf("Bob got it back from the folder's history:\n%s", tree)
			}

			isAnnounced := false
			for _, c := range must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, cursor, 0)).Changes {
				isAnnounced = isAnnounced || (c.ID == file || c.ID == folder) && c.What == "gone"
			}
			nodetest.WantEqual(t, "Bob's sync client learns that it is gone", isAnnounced, true)
			nodetest.WantNoMiscounts(t, n)
		})
	}
}

func TestTrashKeepsOnlyTheColleaguesFilesThatAnEditorTakes(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	d.bob.Apply(api.DriveStep{Move: d.bob.Save(d.hr, "diary.txt", "private").ID, In: api.DriveTop})
	d.ann.Apply(api.DriveStep{Move: d.bob.Save(d.hr, "mistake.txt", "for a manager").ID, In: api.DriveTop})
	wantTrash(d.ann, d.hr)

	d.bob.Save(d.salaries, "notes.txt", "Bob's")
	d.bob.Save(d.salaries, "pay.txt", "raised")
	d.bob.Apply(api.DriveStep{Move: d.year, In: api.DriveTop})
	wantVersions(t, d.bob, d.pay.ID, "pay", "raised")
	wantTrash(d.ann, d.hr, "HR/2026")

	var trash api.Listing
	list := driveapi.Request{Method: http.MethodGet, Path: "drive/" + d.hr, Query: url.Values{"trash": {"1"}}}
	must.OK(t, d.ann.Call(t.Context(), list, nil, &trash))
	d.ann.Apply(api.DriveStep{Undelete: trash.Entries[0].ID})
	d.ann.WantDrive("HR/", "HR/2026/", "HR/2026/Salaries/", "HR/2026/Salaries/pay.txt: raised", "HR/leave.txt: leave", "mistake.txt: for a manager")
	copied := must.Value[api.DriveEntry](t)(d.ann.Stat(t.Context(), d.hr, "2026/Salaries/pay.txt"))
	wantVersions(t, d.ann, copied.ID, "pay", "raised")
	nodetest.WantNoMiscounts(t, d.ann.Node)
}

func TestMoveOutOfAHeldFolderLeavesACopyForOperators(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	d := newDepartment(t, n)
	nodetest.ChangeHold(t, n, api.HoldRequest{Of: d.hr})
	d.ann.Apply(api.DriveStep{Move: d.year, In: api.DriveTop})
	d.ann.DeleteAndPurge(d.year)
	wantTrash(d.ann, d.hr)
	wantTrash(d.bob, d.hr)

	kept := nodetest.ReadLedger(t, n, func(tx *replication.Tx) (id string, _ error) {
		for f, err := range filerecords.Files(tx, authz.AccountID(d.hr)) {
			if err != nil || f.Name == "pay.txt" {
				return string(f.ID), err
			}
		}
		return "", filerecords.ErrNoFile
	})
	root := nodetest.ReadLedger(t, n, func(tx *replication.Tx) (string, error) {
		_, v, err := filerecords.NewestIncludingTrash(tx, authz.FileID(kept))
		return v.Root.String(), err
	})
	nodetest.WantEqual(t, "the copy's content", root, d.pay.CID)
	nodetest.WantEqual(t, "the copy, as its manager sees it", respond(d.ann, "files/"+kept+"/versions/1", nil), "")
	wantStatus(t, "restoring it", tryStep(d.ann, api.DriveStep{Undelete: kept}), http.StatusNotFound)
	nodetest.WantNoMiscounts(t, n)
}

func TestLeaderCompletesAMoveThatWasInterrupted(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	d := newDepartment(t, n)
	d.share(true, d.cat)
	link := d.ann.NewLink(d.pay.ID, api.Terms{})
	want := []string{"Archive/", "Archive/2026/"}
	for i := range 9 {
		d.ann.Save(d.year, fmt.Sprint(i), fmt.Sprint("text ", i))
		want = append(want, fmt.Sprintf("Archive/2026/%d: text %[1]d", i))
	}
	archive := d.ann.NewSharedFolder("Archive", d.bob.Address, "write").ID

	// The node that commits the first transaction does nothing more.
	must.OK(t, n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		e := must.Value[drivetree.Entry](t)(drivetree.FindAny(tx, authz.FileID(d.year)))
		to := drivetree.Resource{Drive: authz.AccountID(archive), ID: drivetree.SharedTop(authz.AccountID(archive))}
		actor := drivetree.Actor{Account: d.ann.ID, At: n.Now()}
		_, done, err := filerecords.BeginTransfer(tx, authz.FileID(authz.NewID()), e, to, "", 2, actor)
		nodetest.WantEqual(t, "the move is complete", done, false)
		return err
	}))
	nodetest.WantServed(t, link, "pay")
	nodetest.Eventually(t, "the move to end", func() bool { return respond(d.bob, "drive/"+d.year, nil) != "" })
	d.bob.WantDrive(append(want, "HR/", "HR/leave.txt: leave")...)
	d.cat.WantDrive(onlySalaries...)
	nodetest.WantServed(t, link, "pay")
	nodetest.WantNoMiscounts(t, n)
}

func TestRewindUndoesAMoveButNoRestriction(t *testing.T) {
	t.Parallel()
	for _, restricted := range []bool{false, true} {
		n, advance := nodetest.NewWithClock(t)
		d := newDepartment(t, n)
		d.share(restricted, d.cat)
		file := d.ann.Save(d.hr, "plan.txt", "plan").ID
		advance(time.Minute)
		before := advance(time.Minute)
		advance(time.Minute)
		d.ann.Apply(api.DriveStep{Move: file, In: d.salaries})

		must.Value[api.RewindResult](t)(d.ann.Rewind(t.Context(), d.hr, before))
		parent := must.Value[api.DriveEntry](t)(d.ann.Stat(t.Context(), file, "")).Parent
		nodetest.WantEqual(t, "the file is back", parent == d.hr, !restricted)
		nodetest.WantEqual(t, "Bob can open it", d.bob.CanOpen(file), !restricted)
	}
}

func TestSubfolderThatMovesToAPrivateDriveIsManagedByItsOwner(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	d.share(false, d.cat)
	d.bob.Apply(api.DriveStep{Move: d.year, In: api.DriveTop})
	var members []string
	for _, m := range must.Value[api.Access](t)(d.bob.Access(t.Context(), "2026/Salaries")).Members {
		members = append(members, m.Address+" "+m.Permission)
	}
	nodetest.WantEqual(t, "the members", strings.Join(members, ", "), "bob@example.org manage, cat@example.org write")
}

func TestSubfolderWithMembersCountsAgainstTheQuotaOfItsDestination(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	d := newDepartment(t, n)
	d.share(true, d.cat)
	const size = 2 << 20
	d.ann.Save(d.salaries, "large.bin", string(make([]byte, size)))
	archive := d.ann.NewSharedFolder("Archive").ID
	space := func(drive string) int64 {
		return nodetest.ReadLedger(t, n, func(tx *replication.Tx) (int64, error) { return filerecords.Space(tx, authz.AccountID(drive)), nil })
	}

	d.ann.Apply(api.DriveStep{Move: d.year, In: archive})
	nodetest.WantEqual(t, "the usage of Archive", space(archive), size+int64(len("pay")))
	nodetest.WantEqual(t, "the usage of HR", space(d.hr), int64(len("leave")))
	nodetest.WantNoMiscounts(t, n)
}

func TestPreviewListsTheLinksThatOutlastAnExclusion(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "write")
	legal := ann.Apply(api.DriveStep{Make: "Legal", In: team.ID})
	salaries := ann.Apply(api.DriveStep{Make: "Salaries", In: team.ID})
	request := driveapi.Request{Method: http.MethodPost, Path: "shared"}
	must.OK(t, ann.Call(t.Context(), request, map[string]any{"folder": salaries.ID, "restricted": true}, &salaries))
	file := ann.Save(legal.ID, "payslip.txt", "pay")
	must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(bob.Address, nodetest.NewFakeMailServer(t).Addr)))
	// Bob's link is pinned from the start, because others can edit. It is for a colleague, so no folder forbids it.
	bob.NewLink(file.ID, api.Terms{To: []string{ann.Address}})
	ann.NewLink(file.ID, api.Terms{})

	for name, test := range map[string]struct {
		action api.AccessAction
		want   string
	}{
		"move":        {api.AccessAction{Steps: []api.DriveStep{{Move: file.ID, In: salaries.ID}}}, bob.Address},
		"restriction": {api.AccessAction{ID: legal.ID, Restricted: new(true)}, bob.Address},
		"removal":     {api.AccessAction{ID: team.ID, Member: &api.FolderMember{Address: bob.Address, Permission: "none"}}, bob.Address},
		"within":      {api.AccessAction{Steps: []api.DriveStep{{Move: file.ID, In: team.ID}}}, ""},
	} {
		var senders []string
		for _, link := range must.Value[api.AccessChange](t)(ann.PreviewAccess(t.Context(), test.action)).Pinned {
			senders = append(senders, link.Sender)
		}
		nodetest.WantEqual(t, "the links that outlast the "+name, strings.Join(senders, " "), test.want)
	}
}

func TestPreviewChecksAllFilesOfAFolderThatMovesToAnotherDrive(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	folder := ann.Apply(api.DriveStep{Make: "Scans"}).ID
	addCopies(ann, folder, 800)
	move := api.DriveStep{Move: folder, In: ann.NewSharedFolder("Team").ID}
	change := must.Value[api.AccessChange](t)(ann.Client.PreviewAccess(t.Context(), api.AccessAction{Steps: []api.DriveStep{move}}))
	nodetest.WantEqual(t, "incomplete", change.Incomplete, false)
}
