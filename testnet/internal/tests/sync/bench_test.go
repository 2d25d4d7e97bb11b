package sync

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	random "math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/netio/freeport"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/faultproxy"
	"github.com/valise-mail/valise/testnet/internal/proctest"
	"github.com/valise-mail/valise/testnet/internal/slowlink"
)

// startSync runs the real "valise sync" for a folder, and returns once it is in sync.
func startSync(b *testing.B, binary string, drive *driveapi.Client, dir string) *exec.Cmd {
	cmd := proctest.UserCommand(b, binary, drive, "sync", dir, "Synced")
	must.OK(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() })

	for !foldersync.StatusOf(b.Context(), dir).Same { // Same means in sync
		if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid)); bytes.Contains(stat, []byte(") Z ")) {
			b.Fatal("the client has exited")
		}
		time.Sleep(100 * time.Millisecond)
	}
	return cmd
}

// syncthingConfig is the format of Syncthing's config.xml. Its arguments are the folder, the peer's ID, the peer's
// address, the address to listen on, and what to compress.
const syncthingConfig = `<configuration version="36">
  <gui enabled="false"/>
  <folder id="f" path="%[1]s" rescanIntervalS="3600" fsWatcherEnabled="true" fsWatcherDelayS="0.1">
    <device id="%[2]s"/>
  </folder>
  <device id="%[2]s" compression="%[5]s"><address>%[3]s</address></device>
  <options>
    <listenAddress>%[4]s</listenAddress>
    <reconnectionIntervalS>5</reconnectionIntervalS>
    <globalAnnounceEnabled>false</globalAnnounceEnabled>
    <localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled>
    <natEnabled>false</natEnabled>
    <urAccepted>-1</urAccepted>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH>
    <crashReportingEnabled>false</crashReportingEnabled>
    <stunKeepaliveStartS>0</stunKeepaliveStartS>
    <setLowPriority>false</setLowPriority>
  </options>
</configuration>`

// startSyncthingPair syncs two folders with two Syncthing processes, with a watcher delay of 0.1 s.
func startSyncthingPair(b *testing.B, dirs [2]string, quality slowlink.Quality, compression string) {
	// Generate an identity and choose a port for each process.
	var homes, ids, listeners, addresses [2]string
	for i := range homes {
		homes[i] = b.TempDir()
		must.OK(b, exec.Command("syncthing", "generate", "--home="+homes[i], "--no-port-probing").Run())
		id, err := proctest.Output(exec.Command("syncthing", "device-id", "--home="+homes[i]))
		must.OK(b, err)
		addr, err := freeport.Addr(freeport.Localhost)
		must.OK(b, err)
		ids[i] = strings.TrimSpace(id)
		listeners[i] = "tcp://" + addr
		addresses[i] = "tcp://" + behindLink(b, addr, quality)
	}
	addresses[0] = "dynamic" // only the first process dials, so that all connections share one link

	// Configure each with the other as its only peer, and start it.
	for i, home := range homes {
		peer := 1 - i
		config := fmt.Appendf(nil, syncthingConfig, dirs[i], ids[peer], addresses[peer], listeners[i], compression)
		must.OK(b, os.WriteFile(home+"/config.xml", config, 0o600))

		cmd := exec.Command("syncthing", "serve", "--home="+home, "--no-browser", "--no-restart", "--no-upgrade")
		must.OK(b, cmd.Start())
		b.Cleanup(func() {
			_ = cmd.Process.Signal(os.Interrupt)
			_ = cmd.Wait()
		})
	}
}

// behindLink returns the address at which addr is reached over a link of the given quality.
func behindLink(b *testing.B, addr string, quality slowlink.Quality) string {
	if quality == (slowlink.Quality{}) {
		return addr
	}
	return slowlink.Start(b, addr, quality).Addr
}

// timePropagation renames files, or the folder in their names, into the first folder, and measures the time until the
// second has them. It detects a file by its last 16 bytes, which must differ from the previous version's.
func timePropagation(b *testing.B, dirs [2]string, files map[string][]byte) time.Duration {
	outside := b.TempDir()
	for name, content := range files {
		must.OK(b, os.MkdirAll(filepath.Join(outside, filepath.Dir(name)), 0o700))
		must.OK(b, os.WriteFile(filepath.Join(outside, name), content, 0o600))
	}
	syscall.Sync()

	startTime := time.Now()
	for _, entry := range must.Value[[]os.DirEntry](b)(os.ReadDir(outside)) {
		must.OK(b, os.Rename(filepath.Join(outside, entry.Name()), filepath.Join(dirs[0], entry.Name())))
	}

	for name, content := range files {
		for !hasSameTail(filepath.Join(dirs[1], name), content) {
			if time.Since(startTime) > 2*time.Minute {
				b.Fatal(name, " was not synced in time")
			}
			time.Sleep(2 * time.Millisecond)
		}
	}
	return time.Since(startTime)
}

// hasSameTail reports whether a file has the last 16 bytes of content, at the same offset.
func hasSameTail(path string, content []byte) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	tail := make([]byte, 16)
	_, _ = f.ReadAt(tail, int64(len(content)-len(tail)))
	return bytes.HasSuffix(content, tail)
}

// BenchmarkSyncLatency measures syncing between two colleagues on one node, and compares it with Syncthing 2 if that is
// installed.
func BenchmarkSyncLatency(b *testing.B) {
	benchmarkLatency(b, slowlink.Quality{}, measureLatency, "metadata")
}

// BenchmarkSyncLimitedLink is like BenchmarkSyncLatency, with 100 Mbit/s and a round trip of 20 ms for each computer.
func BenchmarkSyncLimitedLink(b *testing.B) {
	benchmarkLatency(b, slowlink.Quality{RoundTrip: 20 * time.Millisecond, Rate: 100e6 / 8}, measureLatency, "metadata")
}

// BenchmarkSyncCSV syncs 50 MB of text at 20 Mbit/s, and over loopback. Syncthing compresses only metadata by default.
func BenchmarkSyncCSV(b *testing.B) {
	measure := func(b *testing.B, dirs [2]string, _ int) {
		timePropagation(b, dirs, map[string][]byte{"small": clustertest.RandomBytes(1024)})
		files := map[string][]byte{}
		for i := range 50 {
			files[fmt.Sprint(i, ".csv")] = ordersCSV(1e6)
		}
		b.ReportMetric(timePropagation(b, dirs, files).Seconds(), "s")
	}
	b.Run("20Mbit", func(b *testing.B) {
		benchmarkLatency(b, slowlink.Quality{RoundTrip: 20 * time.Millisecond, Rate: 20e6 / 8}, measure, "metadata", "always")
	})
	b.Run("loopback", func(b *testing.B) { benchmarkLatency(b, slowlink.Quality{}, measure) })
}

// ordersCSV returns a table with random customers, dates and amounts.
func ordersCSV(size int) (table []byte) {
	pick := func(words string) string { return strings.Fields(words)[random.IntN(5)] }
	for id := random.IntN(1e7); len(table) < size; id++ {
		table = fmt.Appendf(table, "%d,2026-%02d-%02d,customer%d@example.org,%s,%s,%d,%.2f,EUR,%s\n", id, 1+random.IntN(12), 1+random.IntN(28),
			random.IntN(2000), pick("Berlin Paris Madrid Warsaw Vienna"), pick("chair table shelf cabinet lamp"), 1+random.IntN(20),
			500*random.Float64(), pick("ordered paid shipped delivered returned"))
	}
	return table
}

func benchmarkLatency(b *testing.B, quality slowlink.Quality, measure func(*testing.B, [2]string, int), compressions ...string) {
	cluster := proctest.Start(b, b.Context(), []string{"berlin"})
	drive := cluster.DriveClient(b, b.Context(), cluster.AddUser(b, b.Context(), "you@example.org"))
	colleague := cluster.DriveClient(b, b.Context(), cluster.AddUser(b, b.Context(), "bob@example.org"))
	folder := must.Value[api.BatchResult](b)(drive.BatchUpdate(b.Context(), api.DriveStep{Make: "Synced"})).Entries[0].ID
	share(b, drive, folder)
	setBobsRight(b, drive, folder, "write")
	b.Run("valise", func(b *testing.B) {
		dirs := [2]string{b.TempDir(), b.TempDir()}
		for i, dir := range dirs {
			distant := *[]*driveapi.Client{drive, colleague}[i]
			if quality != (slowlink.Quality{}) {
				proxy := faultproxy.Start(b, drive.Site, &http.Transport{MaxIdleConnsPerHost: 64}) // sets the node's host name
				distant.Site = "http://" + behindLink(b, strings.TrimPrefix(proxy.URL, "http://"), quality)
			}
			startSync(b, cluster.Binary, &distant, dir)
		}
		measure(b, dirs, 50)
	})
	for _, compression := range compressions {
		b.Run("syncthing-"+compression, func(b *testing.B) {
			if _, err := exec.LookPath("syncthing"); err != nil {
				b.Skip(err)
			}
			dirs := [2]string{b.TempDir(), b.TempDir()}
			startSyncthingPair(b, dirs, quality, compression)
			measure(b, dirs, 4)
		})
	}
}

// measureLatency reports how long changes take to get from the first folder to the second: the given number of
// small edits, a large file, a small change in it, and many files.
func measureLatency(b *testing.B, dirs [2]string, edits int) {
	// Warm up.
	timePropagation(b, dirs, map[string][]byte{"small": clustertest.RandomBytes(1024)})
	elapsed := map[string][]time.Duration{}
	timed := func(label string, files map[string][]byte) {
		elapsed[label] = append(elapsed[label], timePropagation(b, dirs, files))
	}

	for b.Loop() {
		for range edits {
			timed("edit", map[string][]byte{"small": clustertest.RandomBytes(1024)})
		}

		large := clustertest.RandomBytes(100 << 20)
		name := rand.Text()
		timed("100MiB", map[string][]byte{name: large})
		copy(large[len(large)-1024:], clustertest.RandomBytes(1024))
		timed("1KiB-in-100MiB", map[string][]byte{name: large})

		for _, kib := range []int{4, 100} {
			many := map[string][]byte{}
			for i := range 1000 {
				many[fmt.Sprint(name, kib, "/", i)] = clustertest.RandomBytes(kib << 10)
			}
			timed(fmt.Sprintf("1000x%dKiB", kib), many)
		}
	}

	// Report the medians, and the 99th percentile for small edits.
	for label, samples := range elapsed {
		slices.Sort(samples)
		b.ReportMetric(clustertest.Milliseconds(samples[len(samples)/2]), label+"-ms")
	}
	editTimes := elapsed["edit"]
	b.ReportMetric(clustertest.Milliseconds(editTimes[len(editTimes)*99/100]), "edit-p99-ms")
}

// BenchmarkSyncTraffic counts each client's network traffic, including headers, when 1 KiB of a 100 MiB file changes.
func BenchmarkSyncTraffic(b *testing.B) {
	cluster := proctest.Start(b, b.Context(), []string{"berlin"})
	drive := cluster.DriveClient(b, b.Context(), cluster.AddUser(b, b.Context(), "you@example.org"))
	drive.HTTP = &http.Client{Transport: &http.Transport{}}
	uploader := newSyncClient(b, drive, "Work", b.TempDir()).start()
	downloader := newSyncClient(b, drive, "Work", b.TempDir()).start()

	dirs := [2]string{uploader.dir, downloader.dir}
	content := clustertest.RandomBytes(100 << 20)
	timePropagation(b, dirs, map[string][]byte{"large": content})

	transferred := map[string][]int64{}
	for b.Loop() {
		waitConverged(uploader, downloader)
		up, down := uploader.Transferred(), downloader.Transferred()
		uploader.sh("dd if=/dev/urandom of=large bs=1K count=1 conv=notrunc seek=$(shuf -n 1 -i 0-102399)")
		waitConverged(uploader, downloader)
		transferred["up"] = append(transferred["up"], uploader.Transferred()-up)
		transferred["down"] = append(transferred["down"], downloader.Transferred()-down)
	}

	for direction, samples := range transferred {
		slices.Sort(samples)
		b.ReportMetric(float64(samples[len(samples)/2])/(1<<20), direction+"-MiB")
		b.ReportMetric(float64(samples[len(samples)-1])/(1<<20), direction+"-most-MiB")
	}
}

// BenchmarkSyncManyFiles syncs VALISE_SCALE small files (by default 100,000), and then restarts the client. The
// baseline for the restart is find(1).
func BenchmarkSyncManyFiles(b *testing.B) {
	files, err := strconv.Atoi(cmp.Or(os.Getenv("VALISE_SCALE"), "100000"))
	must.OK(b, err)
	cluster := proctest.Start(b, b.Context(), []string{"berlin"})
	dir := b.TempDir()
	drive := cluster.DriveClient(b, b.Context(), cluster.AddUser(b, b.Context(), "you@example.org"))

	clustertest.InParallel(b, files, 2, func(i int) error {
		folder := fmt.Sprintf("%s/%d/%d", dir, i/10_000, i/100)
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
		return os.WriteFile(fmt.Sprintf("%s/Invoice %d.pdf", folder, i), clustertest.RandomBytes(1024), 0o600)
	})

	// run starts a client and stops it once it is in sync. It returns the time taken and the peak resident memory.
	run := func() (seconds, peakMiB float64) {
		startTime := time.Now()
		cmd := startSync(b, cluster.Binary, drive, dir)
		seconds = time.Since(startTime).Seconds()

		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		must.OK(b, err)
		_, peakText, _ := strings.Cut(string(status), "VmHWM:")
		var peakKiB float64
		_, err = fmt.Sscan(peakText, &peakKiB)
		must.OK(b, err)

		must.OK(b, cmd.Process.Signal(os.Interrupt))
		must.OK(b, cmd.Wait())
		return seconds, peakKiB / 1024
	}

	firstSeconds, firstPeak := run()
	for b.Loop() {
		restartSeconds, peak := run()

		startTime := time.Now()
		must.OK(b, exec.Command("find", dir, "-size", "+1G").Run())
		state, err := os.Stat(dir + "/.valise/state")
		must.OK(b, err)

		b.ReportMetric(time.Since(startTime).Seconds(), "find-s")
		b.ReportMetric(float64(files)/firstSeconds, "files/s")
		b.ReportMetric(firstPeak, "first-MiB")
		b.ReportMetric(restartSeconds, "start-s")
		b.ReportMetric(peak, "start-MiB")
		b.ReportMetric(float64(state.Size())/float64(files), "state-bytes/file")
	}
}
