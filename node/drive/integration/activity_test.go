package integration

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// Ann shares a folder with Bob, and Eve has no access. Each sees only the activity that they are entitled to.
func TestActivityIsVisibleOnlyWithAccessToTheFile(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	ann, _ := nodetest.AddUser(t, n, "ann")
	bob, _ := nodetest.AddUser(t, n, "bob")
	eve, _ := nodetest.AddUser(t, n, "eve")
	file := nodetest.StoreText(t, ann, nodetest.NewTeamFolder(t, ann, "bob@example.org", "read").ID, "plan.txt", "", "plan")

	call := func(d *driveapi.Client, method, path string, body, resp any) error {
		return d.Call(t.Context(), driveapi.Request{
			Method: method,
			Path:   path,
			Query:  url.Values{"id": {file.ID}},
		}, body, resp)
	}

	wantActivity := func(d *driveapi.Client, entries ...api.EntryActivity) {
		t.Helper()
		var got api.Activities
		err := call(d, http.MethodGet, "activity", nil, &got)
		if diff := cmp.Diff(append([]api.EntryActivity{}, entries...), got.Entries); err != nil || diff != "" {
			t.Error(err, diff)
		}
	}

	// Bob marks the file as open and previews a message with it. Ann creates a link, which only she can list.
	filePath := "files/" + file.ID
	message := api.Message{Text: "Grüße = x", Files: []string{file.ID}}
	var annLinks, bobLinks api.LinksResponse
	var preview api.MessagePreview
	must.OK(t, call(bob, http.MethodPut, filePath+"/open", nil, &struct{}{}))
	must.OK(t, call(ann, http.MethodPost, filePath+"/links", api.Terms{}, &struct{}{}))
	must.OK(t, call(bob, http.MethodPost, "letters/preview", message, &preview))
	must.OK(t, call(ann, http.MethodGet, filePath+"/links", nil, &annLinks))
	must.OK(t, call(bob, http.MethodGet, filePath+"/links", nil, &bobLinks))
	if len(annLinks.Links) != 1 || len(bobLinks.Links) != 0 {
		t.Errorf("Ann lists %+v and Bob %+v, want one link and none", annLinks, bobLinks)
	}
	if !nodetest.ContainsAll(preview.Text, message.Text, "plan.txt") {
		t.Errorf("preview = %q, want the message text and the file name", preview.Text)
	}

	linked := api.Outsiders{Read: true}
	wantActivity(ann, api.EntryActivity{ID: file.ID, Links: 1, Outsiders: linked, Open: []string{"bob@example.org"}})
	wantActivity(bob, api.EntryActivity{ID: file.ID, By: "ann@example.org", OthersLinks: 1, Outsiders: linked})
	wantActivity(eve)

	wantStatus(t, "an outsider marks the file as open", call(eve, http.MethodPut, filePath+"/open", nil, &struct{}{}),
		http.StatusNotFound)
	wantStatus(t, "an outsider lists links", call(eve, http.MethodGet, filePath+"/links", nil, &struct{}{}),
		http.StatusNotFound)
	wantStatus(t, "an outsider previews a message", call(eve, http.MethodPost, "letters/preview", message, &struct{}{}),
		http.StatusNotFound)

	// Bob's open-file marker expires, and maintenance later deletes it.
	before := advance(drivetree.OpenMarkTTL + time.Second)
	wantActivity(ann, api.EntryActivity{ID: file.ID, Links: 1, Outsiders: linked})
	advance(time.Hour)
	if err := n.Folders.Maintain(t.Context()); err != nil {
		t.Error(err)
	}
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if len(drivetree.OpenBy(tx, authz.FileID(file.ID), before)) > 0 {
			return errors.New("the expired open-file marker was not removed")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestActivityOfAFolderOutlastsChangesElsewhere(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	quiet := ann.Apply(api.DriveStep{Make: "Quiet"}).ID
	ann.Save(quiet, "plan.txt", "plan")
	busy := ann.Apply(api.DriveStep{Make: "Busy"}).ID
	var renames []api.DriveStep
	for i := range api.MaxSteps {
		renames = append(renames, api.DriveStep{Move: busy, Name: fmt.Sprint(i)})
	}
	for range 41 {
		must.Value[api.BatchResult](t)(ann.Node.Folders.Arrange(t.Context(), ann.Caller(), renames))
	}
	activity := must.Value[api.FolderEvents](t)(ann.Node.Folders.FolderActivity(t.Context(), ann.Caller(), quiet))
	nodetest.WantEqual(t, "events", len(activity.Events), 1)
}
