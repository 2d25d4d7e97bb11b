//go:build long

package upgrade

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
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

	stop := o.startSync(released, bob, dir)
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
			stop = o.startSync(released, bob, dir)
		}
		from = to
	}
	waitForSync()
	stop()
}

// Ann restricts and renames a folder while Bob's client is stopped and has an unsent change in it.
func TestSyncClientsDoNotRecreateAFolderThatWasRestricted(t *testing.T) {
	t.Parallel()
	current := proctest.Binary(t)
	for release, binary := range map[string]string{"released": proctest.BinaryOf(t, proctest.LatestRelease), "current": current} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
			defer cancel()
			o := newOffice(t, ctx, proctest.StartWith(t, ctx, current, nil, []string{"berlin"}, 1))
			o.asAnn("folder", "share", "Team", "--with", bob)
			o.store("Team/Staff/list.txt")
			dir := t.TempDir()
			syncFileEachWay := func(name string) {
				o.store("Team/down-" + name)
				stop := o.startSync(binary, bob, dir)
				defer stop()
				must.OK(t, o.Wait(ctx, "the download", func() (bool, error) {
					_, err := os.Stat(filepath.Join(dir, "Team/down-"+name))
					return err == nil, nil
				}))
				must.OK(t, os.WriteFile(filepath.Join(dir, "Team/up-"+name), []byte(name), 0o600))
				must.OK(t, o.Wait(ctx, "the upload", func() (bool, error) {
					_, err := os.Stat(filepath.Join(dir, "Team/Staff/list.txt"))
					return o.read(ann, "Team/up-"+name) == name, err
				}))
			}
			syncFileEachWay("before")

			unsent := filepath.Join(dir, "Team/Staff/list.txt")
			must.OK(t, os.WriteFile(unsent, []byte("salaries"), 0o600))
			o.asAnn("folder", "share", "Team/Staff", "--restrict")
			o.asAnn("mv", "Team/Staff", "Team/Dismissals")
			syncFileEachWay("after")

			if o.read(ann, "Team/Staff/list.txt") != "" {
				t.Error("the client has created the folder again, where the whole team can read it")
			}
			if content, _ := os.ReadFile(unsent); string(content) != "salaries" {
				t.Errorf("the unsent file has %q", content)
			}
			entries := must.Value[[]os.DirEntry](t)(os.ReadDir(filepath.Join(dir, "Team")))
			entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() })
			if len(entries) != 1 {
				t.Errorf("Team has the folders %v on the computer, want only Staff", entries)
			}
		})
	}
}

func (o *office) startSync(binary, address, dir string) (stop func()) {
	cmd := proctest.UserCommand(o.t, binary, o.drive(address), "sync", dir)
	must.OK(o.t, cmd.Start())
	return func() {
		must.OK(o.t, cmd.Process.Signal(os.Interrupt))
		_ = cmd.Wait()
	}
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
