// Package integration tests data loss prevention on running nodes.
package integration

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

const (
	secret      = "the " + icaptest.Mark + " plan"
	blocked     = "403 Forbidden"
	unavailable = "503 Service Unavailable"
)

func start(t *testing.T) (ann nodetest.Employee, scanner *icaptest.Server) {
	t.Parallel()
	return nodetest.NewEmployee(t, nodetest.New(t), "ann"), icaptest.Start(t)
}

func share(e nodetest.Employee, file string) error {
	_, err := e.Node.Admin().Share(e.T.Context(), api.ShareRequest{Account: string(e.ID), File: file})
	return err
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if got := fmt.Sprint(err, "; ", errhint.Of(err)); !strings.Contains(got, text) {
		t.Errorf("got %q, want %q", got, text)
	}
}

func awaitVerdicts(t *testing.T, n *nodetest.Node, want int) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprint(want, " stored verdicts"), func() bool {
		return want == nodetest.ReadLedger(t, n, func(tx *replication.Tx) (count int, _ error) {
			for range tx.Scan([]byte("nBv"), []byte("nBw")) {
				count++
			}
			return count, nil
		})
	})
}

func TestExistingLinksServeOnlyWhatHasPassed(t *testing.T) {
	ann, scanner := start(t)
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	ann.Save(folder, "open.txt", "harmless")
	marked := ann.Save(folder, "plan.txt", secret).ID
	file, tree := ann.NewLink(marked, api.Terms{}), ann.NewLink(folder, api.Terms{})
	routes := []string{file, file + "?v=sent", file + "?preview=text", tree + "/plan.txt", tree + "/plan.txt?preview=text", tree + "?dl=1"}
	for _, url := range routes { // this also fills the cache of previews
		if got := nodetest.FetchLink(t, url); !strings.Contains(got, secret) {
			t.Fatalf("without DLP, %s serves %q", url, got)
		}
	}

	nodetest.TurnOnDLP(t, ann.Node, scanner)
	for _, url := range routes {
		nodetest.WantServed(t, url, blocked)
	}
	nodetest.WantServed(t, tree+"/open.txt", "harmless")
	if page := nodetest.NewTab(t, ann.Node).Open(file).WantText("does not allow this file").Page; strings.Contains(page, icaptest.Rule) {
		t.Error("the visitor is told the reason")
	}
	scans := slices.Sorted(slices.Values(scanner.Scans()))
	nodetest.WantEqual(t, "scans", strings.Join(scans, ", "), "ann@example.org /open.txt, ann@example.org /plan.txt")
	nodetest.WantEqual(t, "audit events", nodetest.CountAuditEvents(t, ann.Node, ann.ID, "file.blocked"), 1)
	nodetest.WantEqual(t, "the file in the drive", string(nodetest.BytesOf(t, ann.Client, marked)), secret)

	// Each version has its own verdict.
	ann.Save(folder, "plan.txt", "redacted")
	ann.Save(folder, "open.txt", "now "+secret)
	nodetest.WantServed(t, tree+"/plan.txt", "redacted")
	nodetest.WantServed(t, tree+"/open.txt", blocked)
	nodetest.WantServed(t, file+"?v=sent", blocked)

	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Off: true}))
	nodetest.WantServed(t, file+"?v=sent", secret)
}

func TestVisitorWaitsForTheVerdict(t *testing.T) {
	ann, scanner := start(t)
	link := ann.NewLink(ann.Save("", "plan.txt", "harmless").ID, api.Terms{})
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	release := scanner.Hold(t)
	status, page, header := nodetest.HTTPGet(t, link, "text/html")
	if status != http.StatusServiceUnavailable || !strings.Contains(string(page), "Being checked") || header.Get("Refresh") == "" {
		t.Errorf("got status %d, %v and\n%s", status, header, page)
	}
	release()
	nodetest.WantServed(t, link, "harmless")
	nodetest.WantEqual(t, "scans", len(scanner.Scans()), 1)
}

func TestLinkThatIsRevokedDuringTheScanServesNothing(t *testing.T) {
	ann, scanner := start(t)
	link := ann.NewLink(ann.Save("", "plan.txt", "harmless").ID, api.Terms{})
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	release := scanner.Hold(t)
	served := make(chan string)
	go func() { served <- nodetest.FetchLink(t, link) }()
	nodetest.Eventually(t, "the scan", func() bool { return len(scanner.Scans()) > 0 })
	must.Value[api.RevokeResponse](t)(ann.Node.Admin().Revoke(t.Context(), api.RevokeRequest{Link: link}))
	release()
	nodetest.WantEqual(t, "the response", <-served, blocked)
}

func TestBlockedFileUsesUpNoDownload(t *testing.T) {
	ann, scanner := start(t)
	link := ann.NewLink(ann.Save("", "plan.txt", secret).ID, api.Terms{Downloads: 1})
	page := nodetest.NewTab(t, ann.Node).Open(link)
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	page.Submit("?", "do", "get").WantText("does not allow this file")
	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Off: true}))
	nodetest.NewTab(t, ann.Node).Open(link).Submit("?", "do", "get").WantText(secret)
}

func TestSenderGetsTheReason(t *testing.T) {
	ann, scanner := start(t)
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	marked := ann.Save("", "plan.txt", secret).ID
	for range 2 {
		wantError(t, share(ann, marked), `"plan.txt" is blocked by data loss prevention: `+icaptest.Rule)
	}
	nodetest.WantEqual(t, "audit events", nodetest.CountAuditEvents(t, ann.Node, ann.ID, "file.blocked"), 2)

	bob := nodetest.NewEmployee(t, ann.Node, "bob")
	if err := share(bob, marked); errkind.Of(err) != errkind.NotFound {
		t.Errorf("a user without access gets %v", err)
	}
	nodetest.WantEqual(t, "scans", len(scanner.Scans()), 1)
}

func TestVerdictIsForOneSender(t *testing.T) {
	ann, scanner := start(t)
	bob := nodetest.NewEmployee(t, ann.Node, "bob")
	file := ann.Save(ann.NewSharedFolder("Team", bob.Address, "write").ID, "plan.txt", "harmless").ID
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	for _, e := range []nodetest.Employee{ann, bob, ann} {
		must.OK(t, share(e, file))
	}
	nodetest.WantEqual(t, "scans", strings.Join(scanner.Scans(), ", "), "ann@example.org /plan.txt, bob@example.org /plan.txt")
}

func TestKeptLinksOfALeaverServeOnlyWhatHasPassed(t *testing.T) {
	ann, scanner := start(t)
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	harmless := ann.NewLink(ann.Save(folder, "open.txt", "harmless").ID, api.Terms{})
	marked := ann.NewLink(ann.Save(folder, "plan.txt", secret).ID, api.Terms{})
	tree := ann.NewLink(folder, api.Terms{})
	nodetest.TurnOnDLP(t, ann.Node, scanner)

	nodetest.Offboard(t, ann, nodetest.NewEmployee(t, ann.Node, "bob"), "keep")
	nodetest.WantServed(t, harmless, "harmless")
	for _, url := range []string{marked, tree + "/plan.txt", tree + "?dl=1"} {
		nodetest.WantServed(t, url, blocked)
	}
}

func TestScannerOutageIsNoVerdict(t *testing.T) {
	ann, scanner := start(t)
	file := ann.Save("", "plan.txt", "harmless").ID
	unchecked := ann.NewLink(file, api.Terms{})
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Unscannable: "allow"}))
	passed := ann.NewLink(ann.Save("", "other.txt", "passed").ID, api.Terms{})

	scanner.Failing.Store(true)
	nodetest.WantServed(t, unchecked, unavailable)
	nodetest.WantServed(t, passed, "passed")
	if err := share(ann, file); !errors.Is(err, errkind.ErrNotChecked) {
		t.Errorf("sharing: got %v, want %v", err, errkind.ErrNotChecked)
	}
	must.OK(t, ann.Node.Links.DLP.Ping(t.Context()))
	findings := must.Value[[]api.Finding](t)(ann.Node.Links.DLP.Parts().Findings())
	nodetest.WantEqual(t, "the finding", findings[0].Level, api.Failure)

	scanner.Failing.Store(false)
	must.OK(t, share(ann, file))
	nodetest.WantServed(t, unchecked, "harmless")
}

func TestUnscannableFileIsBlockedUnlessAllowed(t *testing.T) {
	ann, scanner := start(t)
	nodetest.TurnOnDLP(t, ann.Node, scanner)
	text := strings.Repeat("x", icap.MinSizeLimit+1)
	file := ann.Save("", "large.txt", text).ID
	wantError(t, share(ann, file), "cannot be checked for data loss prevention: it exceeds the scanner's limit")

	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Unscannable: "allow"}))
	link := ann.NewLink(file, api.Terms{})
	nodetest.WantServed(t, link, text)
	nodetest.WantEqual(t, "audit events", nodetest.CountAuditEvents(t, ann.Node, ann.ID, "file.unchecked"), 1)

	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Unscannable: "block"}))
	nodetest.WantServed(t, link, blocked)
}

func TestScannerMustPassItsTest(t *testing.T) {
	ann, scanner := start(t)
	for _, test := range []struct {
		request api.DLPRequest
		want    string
	}{
		{api.DLPRequest{Recheck: true}, "is off"},
		{api.DLPRequest{URL: scanner.URL}, "size limit is required"},
		{api.DLPRequest{URL: "http://" + scanner.Addr, MaxSize: icaptest.Limit}, "must have the form"},
		{api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit, TestText: "no rule"}, "did not block the small test file"},
		{api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit + 100}, "did not block the large test file; lower --max-size"},
	} {
		wantError(t, nodetest.ChangeDLP(t, ann.Node, test.request), test.want)
	}
	nodetest.WantEqual(t, "the settings", must.Value[api.DLP](t)(ann.Node.Admin().DLP(t.Context(), api.DLPRequest{}, nil)).URL, "")

	var results []string
	must.Value[api.DLP](t)(ann.Node.Admin().DLP(t.Context(), api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit},
		func(r api.ScannerTest) error {
			results = append(results, fmt.Sprint(r.Size, " ", r.Result))
			return nil
		}))
	nodetest.WantEqual(t, "the ZIP file is blocked", strings.HasSuffix(results[3], "blocked"), true)
	nodetest.WantEqual(t, "the results", strings.Join(results[:3], ", "), "63 passed, 111 blocked, 1048576 blocked")
}

func TestVerdictsAreSharedAndPruned(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := nodetest.StartPair(t, nil)
	ann, scanner := nodetest.NewEmployee(t, berlin, "ann"), icaptest.Start(t)
	nodetest.TurnOnDLP(t, berlin, scanner)
	kept, deleted := ann.Save("", "a.txt", "kept").ID, ann.Save("", "b.txt", "deleted").ID
	must.OK(t, errors.Join(share(ann, kept), share(ann, deleted)))
	awaitVerdicts(t, paris, 2)
	must.OK(t, share(ann.On(paris), kept))
	nodetest.WantEqual(t, "scans", len(scanner.Scans()), 2)

	awaitVerdicts(t, berlin, 2)
	ann.DeleteAndPurge(deleted)
	must.OK(t, berlin.Links.DLP.Prune(t.Context()))
	awaitVerdicts(t, berlin, 1)
	must.OK(t, nodetest.ChangeDLP(t, berlin, api.DLPRequest{Recheck: true}))
	must.OK(t, berlin.Links.DLP.Prune(t.Context()))
	awaitVerdicts(t, berlin, 0)
}

func TestDownloadNeedsNoQuorum(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := nodetest.StartPair(t, nil)
	ann, scanner := nodetest.NewEmployee(t, berlin, "ann"), icaptest.Start(t)
	clean := ann.NewLink(ann.Save("", "a.txt", "harmless").ID, api.Terms{})
	marked := ann.NewLink(ann.Save("", "b.txt", secret).ID, api.Terms{})
	nodetest.Eventually(t, "two voters", func() bool {
		return !slices.ContainsFunc(berlin.Cluster.Ledger.Status().Servers, func(s replication.ServerStatus) bool { return !s.Voter })
	})
	nodetest.TurnOnDLP(t, berlin, scanner)
	must.OK(t, paris.Close())
	for range 2 {
		nodetest.WantServed(t, clean, "harmless")
		nodetest.WantServed(t, marked, blocked)
	}
	nodetest.WantEqual(t, "scans", len(scanner.Scans()), 2)
}

func TestRestoreServesNothingUnchecked(t *testing.T) {
	t.Parallel()
	f, scanner := nodetest.NewRestoreFixture(t), icaptest.Start(t)
	f.ScannerAddr = scanner.Addr
	ann := nodetest.NewEmployee(t, f.Node, "ann")
	clean := ann.NewLink(ann.Save("", "a.txt", "harmless").ID, api.Terms{})
	marked := ann.NewLink(ann.Save("", "b.txt", secret).ID, api.Terms{})
	at := func(n *nodetest.Node, link string) string {
		return strings.Replace(link, f.Node.Addrs.Files, n.Addrs.Files, 1)
	}
	wantChecked := func(n *nodetest.Node) {
		nodetest.WantServed(t, at(n, clean), "harmless")
		nodetest.WantServed(t, at(n, marked), blocked)
	}

	// The backup is older than the setting.
	f.Backup()
	nodetest.TurnOnDLP(t, f.Node, scanner)
	journal, _ := f.Journals()
	restored := f.Restore(journal)
	nodetest.WantServed(t, at(restored, marked), unavailable)
	nodetest.ChooseLaterSettings(t, restored)
	wantChecked(restored)

	f.Generation = f.AddGeneration()
	journal, _ = f.Journals()
	wantChecked(f.Restore(journal))
}

func TestICAPVirusScanner(t *testing.T) {
	t.Parallel()
	scanner, c := icaptest.Start(t), nodetest.Config(t)
	c.Scan.ICAP = scanner.URL
	c.Scan.ICAPMaxSize = icaptest.Limit
	c.Scan.Unfinished = "fail-closed"
	ann := nodetest.NewEmployee(t, nodetest.InitAndStart(t, c), "ann")
	store := func(text string) error {
		_, err := ann.Node.Admin().Put(t.Context(), api.PutRequest{Account: ann.Address, Name: "a.doc"}, strings.NewReader(text))
		return err
	}
	must.OK(t, store("harmless"))
	wantError(t, store(icaptest.Virus), "has a virus: Test.Virus")
	wantError(t, store(strings.Repeat("x", icaptest.Limit)+icaptest.Virus), "cannot be scanned for viruses")
	tested := must.Value[api.ScannersTested](t)(ann.Node.Admin().TestScanners(t.Context(), api.ScannerTestRequest{}, func(api.ScannerTest) error { return nil }))
	nodetest.WantEqual(t, "test files", len(tested.Tests), 3)

	scanner.Failing.Store(true)
	wantError(t, store("other"), "not scanned for viruses")
}

// The node has no way to send mail.
func TestLinksShowTheirSenderWhatIsBlocked(t *testing.T) {
	ann, scanner := start(t)
	folder := ann.Apply(api.DriveStep{Make: "Plans"}).ID
	inner := ann.Apply(api.DriveStep{Make: "Old", In: folder}).ID
	ann.Save(inner, "copy.txt", secret)
	marked := ann.Save("", "plan.txt", secret).ID
	file, tree := ann.NewLink(marked, api.Terms{}), ann.NewLink(folder, api.Terms{})
	other := ann.NewLink(ann.Apply(api.DriveStep{Make: "Other"}).ID, api.Terms{})
	blocks := func(link string) string { return fmt.Sprint(ann.Link(link).Files[0].Blocked) }
	nodetest.TurnOnDLP(t, ann.Node, scanner)

	wantError(t, share(ann, marked), icaptest.Rule)
	awaitVerdicts(t, ann.Node, 1)
	nodetest.WantEqual(t, "in the link to the file", blocks(file), "[{plan.txt "+icaptest.Rule+"}]")
	nodetest.WantEqual(t, "in the link to the folder", blocks(tree), "[{copy.txt "+icaptest.Rule+"}]")
	nodetest.WantEqual(t, "in another link", blocks(other), "[]")

	ann.Save(inner, "copy.txt", "redacted")
	nodetest.WantEqual(t, "after a correction", blocks(tree), "[]")

	panel := "/links?open=" + ann.Link(file).Link
	page := nodetest.AcceptInvitation(t, ann.Node, ann.Address).Open(panel).WantText(">Blocked<").WantText(icaptest.Rule)
	must.OK(t, nodetest.ChangeDLP(t, ann.Node, api.DLPRequest{Off: true}))
	if strings.Contains(page.Open(panel).Page, icaptest.Rule) {
		t.Error("the block is still shown without DLP")
	}
}

func TestEncryptedFileThatTheVirusScannerRejectsIsRefused(t *testing.T) {
	t.Parallel()
	scanner, c := icaptest.Start(t), nodetest.Config(t)
	c.Scan.ICAP, c.Scan.ICAPMaxSize = scanner.URL, icaptest.Limit
	ann := nodetest.NewEmployee(t, nodetest.InitAndStart(t, c), "ann")
	_, err := ann.Node.Admin().Put(t.Context(), api.PutRequest{Account: ann.Address, Name: "a.pdf"}, strings.NewReader(icaptest.Encrypted))
	wantError(t, err, "cannot be scanned for viruses: Heuristics.Encrypted")
}
