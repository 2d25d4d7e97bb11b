package foldersync

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

func must(b testing.TB, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// writeSyncedState writes the state that dir would have after all its files were uploaded.
func writeSyncedState(b testing.TB, dir string) {
	root, err := localfs.Open(dir)
	must(b, err)
	defer root.Close()
	metaDir, err := localfs.Open(filepath.Join(dir, metaDirName))
	must(b, err)
	defer metaDir.Close()

	f := &folder{root: root, metaDir: metaDir, retired: metaDir, marker: Marker{Folder: "top"}, watch: localfs.Watch}
	db, err := f.openDatabase()
	must(b, err)
	defer db.Close()
	db.NoSync = true
	file, _ := metaDir.Lookup(stateName)
	s, err := openState(db, file.Identity)
	must(b, err)
	defer s.close()

	// Scan the folder, and give each item an identical remote side with a made-up ID and CID.
	e := newEngine(f, s, nil)
	defer e.scanner.watcher.Close()
	must(b, e.prepare())
	must(b, e.scanner.scan(b.Context()))
	for id := reconcile.Root + 1; id <= s.LastID; id++ {
		s.change(id, func(item *syncItem) {
			item.Drive.ID = fmt.Sprintf("%026d", id)
			if !item.Folder {
				item.On[local].Hash = reconcile.Hash{1}
				item.Drive.CID = fmt.Sprintf("%059d", id)
			}
			item.On[remote] = item.On[local]
			item.Synced = item.On[local]
			item.Dates = item.CurrentDates()
		})
		e.checkpoint()
	}

	s.change(reconcile.Root, func(item *syncItem) { item.Drive.Unlisted = false })
	s.Cursor = "now"
	s.Unmatched = false
	must(b, s.save())
	must(b, db.Sync())
}

// pretendSynced makes dir a synced folder of a server that reports no changes.
func pretendSynced(b testing.TB, dir string) Config {
	must(b, os.Mkdir(filepath.Join(dir, metaDirName), 0o700))
	must(b, writeJSON(filepath.Join(dir, metaDirName, markerName), Marker{Folder: "top"}))
	writeSyncedState(b, dir)

	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("wait") != "" { // a long poll, which never has changes to report
			<-r.Context().Done()
		}
		fmt.Fprint(w, `{"cursor": "now"}`)
	}))
	b.Cleanup(node.Close)
	return Config{
		Dir:     dir,
		Notify:  func(text string) { b.Error(text) },
		Started: func(Marker) {},
		Client: func() (*driveapi.Client, error) {
			return &driveapi.Client{Site: node.URL, HTTP: node.Client()}, nil
		},
	}
}

// BenchmarkStart measures start-up in an unchanged folder of a million files, with find(1) as the baseline. Uploading
// them to a real node takes half an hour, so the state is generated, and a fake server reports no changes.
func BenchmarkStart(b *testing.B) {
	const files = 1_000_000
	dir := b.TempDir()
	for i := range files {
		parent := fmt.Sprintf("%s/%d/%d", dir, i/10_000, i/100)
		if i%100 == 0 {
			must(b, os.MkdirAll(parent, 0o700))
		}
		must(b, syscall.Mknod(fmt.Sprintf("%s/Invoice %d.pdf", parent, i), syscall.S_IFREG|0o600, 0))
	}
	config := pretendSynced(b, dir)

	debug.FreeOSMemory()
	must(b, os.WriteFile("/proc/self/clear_refs", []byte("5"), 0)) // resets the peak RSS
	for b.Loop() {
		ctx, stop := context.WithCancel(b.Context())
		done := make(chan error, 1)
		go func() { done <- Run(ctx, config) }()
		for range time.Tick(20 * time.Millisecond) {
			s := sendRequest(ctx, request{Dir: dir}) // StatusOf would compare all files a second time
			inSync := s.Same && s.Items >= files
			if inSync || len(done) > 0 {
				break
			}
		}
		stop()
		must(b, <-done)
	}

	peak := peakMemoryMiB(b)

	// The size filter makes find stat every file.
	started := time.Now()
	must(b, exec.Command("find", dir, "-size", "+1G").Run())
	b.ReportMetric(time.Since(started).Seconds(), "find-s")
	b.ReportMetric(peak, "peak-MiB")
}

// peakMemoryMiB returns the peak resident set size of this process.
func peakMemoryMiB(b *testing.B) float64 {
	status, err := os.ReadFile("/proc/self/status")
	must(b, err)
	_, text, _ := strings.Cut(string(status), "VmHWM:")
	var kibibytes float64
	_, err = fmt.Sscan(text, &kibibytes)
	must(b, err)
	return kibibytes / 1024
}
