package localfs

import (
	"errors"
	"os"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func dirtyFiles(t *testing.T, n int) (files []*os.File) {
	t.Helper()
	dir := t.TempDir()
	for range n {
		f, err := os.CreateTemp(dir, "")
		must.OK(t, err)
		t.Cleanup(func() { f.Close() })
		_, err = f.WriteString("x")
		must.OK(t, err)
		files = append(files, f)
	}
	return files
}

// syncTogether flushes the first file alone, and all others as one batch.
func syncTogether(t *testing.T, files []*os.File) []error {
	errs := make([]error, len(files))
	synctest.Test(t, func(*testing.T) {
		g := NewSyncGroup()
		queued := make(chan struct{})
		g.group.Run = func(batch []*pendingSync) {
			<-queued
			syncBatch(batch)
		}
		var callers sync.WaitGroup
		for i, f := range files {
			callers.Go(func() { errs[i] = g.Sync(f, 1) })
			synctest.Wait()
		}
		close(queued)
		callers.Wait()
	})
	return errs
}

func TestSyncGroupLeavesNoDirtyPages(t *testing.T) {
	t.Parallel()
	for _, n := range []int{minSharedSync, 200} {
		files := dirtyFiles(t, n)
		must.OK(t, errors.Join(syncTogether(t, files)...))
		for i, f := range files {
			var pages unix.Cachestat_t
			if unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &pages, 0) != nil || !isCommonLocal(f) {
				t.Skip("needs cachestat(2), and ext4, XFS or Btrfs")
			}
			if pages.Dirty+pages.Writeback > 0 {
				t.Fatalf("file %d of %d is not on disk: %+v", i, n, pages)
			}
		}
	}
}

func TestSyncGroupReportsAnErrorOnlyForItsFile(t *testing.T) {
	t.Parallel()
	pipe, writeEnd, err := os.Pipe() // it is on another file system, and cannot be flushed
	must.OK(t, err)
	defer pipe.Close()
	defer writeEnd.Close()

	for failing := range 3 { // alone, first in a batch, and later in a batch
		files := dirtyFiles(t, 100)
		files[failing] = pipe
		for i, err := range syncTogether(t, files) {
			if (err != nil) != (i == failing) {
				t.Errorf("file %d: got %v, want only file %d to fail", i, err, failing)
			}
		}
	}
}
