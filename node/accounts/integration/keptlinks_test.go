package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// Ann is offboarded: her files go to Bob, and her links are kept. Her folder link must serve only the files that were
// in the folder at that time, even if Bob moves or undeletes others into it.
func TestKeptLinksDoNotServeWhatTheColleagueMovesIn(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	clientFolder := ann.Apply(api.DriveStep{Make: "Client"})
	private := ann.Apply(api.DriveStep{Make: "Private"})
	ann.Save(private.ID, "salary.txt", "salary")
	diary := ann.Save("", "diary.txt", "diary")
	offer := ann.Save(clientFolder.ID, "offer.txt", "offer")
	draft := ann.Save(clientFolder.ID, "draft.txt", "draft")
	ann.Apply(api.DriveStep{Delete: draft.ID})
	link := ann.NewLink(clientFolder.ID, api.Terms{})

	nodetest.Offboard(t, ann, bob, api.KeepLinks)
	bob.Apply(api.DriveStep{Move: diary.ID, In: clientFolder.ID})
	bob.Apply(api.DriveStep{Move: private.ID, In: clientFolder.ID})
	bob.Apply(api.DriveStep{Undelete: draft.ID})
	bob.Apply(api.DriveStep{Delete: offer.ID})
	bob.Apply(api.DriveStep{Undelete: offer.ID})

	for _, path := range []string{"/diary.txt", "/Private/salary.txt", "/draft.txt"} {
		nodetest.WantServed(t, link+path, nodetest.LinkNotFound)
	}
	_, archive, _ := nodetest.HTTPGet(t, link, "*/*")
	if diff := cmp.Diff([]string{"offer.txt: offer"}, nodetest.Unzip(t, archive)); diff != "" {
		t.Errorf("archive: %s", diff)
	}
}

// linkStates returns "name: state" for each listed link of a user, sorted.
func linkStates(t *testing.T, e nodetest.Employee) (states []string) {
	t.Helper()
	request := api.LinksRequest{Account: string(e.ID)}
	listed := must.Value[api.LinksResponse](t)(e.Node.Admin().Links(t.Context(), request))
	for _, l := range listed.Links {
		states = append(states, l.Files[0].Name+": "+l.State)
	}
	slices.Sort(states)
	return states
}

// Offboarding keeps Ann's link to her own folder, and passes her link to a shared folder to Bob. The dry run reports that.
func TestLinksToSharedFoldersPassToTheSuccessor(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "write")
	link := ann.NewLink(team.ID, api.Terms{})
	ann.NewLink(ann.Apply(api.DriveStep{Make: "Own"}).ID, api.Terms{})
	must.Value[api.AccountStatus](t)(n.Admin().ChangeAccount(ctx,
		api.ChangeAccountRequest{Account: ann.Address, Status: "disabled"}))

	r := api.OffboardRequest{Account: ann.Address, To: bob.Address, Links: api.KeepLinks, DryRun: true}
	plan := must.Value[api.Offboarding](t)(n.Admin().Offboard(ctx, r))
	warnings := strings.Join(plan.Warnings, " ")
	if plan.Links != 2 || plan.LinksLost != 0 || !nodetest.ContainsAll(warnings, "opens them again", "passes to the colleague") {
		t.Errorf("plan = %+v, want 2 links, of which 1 passes on, and a warning that links reopen", plan)
	}

	nodetest.Offboard(t, ann, bob, api.KeepLinks)
	if diff := cmp.Diff([]string{"Own: open", "Team: open"}, slices.Concat(linkStates(t, ann), linkStates(t, bob))); diff != "" {
		t.Error(diff)
	}
	bob.Save(team.ID, "offer.txt", "offer")
	nodetest.WantServed(t, link+"/offer.txt", "offer")
}

// Revoking with AsSent withdraws the version that a link was sent with. Only links pinned to that version stop working.
func TestWithdrawingAVersionSparesLinksToOtherVersions(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	file := ann.Save("", "offer.txt", "wrong").ID
	following := ann.NewLink(file, api.Terms{})
	pinned := ann.NewLink(file, api.Terms{Pinned: true})
	ann.Save("", "offer.txt", "corrected")
	later := ann.NewLink(file, api.Terms{Pinned: true})

	done := must.Value[api.RevokeResponse](t)(n.Admin().Revoke(t.Context(),
		api.RevokeRequest{Link: following, AsSent: true}))
	if done.Links != 2 || len(done.Unavailable) != 1 {
		t.Errorf("got %+v, want 2 affected links, 1 of them unavailable", done)
	}
	nodetest.WantServed(t, following, "corrected")
	nodetest.WantServed(t, pinned, nodetest.LinkForbidden)
	nodetest.WantServed(t, later, "corrected")
	diff := cmp.Diff([]string{"offer.txt: open", "offer.txt: open", "offer.txt: unavailable"}, linkStates(t, ann))
	if diff != "" {
		t.Error(diff)
	}
}

// Replacing a file reports, in AsSent, that a link still offers the old version. A revoked link does not.
func TestReplacingAFileIgnoresRevokedLinks(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	file := ann.Save("", "offer.txt", "first").ID
	link := ann.NewLink(file, api.Terms{})
	replace := func(text string) api.PutDone {
		request := api.PutRequest{Account: ann.Address, Replace: file}
		return must.Value[api.PutDone](t)(n.Admin().Put(t.Context(), request, strings.NewReader(text)))
	}

	if !replace("second").AsSent {
		t.Error("the active link was not reported")
	}
	must.Value[api.RevokeResponse](t)(n.Admin().Revoke(t.Context(), api.RevokeRequest{Link: link}))
	if replace("third").AsSent {
		t.Error("the revoked link was reported")
	}
}
