package replication

import (
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
)

// Updates are optimistic. Every key is stored with the index of the Raft log entry that last wrote it, and a
// transaction records the indexes that it read. This file checks whether those reads are still valid.

// A getter reads one of the application's keys, and returns its value and index.
type getter func(key []byte) (cachedRead, error)

// readsChanged reports whether any of the keys or ranges has changed since it was read. It reads keys with get and
// ranges from r. changedAt is the index of the change, or a lower bound for a deletion.
func readsChanged(
	r pebble.Reader, get getter, keys []codec.KeyRead, ranges []codec.RangeRead,
) (changed bool, changedAt uint64, err error) {
	for i := range keys {
		current, err := get(keys[i].Key)
		if err != nil || current.index != keys[i].Index {
			return true, max(current.index, keys[i].Index), err
		}
	}
	for i := range ranges {
		count, highest, err := rangeState(r, &ranges[i])
		if err != nil || count != ranges[i].Count || highest != ranges[i].Highest {
			return true, max(highest, ranges[i].Highest), err
		}
	}
	return false, 0, nil
}

// rangeState returns the key count and highest index of a range. Together they reveal every change, since a write
// raises the index and a deletion lowers the count. It stops once the count exceeds seen.Count.
func rangeState(r pebble.Reader, seen *codec.RangeRead) (count, highest uint64, err error) {
	it, err := r.NewIter(userBounds(seen.From, seen.To))
	if err != nil {
		return 0, 0, fmt.Errorf("read ledger state: %w", err)
	}
	for ok := it.First(); ok && count <= seen.Count; ok = it.Next() {
		index, _, err := splitValue(it.Value())
		if err != nil {
			return 0, 0, errors.Join(err, it.Close())
		}
		count++
		highest = max(highest, index)
	}
	return count, highest, it.Close()
}

// keySet is a set of key hashes. It can have false positives.
type keySet map[uint64]struct{}

var keySeed = maphash.MakeSeed()

func (s keySet) add(key []byte) { s[maphash.Bytes(keySeed, key)] = struct{}{} }

func (s keySet) mayHave(key []byte) bool {
	_, has := s[maphash.Bytes(keySeed, key)]
	return has
}

// get reads a key, including the batch's own writes. Other keys go through the read cache, which usually has them: most
// updates read the same few keys, such as their account, and the proposing node has just read the whole read set.
func (b *batch) get(key []byte) (cachedRead, error) {
	if b.written.mayHave(key) {
		return readUser(pebbleutil.UnwrapBatch(b.writes), key)
	}
	cache := &b.state.readCache
	// The phase tells the cache which version of the state is being read. It cannot change here, since only the state
	// machine advances it.
	return readThrough(cache, pebbleutil.Unwrap(b.state.pdb), key, cache.phase.Load())
}
