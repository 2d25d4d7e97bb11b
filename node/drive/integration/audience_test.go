package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/federation/partners"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links/audience"
	"github.com/valise-mail/valise/replication"
)

// summarise returns a sorted line for each member, link and omission.
func summarise(prefix string, a api.Audience, omitted []api.Omission) (lines []string) {
	for _, m := range a.Members {
		lines = append(lines, prefix+m.Through+" "+apitext.AccessMember(m))
	}
	for _, l := range a.Links {
		line := prefix + strings.Join(append([]string{l.Kind, l.Path}, l.To...), " ")
		if l.Pinned {
			line += " pinned"
		}
		lines = append(lines, line)
	}
	for _, o := range omitted {
		lines = append(lines, "omits "+o.Reason+" "+o.Path)
	}
	slices.Sort(lines)
	return lines
}

func wantAudience(e nodetest.Employee, path string, want ...string) api.Access {
	e.T.Helper()
	got := must.Value[api.Access](e.T)(e.Access(e.T.Context(), path))
	if diff := cmp.Diff(want, summarise("", got.Audience, got.Omitted)); diff != "" {
		e.T.Errorf("the audience of %s for %s (-want +got):\n%s", path, e.Address, diff)
	}
	return got
}

func wantPreview(e nodetest.Employee, action api.AccessAction, want ...string) {
	e.T.Helper()
	before := nodetest.ListTree(e.T, e.Client, "", "")
	got := must.Value[api.AccessChange](e.T)(e.PreviewAccess(e.T.Context(), action))
	lines := append(summarise("+", got.Gained, nil), summarise("-", got.Lost, got.Omitted)...)
	if diff := cmp.Diff(want, lines); diff != "" || (len(want) == 0) != (len(got.Warnings) == 0) {
		e.T.Errorf("the preview has the warnings %q (-want +got):\n%s", got.Warnings, diff)
	}
	e.WantDrive(before...)
}

func oneStep(s api.DriveStep) api.AccessAction {
	return api.AccessAction{Steps: []api.DriveStep{s}}
}

func addFileViewer(e nodetest.Employee, file, address string) {
	e.T.Helper()
	_, err := e.Node.Folders.Members.ChangeFileMembers(e.T.Context(), e.Caller(), file, []api.FolderMember{{Address: address, Permission: "read"}})
	must.OK(e.T, err)
}

func TestAudienceShowsEachUserWhatTheyMayKnow(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob, cy := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "cy")
	must.Value[api.GroupStatus](t)(n.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Sales", Add: []string{bob.Address}}))
	team := ann.NewSharedFolder("Team", "Sales", "read")
	file := ann.Save(team.ID, "plan.txt", "plan")
	link := ann.NewLink(team.ID, api.Terms{To: []string{"buyer@example.net"}, Open: true})
	bob.NewLink(file.ID, api.Terms{To: []string{"friend@example.net"}, Open: true})
	ann.NewLink(team.ID, api.Terms{FileRequest: true})
	must.Value[api.RevokeResponse](t)(n.Admin().Revoke(t.Context(), api.RevokeRequest{Link: ann.NewLink(file.ID, api.Terms{})}))

	if _, err := n.Folders.Access(t.Context(), cy.Caller(), file.ID, ""); err == nil {
		t.Error("a user without access sees the audience")
	}
	addFileViewer(ann, file.ID, cy.Address)
	members := []string{"file cy@example.org", "folder ann@example.org", `folder the group "Sales"`}
	got := wantAudience(ann, "Team/plan.txt", append(members, "link Team buyer@example.net", "link Team/plan.txt pinned")...)
	wantAudience(bob, "Team/plan.txt", append(members, "link Team", "link Team/plan.txt friend@example.net pinned")...)
	wantAudience(bob, "Team", append(members[1:], "link Team", "omits received Team", "request Team")...)
	wantAudience(cy, "Shared with me/plan.txt", "file cy@example.org")
	wantPreview(cy, api.AccessAction{ID: file.ID, Upload: true})
	wantPreview(cy, oneStep(api.DriveStep{Copy: file.ID, In: api.DriveTop}))
	wantPreview(cy, api.AccessAction{ID: api.DriveSharedWithMe, Copy: &api.CopyRequest{Name: "Copies"}})
	wantAudience(cy, "Shared with me", "owner cy@example.org")
	wantAudience(cy, "", "owner cy@example.org")

	token := slices.MaxFunc(strings.Split(link, "/"), func(a, b string) int { return len(a) - len(b) })
	if strings.Contains(string(must.Value[[]byte](t)(json.Marshal(got))), token) {
		t.Error("the audience contains a token")
	}
	if _, err := nodetest.ScopedClient(t, n, ann.ID, authz.Editing, team.ID).Access(t.Context(), ""); driveapi.Status(err) != http.StatusForbidden {
		t.Errorf("a restricted token got %v", err)
	}
}

func TestAudienceIncludesMailAndPartners(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	sender := nodetest.NewEmployee(t, n, "sender")
	nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
		partners.Put(tx, partners.Partner{Name: "acme", State: partners.Active, Domains: []string{"example.net"}})
		return nil
	})
	mail := nodetest.PrepareShare(t, n, sender.ID, "offer.txt", "offer")
	mail.SentMessage.MessageID = "<1@example.org>"
	mail.Terms.To = []authz.Address{"buyer@example.net"}
	_, err := n.Links.Share(t.Context(), mail)
	must.OK(t, err)
	must.OK(t, n.Folders.PlaceAll(t.Context()))

	got := wantAudience(sender, "Attachments/offer.txt", "mail Attachments/offer.txt buyer@example.net", "owner sender@example.org")
	if len(got.Links) != 1 || !slices.Equal(got.Links[0].Partners, []string{"acme"}) {
		t.Errorf("got the links %+v, want one through acme", got.Links)
	}
}

func TestPreviewReportsSideEffects(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	public, sub := ann.Apply(api.DriveStep{Make: "Public"}), ann.Apply(api.DriveStep{Make: "Public/Sub"})
	team := ann.NewSharedFolder("Team", bob.Address, "manage")
	private, served := ann.Save("", "private.txt", "private"), ann.Save(sub.ID, "served.txt", "served")
	ann.NewLink(public.ID, api.Terms{})
	ann.NewLink(served.ID, api.Terms{})
	bob.NewLink(team.ID, api.Terms{})
	addFileViewer(ann, served.ID, "cy@example.org")

	wantPreview(ann, oneStep(api.DriveStep{Make: "New"}))
	wantPreview(ann, oneStep(api.DriveStep{Move: served.ID, In: public.ID}))
	wantPreview(ann, oneStep(api.DriveStep{Move: private.ID, In: sub.ID}), "+link Public")
	wantPreview(ann, oneStep(api.DriveStep{Move: sub.ID, In: api.DriveTop}), "-link Public")
	wantPreview(ann, oneStep(api.DriveStep{Copy: served.ID, In: team.ID}), "+folder bob@example.org", "+link Team")
	wantPreview(ann, api.AccessAction{ID: sub.ID, Upload: true}, "+link Public")
	wantPreview(ann, api.AccessAction{Upload: true})
	wantPreview(ann, api.AccessAction{ID: sub.ID, Request: true}, "omits received Public/Sub")
	wantPreview(ann, api.AccessAction{ID: team.ID, Request: true}, "+folder bob@example.org", "omits received Team")
	wantPreview(ann, api.AccessAction{ID: team.ID, Member: &api.FolderMember{Address: bob.Address, Permission: "write"}}, "-link Team")
	wantPreview(bob, api.AccessAction{ID: team.ID, Member: &api.FolderMember{Address: bob.Address, Permission: "none"}}, "-link Team")
	wantPreview(ann, api.AccessAction{ID: private.ID, Copy: &api.CopyRequest{In: sub.ID, Name: "served.txt", Replace: true}},
		"+file cy@example.org", "+link Public", "+link Public/Sub/served.txt")
	wantPreview(ann, api.AccessAction{ID: sub.ID, Copy: &api.CopyRequest{In: team.ID, Move: true}},
		"+folder bob@example.org", "+link Team", "-link Public")

	ann.Save(sub.ID, "served.txt", "redacted")
	wantPreview(ann, oneStep(api.DriveStep{Copy: served.ID, Name: "new.txt"}))
	wantPreview(ann, oneStep(api.DriveStep{Copy: served.ID, Name: "old.txt", Version: 1}), "+link Public")

	wantPreview(ann, oneStep(api.DriveStep{Delete: sub.ID}), "-file cy@example.org", "-link Public", "-link Public/Sub/served.txt")
	ann.Apply(api.DriveStep{Delete: sub.ID})
	wantPreview(ann, oneStep(api.DriveStep{Undelete: sub.ID}), "+file cy@example.org", "+link Public", "+link Public/Sub/served.txt")

	for _, invalid := range []api.AccessAction{{}, {Upload: true, Link: true}, oneStep(api.DriveStep{Delete: private.ID})} {
		if _, err := bob.PreviewAccess(t.Context(), invalid); driveapi.Status(err)/100 != 4 {
			t.Errorf("the preview of %+v: %v", invalid, err)
		}
	}
}

func TestPreviewOfRewind(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	moved, edited := ann.Apply(api.DriveStep{Make: "Moved"}), ann.Apply(api.DriveStep{Make: "Edited"})
	file := ann.Save(moved.ID, "a.txt", "secret")
	ann.Save(edited.ID, "b.txt", "secret")
	at := n.Now()
	nodetest.Eventually(t, "the next second", func() bool { return n.Now().Sub(at) >= time.Second })
	ann.Apply(api.DriveStep{Move: file.ID, In: api.DriveTop})
	ann.Save(edited.ID, "b.txt", "redacted")
	wantPreview(ann, api.AccessAction{Rewind: at})

	ann.NewLink(moved.ID, api.Terms{})
	ann.NewLink(edited.ID, api.Terms{})
	wantPreview(ann, api.AccessAction{Rewind: at}, "omits restored Edited/b.txt", "omits restored Moved/a.txt")
}

func TestOwnerIsToldThatLinksOmitSharedFolders(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	project, plans := ann.Apply(api.DriveStep{Make: "Project"}), ann.Apply(api.DriveStep{Make: "Project/2027/Plans"})
	const omitted = "omits shared Project/2027/Plans"
	wantPreview(ann, api.AccessAction{ID: plans.ID, Share: true})
	ann.NewLink(project.ID, api.Terms{})
	wantPreview(ann, api.AccessAction{ID: project.ID, Share: true})
	wantPreview(ann, api.AccessAction{ID: plans.ID, Share: true}, "-link Project", omitted)

	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{Folder: plans.ID})
	wantAudience(ann, "Project", "link Project", omitted, "owner ann@example.org")
	wantAudience(ann, "Project/2027/Plans", "folder ann@example.org", omitted)

	ann.Apply(api.DriveStep{Move: plans.Parent, In: api.DriveTop})
	wantPreview(ann, api.AccessAction{ID: plans.Parent, Link: true}, "omits shared 2027/Plans")
	wantPreview(ann, oneStep(api.DriveStep{Move: plans.Parent, In: project.ID}), "+link Project", omitted)
	wantPreview(ann, oneStep(api.DriveStep{Move: plans.ID, In: project.ID}), "omits shared Project/Plans")
}

func TestListsMarkWhatOutsidersCanReach(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	ann.Outsiders = true
	bids := ann.Apply(api.DriveStep{Make: "Tender/Bids"})
	ann.Save(bids.ID, "form.txt", "form")
	ann.Save("", "private.txt", "private")
	ann.Apply(api.DriveStep{Move: ann.NewSharedFolder("Team").ID, In: bids.Parent})
	ann.NewLink(bids.Parent, api.Terms{})
	sendBid(t, ann.NewLink(bids.ID, api.Terms{FileRequest: true}))

	for name, want := range map[string]api.Outsiders{
		"private.txt": {},
		"form.txt":    {Read: true},
		"Bids":        {Read: true, Upload: true},
		"bid.txt":     {Omitted: api.OmittedReceived},
		"Team":        {Omitted: api.OmittedShared},
	} {
		found := must.Value[api.SearchResult](t)(ann.Search(t.Context(), api.SearchRequest{Words: name})).Entries[0]
		activity := must.Value[api.Activities](t)(n.Folders.ActivityOf(t.Context(), ann.Caller(), []string{found.ID})).Entries[0]
		siblings := must.Value[api.Listing](t)(ann.Lookup(t.Context(), found.Parent, "", "")).Entries
		listed := siblings[slices.IndexFunc(siblings, func(e api.DriveEntry) bool { return e.ID == found.ID })]
		if found.Outsiders != want || activity.Outsiders != want || listed.Outsiders != want {
			t.Errorf("%s: search %v, activity %v, listing %v, want %v", name, found.Outsiders, activity.Outsiders, listed.Outsiders, want)
		}
	}
}

type readCounter struct {
	authz.Reader
	reads int
}

func (c *readCounter) Get(key []byte) ([]byte, bool) {
	c.reads++
	return c.Reader.Get(key)
}

func TestMarkDoesNotReadMoreAsLinksAreAdded(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	file := ann.Save("", "a.txt", "a")
	ann.NewLink(file.ID, api.Terms{})
	countReads := func(tx *replication.Tx) (int, error) {
		counter := &readCounter{Reader: tx}
		_, err := audience.NewMarker(counter, audience.Conditions{Now: n.Now()}).Mark(must.Value[drivetree.Entry](t)(drivetree.FindAny(tx, authz.FileID(file.ID))))
		return counter.reads, err
	}
	before := nodetest.ReadLedger(t, n, countReads)

	many := api.Terms{Each: true, Open: true}
	for i := range 20 {
		many.To = append(many.To, fmt.Sprintf("buyer%d@example.net", i))
	}
	ann.NewLink(file.ID, many)
	ann.NewLink(ann.Apply(api.DriveStep{Make: "Other"}).ID, many)
	if after := nodetest.ReadLedger(t, n, countReads); after > before {
		t.Errorf("a mark took %d reads, and %d with more links", before, after)
	}
}
