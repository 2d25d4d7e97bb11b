package integration

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/fileimport/importer"
	"github.com/valise-mail/valise/node/fileimport/source"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

func (f *fixture) move(from, to string) {
	must.OK(f, os.MkdirAll(filepath.Dir(filepath.Join(f.root, to)), 0o755))
	must.OK(f, os.Rename(filepath.Join(f.root, from), filepath.Join(f.root, to)))
}

func (f *fixture) remove(names ...string) {
	for _, name := range names {
		must.OK(f, os.RemoveAll(filepath.Join(f.root, name)))
	}
}

// cutOver confirms a cut-over, and compares the report's files like apply. It returns the changes that were listed.
func (f *fixture) cutOver(want ...string) (listed []string) {
	f.Helper()
	var report bytes.Buffer
	summary, err := f.job().CutOver(f.Context(), f.readPlan(), &report, func(check importer.Summary) error {
		listed = check.Changes
		return nil
	})
	must.OK(f, err)
	f.wantReport(summary, report.String(), want)
	if summary.FolderProblems > 0 && len(f.unlistable) == 0 {
		f.Errorf("folders have problems:\n%s", &report)
	}
	return listed
}

// wantTree is like wantFiles, but also compares the folders.
func (f *fixture) wantTree(user nodetest.Employee, want ...string) {
	f.Helper()
	if got := nodetest.ListTree(f.T, user.Client, api.DriveTop, ""); !sameLines(got, want) {
		f.Errorf("%s sees %q, want %q\n%s\n%s", user.Address, got, want, f.plan, f.report)
	}
}

func TestCutOverRemovesWhatHasLeftTheSource(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/invention", "HR/readme", "HR/Old/Deep/a", "HR/Salaries/b", "ann/draft", "ann/kept", "Lab/c")
	f.acls["Lab"] = editableBy("bob", "ann")
	f.propose()
	f.apply()
	f.move("HR/invention", "HR/Salaries/invention")
	f.move("HR/readme", "HR/README")
	f.move("HR/Old", "HR/OLD")
	f.move("Lab", "Teams/Lab")
	f.acls["Teams/Lab"] = f.acls["Lab"]
	f.remove("ann/draft")
	f.propose()

	// An ordinary run names the files, and copies their successors beside them.
	f.apply("gone HR/invention", "gone HR/readme", "gone HR/Old/Deep/a", "gone ann/draft", "gone Lab/c",
		"copied HR/Salaries/invention", "copied HR/README", "copied HR/OLD/Deep/a", "copied Teams/Lab/c",
		"unchanged HR/Salaries/b", "unchanged ann/kept")
	errDeclined := errors.New("declined")
	var report bytes.Buffer
	_, err := f.job().CutOver(t.Context(), f.readPlan(), &report, func(importer.Summary) error { return errDeclined })
	if !errors.Is(err, errDeclined) || report.Len() > 0 {
		t.Errorf("got %v, and the report %q", err, &report)
	}
	f.wantFiles(f.bob, "HR/invention: 1", "HR/readme: 1", "HR/README (2): 1", "HR/Old/Deep/a: 1", "HR/OLD (2)/Deep/a: 1", "Lab/c: 1", "Lab (2)/c: 1")

	listed := f.cutOver("withheld HR/invention", "withheld HR/readme", "withheld HR/Old/Deep/a", "trashed ann/draft", "withheld Lab/c",
		"unchanged HR/Salaries/invention", "unchanged HR/README", "unchanged HR/OLD/Deep/a", "unchanged Teams/Lab/c",
		"unchanged HR/Salaries/b", "unchanged ann/kept")
	f.wantWarning(listed, "HR/invention: has left the source; a cut-over withholds it")
	f.wantTree(f.bob, "HR/", "HR/README: 1", "HR/OLD/", "HR/OLD/Deep/", "HR/OLD/Deep/a: 1", "Lab/", "Lab/c: 1")
	f.wantFiles(f.boss, "Withheld/Left the source/HR/invention: 1", "Withheld/Left the source/HR/readme: 1",
		"Withheld/Left the source/HR/Old/Deep/a: 1", "Withheld/Left the source/Lab/c: 1")
	if trash := nodetest.ListNames(t, f.ann.Client, string(drivetree.Trash)); !strings.Contains(strings.Join(trash, " "), "draft") {
		t.Errorf("Ann's trash has %q", trash)
	}
	if events := nodetest.AuditEvents(t, f.node, api.AuditRequest{File: "invention"}); !strings.Contains(
		strings.Join(nodetest.ActionsOf(events), " "), adminlog.FileMoved) {
		t.Errorf("the audit log has %v", events)
	}
	nodetest.WantNoMiscounts(t, f.node)

	f.write("ann/draft", "2")
	if listed := f.cutOver(); len(listed) > 0 {
		t.Errorf("a second cut-over lists %q", listed)
	}
	f.wantWarning([]string{f.report}, "copied,file,"+f.root+"/ann/draft")
}

func TestCutOverKeepsWhatUsersHaveTouched(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/Old/edited", "HR/Old/renamed", "HR/Older/moved", "HR/Old/deleted")
	f.propose()
	f.apply()
	old := f.stat("HR/Old").ID
	nodetest.StoreText(t, f.ann.Client, old, "edited", f.stat("HR/Old/edited").CID, "edit")
	nodetest.StoreText(t, f.ann.Client, old, "own", "", "own")
	f.ann.Apply(api.DriveStep{Move: f.stat("HR/Old/renamed").ID, In: old, Name: "new name"})
	f.ann.Apply(api.DriveStep{Move: f.stat("HR/Older/moved").ID, In: f.stat("HR").ID})
	f.ann.Apply(api.DriveStep{Delete: f.stat("HR/Old/deleted").ID})
	f.remove("HR/Old", "HR/Older")

	f.cutOver("unchanged HR/a", "gone HR/Old/edited", "gone HR/Old/new name", "gone HR/Older/moved")
	f.wantTree(f.bob, "HR/", "HR/a: 1", "HR/moved: 1", "HR/Old/", "HR/Old/edited: edit", "HR/Old/new name: 1", "HR/Old/own: own")
}

func TestCutOverTakesNoLockedFileUnannounced(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/gone", "HR/secret")
	f.propose()
	f.apply()
	for _, name := range []string{"HR/gone", "HR/secret"} {
		must.Value[api.FileLock](t)(f.bob.Lock(t.Context(), f.stat(name).ID, api.LockRequest{}))
	}
	f.remove("HR/gone")
	f.acls["HR/secret"] = editableBy("ann")
	f.proposeAgain()

	listed := f.cutOver("unchanged HR/a", "gone HR/gone", "moved HR/secret")
	f.wantWarning(listed, "bob@example.org has locked it")
	f.wantTree(f.bob, "HR/", "HR/a: 1", "HR/gone: 1")
}

func TestCutOverRemovesOnlyWhatItKnowsToBeGone(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/gone", "HR/late", "HR/Locked/Deep/a", "HR/Skipped/b", "HR/Skipped/c")
	other := *f
	other.server = newServer(t)
	other.acls["Lab"] = editableBy("bob", "ann")
	other.write("Lab/c", "1")
	other.propose()
	other.apply()
	f.propose()
	f.apply()

	f.remove("HR/gone", "HR/Locked/Deep", "HR/Skipped/b")
	f.unlistable = []string{"Locked"}
	f.plan += "skip,ROOT/HR/Skipped\n"
	var report bytes.Buffer
	summary, err := f.job().CutOver(t.Context(), f.readPlan(), &report, func(importer.Summary) error {
		f.remove("HR/late") // after the list that the operator has confirmed
		return nil
	})
	must.OK(t, err)
	f.wantReport(summary, report.String(), []string{"withheld HR/gone", "gone HR/late", "skipped HR/Skipped/c"})
	f.wantWarning([]string{f.report}, "its copy from an earlier run stays")
	want := []string{"HR/late: 1", "HR/Locked/Deep/a: 1", "HR/Skipped/b: 1", "HR/Skipped/c: 1", "Lab/c: 1"}
	f.wantFiles(f.bob, want...)

	f.remove("HR") // like a disk that is not mounted
	f.cutOver()
	f.wantFiles(f.bob, want...)
}

func TestCutOverFollowsPermissions(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/secret", "HR/Team/edited", "Lab/c", "Shop/d")
	cat := nodetest.NewEmployee(t, f.node, "cat")
	f.acls["Lab"] = editableBy("bob", "@hr")
	f.acls["Shop"] = editableBy("ann")
	f.propose()
	f.apply()
	nodetest.StoreText(t, f.ann.Client, f.stat("HR/Team").ID, "edited", f.stat("HR/Team/edited").CID, "edit")
	nodetest.SetMember(t, f.bob.Client, f.stat("Lab").ID, cat.Address, "read")

	for _, name := range []string{"HR/secret", "HR/Team", "Lab"} {
		f.acls[name] = editableBy("ann")
	}
	f.acls["Shop"] = editableBy("ann", "bob")
	f.write("Lab/new", "secret")
	f.write("Shop/e", "1")
	_, err := f.job().CutOver(t.Context(), f.readPlan(), new(bytes.Buffer), nil)
	if err == nil || !strings.Contains(err.Error(), "does not fit") {
		t.Fatalf("with the old plan: %v", err)
	}
	f.apply()
	f.wantWarning([]string{f.report}, "less access than in the source for bob@example.org")

	f.proposeAgain()
	f.apply("unchanged HR/a", "conflict HR/secret", "conflict HR/Team/edited", "unchanged Lab/c", "conflict Lab/new",
		"unchanged Shop/d", "unchanged Shop/e")
	listed := f.cutOver("unchanged HR/a", "moved HR/secret", "moved HR/Team/edited", "unchanged Lab/c", "copied Lab/new",
		"unchanged Shop/d", "unchanged Shop/e")
	f.wantWarning(listed, "hr is removed")
	f.wantWarning([]string{f.report}, `bob@example.org gets the right to write only with ""yes""`)
	f.wantTree(f.bob, "HR/", "HR/a: 1")
	f.wantFiles(f.ann, "HR/a: 1", "HR/Team/edited: edit", "Lab/c: 1", "Lab/new: secret", "Shop/d: 1", "Shop/e: 1")
	f.wantFiles(cat, "Lab/c: 1", "Lab/new: secret") // a manager has added her in Valise
	f.wantFiles(f.boss, "Withheld/HR/secret: 1")
	if right := f.ann.RightIn(f.stat("Lab").ID); right != "manage" {
		t.Errorf("Ann's right is %q", right)
	}

	f.plan = strings.Replace(f.plan, `bob@example.org=write",,`, `bob@example.org=write",,yes`, 1)
	f.cutOver()
	f.wantFiles(f.bob, "HR/a: 1", "Shop/d: 1", "Shop/e: 1")
	nodetest.WantNoMiscounts(t, f.node)
}

func TestCutOverShowsNewReadersOnlyWhatTheSourceHas(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/redacted", "HR/edited", "HR/Salaries/same", "HR/Salaries/redacted", "HR/Salaries/edited")
	f.acls["HR/redacted"] = editableBy("ann")
	f.propose()
	f.apply()
	nodetest.StoreText(t, f.ann.Client, f.stat("HR").ID, "edited", f.stat("HR/edited").CID, "edit")
	nodetest.StoreText(t, f.ann.Client, f.stat("HR/Salaries").ID, "edited", f.stat("HR/Salaries/edited").CID, "secret")

	for _, name := range []string{"HR/redacted", "HR/Salaries/redacted"} {
		f.write(name, "public")
	}
	delete(f.acls, "HR/redacted")
	delete(f.acls, "HR/Salaries")
	f.acls["HR/edited"] = editableBy("ann")
	f.proposeAgain()
	f.cutOver()

	f.wantFiles(f.bob, "HR/redacted: public", "HR/Salaries (2)/same: 1", "HR/Salaries (2)/redacted: public")
	for _, name := range []string{"HR/redacted", "HR/Salaries (2)/redacted"} {
		if versions := must.Value[api.FileVersions](t)(f.bob.Versions(t.Context(), f.stat(name).ID)).Versions; len(versions) != 1 {
			t.Errorf("Bob sees %d versions of %s", len(versions), name)
		}
	}
	f.wantFiles(f.boss, "Withheld/HR/edited: edit",
		"Withheld/Left the source/HR/redacted: 1", "Withheld/Left the source/HR/Salaries/redacted: 1")
	f.wantWarning([]string{f.report}, "conflict,file,"+f.root+"/HR/Salaries/edited")
	f.stat("HR/Salaries/edited")
	nodetest.WantNoMiscounts(t, f.node)
}

func TestContentThatTheSourceHasReplacedIsHidden(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/overwritten", "HR/released", "HR/touched", "ann/own")
	f.acls["HR/released"] = editableBy("ann")
	f.propose()
	f.apply()
	for _, name := range []string{"HR/overwritten", "HR/released", "ann/own"} {
		f.write(name, "public")
	}
	must.OK(t, os.Chtimes(f.root+"/HR/touched", time.Time{}, time.Unix(1e9, 0)))
	f.apply()
	delete(f.acls, "HR/released")
	f.proposeAgain()
	f.cutOver()

	for name, want := range map[string]int{"HR/overwritten": 1, "HR/released": 1, "HR/touched": 1, "own": 2} {
		if versions := must.Value[api.FileVersions](t)(f.ann.Versions(t.Context(), f.stat(name).ID)).Versions; len(versions) != want {
			t.Errorf("Ann sees %d versions of %s, want %d", len(versions), name, want)
		}
	}
}

func TestCutOverAfterAUserHasLeft(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "cat/b", "cat/Docs/c", "cat/Docs/deleted")
	cat := nodetest.NewEmployee(t, f.node, "cat")
	f.acls["cat"] = editableBy("cat")
	f.acls["HR"].Rules = append([]source.Rule{{Name: "cat", Deny: true, Permissions: source.Read}}, f.acls["HR"].Rules...)
	f.propose()
	f.apply()

	nodetest.Offboard(t, cat, f.bob, api.RevokeLinks)
	f.remove("cat/Docs/deleted")
	f.proposeAgain()
	f.cutOver("unchanged HR/a", "conflict cat/b", "conflict cat/Docs/c", "gone cat/Docs/deleted")
	if strings.Contains(f.report, "only the manager") {
		t.Errorf("the report calls files withheld:\n%s", f.report)
	}
	const inherited = "Files of cat@example.org/"
	f.wantFiles(f.bob, "HR/a: 1", inherited+"b: 1", inherited+"Docs/c: 1", inherited+"Docs/deleted: 1")
}

func TestCutOverLeavesNoFolderWithoutMembers(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "Lab/a")
	f.acls["Lab"] = editableBy("ann")
	f.propose()
	f.apply()
	f.acls["Lab"] = editableBy("bob")
	f.proposeAgain()
	summary, err := f.job().CutOver(t.Context(), f.readPlan(), new(bytes.Buffer), nil)
	if err == nil {
		t.Fatal("the cut-over went ahead")
	}
	f.wantWarning(summary.Warnings, "no member would remain")
	f.wantFiles(f.ann, "Lab/a: 1")
}

func TestCutOverOfAnImportByRelease050(t *testing.T) {
	t.Parallel()
	f := newFixture(t, nodetest.New(t), "HR/a", "HR/Old/Deep/b", "HR/Salaries/c", "ann/Docs/d", "ann/e", "Lab/f", "Shop/g")
	f.acls["Lab"] = editableBy("ann", "bob")
	f.acls["Shop"] = editableBy("ann", "bob")
	f.propose()
	f.apply()
	nodetest.WriteLedger(t, f.node, func(tx *replication.Tx) error {
		for key, data := range tx.Scan([]byte("nii"), []byte("nij")) {
			var fields map[int]any
			must.OK(t, replication.Unmarshal(data, &fields))
			for field := 7; field <= 10; field++ {
				delete(fields, field)
			}
			if len(fields) == 0 {
				tx.Delete(key)
			} else {
				tx.Put(key, must.Value[[]byte](t)(replication.Marshal(fields)))
			}
		}
		return nil
	})
	f.plan = strings.Replace(f.plan, ",proposed\n", ",unknown\n", 1)

	f.remove("HR/Old", "HR/Salaries", "ann/Docs", "Lab")
	f.acls["Shop"] = editableBy("ann")
	f.plan = strings.ReplaceAll(f.plan, ", bob@example.org=write", "")
	f.cutOver("unchanged HR/a", "withheld HR/Old/Deep/b", "withheld HR/Salaries/c", "trashed ann/Docs/d", "unchanged ann/e",
		"withheld Lab/f", "unchanged Shop/g")
	f.wantTree(f.bob, "HR/", "HR/a: 1")
}

func TestRestoreKeepsACutOver(t *testing.T) {
	t.Parallel()
	backups := nodetest.NewRestoreFixture(t)
	f := newFixture(t, backups.Node, "HR/kept", "Lab/c")
	f.write("HR/gone", "2")
	f.acls["Lab"] = editableBy("ann", "bob")
	f.propose()
	f.apply()
	backups.Backup()
	f.remove("HR/gone")
	f.acls["Lab"] = editableBy("ann")
	f.proposeAgain()
	f.cutOver()
	gone := must.Value[api.DriveEntry](t)(f.boss.Stat(t.Context(), api.DriveTop, "Withheld/Left the source/HR/gone"))

	backups.EachRestore(func(restored *nodetest.Node) {
		f.node = restored
		f.bob.Client = nodetest.DriveOf(t, restored, f.bob.ID)
		if f.bob.CanOpen(gone.ID) {
			t.Error("the restore has exposed the withheld file")
		}
		f.cutOver("unchanged HR/kept", "withheld HR/gone", "unchanged Lab/c")
		f.wantFiles(f.bob, "HR/kept: 1")
	})
}
