//go:build external

package sync

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const logInScript = `mkdir valise
	printf '{"site": "%s", "token": "%s"}' $SITE $TOKEN >valise/login.json
`

// mountScripts holds, for each tool, a shell script that mounts the server's files at ./disk with a cache in ./store.
var mountScripts = map[string]string{
	"valise": logInScript + `exec "$VALISE" mount --store store disk`,
	"rclone": `exec rclone mount --vfs-cache-mode full --vfs-write-back 100ms --transfers 32 \
		--cache-dir store --config none --webdav-url $SITE/dav/ --webdav-vendor owncloud --webdav-pacer-min-sleep 0 \
		--webdav-bearer-token $TOKEN :webdav: disk`,
}

// BenchmarkMount compares "valise mount" with a caching "rclone mount" of the same node. Each iteration mounts with an
// empty cache.
func BenchmarkMount(b *testing.B) {
	ctx := b.Context()
	cluster := proctest.Start(b, ctx, []string{"berlin"})
	drive := cluster.DriveClient(b, ctx, cluster.AddUser(b, ctx, "you@example.org"))

	// Fill the drive with a folder of 10,000 small files, and two large files.
	created, err := drive.BatchUpdate(ctx, api.DriveStep{Make: "many"})
	must.OK(b, err)
	clustertest.InParallel(b, 10_000, 32, func(i int) error {
		_, err := drive.Store(ctx, created.Entries[0].ID, fmt.Sprint("Invoice ", i), "",
			bytes.NewReader(clustertest.RandomBytes(100)), 100)
		return err
	})
	for name, size := range map[string]int64{"large": 1 << 30, "cold": 64 << 20} {
		random := mathrand.NewChaCha8([32]byte(clustertest.RandomBytes(32)))
		_, err = drive.Store(ctx, "", name, "", io.LimitReader(random, size), size)
		must.OK(b, err)
	}

	treeDrive := cluster.DriveClient(b, ctx, cluster.AddUser(b, ctx, "tree@example.org"))
	uploadTree(b, cluster.Binary, treeDrive)

	times := map[string][]time.Duration{}
	for b.Loop() {
		for tool, script := range mountScripts {
			steps := measureMount(b, cluster.Binary, drive, tool)
			steps["first-find-50000"] = measureFirstFind(b, scriptCommand(b, cluster.Binary, treeDrive, script))
			for step, elapsed := range steps {
				label := step + "-" + tool
				times[label] = append(times[label], elapsed)
			}
		}
	}

	// Report the medians.
	for label, samples := range times {
		slices.Sort(samples)
		b.ReportMetric(clustertest.Milliseconds(samples[len(samples)/2]), label+"-ms")
	}
}

// scriptCommand returns a command that runs a script in a new home folder, which has an empty folder named "disk".
func scriptCommand(b *testing.B, binary string, drive *driveapi.Client, script string) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), "sh", "-ec", script)
	cmd.Dir = b.TempDir()
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+cmd.Dir, "SITE="+drive.Site, "TOKEN="+drive.Token, "VALISE="+binary)
	must.OK(b, os.Mkdir(cmd.Dir+"/disk", 0o700))
	b.Cleanup(func() { _ = unix.Unmount(cmd.Dir+"/disk", unix.MNT_DETACH) })
	return cmd
}

const treeFiles = 50_000

// uploadTree fills the folder "tree" with small files, 20 to a folder at a depth of three.
func uploadTree(b *testing.B, binary string, drive *driveapi.Client) {
	cmd := scriptCommand(b, binary, drive, logInScript+`"$VALISE" cp -r tree drive:; rm -r tree`)
	for i := range treeFiles {
		dir := fmt.Sprintf("%s/tree/area%d/topic%d/case%d", cmd.Dir, i/2000, i/200%10, i/20%10)
		must.OK(b, os.MkdirAll(dir, 0o700))
		must.OK(b, os.WriteFile(fmt.Sprint(dir, "/file", i), clustertest.RandomBytes(100), 0o600))
	}
	must.Value[string](b)(proctest.Output(cmd))
}

// measureFirstFind starts a mount, and returns how long "find" then takes for the folder "tree".
func measureFirstFind(b *testing.B, mount *exec.Cmd) time.Duration {
	syscall.Sync()
	must.OK(b, mount.Start())
	waitUntilExists(mount.Dir + "/disk/tree")
	start := time.Now()
	out, err := proctest.Output(exec.Command("find", mount.Dir+"/disk/tree", "-type", "f"))
	elapsed := time.Since(start)
	if n := strings.Count(out, "/file"); err != nil || n != treeFiles {
		b.Fatalf("found %d files, %v; want %d", n, err, treeFiles)
	}
	must.OK(b, mount.Process.Signal(os.Interrupt))
	_ = mount.Wait() // rclone exits with an error when interrupted
	return elapsed
}

// measureMount mounts the drive with a tool, reads and writes files, and returns the time that each step took.
func measureMount(b *testing.B, binary string, drive *driveapi.Client, tool string) map[string]time.Duration {
	ctx := b.Context()
	times := map[string]time.Duration{}
	timed := func(step string, action func()) {
		start := time.Now()
		action()
		times[step] = time.Since(start)
	}

	cmd := scriptCommand(b, binary, drive, mountScripts[tool])
	home := cmd.Dir
	disk := home + "/disk/"
	syscall.Sync()

	// The steps that start with "until" are measured from the start of the process.
	launched := time.Now()
	timed("first-mount", func() {
		must.OK(b, cmd.Start())
		waitUntilExists(disk + "cold")
	})
	listLong(b, disk, "cold", 1)
	times["until-root-listed"] = time.Since(launched)
	timed("first-byte", func() { readFirstBytes(b, disk+"cold", 1) })
	listLong(b, disk+"many", "Invoice", 10_000)
	times["until-10000-listed"] = time.Since(launched)
	readFirstBytes(b, disk+"many/Invoice 9999", 1)
	times["until-one-of-10000-read"] = time.Since(launched)
	must.OK(b, os.WriteFile(disk+"many/.~lock.Invoice 9998#", nil, 0o600))
	edited := must.Value[*os.File](b)(os.OpenFile(disk+"many/Invoice 9998", os.O_RDWR, 0))
	times["until-one-of-10000-editable"] = time.Since(launched)
	must.OK(b, edited.Close())
	must.OK(b, os.Remove(disk+"many/.~lock.Invoice 9998#"))
	time.Sleep(time.Second) // both tools let the kernel cache attributes for this long
	timed("list", func() { listLong(b, disk+"many", "Invoice", 10_000) })
	if tool == "valise" { // its placeholders must not compete with the next step
		waitUntilExists(home + "/store/listed")
	}
	syscall.Sync()
	timed("1GiB", func() { readFirstBytes(b, disk+"large", 1<<30) })

	// Measure how long 1,000 files take to write, and how long until they are all uploaded.
	uploadDir := rand.Text()
	syscall.Sync()
	start := time.Now()
	must.OK(b, os.Mkdir(disk+uploadDir, 0o700))
	for i := range 1000 {
		must.OK(b, os.WriteFile(fmt.Sprint(disk, uploadDir, "/", i), clustertest.RandomBytes(4096), 0o600))
	}
	times["1000-written"] = time.Since(start)
	var uploaded api.Listing
	for len(uploaded.Entries) < 1000 {
		uploaded, _ = drive.Lookup(ctx, "", uploadDir, "")
		time.Sleep(100 * time.Millisecond)
	}
	times["1000-gone-up"] = time.Since(start)

	// Unmount, and remove the new files and the cache.
	must.OK(b, cmd.Process.Signal(os.Interrupt))
	_ = cmd.Wait() // rclone exits with an error when interrupted
	folder, err := drive.Find(ctx, uploadDir)
	must.OK(b, err)
	_, err = drive.BatchUpdate(ctx, api.DriveStep{Delete: folder.ID})
	must.OK(b, err)
	must.OK(b, os.RemoveAll(home+"/store"))
	return times
}

// listLong runs "ls -l", and checks how often name occurs in its output.
func listLong(b *testing.B, dir, name string, want int) {
	out, err := proctest.Output(exec.Command("ls", "-l", dir))
	if n := strings.Count(out, name); err != nil || n != want {
		b.Fatalf("listed %d files, %v; want %d", n, err, want)
	}
}

func waitUntilExists(name string) {
	for {
		if _, err := os.Stat(name); err == nil {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// readFirstBytes reads and discards the first n bytes of a file, at most 128 KiB at a time.
func readFirstBytes(b *testing.B, name string, n int64) {
	f, err := os.Open(name)
	must.OK(b, err)
	discard := struct{ io.Writer }{io.Discard} // hides ReadFrom, so that the buffer is used
	_, err = io.CopyBuffer(discard, io.LimitReader(f, n), make([]byte, min(n, 128<<10)))
	must.OK(b, err)
	must.OK(b, f.Close())
}
