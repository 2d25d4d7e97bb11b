package replication

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// The cache is bounded in bytes as well as in entries, and evicted entries are read from disk.
func TestLogCache(t *testing.T) {
	t.Parallel()
	f := raftstore.NewFailure(testLogger(t))
	pdb := pebbleutil.Unwrap(must((&ledgerDir{fs: vfs.NewMem(), dir: "/l", fatal: f}).newState()).pdb)
	defer pdb.Close()
	cache := &raftstore.LogCache{LogStore: must(raftstore.NewLogStore(pdb, f))}
	// store appends the entries from..to, each with the given term and size in bytes.
	store := func(from, to uint64, term uint64, size int) {
		t.Helper()
		var logs []*raft.Log
		for i := from; i <= to; i++ {
			logs = append(logs, &raft.Log{Index: i, Term: term, Data: make([]byte, size)})
		}
		if err := cache.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
	}

	// check expects kept entries in memory, and a readable log that ends at index last with the given term.
	check := func(kept int, last, term uint64) {
		t.Helper()
		wrongEnd := len(cache.Logs) > 0 && cache.Logs[len(cache.Logs)-1].Index != last
		if len(cache.Logs) != kept || cache.Bytes > raftstore.CachedBytes || wrongEnd {
			t.Errorf("%d entries, %d bytes in memory, want %d entries up to %d", len(cache.Logs), cache.Bytes, kept, last)
		}
		for i := uint64(1); i <= last; i++ {
			var l raft.Log
			if err := cache.GetLog(i, &l); err != nil || l.Index != i || i == last && l.Term != term {
				t.Errorf("entry %d: %d of term %d, %v", i, l.Index, l.Term, err)
			}
		}
		if err := cache.GetLog(last+1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("past the end: got %v, want ErrLogNotFound", err)
		}
	}

	check(0, 0, 0)

	// Many small entries reach the entry limit.
	store(1, 600, 1, 10)
	check(raftstore.CachedEntries, 600, 1)

	// Large entries reach the byte limit.
	store(601, 610, 1, 1<<20)
	check(4, 610, 1)

	// Truncating the log empties the cache.
	if err := cache.DeleteRange(605, 610); err != nil {
		t.Fatal(err)
	}
	check(0, 604, 1)
	store(605, 606, 2, 100)
	check(2, 606, 2)
}
