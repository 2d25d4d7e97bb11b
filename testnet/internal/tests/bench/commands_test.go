//go:build long

package bench

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
	"github.com/valise-mail/valise/testnet/internal/proctest"
	"github.com/valise-mail/valise/testnet/internal/slowlink"
)

// An office is one node with one user, who reaches it directly or with a round trip of 20 ms.
type office struct {
	b         *testing.B
	binary    string
	cluster   *proctest.Cluster
	user      testnet.User
	near, far *driveapi.Client
	times     map[string]time.Duration
}

// benchOffice calls run with a new office for each iteration, and reports the times that it has recorded.
func benchOffice(b *testing.B, run func(office)) {
	o := office{b: b, binary: proctest.Binary(b), times: map[string]time.Duration{}}
	for b.Loop() {
		o.cluster = proctest.StartWith(b, b.Context(), o.binary, nil, []string{"berlin"}, 1)
		o.user = o.cluster.AddUser(b, b.Context(), "you@example.org")
		o.near = o.cluster.DriveClient(b, b.Context(), o.user)
		proxy := faultproxy.Start(b, o.near.Site, &http.Transport{MaxIdleConnsPerHost: 64}) // sets the node's host name
		link := slowlink.Start(b, strings.TrimPrefix(proxy.URL, "http://"), slowlink.Quality{RoundTrip: 20 * time.Millisecond})
		o.far = &driveapi.Client{Site: "http://" + link.Addr, Token: o.near.Token}
		run(o)
		o.cluster.KillNodes(0)
	}
	for row, elapsed := range o.times {
		b.ReportMetric(elapsed.Seconds()/float64(b.N), row+"-s")
	}
}

func (o office) run(args ...string) {
	must.OK(o.b, proctest.UserCommand(o.b, o.binary, o.near, args...).Run())
}

func (o office) time(row string, client *driveapi.Client, args ...string) {
	o.times[row] += timeCommand(o.b, o.binary, client, args...)
}

// timeSync times the first sync of a local folder with the drive's folder of the same name, and discards the sync state.
func (o office) timeSync(row string, client *driveapi.Client, dir string) {
	ctx, cancel := context.WithTimeout(o.b.Context(), 10*time.Minute)
	defer cancel()
	cmd := proctest.UserCommand(o.b, o.binary, client, "sync", dir, filepath.Base(dir))
	o.times[row] += timeAfterSync(func() {
		must.OK(o.b, cmd.Start())
		for !foldersync.StatusOf(ctx, dir).Same {
			must.OK(o.b, ctx.Err())
			time.Sleep(250 * time.Millisecond) // each request for the status costs the client a round trip
		}
	})
	must.OK(o.b, cmd.Process.Signal(os.Interrupt))
	must.OK(o.b, cmd.Wait())
	must.OK(o.b, foldersync.Unsync(ctx, dir))
}

// smallTree returns a folder with files of 4 KiB, 20 to a subfolder, at a depth of three.
func smallTree(b *testing.B, count int) string {
	files := fstest.MapFS{}
	for i := range count {
		name := fmt.Sprintf("area%d/topic%d/case%d/%d.dat", i/2000, i/200%10, i/20%10, i)
		files[name] = &fstest.MapFile{Data: clustertest.RandomBytes(4 << 10)}
	}
	dir := filepath.Join(b.TempDir(), "Project")
	must.OK(b, os.CopyFS(dir, files))
	return dir
}

// BenchmarkHomeOfficeTree copies, lists and syncs 5,000 files in 278 folders. The past is listed without a delay, just after they
// were all stored.
func BenchmarkHomeOfficeTree(b *testing.B) {
	tree := smallTree(b, 5000)
	benchOffice(b, func(o office) {
		o.time("up", o.far, "cp", "-r", tree, "drive:")
		o.time("ls-at", o.near, "ls", "-r", "--at", time.Now().Add(time.Second).Format(time.RFC3339), "Project")
		o.time("ls", o.far, "ls", "-r", "Project")
		o.time("unchanged", o.far, "cp", "-r", tree, "drive:")
		o.time("down", o.far, "cp", "-r", "drive:Project", b.TempDir())
		o.timeSync("sync-adopt", o.far, tree)
	})
}

// BenchmarkFirstSync uploads 50,000 files, and then adopts them with a new sync state. The baseline copies as many other files.
func BenchmarkFirstSync(b *testing.B) {
	synced, copied := smallTree(b, 50_000), smallTree(b, 50_000)
	benchOffice(b, func(o office) {
		o.timeSync("up", o.near, synced)
		o.timeSync("adopt", o.near, synced)
		o.time("cp", o.near, "cp", "-r", copied, "drive:Copied")
	})
}

// BenchmarkHomeOfficeArguments passes 500 files to each command, and restores one with 200 shared folders.
func BenchmarkHomeOfficeArguments(b *testing.B) {
	local := must.Value[[]string](b)(filepath.Glob(clustertest.RandomFolder(b, 500, 4<<10) + "/*"))
	var remote []string
	for _, name := range local {
		remote = append(remote, "drive:Inbox/"+filepath.Base(name))
	}
	benchOffice(b, func(o office) {
		for i := range 200 {
			share := driveapi.Request{Method: http.MethodPost, Path: "shared"}
			must.OK(b, o.near.Call(b.Context(), share, api.ShareFolderRequest{Name: fmt.Sprint("Team", i)}, new(api.DriveEntry)))
		}
		o.run("mkdir", "Inbox", "Copies")
		o.time("cp-up", o.far, slices.Concat([]string{"cp"}, local, []string{"drive:Inbox"})...)
		o.time("cp-within", o.far, slices.Concat([]string{"cp"}, remote, []string{"drive:Copies"})...)
		o.time("mv", o.far, slices.Concat([]string{"mv"}, remote, []string{"Team0"})...)
		o.time("mv-folder", o.far, "mv", "Copies", "Team1")
		o.run("rm", "Team1/Copies")
		o.time("restore", o.far, "trash", "restore", "Team1/Copies")
	})
}

// BenchmarkLargeAccount has 50,000 files and 5,000 links, each for another recipient.
func BenchmarkLargeAccount(b *testing.B) {
	tree := smallTree(b, 50_000)
	benchOffice(b, func(o office) {
		ctx, dir := b.Context(), o.cluster.Daemons[0].Dir
		o.run("cp", "-r", tree, "drive:")
		admin := api.Dial(dir)
		clustertest.InParallel(b, 5000, 16, func(i int) error {
			file, err := o.near.Store(ctx, api.DriveTop, fmt.Sprint("offer", i), "", strings.NewReader(fmt.Sprint(i)), 0)
			terms := api.Terms{To: []string{fmt.Sprintf("contact@customer%d.example", i)}, Open: true}
			if err == nil {
				_, err = admin.Share(ctx, api.ShareRequest{Account: o.user.Account, File: file.ID, Terms: terms})
			}
			return err
		})
		o.run("search", "--content", "offer") // fills the caches
		o.time("person", o.near, "search", "--person", "customer4999")
		o.time("sent", o.far, "sent", "contact@customer1.example")
		o.times["export"] += timeAfterSync(func() {
			o.cluster.Run(b, ctx, "", o.binary, "export", "--dir", dir, "--account", o.user.Address, filepath.Join(b.TempDir(), "export"))
		})
	})
}
