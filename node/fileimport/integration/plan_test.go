package integration

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/fileimport/importer"
	"github.com/valise-mail/valise/node/fileimport/source"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestRowsMatchInAnySpelling(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/Pay/b", "HR/Disputes/c", "HR/Mu\u0308ller/d", "HR/Who\uf025", "HR/twin", "HR/Twin")
	f.propose()
	f.plan += "restricted,ROOT/hr/pay,,ann@example.org=manage\nskip,ROOT/HR/Disputes/\nwithheld,ROOT/HR/M\u00fcller\n" +
		"skip,ROOT/HR/who?\nskip,ROOT/HR/twin\n"
	f.apply()
	f.wantFiles(f.bob, "HR/a: 1", "HR/Twin: 1")

	f.remove("HR/Pay", "HR/Disputes")
	f.wantWarning(f.apply().Warnings, "HR/Disputes/ is gone from the source")
	f.wantWarning([]string{f.report}, "gone,row,"+f.root+"/hr/pay")
}

func TestRowThatNeverMatchedStopsTheImport(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/Pay/a", "HR/Twin/b", "HR/twin/c", "HR/Locked/d", "HR/Salaries/e")
	f.propose()
	f.unlistable = []string{"Locked"}
	proposed := f.plan
	for rows, want := range map[string]string{
		"skip,ROOT/HR/Pya":                        "the source has no",
		"skip,ROOT/HR/Pay/a/b":                    "the source has no",
		"skip,ROOT/HR/TWIN":                       "can mean",
		"skip,ROOT/HR/Locked/d":                   "cannot look for",
		"skip,ROOT/HR/Pay\nwithheld,ROOT/HR/pay/": "is already on line",
	} {
		f.plan = proposed + rows
		var report bytes.Buffer
		if _, err := f.job().Apply(t.Context(), f.readPlan(), &report); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", rows, err, want)
		}
	}
	f.wantTree(f.ann)

	f.plan = proposed // a proposed row has matched when the plan was written
	f.remove("HR/Salaries")
	f.wantWarning(f.apply().Warnings, "HR/Salaries is gone from the source")
}

func TestWritingThePlanAgainKeepsEdits(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/Pay/b", "HR/Salaries/c", "tmp/d", "Lab/e", "Old/f")
	f.acls["Lab"] = editableBy("x")
	f.acls["Old"] = editableBy("ann")
	f.propose("withheld,ROOT/tmp", "skip,ROOT/tmp", "name,user:x,", "name,user:x,bob@example.org",
		`,/HR,"ann@example.org=manage, hr=write",`, `,/People,"ann@example.org=manage, hr=write",5GiB`)
	f.plan = strings.Replace(f.plan, "restricted,ROOT/HR/Salaries,,ann@example.org=manage,,,1,1,,\n", "", 1) + "withheld,ROOT/hr/pay\n"
	f.acls["HR"] = editableBy("ann", "@hr", "boss")
	f.move("Old", "People")
	f.acls["People"] = f.acls["Old"]

	for range 2 {
		f.proposeAgain()
		for _, row := range []string{
			"skip,ROOT/tmp,", "withheld,ROOT/HR/Pay,", "name,user:x,bob@example.org", "shared,ROOT/Lab,/Lab,bob@example.org=manage",
			`shared,ROOT/HR,/People,"ann@example.org=manage, boss@example.org=write, hr=write",5GiB`, "shared,ROOT/People,/People (2),",
		} {
			f.wantWarning([]string{f.plan}, row)
		}
		if strings.Contains(f.plan, "Salaries") || strings.Contains(f.plan, "ROOT/Old") {
			t.Errorf("a deleted row or folder is back:\n%s", f.plan)
		}
	}
}

func TestWidenEndsWhenTheSourceChanges(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/Team/a")
	f.acls["HR/Team"] = editableBy("ann", "bob")
	f.acls["HR/Team"].Rules[1].Permissions = source.Read | source.Traverse
	f.propose(`restricted,ROOT/HR/Team,,"ann@example.org=manage, bob@example.org=read",,`, "inherit,ROOT/HR/Team,,,,yes")
	f.proposeAgain()
	f.apply("copied HR/Team/a")
	f.wantWarning([]string{f.report}, "more access than in the source for bob@example.org")

	f.acls["HR/Team"] = editableBy("ann")
	f.write("HR/Team/b", "secret")
	f.proposeAgain()
	f.apply("failed HR/Team/a", "failed HR/Team/b")
}

func TestProposedNamesFollowTheDirectory(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a")
	f.acls["HR"].Rules = append([]source.Rule{{Name: "suspended", Group: true, Deny: true, Permissions: source.Read}}, f.acls["HR"].Rules...)
	withEmptyGroup := f.job()
	withEmptyGroup.Node = new(*withEmptyGroup.Node)
	withEmptyGroup.Node.ImportDirectory = func(ctx context.Context) (importtypes.Directory, error) {
		directory, err := f.job().Node.ImportDirectory(ctx)
		directory.EmptyGroups = []string{"suspended"}
		return directory, err
	}
	plan, _, err := withEmptyGroup.Propose(t.Context(), f.boss.Address, nil)
	must.OK(t, err)

	must.Value[api.GroupStatus](t)(f.node.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "suspended", Add: []string{f.bob.Address}}))
	summary := must.Value[importer.Summary](t)(f.job().Apply(t.Context(), plan, io.Discard))
	f.wantWarning(summary.Warnings, "HR gives more access than the source to bob@example.org")
	f.wantFiles(f.bob)
}

func TestReportNamesUnmatchedReaders(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/Audit/a", "HR/Audit/Old/b", "HR/c")
	f.acls["HR/Audit"] = editableBy("ann", "@hr", "@auditors")
	f.acls["HR/Audit"].IsWindows = true
	f.acls["HR/Audit/Old"] = editableBy("bob", "@hr", "@auditors")
	f.acls["HR/c"] = editableBy("former", "@hr")
	f.propose()
	if summary := f.apply(); summary.Notes != 1 {
		t.Errorf("got the report:\n%s", f.report)
	}
	f.wantWarning([]string{f.report}, "less access than in the source for group:auditors")
}

func TestPlanExplainsItsMembers(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "Lab/b")
	root := source.Principal{Name: "root", System: true}
	f.acls["HR"] = editableBy("root", "@hr")
	f.acls["HR"].Owner = root
	f.acls["HR"].Rules[0].Principal = root
	f.acls["HR/a"] = editableBy("bob", "@hr")
	f.acls["Lab"] = editableBy("ann", "@hr")
	f.acls["Lab"].Rules = append([]source.Rule{{Name: "bob", Deny: true, Permissions: source.Read}}, f.acls["Lab"].Rules...)
	f.propose()
	f.wantWarning([]string{f.plan}, `ROOT/HR,/HR,"bob@example.org=manage, hr=write",,,1,1,,`)
	f.wantWarning([]string{f.plan}, "the users of hr are listed one by one, because of bob@example.org")
	if strings.Contains(f.plan, "root") {
		t.Errorf("the plan mentions root:\n%s", f.plan)
	}
}

func TestNamesFromMacsAndLockFiles(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "ann/Re\uf022 who\uf025", "ann/Offers\uf028/a\uf03ab", "ann/~$offer.docx", "ann/plan.DWL")
	f.propose()
	f.apply("copied ann/Re%EF%80%A2 who%EF%80%A5", "copied ann/Offers%EF%80%A8/a%EF%80%BAb", "skipped ann/~$offer.docx", "skipped ann/plan.DWL")
	f.wantFiles(f.ann, "Re: who?: 1", "Offers /a:b: 1")
}
