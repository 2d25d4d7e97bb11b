package integration

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// In a filingFixture, Ann has sent Offers/offer.txt as "sent". She is an editor of Bob's shared folder.
type filingFixture struct {
	*nodetest.RestoreFixture
	ann, bob                 nodetest.Employee
	team, offers, file, link string
}

func newFilingFixture(t *testing.T) filingFixture {
	t.Parallel()
	f := filingFixture{RestoreFixture: nodetest.NewRestoreFixture(t)}
	f.ann = nodetest.NewEmployee(t, f.Node, "ann")
	f.bob = nodetest.NewEmployee(t, f.Node, "bob")
	f.team = f.bob.NewSharedFolder("Team", f.ann.Address, "write").ID
	f.offers = f.ann.Apply(api.DriveStep{Make: "Offers"}).ID
	f.edit("draft")
	f.file = f.edit("sent")
	f.link = f.ann.NewLink(f.file, api.Terms{})
	return f
}

func (f filingFixture) edit(text string) string { return f.ann.Save(f.offers, "offer.txt", text).ID }

func (f filingFixture) move(id, to string) string {
	return must.Value[api.BatchResult](f.T)(f.ann.Copy(f.T.Context(), id, api.CopyRequest{In: to, Move: true})).Entries[0].ID
}

func (f filingFixture) emptyTrash() { must.OK(f.T, f.ann.Purge(f.T.Context(), "trash")) }

func (f filingFixture) moveOverWebDAV(status int, from, to string) {
	client := nodetest.DAVClient{Client: f.ann.Client, T: f.T, Address: f.ann.Address}
	client.Do(status, "MOVE %s\nDestination: /dav/%s", from, to)
}

// wantServedBy checks the link at another node than the one that issued it.
func (f filingFixture) wantServedBy(n *nodetest.Node, want string) {
	f.T.Helper()
	u := must.Value[*url.URL](f.T)(url.Parse(f.link))
	u.Host = n.Addrs.Files
	nodetest.WantServed(f.T, u.String(), want)
}

func TestLinkSurvivesEveryKindOfMove(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		path string
		move func(filingFixture)
	}{
		"step":          {"offer.txt", func(f filingFixture) { f.ann.Apply(api.DriveStep{Move: f.file, In: f.team}) }},
		"copy":          {"offer.txt", func(f filingFixture) { f.move(f.file, f.team) }},
		"folder":        {"Offers/offer.txt", func(f filingFixture) { f.move(f.offers, f.team) }},
		"twice":         {"offer.txt", func(f filingFixture) { f.move(f.move(f.move(f.file, f.team), f.offers), f.team) }},
		"WebDAV folder": {"New/offer.txt", func(f filingFixture) { f.moveOverWebDAV(http.StatusCreated, "Offers", "Team/New") }},
		"successor": {"old.txt", func(f filingFixture) {
			f.ann.Apply(api.DriveStep{Delete: f.file, Successor: f.bob.Save(f.team, "old.txt", "old").ID})
		}},
		"WebDAV onto a file": {"old.txt", func(f filingFixture) {
			f.bob.Save(f.team, "old.txt", "old")
			f.moveOverWebDAV(http.StatusNoContent, "Offers/offer.txt", "Team/old.txt")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFilingFixture(t)
			f.edit("corrected")
			test.move(f)
			f.emptyTrash()
			moved := f.bob.Save(f.team, test.path, "Bob's notes").ID
			nodetest.WantServed(t, f.link, "corrected")
			nodetest.WantServed(t, f.link+"?v=sent", "sent")
			nodetest.WantNoMiscounts(t, f.Node)

			// A file that was moved onto another one remains a file of its own.
			want := nodetest.LinkForbidden
			if moved != f.file {
				want = "corrected"
			}
			f.bob.Apply(api.DriveStep{Delete: moved})
			nodetest.WantServed(t, f.link, want)
		})
	}
}

func TestSuccessorMustBeAFileThatTheUserCanChange(t *testing.T) {
	f := newFilingFixture(t)
	readOnly := f.bob.NewSharedFolder("Board", f.ann.Address, "read").ID
	trashed := f.ann.Apply(api.DriveStep{Delete: f.ann.Save(f.offers, "old.txt", "old").ID}).ID
	for successor, status := range map[string]int{
		f.file:   http.StatusUnprocessableEntity,
		f.offers: http.StatusUnprocessableEntity,
		trashed:  http.StatusNotFound,
		f.bob.Save(api.DriveTop, "a.txt", "a").ID: http.StatusNotFound,
		f.bob.Save(readOnly, "b.txt", "b").ID:     http.StatusForbidden,
	} {
		_, err := f.ann.BatchUpdate(t.Context(), api.DriveStep{Delete: f.file, Successor: successor})
		nodetest.WantEqual(t, fmt.Sprint("the status of ", err), driveapi.Status(err), status)
	}
	f.edit("corrected")
	nodetest.WantServed(t, f.link, "corrected")
}

func TestMoveRevealsNoOlderVersion(t *testing.T) {
	f := newFilingFixture(t)
	f.edit("redacted")
	moved := f.move(f.file, f.team)
	nodetest.WantEqual(t, "Ann's versions", len(must.Value[api.FileVersions](t)(f.ann.Versions(t.Context(), moved)).Versions), 3)
	nodetest.WantEqual(t, "Bob's versions", len(must.Value[api.FileVersions](t)(f.bob.Versions(t.Context(), moved)).Versions), 1)

	errs := map[string]error{}
	_, errs["restore"] = f.bob.Restore(t.Context(), moved, 1)
	_, errs["copy"] = f.bob.Copy(t.Context(), moved, api.CopyRequest{Name: "a", Version: 1})
	_, errs["copy step"] = f.bob.BatchUpdate(t.Context(), api.DriveStep{Copy: moved, Name: "b", Version: 1})
	for operation, err := range errs {
		nodetest.WantEqual(t, operation, driveapi.Status(err), http.StatusNotFound)
	}
	if _, err := f.Node.Folders.Version(t.Context(), f.bob.Caller(), moved, 1); err == nil {
		t.Error("Bob can download the version that was sent")
	}
	if _, err := f.Node.Folders.ChunksOf(t.Context(), f.bob.Caller(), moved, 1); err == nil {
		t.Error("Bob can list the chunks of the version that was sent")
	}
}

func TestSavePinsMoreLinksThanATransactionReads(t *testing.T) {
	f := newFilingFixture(t)
	urls := []string{f.link}
	for range 2 * replication.InlineSteps {
		urls = append(urls, f.ann.NewLink(f.file, api.Terms{}))
	}
	result := must.Value[api.BatchResult](t)(f.ann.BatchUpdate(t.Context(), api.DriveStep{Move: f.file, In: f.team}))
	nodetest.WantEqual(t, "links that stopped", result.Links, 0)
	f.bob.Save(f.team, "offer.txt", "Bob's notes")
	for _, link := range urls {
		nodetest.WantServed(t, link, "sent")
	}
}

func TestLinkToAFolderWithNewEditorsIsClosedUntilItsOwnerConfirms(t *testing.T) {
	f := newFilingFixture(t)
	link, board := f.ann.NewLink(f.offers, api.Terms{}), f.ann.NewSharedFolder("Board", f.bob.Address, "read").ID
	f.move(f.offers, board)
	nodetest.WantServed(t, link+"/offer.txt", "sent")

	f.move(f.offers, f.ann.NewSharedFolder("Sales", f.bob.Address, "write").ID)
	f.bob.Save(f.offers, "margins.txt", "internal")
	nodetest.WantServed(t, link+"/offer.txt", nodetest.LinkForbidden)
	nodetest.WantServed(t, link+"/margins.txt", nodetest.LinkForbidden)

	confirm := driveapi.Request{Method: http.MethodPost, Path: "files/" + f.offers + "/links/" + f.ann.Link(link).Link + "/newest"}
	nodetest.WantEqual(t, "Bob confirms", driveapi.Status(f.bob.Call(t.Context(), confirm, nil, new(api.PutDone))), http.StatusNotFound)
	must.OK(t, f.ann.Call(t.Context(), confirm, nil, new(api.PutDone)))
	nodetest.WantServed(t, link+"/margins.txt", "internal")
}

func TestOffboardingReportsTheLinkToAFolderThatItsOwnerGaveAway(t *testing.T) {
	f := newFilingFixture(t)
	link := f.ann.NewLink(f.offers, api.Terms{})
	f.move(f.offers, f.team)
	request := api.OffboardRequest{Account: f.ann.Address, To: f.bob.Address, Links: "keep", DryRun: true}
	plan := must.Value[api.Offboarding](t)(f.Node.Admin().Offboard(t.Context(), request))
	nodetest.WantEqual(t, "links that are reported as lost", plan.LinksLost, 1)
	nodetest.Offboard(t, f.ann, f.bob, "keep")
	nodetest.WantServed(t, link+"/offer.txt", nodetest.LinkForbidden)
	nodetest.WantServed(t, f.link, "sent")
}

func TestMoveBeyondTheQuotaChangesNoLink(t *testing.T) {
	f := newFilingFixture(t)
	shared := f.bob.Save(f.team, "plan.txt", string(make([]byte, 2<<20))).ID
	link := f.bob.NewLink(shared, api.Terms{Newest: true})
	f.bob.Save(f.team, "plan.txt", "short")
	nodetest.SetQuota(t, f.Node, f.ann.ID, "1MiB")
	if _, err := f.ann.Copy(t.Context(), shared, api.CopyRequest{In: f.offers, Move: true}); err == nil {
		t.Fatal("the version that was sent did not count against the quota")
	}
	f.bob.Save(f.team, "plan.txt", "final")
	nodetest.WantServed(t, link, "final")
}

// The file is back in its old place, unless it was deleted permanently.
func TestRestoreKeepsTheLinkToAMovedFile(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		served      string
		afterBackup func(filingFixture)
	}{
		"moved":                   {"corrected", func(f filingFixture) { f.move(f.file, f.team) }},
		"edited before the move":  {closedLink, func(f filingFixture) { f.move(f.edit("redacted"), f.team) }},
		"undone":                  {"corrected", func(f filingFixture) { f.move(f.move(f.file, f.team), f.offers) }},
		"undone, and moved again": {"corrected", func(f filingFixture) { f.move(f.move(f.move(f.file, f.team), f.offers), f.team) }},
		"onto a new upload": {"corrected", func(f filingFixture) {
			f.ann.Apply(api.DriveStep{Delete: f.file, Successor: f.ann.Save(f.team, "new.txt", "corrected").ID})
		}},
		"deleted":      {nodetest.LinkForbidden, func(f filingFixture) { f.bob.DeleteAndPurge(f.move(f.file, f.team)) }},
		"in the trash": {closedLink, func(f filingFixture) { f.bob.Apply(api.DriveStep{Delete: f.move(f.file, f.team)}) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFilingFixture(t)
			f.edit("corrected")
			f.Backup()
			test.afterBackup(f)
			f.EachRestore(func(n *nodetest.Node) {
				f.wantServedBy(n, test.served)
				f.bob.On(n).WantDrive("Team/")
				if name != "deleted" {
					wantPaths(t, n, f.ann.Address, "Offers/offer.txt")
				}
			})
		})
	}
}

func TestLateJournalEndsTheLinkToAMovedAndDeletedFile(t *testing.T) {
	f := newFilingFixture(t)
	f.Backup()
	f.bob.DeleteAndPurge(f.move(f.file, f.team))
	exported, _ := f.Journals()

	n := f.Restore(nil)
	must.Value[api.OpenResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{Lost: true}, nil))
	f.wantServedBy(n, "sent")
	must.Value[api.OpenResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{}, bytes.NewReader(exported)))
	f.wantServedBy(n, nodetest.LinkForbidden)
}

func TestRestoreListsTheMovedFilesInsteadOfDeletingThem(t *testing.T) {
	f := newFilingFixture(t)
	unchanged := f.ann.Save(f.offers, "terms.txt", "terms").ID
	f.ann.NewLink(unchanged, api.Terms{})
	f.Backup()
	f.move(f.edit("corrected"), f.team)
	f.move(unchanged, f.team)
	f.bob.Save(f.team, "terms.txt", "Bob's notes")
	f.emptyTrash()
	exported, _ := f.Journals()

	n := f.Restore(exported)
	wantClosed(t, n, "file Offers/offer.txt: readers", "file Offers/terms.txt: readers")
	f.wantServedBy(n, "sent")
}
