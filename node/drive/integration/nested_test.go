package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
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

// A department has the shared folder HR, which Ann manages and Bob edits. Cat is not a member.
type department struct {
	t             *testing.T
	ann, bob, cat nodetest.Employee
	hr, year      string // HR and HR/2026
	salaries      string // HR/2026/Salaries
	pay           api.DriveEntry
}

var (
	wholeHR       = []string{"HR/", "HR/2026/", "HR/2026/Salaries/", "HR/2026/Salaries/pay.txt: pay", "HR/leave.txt: leave"}
	withoutSalary = []string{"HR/", "HR/2026/", "HR/leave.txt: leave"}
	onlySalaries  = []string{"Salaries/", "Salaries/pay.txt: pay"}
)

func newDepartment(t *testing.T, n *nodetest.Node) *department {
	d := &department{t: t, ann: nodetest.NewEmployee(t, n, "ann"), bob: nodetest.NewEmployee(t, n, "bob"), cat: nodetest.NewEmployee(t, n, "cat")}
	d.hr = d.ann.NewSharedFolder("HR", d.bob.Address, "write").ID
	salaries := d.ann.Apply(api.DriveStep{Make: "2026/Salaries", In: d.hr})
	d.year, d.salaries = salaries.Parent, salaries.ID
	d.ann.Save(d.hr, "leave.txt", "leave")
	d.pay = d.ann.Save(d.salaries, "pay.txt", "pay")
	return d
}

// share gives the folder Salaries members of its own, who can edit.
func (d *department) share(restricted bool, members ...nodetest.Employee) {
	d.t.Helper()
	r := api.ShareFolderRequest{Folder: d.salaries, Restricted: &restricted}
	for _, m := range members {
		r.Members = append(r.Members, api.FolderMember{Address: m.Address, Permission: "write"})
	}
	nodetest.ShareFolder(d.t, d.ann.Client, r)
}

func fetch(e nodetest.Employee, path string, query url.Values) string {
	e.T.Helper()
	resp := must.Value[*http.Response](e.T)(e.Client.Send(e.T.Context(), driveapi.Request{Method: http.MethodGet, Path: path, Query: query}))
	defer resp.Body.Close()
	return string(must.Value[[]byte](e.T)(io.ReadAll(resp.Body)))
}

func tryStep(e nodetest.Employee, step api.DriveStep) error {
	_, err := e.BatchUpdate(e.T.Context(), step)
	return err
}

func TestSubfolderHasTheMembersAboveItAndItsOwn(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	err := d.bob.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, api.ShareFolderRequest{Folder: d.salaries}, new(any))
	wantStatus(t, "an editor shares a subfolder", err, http.StatusForbidden)

	d.share(false, d.cat)
	d.bob.WantDrive(wholeHR...)
	d.cat.WantDrive(onlySalaries...)
	nodetest.WantEqual(t, "Bob's path", must.Value[api.DriveEntry](t)(d.bob.Stat(t.Context(), d.pay.ID, "")).Path, "HR/2026/Salaries/pay.txt")
	nodetest.WantEqual(t, "Cat's path", must.Value[api.DriveEntry](t)(d.cat.Stat(t.Context(), d.pay.ID, "")).Path, "Salaries/pay.txt")
	nodetest.WantEqual(t, "Cat can open the parent", d.cat.CanOpen(d.year), false)
	_, status := nodetest.TrySetMember(t, d.ann.Client, d.salaries, d.bob.Address, "none")
	nodetest.WantEqual(t, "removing an inherited member", status, http.StatusConflict)
	members, _ := nodetest.TrySetMember(t, d.ann.Client, d.salaries, d.bob.Address, "read")
	if len(members.Remaining) != 1 || !members.Remaining[0].Inherited || len(members.Inherited) != 2 {
		t.Errorf("lowering an inherited right: got %+v, want a warning", members)
	}
	nodetest.SetMember(t, d.ann.Client, d.salaries, d.bob.Address, "none")
	d.bob.WantDrive(wholeHR...)

	// Each of them sees the folder once, whichever way they get it.
	nodetest.SetMember(t, d.ann.Client, d.hr, d.cat.Address, "read")
	d.cat.WantDrive(wholeHR...)
	nodetest.WantEqual(t, "Cat's right", d.cat.RightIn(d.salaries), "write")
	wantStatus(t, "renaming it in a read-only parent", tryStep(d.cat, api.DriveStep{Move: d.salaries, Name: "Mine"}), http.StatusForbidden)
	for _, e := range []nodetest.Employee{d.bob, d.cat} {
		nodetest.SetMember(t, d.ann.Client, d.hr, e.Address, "none")
	}
	d.bob.WantDrive()
	nodetest.WantEqual(t, "Bob can open a file", d.bob.CanOpen(d.pay.ID), false)
	d.cat.WantDrive(onlySalaries...)
}

func TestRestrictedSubfolderIsHiddenEverywhere(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	d, ctx := newDepartment(t, n), t.Context()
	d.ann.Apply(api.DriveStep{Move: d.ann.Save(d.hr, "pay-moved.txt", "pay").ID, In: d.salaries})
	old := d.ann.Apply(api.DriveStep{Make: "pay-old", In: d.salaries})
	for i := range 30 { // among them, entries that stay in the trash of HR
		d.ann.Apply(api.DriveStep{Delete: d.ann.Save(old.ID, fmt.Sprint("pay", i), fmt.Sprint(i)).ID})
		d.ann.Apply(api.DriveStep{Delete: d.ann.Save(d.hr, fmt.Sprint("note", i), "note").ID})
	}
	d.ann.Apply(api.DriveStep{Delete: old.ID})
	link := d.ann.NewLink(d.hr, api.Terms{})
	advance(time.Minute)
	before := advance(time.Minute)
	d.share(true, d.cat)
	cursor := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, "", 0)).Cursor
	d.ann.Apply(api.DriveStep{Move: d.salaries, Name: "Salaries 2"})
	d.ann.Save(d.salaries, "pay-new.txt", "pay")

	// Each of these shows the folder or its files to Ann, but not to Bob.
	views := map[string]func(e nodetest.Employee) any{
		"listing": func(e nodetest.Employee) any { return nodetest.ListTree(t, e.Client, "", "") },
		"search": func(e nodetest.Employee) any {
			return must.Value[api.SearchResult](t)(e.Search(ctx, api.SearchRequest{Words: "a"}))
		},
		"ranked search": func(e nodetest.Employee) any {
			return must.Value[api.SearchResult](t)(e.Search(ctx, api.SearchRequest{Words: "salaries", Content: true}))
		},
		"folders": func(e nodetest.Employee) any { return must.Value[api.MyShared](t)(e.Shared(ctx)) },
		"feed": func(e nodetest.Employee) any {
			return must.Value[api.DriveChanges](t)(e.Changes(ctx, cursor, 0)).Changes
		},
		"history": func(e nodetest.Employee) any {
			return fetch(e, "changes", url.Values{"from": {"2000-01-01T00:00:00Z"}})
		},
		"activity": func(e nodetest.Employee) any { return fetch(e, "drive/"+d.hr+"/activity", nil) },
		"past": func(e nodetest.Employee) any {
			return fetch(e, "drive/"+d.year, url.Values{"at": {before.Format(time.RFC3339)}})
		},
		"ZIP": func(e nodetest.Employee) any {
			return nodetest.Unzip(t, []byte(fetch(e, "zip", url.Values{"id": {d.hr}})))
		},
	}
	secret := regexp.MustCompile(`Salaries|\bpay\d{0,2}\b`) // a random ID may contain "pay" too
	reveals := func(result any) bool {
		return secret.Match(must.Value[[]byte](t)(json.Marshal(result)))
	}
	for name, view := range views {
		if got := view(d.ann); !reveals(got) {
			t.Errorf("%s does not show it to Ann: %+v", name, got)
		}
		if got := view(d.bob); reveals(got) {
			t.Errorf("%s shows it to Bob: %+v", name, got)
		}
	}
	countTrash := func(e nodetest.Employee, folder string) (count int) {
		for entry, err := range e.Trash(ctx, folder) {
			must.OK(t, err)
			nodetest.WantEqual(t, entry.Name+" is from Salaries", reveals(entry), folder == d.salaries)
			count++
		}
		return count
	}
	nodetest.WantEqual(t, "the trash of HR", countTrash(d.bob, d.hr), 30)
	nodetest.WantEqual(t, "the trash of Salaries", countTrash(d.ann, d.salaries), 31)
	nodetest.WantEqual(t, "that trash for a new member", countTrash(d.cat, d.salaries), 0)
	if got := nodetest.Unzip(t, []byte(nodetest.FetchLink(t, link))); reveals(got) {
		t.Errorf("the link serves %q", got)
	}

	// Only its name is taken, and nothing above it can be deleted or moved.
	for _, id := range []string{d.salaries, d.pay.ID, old.ID} {
		nodetest.WantEqual(t, "Bob can open "+id, d.bob.CanOpen(id), false)
	}
	other := d.bob.Apply(api.DriveStep{Make: "Other", In: d.hr})
	twin := d.bob.Apply(api.DriveStep{Make: "Salaries 2", In: other.ID})
	wantStatus(t, "creating it", tryStep(d.bob, api.DriveStep{Make: "2026/Salaries 2/x", In: d.hr}), http.StatusConflict)
	_, err := d.bob.Copy(ctx, twin.ID, api.CopyRequest{In: d.year})
	wantStatus(t, "copying onto it", err, http.StatusConflict)
	wantStatus(t, "deleting above it", tryStep(d.bob, api.DriveStep{Delete: d.year}), http.StatusForbidden)
	wantStatus(t, "moving above it", tryStep(d.bob, api.DriveStep{Move: d.year, In: other.ID}), http.StatusForbidden)
	_, err = d.bob.Copy(ctx, d.year, api.CopyRequest{In: api.DriveTop, Move: true})
	wantStatus(t, "moving it out", err, http.StatusForbidden)
	d.ann.Apply(api.DriveStep{Move: d.year, In: other.ID})
	must.Value[api.RewindResult](t)(d.bob.Rewind(ctx, d.hr, before))
	nodetest.WantEqual(t, "the path after Bob's rewind", must.Value[api.DriveEntry](t)(d.ann.Stat(ctx, d.salaries, "")).Path, "HR/Other/2026/Salaries 2")

	d.share(false)
	nodetest.WantEqual(t, "Bob can open a file again", d.bob.CanOpen(d.pay.ID), true)
	nodetest.WantNoMiscounts(t, n)
}

func TestAddingAPersonToASubfolderHasNoSideEffects(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	d, ctx := newDepartment(t, n), t.Context()
	must.OK(t, n.Admin().SharedQuota(ctx, api.SharedQuotaRequest{Folder: d.hr, Quota: "100B"}))
	outer, inner := d.ann.NewLink(d.hr, api.Terms{}), d.ann.NewLink(d.salaries, api.Terms{})
	served := func() string {
		return fmt.Sprint(nodetest.Unzip(t, []byte(nodetest.FetchLink(t, outer))), nodetest.Unzip(t, []byte(nodetest.FetchLink(t, inner))))
	}
	servedBefore := served()
	advance(time.Minute)
	before := advance(time.Minute)
	d.bob.Save(d.salaries, "pay.txt", "encrypted by ransomware")
	notices := func() (to []string) {
		return nodetest.ReadLedger(t, n, func(tx *replication.Tx) ([]string, error) {
			for key := range tx.Scan([]byte("tq"+d.salaries), []byte("tq"+d.salaries+"\x01")) {
				to = append(to, string(key[len(d.salaries)+3:]))
			}
			return to, nil
		})
	}
	d.share(false, d.cat, d.bob)
	if got := notices(); len(got) > 1 || len(got) == 1 && got[0] != d.cat.Address { // Cat's may have been dropped already
		t.Errorf("notices go to %q", got)
	}

	must.Value[api.RewindResult](t)(d.bob.Rewind(ctx, d.hr, before))
	d.bob.WantDrive(wholeHR...)
	nodetest.WantEqual(t, "the links serve", served(), servedBefore)
	if access := fmt.Sprint(must.Value[api.Access](t)(d.ann.AccessIn(ctx, d.pay.ID, ""))); !nodetest.ContainsAll(access, "bob@", "cat@", "ann@") {
		t.Errorf("access = %s", access)
	}

	nodetest.WantEqual(t, "usage", must.Value[api.MyShared](t)(d.ann.Shared(ctx)).Folders[0].Stored, int64(len("leave"+"pay"+"encrypted by ransomware")))
	_, err := d.cat.Store(ctx, d.salaries, "large", "", strings.NewReader(strings.Repeat("x", 80)), 0)
	wantStatus(t, "exceeding the quota of HR", err, http.StatusInsufficientStorage)
	nodetest.ChangeHold(t, n, api.HoldRequest{Of: d.hr, Why: "audit"})
	d.ann.Apply(api.DriveStep{Delete: d.pay.ID})
	if err := n.Folders.Purge(ctx, d.ann.Caller(), d.pay.ID); err == nil {
		t.Error("a file was deleted despite the hold on HR")
	}
}

func TestSharingAFolderDoesNotWidenASharedOneInside(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob, cat := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "cat")
	salaries := ann.Apply(api.DriveStep{Make: "HR/2026/Salaries"})
	hr := must.Value[api.DriveEntry](t)(ann.Stat(t.Context(), "", "HR")).ID
	ann.Save(hr, "leave.txt", "leave")
	ann.Save(salaries.ID, "pay.txt", "pay")
	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: salaries.ID, Members: []api.FolderMember{{Address: cat.Address, Permission: "read"}}})

	// A member cannot move a colleague's folder into a shared folder of her own.
	mine := cat.Apply(api.DriveStep{Make: "Mine"})
	cat.Apply(api.DriveStep{Move: salaries.ID, In: mine.ID})
	err := cat.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, api.ShareFolderRequest{Folder: mine.ID}, new(any))
	wantStatus(t, "sharing the folder above it", err, http.StatusConflict)

	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: hr, Members: []api.FolderMember{{Address: bob.Address, Permission: "manage"}}})
	ann.WantDrive(wholeHR...)
	bob.WantDrive(withoutSalary...)
	cat.WantDrive("Mine/", "Mine/Salaries/", "Mine/Salaries/pay.txt: pay")

	// The folder in between becomes a third level.
	nodetest.ShareFolder(t, bob.Client, api.ShareFolderRequest{Folder: salaries.Parent, Restricted: new(true)})
	ann.WantDrive("HR/", "HR/leave.txt: leave", "Salaries/", "Salaries/pay.txt: pay")
	bob.WantDrive(withoutSalary...)
	nodetest.WantNoMiscounts(t, n)
}

func TestFolderKeepsItsQuotaWhenTheFolderAboveIsShared(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	inner := ann.Apply(api.DriveStep{Make: "Work/Team/Inner"})
	team, work := inner.Parent, must.Value[api.DriveEntry](t)(ann.Stat(ctx, "", "Work")).ID
	ann.Save(team, "plan.txt", "plan")
	ann.Save(work, "list.txt", "a list")
	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: team, Members: []api.FolderMember{{Address: bob.Address, Permission: "write"}}})
	must.OK(t, n.Admin().SharedQuota(ctx, api.SharedQuotaRequest{Folder: team, Quota: "100B"}))
	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: work})
	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: inner.ID})

	large := strings.Repeat("x", 99)
	for _, folder := range []string{team, inner.ID} {
		_, err := bob.Store(ctx, folder, "large", "", strings.NewReader(large), 0)
		wantStatus(t, "exceeding the quota of Team", err, http.StatusInsufficientStorage)
	}
	must.OK(t, n.Admin().SharedQuota(ctx, api.SharedQuotaRequest{Folder: team, Quota: "1KiB"}))
	bob.Save(inner.ID, "large", large)

	usage := map[string]int64{}
	for _, f := range must.Value[api.SharedFoldersResponse](t)(n.Admin().AllShared(ctx)).Folders {
		usage[f.Name] = f.Stored
	}
	nodetest.WantEqual(t, "usage", fmt.Sprint(usage), "map[Inner:0 Team:103 Work:6]")
	nodetest.WantNoMiscounts(t, n)
}

// Bob's computer is off while files arrive in a folder that is then restricted.
func TestFeedOmitsEarlierChangesOfARestrictedFolder(t *testing.T) {
	t.Parallel()
	d, ctx := newDepartment(t, nodetest.New(t)), t.Context()
	known := d.ann.Save(d.hr, "secret-known.txt", "1")
	cursor := must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, "", 0)).Cursor
	d.ann.Apply(api.DriveStep{Move: known.ID, In: d.salaries})
	d.ann.Save(d.ann.Apply(api.DriveStep{Make: "secret-folder", In: d.salaries}).ID, "secret-inside.txt", "2")
	purged := d.ann.Save(d.salaries, "secret-purged.txt", "3")
	d.ann.Apply(api.DriveStep{Delete: purged.ID})
	must.OK(t, d.ann.Purge(ctx, purged.ID))
	d.share(true)
	late := d.ann.Save(d.hr, "secret-late.txt", "4")
	d.ann.Apply(api.DriveStep{Move: late.ID, In: d.salaries})
	d.ann.Save(d.hr, "menu.txt", "5")

	last := map[string]string{}
	for _, c := range must.Value[api.DriveChanges](t)(d.bob.Changes(ctx, cursor, 0)).Changes {
		if strings.Contains(c.Name+c.Path, "secret") {
			t.Errorf("Bob learns of %+v", c)
		}
		last[c.ID], last[c.Name] = c.What, c.What
	}
	for key, want := range map[string]string{known.ID: "gone", late.ID: "gone", d.salaries: "gone", "menu.txt": "changed"} {
		nodetest.WantEqual(t, "the last change of "+key, last[key], want)
	}
}

func TestNestedFolderIsDeletedLikeAnySubfolder(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	d, ctx := newDepartment(t, n), t.Context()
	d.share(true, d.cat)
	link := d.ann.NewLink(d.pay.ID, api.Terms{})
	wantStatus(t, "Cat deletes her entry", tryStep(d.cat, api.DriveStep{Delete: d.salaries}), http.StatusConflict)

	for _, id := range []string{d.salaries, d.year} {
		impact := must.Value[api.BatchResult](t)(d.ann.BatchUpdate(ctx, api.DriveStep{Delete: id}))
		nodetest.WantEqual(t, "affected links and members", fmt.Sprint(impact.Links, impact.Members), "1 [bob@example.org cat@example.org]")
		d.cat.WantDrive()
		nodetest.WantEqual(t, "search", len(must.Value[api.SearchResult](t)(d.ann.Search(ctx, api.SearchRequest{Words: "pay"})).Entries), 0)
		nodetest.WantEqual(t, "the link works", nodetest.FetchLink(t, link) == "pay", false)
		wantStatus(t, "writing into it", tryStep(d.ann, api.DriveStep{Make: "new", In: d.salaries}), http.StatusNotFound)

		// A manager of HR who cannot see it does not destroy it by emptying the trash.
		nodetest.SetMember(t, d.ann.Client, d.hr, d.bob.Address, "manage")
		must.OK(t, n.Folders.Purge(ctx, d.bob.Caller(), d.hr))
		d.ann.Apply(api.DriveStep{Undelete: id})
		d.cat.WantDrive(onlySalaries...)
		nodetest.WantServed(t, link, "pay")
	}

	// Without members it is kept, but not in the trash.
	advance(time.Minute)
	empty := d.ann.Apply(api.DriveStep{Make: "Unused", In: d.hr}).ID
	nodetest.ShareFolder(t, d.ann.Client, api.ShareFolderRequest{Folder: empty, Restricted: new(true)})
	nodetest.SetMember(t, d.ann.Client, empty, d.ann.Address, "none")
	d.ann.Apply(api.DriveStep{Delete: d.year})
	advance(40 * 24 * time.Hour)
	must.OK(t, n.Folders.Maintain(ctx))
	nodetest.WantEqual(t, "unmanaged folders", fmt.Sprint(nodetest.UnmanagedNames(t, n)), "[Unused]")
	nodetest.ReadLedger(t, n, func(tx *replication.Tx) (any, error) {
		nodetest.WantEqual(t, "nested folders", fmt.Sprint(drivetree.NestedIn(tx, authz.AccountID(d.hr))), "["+empty+"]")
		nodetest.WantEqual(t, "usage", filerecords.Space(tx, authz.AccountID(d.hr)), int64(len("leave")))
		nodetest.WantEqual(t, "Cat's folders", len(drivetree.SharedWith(tx, d.cat.ID)), 0)
		return nil, nil
	})
}

func TestNobodyListsAHalfConvertedSubfolder(t *testing.T) {
	t.Parallel()
	d, ctx := newDepartment(t, nodetest.New(t)), t.Context()
	const folders = 400
	var steps []api.DriveStep
	for i := range folders {
		steps = append(steps, api.DriveStep{Make: fmt.Sprint("Deep/", i), In: d.salaries})
	}
	deep := must.Value[api.BatchResult](t)(d.ann.BatchUpdate(ctx, steps...)).Entries[0].Parent

	var converting sync.WaitGroup
	done := make(chan struct{})
	converting.Go(func() {
		defer close(done)
		d.share(false, d.cat)
	})
	for isRunning := true; isRunning; {
		select {
		case <-done:
			isRunning = false
		default:
		}
		for id, want := range map[string]int{deep: folders, d.salaries: 2} {
			listing, err := d.ann.Node.Folders.Lookup(ctx, api.LookupRequest{By: d.bob.Caller(), In: id})
			if err == nil && len(listing.Entries) != want || err != nil && !errors.Is(err, drivetree.ErrHandover) {
				t.Fatalf("got %d of %d entries, and error %v", len(listing.Entries), want, err)
			}
		}
	}
	converting.Wait()
}

func TestUploadSurvivesTheSharingOfItsSubfolder(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	d := newDepartment(t, n)
	share := sync.OnceFunc(func() { d.share(false, d.cat) })
	content := io.MultiReader(strings.NewReader("long "), nodetest.ReaderFunc(func([]byte) (int, error) {
		share()
		return 0, io.EOF
	}), strings.NewReader("upload"))
	stored := must.Value[api.DriveEntry](t)(n.Folders.Store(t.Context(), d.bob.Caller(), api.StoreRequest{In: d.salaries, Path: "film"}, content))
	nodetest.WantEqual(t, "content", string(nodetest.VersionOf(t, d.cat.Client, stored)), "long upload")
	nodetest.WantNoMiscounts(t, n)
}

func TestActivityIncludesTheSubfoldersThatTheUserSees(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	activity := func(e nodetest.Employee, folder string) string {
		var names []string
		for _, event := range must.Value[api.FolderEvents](t)(e.Node.Folders.FolderActivity(t.Context(), e.Caller(), folder)).Events {
			names = append(names, event.Name)
		}
		return strings.Join(names, " ")
	}
	d.share(false, d.cat)
	d.cat.Save(d.salaries, "bonus.txt", "bonus")
	d.ann.Save(d.hr, "rota.txt", "rota")
	nodetest.WantEqual(t, "HR", activity(d.bob, d.hr), "rota.txt bonus.txt pay.txt leave.txt Salaries 2026")
	nodetest.WantEqual(t, "Salaries", activity(d.bob, d.salaries), "bonus.txt pay.txt")
	nodetest.WantEqual(t, "Salaries for the new member", activity(d.cat, d.salaries), "bonus.txt")

	d.share(true)
	nodetest.WantEqual(t, "HR without Salaries", activity(d.bob, d.hr), "rota.txt leave.txt 2026")
}

func TestRemovingAMemberNamesWhatTheyKeepInSubfolders(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	d.share(true, d.bob)
	d.ann.ShareFile(d.pay.ID, d.bob, "read")
	nodetest.SetMember(t, d.ann.Client, d.hr, d.cat.Address, "manage")

	hidden, _ := nodetest.TrySetMember(t, d.cat.Client, d.hr, d.bob.Address, "none")
	nodetest.WantEqual(t, "for a manager who cannot see it", len(hidden.RemainingFiles), 0)
	nodetest.SetMember(t, d.ann.Client, d.hr, d.bob.Address, "read")
	shown, _ := nodetest.TrySetMember(t, d.ann.Client, d.hr, d.bob.Address, "none")
	nodetest.WantEqual(t, "for its manager", fmt.Sprint(shown.RemainingFiles), "[2026/Salaries/ 2026/Salaries/pay.txt]")

	must.Value[api.GroupStatus](t)(d.ann.Node.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Payroll", Add: []string{d.bob.Address}}))
	for _, folder := range []string{d.hr, d.salaries} {
		nodetest.SetMember(t, d.ann.Client, folder, "Payroll", "read")
	}
	shown, _ = nodetest.TrySetMember(t, d.ann.Client, d.hr, "payroll", "none")
	nodetest.WantEqual(t, "for a group", fmt.Sprint(shown.RemainingFiles), "[2026/Salaries/]")
}

func TestCopyingARestrictedSubfolderWarnsOfNewReaders(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	d.share(true)
	action := api.AccessAction{ID: d.year, Copy: &api.CopyRequest{In: d.hr, Name: "2027"}}
	change := must.Value[api.AccessChange](t)(d.ann.Node.Folders.PreviewAccess(t.Context(), d.ann.Caller(), action))
	if gained := fmt.Sprint(change.Gained); !strings.Contains(gained, d.bob.Address) {
		t.Errorf("gained: %s", gained)
	}
}

func TestOperatorCanTellFoldersOfOneNameApart(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, cat := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "cat")
	must.Value[api.GroupStatus](t)(n.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Auditors", Add: []string{cat.Address}}))
	team := ann.NewSharedFolder("Team")
	for _, name := range []string{"P1/Commercial", "P2/Commercial", "P2/Commercial/Old/Bids"} {
		r := api.ShareFolderRequest{Folder: ann.Apply(api.DriveStep{Make: name, In: team.ID}).ID, Restricted: new(true)}
		r.Members = []api.FolderMember{{Address: "Auditors", Permission: "read"}}
		must.OK(t, ann.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, r, new(api.DriveEntry)))
	}

	var lines []string
	for _, f := range must.Value[api.SharedFoldersResponse](t)(n.Admin().AllShared(t.Context())).Folders {
		last := f.Access[len(f.Access)-1]
		lines = append(lines, f.Path+": "+last.Address+" "+last.Permission)
	}
	slices.Sort(lines)
	nodetest.WantEqual(t, "the folders", strings.Join(lines, ", "),
		"Team/P1/Commercial: Auditors read, Team/P2/Commercial/Old/Bids: Auditors read, Team/P2/Commercial: Auditors read, Team: ann@example.org manage")
}
