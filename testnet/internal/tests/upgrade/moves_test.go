//go:build long

package upgrade

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Release 0.5.0 moved a file between drives by copying it, and made its links serve that copy as it was then. In the archive,
// Ann has linked offer.txt and the folder Plans, and has then moved both to Team, where Bob has edited the files. She also
// shares Board with him.
func TestLinksThatFollowedAMoveKeepWorking(t *testing.T) {
	t.Parallel()
	proctest.Binary(t) // the timeout starts after the build
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	c, fixture := proctest.StartFixture(t, ctx, proctest.Testdata("golden/moves/a680b83df.tar.gz"))
	o := officeOf(t, ctx, c)
	file, folder := fixture.Files[0].Link, fixture.Files[1].Link

	editAndCheck := func(when, dir string) {
		t.Helper()
		for _, name := range []string{"offer.txt", "Plans/roof.txt"} {
			o.overwrite(bob, filepath.Join(dir, name), "internal "+when)
		}
		if !o.serves(file, "offer.txt") || o.serves(file, "internal") {
			t.Errorf("%s, the file's link does not serve the version that it had at the move", when)
		}
		if !o.serves(folder, "roof.txt") || !o.serves(inside(folder, "roof.txt"), "Plans/roof.txt") {
			t.Errorf("%s, the folder's link does not serve the files that it had at the move", when)
		}
	}
	waitForFormat(t, ctx, o.Cluster, replication.NewestFormat, 0)
	editAndCheck("after the upgrade", "Team")
	o.asAnn("mv", "Team/offer.txt", "Team/Plans", "Board")
	editAndCheck("after another move", "Board")
}

// inside returns the URL of a file in a linked folder.
func inside(link, name string) string {
	base, query, _ := strings.Cut(link, "?")
	return strings.TrimSuffix(base, "/") + "/" + name + "?" + query
}

// The client is stopped during every second move, and has edited the folder meanwhile.
func TestReleasedSyncClientLosesNothingWhileFoldersMove(t *testing.T) {
	t.Parallel()
	released, current := proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	o := newOffice(t, ctx, proctest.StartWith(t, ctx, current, nil, []string{"berlin"}, 1))
	o.asAnn("folder", "share", "Team", "--with", bob)
	o.asAnn("folder", "share", "Board", "--with", bob)
	o.store("Team/Salaries/list.txt")
	o.asAnn("folder", "share", "Team/Salaries", "--restrict", "--with", bob)
	o.store("Team/Plans/roof.txt")

	dir := t.TempDir()
	startSync := func() (stop func()) {
		cmd := proctest.UserCommand(t, released, o.drive(bob), "sync", dir)
		must.OK(t, cmd.Start())
		return func() {
			must.OK(t, cmd.Process.Signal(os.Interrupt))
			_ = cmd.Wait()
		}
	}
	want, from := map[string]string{"roof.txt": "Team/Plans/roof.txt"}, "Team"
	waitForSync := func() {
		must.OK(t, o.Wait(ctx, "the files to be in "+from, func() (bool, error) {
			for name, content := range want {
				path := filepath.Join(from, "Plans", name)
				if local, _ := os.ReadFile(filepath.Join(dir, path)); string(local) != content || o.read(ann, path) != content {
					return false, nil
				}
			}
			return true, nil
		}))
	}

	stop := startSync()
	for i, to := range []string{"Board", "Team/Salaries", "Team", "Board"} {
		waitForSync()
		if i%2 == 0 {
			stop()
		}
		for _, name := range []string{"roof.txt", strings.Repeat("new", i+1)} {
			want[name] = "saved before the move to " + to + " from " + from
			must.OK(t, os.WriteFile(filepath.Join(dir, from, "Plans", name), []byte(want[name]), 0o600))
		}
		o.asAnn("mv", from+"/Plans", to)
		if i%2 == 0 {
			stop = startSync()
		}
		from = to
	}
	waitForSync()
	stop()
}

func (o *office) overwrite(address, path, content string) {
	o.t.Helper()
	old := must.Value[api.DriveEntry](o.t)(o.drive(address).Stat(o.ctx, api.DriveTop, path))
	must.Value[api.DriveEntry](o.t)(o.drive(address).Store(o.ctx, "", path, old.CID, strings.NewReader(content), 0))
}

// read returns "" for a file that the user cannot open.
func (o *office) read(address, path string) string {
	entry, err := o.drive(address).Stat(o.ctx, api.DriveTop, path)
	if err != nil {
		return ""
	}
	content, err := o.drive(address).Open(o.ctx, entry.ID, 0, 0, "")
	if err != nil {
		return ""
	}
	defer content.Close()
	data, _ := io.ReadAll(content)
	return string(data)
}
