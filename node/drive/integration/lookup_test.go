package integration

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestRecursiveListingEqualsSingleListings(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	d := newDepartment(t, n)
	d.share(true, d.cat)
	open := d.ann.Apply(api.DriveStep{Make: "Open", In: d.hr}).ID
	nodetest.ShareFolder(t, d.ann.Client, api.ShareFolderRequest{Folder: open, Members: []api.FolderMember{{Address: d.cat.Address, Permission: "read"}}})
	d.ann.NewLink(d.ann.Save(open, "linked.txt", "linked").ID, api.Terms{})
	for _, name := range []string{"Closed", "Withheld"} {
		folder := d.ann.Apply(api.DriveStep{Make: name, In: d.hr}).ID
		d.ann.Save(folder, "secret.txt", "secret")
		closeEntry(t, n, folder, name == "Withheld", d.ann)
	}
	advance(time.Minute)
	past := advance(time.Minute)
	advance(time.Minute)
	d.ann.Apply(api.DriveStep{Move: d.year, Name: "2027"})
	d.ann.Save(d.year, "later.txt", "later")

	clients := map[string]*driveapi.Client{
		"manager": d.ann.Client, "editor": d.bob.Client, "member of subfolders": d.cat.Client,
		"restricted token": nodetest.ScopedClient(t, n, d.ann.ID, authz.Reading, d.year),
	}
	for name, client := range clients {
		for _, at := range []time.Time{{}, past} {
			client := *client
			client.At, client.Outsiders = at, true
			var want, got []api.Listing
			for queue := []string{api.DriveTop}; len(queue) > 0; queue = queue[1:] {
				single := must.Value[api.Listing](t)(client.Lookup(t.Context(), queue[0], "", ""))
				want = append(want, single)
				for _, e := range single.Entries {
					if e.Folder {
						queue = append(queue, e.ID)
					}
				}
			}
			for _, r := range lookUp(t, &client, api.Lookup{Recursive: true}).Results {
				got = append(got, *r.Listing)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s, at %v: %s", name, at, diff)
			}
		}
	}

	found := lookUp(t, d.bob.Client, api.Lookup{In: d.salaries}, api.Lookup{In: d.pay.ID}, api.Lookup{Path: "HR/Closed"}, api.Lookup{In: d.hr})
	if got := found.Results; len(got) != 4 || slices.IndexFunc(got, func(r api.LookupResult) bool { return r.Listing != nil }) != 3 {
		t.Errorf("got %v, want only the last entry", got)
	}
}

func lookUp(t *testing.T, client *driveapi.Client, lookups ...api.Lookup) (result api.Listings) {
	t.Helper()
	batch := api.LookupBatch{Lookups: lookups, At: client.At, Outsiders: client.Outsiders}
	must.OK(t, client.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "batch/lookup"}, batch, &result))
	return result
}

func TestFailedLookupDoesNotAffectTheOthers(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	kept, purged := ann.Save("", "kept", "kept"), ann.Save("", "purged", "purged")
	ann.DeleteAndPurge(purged.ID)
	ann.Save("", "a\ufffd", "JSON turns an invalid name into this one")

	var got []string
	lookups := []api.Lookup{{Path: "missing"}, {In: kept.ID}, {In: purged.ID}, {Path: "kept"}, {Path: "a\xff"}, {Path: "KEPT"}}
	for listing, err := range ann.Client.ListAll(t.Context(), lookups...) {
		got = append(got, fmt.Sprint(listing.Entry.Name, driveapi.Status(err)))
	}
	_, invalid := ann.Client.Stat(t.Context(), "", "a\xff")
	nodetest.WantEqual(t, "results", fmt.Sprint(got), fmt.Sprintf("[404 kept0 410 kept0 %d kept0]", driveapi.Status(invalid)))
}

// addCopies fills a folder with files.
func addCopies(e nodetest.Employee, folder string, count int) {
	e.T.Helper()
	original := e.Save(folder, "0", "content").ID
	var steps []api.DriveStep
	for i := 1; i < count; i++ {
		steps = append(steps, api.DriveStep{Copy: original, Name: fmt.Sprint(i)})
		if len(steps) == 250 || i == count-1 {
			must.Value[api.BatchResult](e.T)(e.Client.BatchUpdate(e.T.Context(), steps...))
			steps = nil
		}
	}
}

func TestListingsContinueOnTheNextPage(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	const files, repeats = 300, 40 // more than a response holds
	sub := ann.Apply(api.DriveStep{Make: "Folder/Sub"})
	addCopies(ann, sub.Parent, files)
	var lookups []api.Lookup
	for range repeats {
		lookups = append(lookups, api.Lookup{Path: "Folder", Recursive: true})
	}

	client := *ann.Client
	client.HTTP = http.DefaultClient // checking the responses against the API's description is slow
	sizes := map[int]int{}
	for listing, err := range client.ListAll(t.Context(), lookups...) {
		must.OK(t, err)
		sizes[len(listing.Entries)]++
	}
	if diff := cmp.Diff(map[int]int{0: repeats, files + 1: repeats}, sizes); diff != "" {
		t.Error(diff)
	}
}
