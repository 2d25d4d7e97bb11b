package integration

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// This file opens a node in which release 0.6.0 has stored the kinds of records that it added. Each test says what was done.

type golden060 struct {
	nodetest.GoldenNode
	IDs, Links map[string]string // by the name of a file or folder
	Users      map[string]struct {
		ID    authz.AccountID
		Token string
	}
	Lease    int64          // of Bob's token
	Password string         // Cat's
	Phone    nodetest.Phone // Cat's
}

// In an office060, Ann shares the folders Team, Archive and Board with Bob, who is an editor.
type office060 struct {
	golden060
	t        *testing.T
	node     *nodetest.Node
	ann, bob nodetest.Employee
	scanner  *icaptest.Server
	skipped  atomic.Int64 // is added to the node's clock
}

func openOffice060(t *testing.T) *office060 {
	t.Parallel()
	o := &office060{t: t, scanner: icaptest.Start(t)}
	nodetest.ReadGolden(t, "testdata/0.6.0.json.gz", &o.golden060)
	config := o.Config(t)
	clock := config.TestHooks.Clock
	config.TestHooks.Clock = func() time.Time { return clock().Add(time.Duration(o.skipped.Load())) }
	config.TestHooks.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) { // the scanner has a new port
		return new(net.Dialer).DialContext(ctx, network, o.scanner.Addr)
	}
	o.node = nodetest.Start(t, config)
	o.ann = o.employee("ann")
	o.bob = o.employee("bob")
	return o
}

// employee returns a user with the token that the release has issued.
func (o *office060) employee(name string) nodetest.Employee {
	user := o.Users[name]
	client := &driveapi.Client{Site: "http://" + o.node.Addrs.App, Token: user.Token, HTTP: nodetest.SpecCheckingClient(o.t)}
	return nodetest.Employee{Client: client, T: o.t, Node: o.node, ID: user.ID, Address: name + "@example.org"}
}

// link returns the link to a file, with the node's current port.
func (o *office060) link(name string) string {
	link := must.Value[*url.URL](o.t)(url.Parse(o.Links[name]))
	link.Host = o.node.Addrs.Files
	return link.String()
}

// wantLocked checks whether Bob's lock keeps Ann from saving a file.
func (o *office060) wantLocked(name string, want bool) {
	o.t.Helper()
	file := must.Value[api.DriveEntry](o.t)(o.ann.Stat(o.t.Context(), o.IDs[name], ""))
	_, err := o.ann.Store(o.t.Context(), file.ID, "", file.CID, strings.NewReader("Ann's"), 0)
	if want && driveapi.Status(err) != http.StatusLocked || !want && err != nil {
		o.t.Errorf("saving %s: got %v, want it to be locked: %t", name, err, want)
	}
}

// The node was restored from a backup. After that backup, Ann had moved payslip.txt out of Team, and offer.txt out of a linked folder.
func TestClosuresOf060StayClosedUntilReopened(t *testing.T) {
	o := openOffice060(t)
	var closed []string
	for _, c := range must.Value[[]api.Closed](t)(o.node.Admin().ListClosed(t.Context())) {
		closed = append(closed, fmt.Sprintf("%s %s: %s", c.Kind, c.Name, c.Reason))
	}
	slices.Sort(closed)
	nodetest.WantEqual(t, "closed", strings.Join(closed, "; "), "file payslip.txt: readers; link Public: content")
	nodetest.WantServed(t, o.link("offer.txt"), "503 Service Unavailable")
	nodetest.WantEqual(t, "Ann opens the file", o.ann.CanOpen(o.IDs["payslip.txt"]), true)
	nodetest.WantEqual(t, "Bob opens the file", o.bob.CanOpen(o.IDs["payslip.txt"]), false)

	must.Value[api.Reopened](t)(o.node.Admin().Reopen(t.Context(), api.ReopenRequest{All: true}))
	nodetest.WantServed(t, o.link("offer.txt"), "offer")
	nodetest.WantEqual(t, "Bob opens the reopened file", o.bob.CanOpen(o.IDs["payslip.txt"]), true)
}

// Cat has set up an app, and has used her first recovery code.
func TestSecondFactorOf060StillProtectsItsAccount(t *testing.T) {
	o := openOffice060(t)
	enterPassword := func() *nodetest.Tab { return nodetest.NewTab(t, o.node).LogIn("cat@example.org", o.Password) }
	wantSession := func(what string, tab *nodetest.Tab, want bool) {
		t.Helper()
		nodetest.WantEqual(t, "a session with "+what, tab.IsLoggedIn(), want)
	}

	wantSession("the password alone", enterPassword(), false)
	wantSession("the code that set the app up", enterPassword().EnterCode(o.Phone.FirstCode), false)
	wantSession("the used recovery code", enterPassword().EnterCode(o.Phone.RecoveryCodes[0]), false)
	wantSession("another recovery code", enterPassword().EnterCode(o.Phone.RecoveryCodes[1]), true)
	tab := enterPassword()
	wantSession("the app's next code", tab.EnterCode(tab.Code(o.Phone, 30*time.Second)), true)
}

// Bob has locked one file by hand, and his laptop another.
func TestLocksOf060LastAsLongAsTheirLeases(t *testing.T) {
	o := openOffice060(t)
	o.wantLocked("by hand.dwg", true)
	o.wantLocked("by laptop.dwg", true)
	nodetest.WantEqual(t, "listed locks", len(must.Value[api.FileLocks](t)(o.ann.Locks(t.Context())).Locks), 2)
	nodetest.WantEqual(t, "the renewed lease", must.Value[api.Lease](t)(o.bob.RenewLease(t.Context())).ID, o.Lease)

	o.skipped.Add(int64(time.Hour))
	o.wantLocked("by hand.dwg", true)
	o.wantLocked("by laptop.dwg", false)
}

// Ann has moved minutes.txt, which had a draft and a link, from her own drive to Team.
func TestFinishedMoveOf060HidesTheDraft(t *testing.T) {
	o := openOffice060(t)
	minutes := o.IDs["minutes.txt"]
	nodetest.WantServed(t, o.link("minutes.txt"), "approved")
	nodetest.WantEqual(t, "the content", string(nodetest.BytesOf(t, o.bob.Client, minutes)), "approved")
	nodetest.WantEqual(t, "Ann's versions", len(must.Value[api.FileVersions](t)(o.ann.Versions(t.Context(), minutes)).Versions), 2)
	nodetest.WantEqual(t, "Bob's versions", len(must.Value[api.FileVersions](t)(o.bob.Versions(t.Context(), minutes)).Versions), 1)
}

// The node stopped after the first transaction of a move of the folder 2026 from Ann's own drive to Archive.
func TestUnfinishedMoveOf060IsCompleted(t *testing.T) {
	o := openOffice060(t)
	nodetest.WantServed(t, o.link("invoice.txt"), "invoice")
	nodetest.Eventually(t, "the move to end", func() bool { return o.bob.CanOpen(o.IDs["2026"]) })

	archive := must.Value[api.DriveEntry](t)(o.bob.Stat(t.Context(), api.DriveTop, "Archive"))
	got := strings.Join(nodetest.ListTree(t, o.bob.Client, archive.ID, ""), ", ")
	nodetest.WantEqual(t, "the archive", got,
		"2026/, 2026/0: text 0, 2026/1: text 1, 2026/2: text 2, 2026/3: text 3, 2026/4: text 4, 2026/May/, 2026/May/invoice.txt: invoice")
	nodetest.WantServed(t, o.link("invoice.txt"), "invoice")
	nodetest.WantNoMiscounts(t, o.node)
}

// The scanner has blocked one linked file.
func TestDLPBlockOf060NeedsNoNewScan(t *testing.T) {
	o := openOffice060(t)
	o.scanner.Failing.Store(true)
	nodetest.WantServed(t, o.link("blocked.txt"), nodetest.LinkForbidden)
	nodetest.WantServed(t, o.link("minutes.txt"), "503 Service Unavailable") // it has no verdict
}

// The scanner has passed another. That release also passed what the scanner could not read, so the file is scanned again.
func TestDLPPassOf060IsRepeated(t *testing.T) {
	o := openOffice060(t)
	nodetest.WantServed(t, o.link("passed.txt"), "harmless")
	if scans := o.scanner.Scans(); !slices.Contains(scans, "ann@example.org /passed.txt") {
		t.Errorf("the scans %q lack the file", scans)
	}
}

// An administrator has forbidden links for outsiders in Board.
func TestFolderOf060StillForbidsLinksForOutsiders(t *testing.T) {
	o := openOffice060(t)
	budget := o.IDs["budget.txt"]
	nodetest.WantServed(t, o.ann.NewLink(budget, api.Terms{}), "budget")
	nodetest.WantServed(t, o.bob.NewLink(budget, api.Terms{}), nodetest.LinkForbidden)
}
