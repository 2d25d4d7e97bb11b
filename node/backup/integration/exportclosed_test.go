package integration

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// exportAll returns the path of each exported file within its drive's directory, and the text of all members.csv files.
func exportAll(t *testing.T, n *nodetest.Node) (result api.Exported, paths []string, members string) {
	t.Helper()
	dir := t.TempDir()
	result = must.Value[api.Exported](t)(n.Admin().Export(t.Context(), api.ExportRequest{Dir: dir}, func(api.BackupProgress) {}))
	dated := regexp.MustCompile(`(deleted|messages)/[^/]+/([^/]+\.eml)?`)
	exported := os.DirFS(dir)
	must.OK(t, fs.WalkDir(exported, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || entry.IsDir():
		case entry.Name() == "members.csv":
			members += string(must.Value[[]byte](t)(fs.ReadFile(exported, name)))
		case strings.Count(name, "/") > 2:
			paths = append(paths, dated.ReplaceAllString(strings.SplitN(name, "/", 3)[2], "$1/"))
		}
		return err
	}))
	slices.Sort(paths)
	return result, paths, members
}

func TestExportKeepsClosedItemsApart(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann, bob := nodetest.NewEmployee(t, f.Node, "ann"), nodetest.NewEmployee(t, f.Node, "bob")
	team := ann.NewSharedFolder("Team", bob.Address, "read").ID
	ann.Save(team, "menu", "soup")
	ann.Save(team, "pay", "draft")
	pay := ann.Save(team, "pay", "salaries").ID
	ann.ShareFile(pay, nodetest.NewEmployee(t, f.Node, "cyd"), "read")
	board := ann.Apply(api.DriveStep{Make: "Board", In: team}).ID
	ann.Save(board, "minutes", "secret")
	ann.Apply(api.DriveStep{Delete: ann.Save(board, "old", "secret").ID})
	f.Backup()
	ann.Apply(api.DriveStep{Move: pay, In: board})
	nest(ann, board, true)
	journal, _ := f.Journals()

	n := f.Restore(nil)
	_, paths, members := exportAll(t, n)
	isOpen := func(path string) bool { return !strings.HasPrefix(path, "closed/") }
	if len(paths) != 5 || slices.ContainsFunc(paths, isOpen) || strings.Contains(members, "@") {
		t.Errorf("before the comparison with the journal, the export has %q for these members:\n%s", paths, members)
	}

	compareWith(t, n, journal)
	result, paths, members := exportAll(t, n)
	nodetest.WantEqual(t, "the files", strings.Join(paths, ", "),
		"closed/deleted/files/Board/old, closed/files/Board/minutes, closed/files/pay, closed/versions/pay/1/pay, files/menu")
	nodetest.WantEqual(t, "the closed files", result.Closed, 4)
	if !strings.Contains(members, "files,false,bob") || strings.Contains(members, "cyd") {
		t.Errorf("the members are:\n%s", members)
	}

	reopenAsOperator(t, n)
	result, paths, _ = exportAll(t, n)
	nodetest.WantEqual(t, "the files after reopening", strings.Join(paths, ", "),
		"deleted/files/Board/old, files/Board/minutes, files/menu, files/pay, versions/pay/1/pay")
	nodetest.WantEqual(t, "the closed files after reopening", result.Closed, 0)
}
