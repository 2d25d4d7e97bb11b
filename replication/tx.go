package replication

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
)

// maxScanned is how many keys one Update may scan.
const maxScanned = 1000

// Estimates of the encoded size of a read and of a write, without key and value.
const (
	readOverhead  = 12
	writeOverhead = 40
)

// A Tx is one optimistic transaction. It reads from a snapshot and buffers its writes. A writable Tx also records what
// it read (its read set), so that the state machine can detect conflicts when the transaction is proposed.
//
// A Tx is used by one goroutine, and is valid until its function returns. After an error, later reads find nothing, and
// View or Update returns the first error.
type Tx struct {
	view      *readView
	readCache *readCache
	writable  bool
	dryRun    bool // writes are allowed, but there is no read set and no proposal
	err       error

	reads   map[string]uint64 // for each key read, the log index that last changed it
	ranges  []codec.RangeRead
	writes  map[string]codec.Write // by key; proposal fills in Write.Key
	appends []codec.Write
	scanned int
	size    int // roughly what the proposal will take, encoded

	scansAll    bool // scans do not count against maxScanned
	isUnchecked bool // reads do not enter the read set
	batchWrites int  // see Interceptor

	sortedKeys []string // the keys of writes in order; nil until a scan needs them

	sharesWrites bool // writes and sortedKeys belong to the parent of a dry run

	undoable bool            // writes are recorded in undo
	undo     []replacedWrite // for the current operation of UpdateEach
}

// PrefixEnd is the first key after all keys that begin with prefix, nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			end := bytes.Clone(prefix[:i+1])
			end[i]++
			return end
		}
	}
	return nil
}

// keyAfter returns the smallest key that is greater than key.
func keyAfter(key []byte) []byte { return append(bytes.Clone(key), 0) }

// fail records err, unless the transaction has already failed.
func (tx *Tx) fail(err error) {
	if tx.err == nil {
		tx.err = err
	}
}

// Index is the index of the last entry this transaction sees.
func (tx *Tx) Index() uint64 {
	if tx.view.index.Load() == 0 && tx.err == nil {
		index, _, err := readApplied(pebbleutil.UnwrapSnapshot(tx.view.snap))
		if err != nil {
			tx.fail(err)
			return 0
		}
		tx.view.index.Store(index)
	}
	return tx.view.index.Load()
}

// WithoutScanLimit runs fn, whose scans do not count against the limit of an Update. Its reads are validated like any other. Every
// node therefore repeats its scans, and each key that it gets takes some of the Update's 1 MiB.
func (tx *Tx) WithoutScanLimit(fn func() error) error { return tx.runWith(&tx.scansAll, fn) }

// WithoutConflictDetection runs fn, whose reads are neither limited nor validated. The Update commits even if they are outdated.
func (tx *Tx) WithoutConflictDetection(fn func() error) error { return tx.runWith(&tx.isUnchecked, fn) }

// runWith sets a flag of tx while fn runs. The transaction's own error takes precedence over fn's.
func (tx *Tx) runWith(flag *bool, fn func() error) error {
	before := *flag
	*flag = true
	err := fn()
	*flag = before
	if tx.err != nil {
		return tx.err
	}
	return err
}

// recordsReads reports whether a read enters the read set now.
func (tx *Tx) recordsReads() bool { return tx.writable && !tx.isUnchecked }

// DryRun runs fn on a copy of tx that is then discarded. fn may write, even in a View, and the bounds of AddWithin are
// not enforced. Its reads are unlimited and cause no conflicts. tx must not be written to until fn returns.
func (tx *Tx) DryRun(fn func(tx *Tx) error) error {
	tx.sortWrittenKeys()
	dry := &Tx{
		view: tx.view, readCache: tx.readCache, err: tx.err,
		dryRun: true, writes: tx.writes, sortedKeys: tx.sortedKeys, sharesWrites: true,
	}
	defer dry.fail(errTxEnded)
	err := fn(dry)
	if dry.err != nil {
		return dry.err
	}
	return err
}

// Get returns a copy of key's value.
func (tx *Tx) Get(key []byte) (value []byte, ok bool) {
	if tx.err != nil {
		return nil, false
	}
	w, written := tx.writes[string(key)]
	if written && !w.Adds() {
		return bytes.Clone(w.Value), w.Op == codec.Put
	}
	_, value, ok = tx.read(key)
	if written && tx.err == nil {
		value = tx.addToCounter(value, ok, w.Delta)
		return value, tx.err == nil
	}
	return value, ok
}

// addToCounter returns a counter's value including this transaction's own Adds.
func (tx *Tx) addToCounter(base []byte, exists bool, delta int64) []byte {
	v := int64(0)
	if exists {
		var isCounter bool
		v, isCounter = counterValue(base)
		if !isCounter {
			tx.fail(ErrNotCounter)
			return nil
		}
	}
	return counterBytes(v + delta)
}

// typicalKeys is the initial capacity of the read set and the write set. It suffices for saving or sharing one file.
const typicalKeys = 24

// read reads a key from the snapshot and adds it to the read set.
func (tx *Tx) read(key []byte) (index uint64, value []byte, ok bool) {
	r, err := readThrough(tx.readCache, pebbleutil.UnwrapSnapshot(tx.view.snap), key, tx.view.phase)
	if err != nil {
		tx.fail(err)
		return 0, nil, false
	}
	index = r.index
	value = r.copyValue()
	ok = r.exists
	if _, known := tx.reads[string(key)]; tx.recordsReads() && !known {
		if tx.reads == nil {
			tx.reads = make(map[string]uint64, typicalKeys)
		}
		tx.reads[string(key)] = index
		tx.size += len(key) + readOverhead
	}
	return index, value, ok
}

// ChangeIndex returns the index of the log entry that last changed key, or 0 if the key does not exist. This
// transaction's own writes do not count.
func (tx *Tx) ChangeIndex(key []byte) uint64 {
	if tx.err != nil {
		return 0
	}
	index, _, _ := tx.read(key)
	return index
}

// Put sets key to value. Both are copied.
func (tx *Tx) Put(key, value []byte) {
	tx.write(key, codec.Write{Op: codec.Put, Value: bytes.Clone(value)})
}

// Delete removes key, if it is there.
func (tx *Tx) Delete(key []byte) { tx.write(key, codec.Write{Op: codec.Delete}) }

// Add adds delta to a counter, which is stored as 8 bytes in big-endian two's complement. A missing key counts as 0,
// and the sum wraps around. Add never causes a conflict. If the key holds a value of another length, the whole Update
// fails with ErrNotCounter.
func (tx *Tx) Add(key []byte, delta int64) {
	w := tx.writes[string(key)]
	switch w.Op {
	case codec.Put:
		tx.write(key, codec.Write{Op: codec.Put, Value: tx.addToCounter(w.Value, true, delta)})
	case codec.Delete:
		tx.write(key, codec.Write{Op: codec.Put, Value: counterBytes(delta)})
	case codec.AddWithin:
		w.Delta += delta
		tx.write(key, w)
	default:
		tx.write(key, codec.Write{Op: codec.Add, Delta: w.Delta + delta})
	}
}

// AddWithin is like Add, but fails the whole Update with ErrBound if the sum would be below low or above high. Several
// calls for one key are combined and checked against all their bounds. The state machine does the check, so AddWithin
// never conflicts.
func (tx *Tx) AddWithin(key []byte, delta, low, high int64) {
	w := tx.writes[string(key)]
	bounded := codec.Write{Op: codec.AddWithin, Delta: w.Delta + delta, Low: low, High: high}
	// Combine with this transaction's earlier write. After a Put or Delete the value is known, so check it now.
	switch w.Op {
	case codec.AddWithin:
		bounded.Low = max(low, w.Low)
		bounded.High = min(high, w.High)
	case codec.Put, codec.Delete:
		base, isCounter := counterValue(w.Value) // 0 after a Delete
		if w.Op == codec.Put && !isCounter {
			tx.fail(ErrNotCounter)
		}
		if !bounded.Allows(base) {
			tx.fail(ErrBound)
		}
		tx.write(key, codec.Write{Op: codec.Put, Value: counterBytes(base + delta)})
		return
	}
	tx.write(key, bounded)
}

// Append writes value under a key that the state machine generates from prefix and the log position (see AppendedKey).
// Keys with the same prefix are therefore unique and in commit order, and a new key never sorts before one that has
// been read. The write is not visible to this transaction.
func (tx *Tx) Append(prefix, value []byte) {
	if !tx.writable && !tx.dryRun {
		tx.fail(ErrReadOnly)
	}
	if tx.err == nil {
		tx.appends = append(tx.appends, codec.Write{Op: codec.Append, Key: bytes.Clone(prefix), Value: bytes.Clone(value)})
		tx.size += len(prefix) + len(value) + writeOverhead
	}
}

// HasAppended reports whether this transaction has called Append with prefix.
func (tx *Tx) HasAppended(prefix []byte) bool {
	return slices.ContainsFunc(tx.appends, func(w codec.Write) bool { return bytes.Equal(w.Key, prefix) })
}

// AppendedKey returns the key of the nth record (from 0) appended by the entry at index: the prefix, the index (8
// bytes) and n (4 bytes), both big-endian.
func AppendedKey(prefix []byte, index uint64, n uint32) []byte {
	key := append(make([]byte, 0, len(prefix)+12), prefix...)
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(key, index), n)
}

func (tx *Tx) write(key []byte, w codec.Write) {
	if !tx.writable && !tx.dryRun {
		tx.fail(ErrReadOnly)
	}
	if tx.err != nil {
		return
	}
	if tx.sharesWrites {
		tx.writes = maps.Clone(tx.writes)
		tx.sortedKeys = nil
		tx.sharesWrites = false
	}
	if tx.writes == nil {
		tx.writes = make(map[string]codec.Write, typicalKeys)
	}
	name := string(key)
	previous, existed := tx.writes[name]
	if tx.undoable {
		tx.undo = append(tx.undo, replacedWrite{name, previous, existed})
	}
	if tx.sortedKeys != nil && !existed {
		i, _ := slices.BinarySearch(tx.sortedKeys, name)
		tx.sortedKeys = slices.Insert(tx.sortedKeys, i, name)
	}
	tx.writes[name] = w
	tx.size += len(key) + len(w.Value) + writeOverhead
}

// Scan yields the keys in [from, to) in ascending order, including those that this transaction wrote before the scan
// began. A nil to means no upper bound. Keys and values belong to the caller. If the loop stops early, only the scanned
// part enters the read set.
func (tx *Tx) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) { tx.scan(from, to, yield) }
}

// scan is separate from Scan, which is inlined, so that callers do not compile Pebble's types.
func (tx *Tx) scan(from, to []byte, yield func([]byte, []byte) bool) {
	emptyRange := to != nil && bytes.Compare(from, to) >= 0
	if tx.err != nil || emptyRange {
		return
	}
	s := &scan{tx: tx, writtenKeys: tx.writtenKeysIn(from, to), rangeRead: codec.RangeRead{From: bytes.Clone(from), To: to}}
	s.isRecorded = tx.recordsReads()
	s.isLimited = !tx.scansAll && !tx.isUnchecked
	if to != nil {
		s.rangeRead.To = append([]byte{}, to...)
	}
	var err error
	s.it, err = pebbleutil.UnwrapSnapshot(tx.view.snap).NewIter(userBounds(from, to))
	if err != nil {
		tx.fail(err)
		return
	}
	defer s.close()
	s.run(yield)
}

func (tx *Tx) sortWrittenKeys() {
	if tx.sortedKeys == nil {
		tx.sortedKeys = slices.Sorted(maps.Keys(tx.writes))
	}
}

// writtenKeysIn are this transaction's written keys in [from, to), sorted.
func (tx *Tx) writtenKeysIn(from, to []byte) []string {
	tx.sortWrittenKeys()
	start, _ := slices.BinarySearch(tx.sortedKeys, string(from))
	end := len(tx.sortedKeys)
	if to != nil {
		end, _ = slices.BinarySearch(tx.sortedKeys, string(to))
	}
	return slices.Clone(tx.sortedKeys[start:end])
}

// A scan merges the snapshot with the transaction's own writes.
type scan struct {
	tx          *Tx
	it          *pebble.Iterator
	writtenKeys []string
	rangeRead   codec.RangeRead
	isRecorded  bool // in the read set
	isLimited   bool // by maxScanned
}

func (s *scan) close() {
	if err := s.it.Close(); err != nil {
		s.tx.fail(err)
	}
	if s.isRecorded {
		s.tx.ranges = append(s.tx.ranges, s.rangeRead)
		s.tx.size += len(s.rangeRead.From) + len(s.rangeRead.To) + readOverhead
	}
}

// run yields the merged keys in order. If both sources have a key, the transaction's write applies on top of the stored
// value.
func (s *scan) run(yield func([]byte, []byte) bool) {
	hasStored := s.it.First()
	for s.tx.err == nil && (hasStored || len(s.writtenKeys) > 0) {
		order := 1 // source of the next key: 1 own writes, -1 snapshot, 0 both
		switch {
		case len(s.writtenKeys) == 0:
			order = -1
		case hasStored:
			// A stored key begins with the byte spaceUser, which is not part of the caller's key.
			order = bytes.Compare(s.it.Key()[1:], []byte(s.writtenKeys[0]))
		}

		var key, value []byte
		exists := false
		if order <= 0 {
			key, value, exists = s.readStored()
			hasStored = s.it.Next()
		}
		if order >= 0 {
			key = []byte(s.writtenKeys[0])
			w := s.tx.writes[s.writtenKeys[0]]
			s.writtenKeys = s.writtenKeys[1:]
			switch w.Op {
			case codec.Put:
				value, exists = bytes.Clone(w.Value), true
			case codec.Delete:
				exists = false
			case codec.Add, codec.AddWithin:
				value, exists = s.tx.addToCounter(value, exists, w.Delta), true
			}
		}

		if s.tx.err != nil {
			return
		}
		if exists && !yield(key, value) {
			s.rangeRead.To = keyAfter(key)
			return
		}
	}
}

// readStored copies the snapshot's present key and counts it as scanned.
func (s *scan) readStored() (key, value []byte, ok bool) {
	index, stored, err := splitValue(s.it.Value())
	if err != nil {
		s.tx.fail(err)
		return nil, nil, false
	}
	if s.isLimited {
		s.tx.scanned++
	}
	if s.tx.writable && s.tx.scanned > maxScanned {
		s.tx.fail(ErrTooManyScanned)
		return nil, nil, false
	}
	s.rangeRead.Count++
	s.rangeRead.Highest = max(s.rangeRead.Highest, index)
	k := s.it.Key()[1:]
	// The key and the value share one allocation.
	both := append(append(make([]byte, 0, len(k)+len(stored)), k...), stored...)
	return both[:len(k):len(k)], both[len(k):], true
}

// proposal returns the transaction's read and write sets, in key order.
func (tx *Tx) proposal() *codec.Proposal {
	p := &codec.Proposal{
		Keys:   make([]codec.KeyRead, 0, len(tx.reads)),
		Ranges: tx.ranges,
		Writes: make([]codec.Write, 0, len(tx.writes)+len(tx.appends)),
	}
	for _, key := range keysInOrder(tx.reads) {
		p.Keys = append(p.Keys, codec.KeyRead{Key: []byte(key), Index: tx.reads[key]})
	}
	for _, key := range keysInOrder(tx.writes) {
		w := tx.writes[key]
		w.Key = []byte(key)
		p.Writes = append(p.Writes, w)
	}
	p.Writes = append(p.Writes, tx.appends...)
	return p
}

// keysInOrder is like slices.Sorted(maps.Keys(m)), but allocates only once.
func keysInOrder[V any](m map[string]V) []string {
	keys := slices.AppendSeq(make([]string, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
