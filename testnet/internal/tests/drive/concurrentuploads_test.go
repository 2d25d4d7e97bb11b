package drive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// Concurrent small uploads share pushes. A stalled or interrupted one must affect no other.
//
//test:endtoend
func TestConcurrentUploadsAreIndependentAndDurable(t *testing.T) {
	t.Parallel()
	cluster, ctx, clients := startWithClients(t, "berlin", "paris")
	stalled, sender := io.Pipe()
	var interrupted, uploads sync.WaitGroup
	interrupted.Go(func() {
		if _, err := clients[0].Store(ctx, "", "interrupted", "", stalled, 0); err == nil {
			t.Error("the interrupted upload succeeded")
		}
	})
	_, _ = sender.Write(make([]byte, 100<<10))

	sizes := slices.Repeat([]int{0, 1, 4096, 256<<10 - 1, 256 << 10, 256<<10 + 1}, 5)
	contents := make([][]byte, len(sizes))
	entries := make([]api.DriveEntry, len(sizes))
	errs := make([]error, len(sizes))
	for i, size := range sizes {
		contents[i] = clustertest.RandomBytes(size)
		uploads.Go(func() {
			entries[i], errs[i] = clients[0].Store(ctx, "", fmt.Sprint(i), "", bytes.NewReader(contents[i]), 0)
		})
	}
	uploads.Wait()
	sender.CloseWithError(io.ErrUnexpectedEOF)
	interrupted.Wait()
	must.OK(t, errors.Join(errs...))

	must.OK(t, errors.Join(cluster.Kill(1), cluster.Restart(ctx, 1)))
	must.OK(t, cluster.WaitSettled(ctx))
	if stored := clustertest.ListDrive(t, ctx, clients[0]); len(stored) != len(sizes) {
		t.Errorf("the drive has %d files, want %d", len(stored), len(sizes))
	}
	replica := clustertest.BlocksOn(t, cluster.Host(1))
	for i, entry := range entries {
		if replica[cid.MustParse(entry.CID)] == nil {
			t.Errorf("file %d has no second replica", i)
		}
		var got bytes.Buffer
		if err := clients[1].Get(ctx, entry, &got); err != nil || !bytes.Equal(got.Bytes(), contents[i]) {
			t.Errorf("file %d differs: %v", i, err)
		}
	}
}
