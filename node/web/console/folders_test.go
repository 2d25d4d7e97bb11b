package console_test

import (
	"encoding/csv"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

const (
	foldersPage = "/admin/folders"
	accessPage  = foldersPage + "/access"
)

// A firm has the folder Team, which Ann manages and Sales can edit. Only Ann and Dan can open Team/HR/Pay.
type firm struct {
	*nodetest.Node
	t              *testing.T
	admin          *nodetest.Tab
	ann, bob, dan  nodetest.Employee
	team, hr, pay  string
	offer, payslip string
	mail           *nodetest.FakeMailServer
}

func newFirm(t *testing.T) *firm {
	n := nodetest.New(t)
	f := &firm{Node: n, t: t, mail: nodetest.NewFakeMailServer(t)}
	f.ann, f.bob, f.dan = nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "dan")
	f.admin = f.logIn("root@example.org", authz.Administrator)
	for _, address := range []string{f.ann.Address, f.bob.Address} {
		must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(address, f.mail.Addr)))
	}
	must.OK(t, n.Admin().CreateGroup(t.Context(), api.GroupRequest{Name: "Sales", Add: []string{f.bob.Address}}))

	f.team = f.ann.NewSharedFolder("Team", "Sales", "write").ID
	f.hr = f.ann.Apply(api.DriveStep{In: f.team, Make: "HR"}).ID
	f.pay = f.ann.Apply(api.DriveStep{In: f.hr, Make: "Pay"}).ID
	nodetest.ShareFolder(t, f.ann.Client, api.ShareFolderRequest{
		Folder: f.pay, Restricted: new(true), Members: []api.FolderMember{{Address: f.dan.Address, Permission: "read"}},
	})
	f.offer, f.payslip = f.bob.Save(f.team, "=offer.txt", "offer").ID, f.ann.Save(f.pay, "payslip.txt", "pay").ID
	return f
}

func (f *firm) logIn(address string, role authz.AdminRoles) *nodetest.Tab {
	nodetest.AddUserWithRole(f.t, f.Node, address, role)
	return nodetest.AcceptInvitation(f.t, f.Node, address)
}

// wantRows compares the columns what, who, right and how of an answer's CSV file.
func (f *firm) wantRows(tab *nodetest.Tab, query string, want ...string) {
	f.t.Helper()
	var got []string
	for deadline := time.Now().Add(20 * time.Second); !slices.Equal(got, want) && time.Now().Before(deadline); { // the index of links lags
		text := strings.TrimPrefix(tab.Open(accessPage+".csv?"+query).Page, "\ufeff")
		got = nil
		for _, row := range must.Value[[][]string](f.t)(csv.NewReader(strings.NewReader(text)).ReadAll())[1:] {
			got = append(got, strings.Join([]string{row[0], row[1], row[3], row[4]}, " | "))
		}
	}
	nodetest.WantEqual(f.t, query, strings.Join(got, "\n"), strings.Join(want, "\n"))
}

func (f *firm) wantMail(to, text string) {
	f.t.Helper()
	nodetest.Eventually(f.t, "an email to "+to+" with "+text, func() bool {
		f.mail.Mu.Lock()
		defer f.mail.Mu.Unlock()
		return slices.ContainsFunc(f.mail.Mails, func(mail string) bool {
			return nodetest.ContainsAll(strings.ReplaceAll(mail, "=\r\n", ""), "To: <"+to, text)
		})
	})
}

func (f *firm) change(ids []string, values ...string) *nodetest.Tab {
	form := nodetest.FieldsOf("", values...)
	form["id"] = ids
	return f.admin.Do(http.MethodPost, foldersPage, form)
}

func TestWhoCanOpenAFolder(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	f.bob.NewLink(f.offer, api.Terms{})
	f.ann.ShareFile(f.offer, f.dan, "write")
	f.ann.NewLink(f.pay, api.Terms{Password: "correct horse"})
	nodetest.SetMember(t, f.ann.Client, f.team, "new@example.org", "read")
	f.bob.ChangeAccount(api.ChangeAccountRequest{Quota: "1GiB"})

	tree := f.admin.Open(foldersPage).WantText("Team/HR/").WantText("Outside links by managers only").WantText("Sales")
	wantHidden(t, tree, "offer", "payslip")
	f.wantRows(f.admin, "of="+f.team,
		"Team | ann@example.org | Manager | Member",
		"Team | bob@example.org | Editor | In the group Sales",
		"Team | new@example.org (invited, no account yet) | Viewer | Member",
		"A file in Team | Anyone with the link | Viewer | Link from bob@example.org",
		"A file in Team | dan@example.org | Editor | The file is shared with them",
		"Team/HR/Pay | Anyone with the link and its password | Viewer | Link from ann@example.org",
		"Team/HR/Pay | ann@example.org | Manager | Member",
		"Team/HR/Pay | dan@example.org | Viewer | Member")
	wantHidden(t, f.admin.Open(accessPage+"?of="+f.team).WantText("Who can open Team"), "offer")
	for _, of := range []string{f.offer, "Team/=offer.txt", "Team"} {
		nodetest.WantEqual(t, "an administrator asks about "+of, f.admin.Open(accessPage+"?of="+url.QueryEscape(of)).Status, http.StatusNotFound)
	}

	f.dan.ChangeAccount(api.ChangeAccountRequest{Status: "disabled"})
	auditor := f.logIn("audit@example.org", authz.Auditor)
	f.wantRows(auditor, "of=team/hr/pay/payslip.txt",
		"Team/HR/Pay | Anyone with the link and its password | Viewer | Link from ann@example.org",
		"Team/HR/Pay/payslip.txt | ann@example.org | Manager | Member",
		"Team/HR/Pay/payslip.txt | dan@example.org | None while the account is disabled (Viewer) | Member")
	auditor.Open(accessPage + "?of=Team/missing").WantInvalid("of")
	wantHidden(t, auditor.Open(foldersPage), `name="manager"`)
}

func TestWhatAPersonCanOpen(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	f.ann.ShareFile(f.payslip, f.bob, "read")
	nodetest.ShareFolder(t, f.ann.Client, api.ShareFolderRequest{Folder: f.hr})
	f.wantRows(f.admin, "person=bob@example.org",
		"All files of bob@example.org | bob@example.org | Manager | Owner",
		"Team | bob@example.org | Editor | In the group Sales",
		"Team/HR | bob@example.org | Editor | In the group Sales, inherited from Team",
		"A file in Team/HR/Pay | bob@example.org | Viewer | The file is shared with them")

	// Bob gives one customer an open link, and later forwards that message to another.
	link := f.bob.NewLink(f.offer, api.Terms{To: []string{"one@first.example"}, Open: true})
	const row = "A file in Team | Anyone with the link | Viewer | Link from bob@example.org"
	f.wantRows(f.admin, "person=first.example", row)
	f.wantRows(f.admin, "person=two@second.example")
	forward := mailhooks.Quote{Account: string(f.bob.ID), From: f.bob.Address, Recipients: []string{"two@second.example"}, Links: []string{link}}
	must.OK(t, f.LinkNotices.NoticeQuotes(t.Context(), forward))
	f.wantRows(f.admin, "person=two@second.example", row)
	f.wantRows(f.admin, "person=@second.example", row)
	f.admin.Open("/admin/links?recipient=second.example").WantText("two@second.example")
	nodetest.AcceptInvitation(t, f.Node, f.bob.Address).Open("/links?find=second.example").WantText("offer.txt")

	f.ann.Apply(api.DriveStep{Delete: f.offer})
	f.wantRows(f.admin, "person=second.example")
	f.admin.Open(accessPage + "?person=example.org").WantText("To see a user’s folders, enter their address")
	f.admin.Open(accessPage + "?person=bob").WantInvalid("person")
}

func TestLargeGroupIsOneRowExceptInTheFile(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	var members []string
	for i := range api.MaxListedMembers {
		members = append(members, nodetest.NewEmployee(t, f.Node, fmt.Sprint("user", i)).Address)
	}
	must.Value[api.GroupStatus](t)(f.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Sales", Add: members}))
	wantHidden(t, f.admin.Open(accessPage+"?of="+f.team).WantText("The 101 members of Sales"), "user42@")
	f.admin.Open(accessPage + ".csv?of=" + f.team).WantText("user42@example.org")
}

func TestAdministratorAppointsOnlyReaders(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	both := []string{f.team, f.pay}
	f.change(nil, "do", "manager", "manager", f.bob.Address).WantText("Select at least one")
	f.change(both, "do", "manager", "manager", "root@example.org").WantText("cannot read").WantText("Change the selected folders")
	f.change(both, "do", "manager", "manager", "nobody@example.org").WantInvalid("manager")

	question := f.change(both, "do", "manager", "manager", f.bob.Address).WantText("a manager of 2 folders?")
	question.WantText("unchanged: Team/HR/Pay").WantText("no working system sender")
	nodetest.WantEqual(t, "before the confirmation", f.bob.RightIn(f.team), "write")
	question.Submit(foldersPage).WantText("Folders changed: 1").WantText("unchanged: Team/HR/Pay")
	nodetest.WantEqual(t, "Bob's rights", f.bob.RightIn(f.team)+" "+f.bob.RightIn(f.pay), "manage nothing")
	wantAuditedAsRoot(t, f.Node, "folder.shared", "appointed")
	for _, to := range []string{f.ann.Address, f.bob.Address} {
		f.wantMail(to, "root@example.org has made bob@example.org a manager")
	}

	f.change(nil, "do", "quota", "quota", "5", "all", "1").WantInvalid("quota")
	f.change(nil, "do", "quota", "quota", "5GiB", "all", "1").Submit(foldersPage).WantText("use the quota of the folder above").WantText("5 GiB")
	wantAuditedAsRoot(t, f.Node, "quota.changed", "5GiB")
	f.wantMail(f.ann.Address, "has set the quota of the folder")
}

func TestAdministratorForbidsOutsideLinks(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	ofEditor, ofManager := f.bob.NewLink(f.offer, api.Terms{To: []string{"one@first.example"}, Open: true}), f.ann.NewLink(f.offer, api.Terms{})
	question := f.change([]string{f.team}, "do", "links").WantText("stop working: 1").WantText("Link from bob@example.org · one@first.example")
	wantHidden(t, question, "offer", "Link from ann")
	nodetest.WantServed(t, ofEditor, "offer")
	question.Submit(foldersPage)
	nodetest.WantServed(t, ofEditor, "403 Forbidden")
	nodetest.WantServed(t, ofManager, "offer")
	nodetest.Eventually(t, "the reason in the list of links", func() bool {
		return strings.Contains(f.admin.Open("/admin/links?owner="+f.bob.Address).Page, "Its folder forbids links for outsiders")
	})
	wantAuditedAsRoot(t, f.Node, "folder.shared", "only managers")

	// The answer omits the stopped link, and has the one that the editor gets instead.
	f.ann.Apply(api.DriveStep{Delete: f.pay})
	f.bob.NewLink(f.offer, api.Terms{})
	f.admin.Open(accessPage + "?of=" + f.team).WantText("Any colleague with the link")
	f.wantRows(f.admin, "person=first.example")
	f.wantMail(f.ann.Address, "has forbidden links for outsiders")
}

func TestHelpDeskRestoresAUsersDeletions(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	docs := f.bob.Apply(api.DriveStep{In: api.DriveTop, Make: "Docs"}).ID
	draft, kept := f.bob.Save(docs, "draft.txt", "draft").ID, f.bob.Save(docs, "kept.txt", "kept").ID
	old := f.ann.Apply(api.DriveStep{In: f.team, Make: "Old"}).ID
	inOld, forAdmin := f.bob.Save(old, "in.txt", "in").ID, f.bob.Save(api.DriveTop, "mistake.txt", "mistake").ID
	f.bob.ShareFile(forAdmin, nodetest.Employee{Address: "root@example.org"}, "read")
	toDraft, toTeam, toPay := f.bob.NewLink(draft, api.Terms{}), f.ann.NewLink(f.team, api.Terms{}), f.ann.NewLink(f.payslip, api.Terms{})
	for _, id := range []string{kept, docs, f.offer, inOld, forAdmin} {
		f.bob.Apply(api.DriveStep{Delete: id})
	}
	f.ann.Apply(api.DriveStep{Delete: old})
	nodetest.WantEqual(t, "who deleted it", must.Value[api.DriveEntry](t)(f.ann.Stat(t.Context(), f.offer, "")).DeletedBy, f.bob.Address)

	path := "/people/" + string(f.bob.ID) + "/undelete"
	form := f.admin.Open(path)
	form.Submit(path, "since", "2000-01-01T00:00", "until", "2000-01-02T00:00").WantText("nothing to restore")
	form.Submit(path, "since", "2000-01-02T00:00", "until", "2000-01-01T00:00").WantInvalid("since")
	question := form.Submit(path, "since", "2000-01-01T00:00").WantText("Restore 3 deleted items?").WantText("access to them: 2")
	wantHidden(t, question, "draft", "Docs")
	question.Submit(path).WantText("Items restored: 3. Links closed: 1.")

	f.bob.WantDrive("Docs/", "Docs/draft.txt: draft", "Docs/kept.txt: kept", "Team/", "Team/=offer.txt: offer", "Team/HR/")
	nodetest.WantServed(t, toDraft, "503 Service Unavailable")
	nodetest.WantServed(t, toTeam+"/=offer.txt", "offer")
	nodetest.WantServed(t, toPay, "pay")
	wantAuditedAsRoot(t, f.Node, "file.undeleted", "")
	f.wantMail(f.bob.Address, "root@example.org has restored files that bob@example.org")
	nodetest.AcceptInvitation(t, f.Node, f.bob.Address).Open("/closed").WantText("An administrator has restored").WantText("draft.txt")
	must.Value[api.Reopened](t)(nodetest.DriveOf(t, f.Node, f.bob.ID).Reopen(t.Context(), api.ReopenRequest{All: true}))
	nodetest.WantServed(t, toDraft, "draft")
}

func TestColleagueIsToldOfALeaversFolders(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	f.ann.Save("", "own.txt", "own")
	nodetest.Offboard(t, f.ann, f.bob, api.KeepLinks)
	for _, folder := range []string{"Team", "Files of ann@example.org"} {
		f.wantMail(f.bob.Address, `has made you a manager of the folder "`+folder+`"`)
	}
}

func TestLegalHoldIsShownAndItsReasonAudited(t *testing.T) {
	t.Parallel()
	f := newFirm(t)
	nodetest.ChangeHold(t, f.Node, api.HoldRequest{Of: f.bob.Address, Why: "case 17"})
	wantHidden(t, f.admin.Open("/people/"+string(f.bob.ID)).WantText("Under a legal hold since"), "case 17")
	f.logIn("audit@example.org", authz.Auditor).Open("/audit").WantText("placed: case 17")
}
