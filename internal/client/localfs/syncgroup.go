package localfs

import (
	"os"

	"github.com/valise-mail/valise/internal/base/coalesce"
)

const (
	maxParallelSyncs = 32 // each blocks a thread
	minSharedSync    = 8  // fewer files are flushed individually
	maxSharedSync    = 1024
	maxSharedSize    = 256 << 10 // a larger file would delay the others
)

// A SyncGroup flushes small files that are written concurrently. Where possible, they share one flush of the disk.
type SyncGroup struct {
	group coalesce.Group[*pendingSync]
	slots chan struct{}
}

type pendingSync struct {
	file *os.File
	done bool
	err  error
}

// NewSyncGroup returns a SyncGroup, which needs no closing.
func NewSyncGroup() *SyncGroup {
	g := &SyncGroup{slots: make(chan struct{}, maxParallelSyncs)}
	g.group = coalesce.Group[*pendingSync]{Run: syncBatch, Workers: 1, MaxItems: maxSharedSync}
	return g
}

// Sync has the effect of f.Sync, for a file to which size bytes were written.
func (g *SyncGroup) Sync(f *os.File, size int64) error {
	if size > maxSharedSize {
		return f.Sync()
	}
	p := &pendingSync{file: f}
	g.group.Do(p, 0)
	if p.done {
		return p.err
	}
	g.slots <- struct{}{}
	defer func() { <-g.slots }()
	return f.Sync()
}

// syncBatch flushes as many of the files as it can at once. Further files queue up meanwhile.
func syncBatch(batch []*pendingSync) {
	switch {
	case len(batch) >= minSharedSync:
		syncFileSystem(batch)
	case len(batch) == 1:
		batch[0].err = batch[0].file.Sync()
		batch[0].done = true
	}
}
