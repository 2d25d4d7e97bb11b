package foldersync

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"
	"go.etcd.io/bbolt"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file stores the sync state. Each item (a file or folder) has a place (a parent folder and a name) in up to three
// trees: local for the disk, remote for the drive, and synced for the last state on which both agreed. Only the first
// two are indexed by name; the synced place is just a field of the item.

type (
	itemID   = reconcile.ID
	syncItem = reconcile.Item
	place    = reconcile.Place
)

const (
	local  = reconcile.Local
	remote = reconcile.Remote

	// limbo is the temporary parent of an item that has left its place, until it is found elsewhere or known to be
	// deleted.
	limbo itemID = math.MaxUint64
)

// The buckets of the state, described as key -> value. Those from localNames to conflicts, and claims, are indexes
// derived from the items. Numbers are 8 bytes, big-endian.
const (
	metaBucket    = iota // "meta" -> meta, as CBOR
	itemBucket           // ID -> item
	localNames           // parent, folded name, 0, ID -> digest of the file's metadata, name
	remoteNames          // the same keys for the remote tree, without values
	inodes               // inode, birth time -> ID
	driveIDs             // drive ID -> ID
	unsettled            // set of IDs: items that are not in sync yet
	unlisted             // set of IDs: remote folders that must be listed
	missingFiles         // set of IDs: local deletions that count towards a mass deletion
	skipped              // set of IDs: symbolic links and special files
	conflicts            // set of IDs: conflict copies
	parked               // drive ID -> locally deleted item, set aside during a full relisting
	ignoredRemote        // drive ID of an ignored entry -> its folder's drive ID, 0, name
	claims               // parent, name, 0, ID of a file that has left that place; see Item.ClaimsName
	numBuckets
)

const (
	stateFormat = 3    // the earlier formats are read too; see engine.upgrade
	maxUnsaved  = 4000 // item writes after which a checkpoint commits
)

// meta is the part of the state that does not belong to any one item.
type meta struct {
	Format   int
	File     localfs.Identity // of the state file, to detect that it was copied
	Cursor   string           // position in the server's change feed
	Rules    []byte           // content of .valiseignore
	LastID   itemID
	Count    [numBuckets]int // keys in each bucket
	Files    int             // number of local files
	Approved int             // deletions that the user has confirmed

	Unmatched bool              // the state is new, and engine.match has not finished
	Copied    bool              // the folder was copied here together with its old state
	Expected  map[string]string // drive ID -> CID, for our writes that the feed has not reported yet

	Mentioned map[string]string `cbor:",omitempty"` // inode and birth time -> path, for the local folders that ignore rules name
	ReadOnly  map[string]bool   `cbor:",omitempty"` // by the drive ID of each shared folder

	Editable    []string `cbor:",omitempty"` // the drive IDs of the files in read-only folders that the user may edit
	HasViewOnly bool     `cbor:",omitempty"` // some item may be marked; see viewonly.go

	IgnoresDrawingLocks bool `cbor:",omitempty"` // the trees have none, unless a rule includes them

	OwnConflicts []place `cbor:",omitempty"` // the conflict copies that were made here; other computers may have the same name

	FormerRules [][]byte          `cbor:",omitempty"` // earlier contents of .valiseignore, until engine.matchIncluded has finished
	Origins     map[string]origin `cbor:",omitempty"` // with the keys of Mentioned, for the folders that were synced until their exclusion

	Postponed []localfs.Identity `cbor:",omitempty"` // the local entries that have yet to be matched; see unmatched.go
}

// A state stores the three trees in bbolt, and always has a write transaction open. The first error is sticky and
// prevents further saves, so only callers of save need to check for it.
type state struct {
	meta
	db      *bbolt.DB
	tx      *bbolt.Tx
	bucket  [numBuckets]*bbolt.Bucket
	cache   map[itemID]syncItem
	err     error
	unsaved int      // writes since the last save
	reads   int      // total rows read
	writes  int      // total items written
	touched []itemID // recently written items that are unsettled

	written map[itemID]bool // if set, collects the written files and the moved folders, for reviewViewOnly
}

// openState loads the saved state. It starts an empty one if that is missing, has an unknown format, or was copied from
// another file.
func openState(db *bbolt.DB, file localfs.Identity) (*state, error) {
	s := &state{db: db, cache: map[itemID]syncItem{}}
	if err := s.begin(); err != nil {
		return nil, err
	}
	err := cbor.Unmarshal(s.bucket[metaBucket].Get([]byte("meta")), &s.meta)
	if err != nil || s.Format < 1 || s.Format > stateFormat || s.File != file {
		s.wipe(file)
	}
	if s.Expected == nil {
		s.Expected = map[string]string{}
	}
	return s, nil
}

// setError records err, unless an earlier error is recorded already.
func (s *state) setError(err error) {
	if s.err == nil {
		s.err = err
	}
}

func (s *state) begin() (err error) {
	s.tx, err = s.db.Begin(true /* writable */)
	if err != nil {
		return err
	}
	s.openBuckets()
	return nil
}

func (s *state) openBuckets() {
	for i := range s.bucket {
		s.bucket[i], _ = s.tx.CreateBucketIfNotExists([]byte{byte(i)}) // cannot fail: valid name, writable transaction
		s.bucket[i].FillPercent = 0.8
	}
}

// wipe starts an empty state. Both sides are then compared by name and content (match.go).
func (s *state) wipe(file localfs.Identity) {
	for i := range s.bucket {
		s.clearBucket(i)
	}
	// A cursor shows that the discarded state had been in use, so assume that the folder was copied along with it.
	s.meta = meta{Format: stateFormat, File: file, LastID: reconcile.Root, Unmatched: true, Copied: s.Cursor != "", IgnoresDrawingLocks: true}
	clear(s.cache)
}

// clearBucket removes all rows of a bucket.
func (s *state) clearBucket(bucket int) {
	s.setError(s.tx.DeleteBucket([]byte{byte(bucket)}))
	s.openBuckets()
}

// save commits the transaction and begins a new one.
func (s *state) save() error {
	data, err := cbor.Marshal(s.meta)
	s.setError(err)
	s.setError(s.bucket[metaBucket].Put([]byte("meta"), data))
	if s.err == nil {
		commitErr := s.tx.Commit()
		beginErr := s.begin()
		s.setError(errors.Join(commitErr, beginErr))
	}
	s.unsaved = 0
	return s.err
}

// close discards unsaved changes.
func (s *state) close() { _ = s.tx.Rollback() }

func encodeUint64[N ~uint64](n N) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

// trailingID returns the ID in the last 8 bytes of a key or value, or 0 if it is too short.
func trailingID(b []byte) itemID {
	if len(b) < 8 {
		return 0
	}
	return itemID(binary.BigEndian.Uint64(b[len(b)-8:]))
}

// Get returns an item. If it does not exist, only its ID is set.
func (s *state) Get(id itemID) syncItem {
	item, ok := s.cache[id]
	if !ok {
		item.ID = id
		s.countRead()
		if data := s.bucket[itemBucket].Get(encodeUint64(id)); data != nil {
			s.setError(decodeItem(data, &item))
		}
		s.cacheItem(item)
	}
	return item
}

// countRead periodically releases bbolt's memory-mapped pages, so that the whole state does not become resident.
func (s *state) countRead() {
	s.reads++
	if s.reads%20_000 == 0 && s.err == nil && s.tx.Writable() {
		localfs.ReleaseMapped(s.db.Info().Data, s.tx.Size())
	}
}

func (s *state) cacheItem(item syncItem) {
	if len(s.cache) > 2*maxUnsaved {
		clear(s.cache)
	}
	if s.cache != nil { // nil for a short read-only transaction
		s.cache[item.ID] = item
	}
}

// NewID allocates an item ID.
func (s *state) NewID() itemID {
	s.LastID++
	return s.LastID
}

// Put writes an item, and updates the indexes and counters. An item that exists on neither side is deleted.
func (s *state) Put(item syncItem) {
	if !item.Has(local) && !item.Has(remote) {
		item = syncItem{ID: item.ID}
	}
	old := s.Get(item.ID)
	if old == item {
		return
	}

	oldRows, newRows := rowsOf(&old), rowsOf(&item)
	for bucket := range numBuckets {
		s.replaceRow(bucket, oldRows[bucket], newRows[bucket])
	}

	// Another item may have taken over the row of its inode while it was missing.
	hasReturned := !isPlaced(old) && isPlaced(item)
	if inode := newRows[inodes]; hasReturned && inode.key != nil && bytes.Equal(oldRows[inodes].key, inode.key) {
		s.setError(s.bucket[inodes].Put(inode.key, inode.value))
	}

	if newRows[unsettled].key != nil && len(s.touched) < planBatchSize {
		s.touched = append(s.touched, item.ID)
	}
	isMoved := old.On[remote].Parent != item.On[remote].Parent || old.Drive.Shared != item.Drive.Shared
	if s.written != nil && item.Has(local) && (!item.Folder || isMoved) {
		s.written[item.ID] = true
	}
	if old.Has(local) && !old.Folder && old.ID != reconcile.Root {
		s.Files--
	}
	if item.Has(local) && !item.Folder {
		s.Files++
	}

	s.cacheItem(item)
	s.unsaved++
	s.writes++
}

// isPlaced reports whether an item is known to be on the disk.
func isPlaced(item syncItem) bool { return item.Has(local) && item.On[local].Parent != limbo }

// replaceRow updates an item's row in one bucket, and that bucket's count. A nil key means that there is no row.
func (s *state) replaceRow(bucket int, oldRow, newRow row) {
	b := s.bucket[bucket]
	sameKey := bytes.Equal(oldRow.key, newRow.key)

	if oldRow.key != nil && !sameKey {
		s.Count[bucket]--
		// Another item may have taken over an index row. The item's own row is not compared, because it may
		// still be in format 1.
		if bucket == itemBucket || bytes.Equal(b.Get(oldRow.key), oldRow.value) {
			s.setError(b.Delete(oldRow.key))
		}
	}

	if newRow.key == nil {
		return
	}
	if !sameKey {
		s.Count[bucket]++
	}
	if !sameKey || !bytes.Equal(oldRow.value, newRow.value) {
		s.setError(b.Put(newRow.key, newRow.value))
	}
}

// change reads an item, applies fn, and writes it back.
func (s *state) change(id itemID, fn func(*syncItem)) {
	item := s.Get(id)
	fn(&item)
	s.Put(item)
}

// rows yields the rows of a bucket whose keys have prefix, starting at from. The bucket must not be modified during the
// iteration.
func (s *state) rows(bucket int, prefix, from []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		c := s.bucket[bucket].Cursor()
		for key, value := c.Seek(from); key != nil; key, value = c.Next() {
			if !bytes.HasPrefix(key, prefix) || !yield(key, value) {
				return
			}
			s.countRead()
		}
	}
}

// Children lists a folder on one side. If name is set, it returns only the entries with an equivalent name.
func (s *state) Children(side reconcile.Side, folder itemID, name string) (ids []itemID) {
	prefix := encodeUint64(folder)
	if name != "" {
		prefix = nameKey(place{Parent: folder, Name: name})
	}
	bucket := localNames
	if side == remote {
		bucket = remoteNames
	}
	for key := range s.rows(bucket, prefix, prefix) {
		ids = append(ids, trailingID(key))
	}
	return ids
}

// allChildren lists all entries of a folder on one side.
func (s *state) allChildren(side reconcile.Side, folder itemID) []itemID {
	return s.Children(side, folder, "")
}

// listAll returns all IDs in a bucket that is keyed by ID.
func (s *state) listAll(bucket int) []itemID { return s.list(bucket, 0, -1) }

// list returns up to limit IDs greater than after from a bucket keyed by ID. A negative limit returns all.
func (s *state) list(bucket int, after itemID, limit int) (ids []itemID) {
	for key := range s.rows(bucket, nil, encodeUint64(after+1)) {
		ids = append(ids, trailingID(key))
		if len(ids) == limit {
			break
		}
	}
	return ids
}

// byDriveID, byIdentity and localAt return the zero item if there is no match.

func (s *state) byDriveID(driveID string) syncItem {
	id := trailingID(s.bucket[driveIDs].Get([]byte(driveID)))
	return s.Get(id)
}

func (s *state) byIdentity(identity localfs.Identity) syncItem {
	id := trailingID(s.bucket[inodes].Get(identityKey(identity)))
	if item := s.Get(id); item.Disk.Identity == identity {
		return item
	}
	return syncItem{}
}

func (s *state) localAt(where place) syncItem {
	for _, id := range s.Children(local, where.Parent, where.Name) {
		if item := s.Get(id); item.On[local].Name == where.Name {
			return item
		}
	}
	return syncItem{}
}

// claimantOf returns the file that has left a place and still claims its name, or the zero item. If a download has used the name in
// between, two files may claim it. The one that was there last counts.
func (s *state) claimantOf(where place) (claimant syncItem) {
	if s.Count[claims] == 0 {
		return claimant
	}
	for key := range s.rows(claims, claimKey(where), claimKey(where)) {
		if item := s.Get(trailingID(key)); claimant.ID == 0 || item.Disk.Departure.At > claimant.Disk.Departure.At {
			claimant = item
		}
	}
	return claimant
}

const maxDepth = 2000 // a tree may have a cycle while changes are being read

// ancestors yields an item and the folders above it on one side, without the root.
func (s *state) ancestors(side reconcile.Side, id itemID) iter.Seq[itemID] {
	return func(yield func(itemID) bool) {
		for depth := 0; id > reconcile.Root && depth < maxDepth && yield(id); depth++ {
			id = s.Get(id).On[side].Parent
		}
	}
}

// path returns an item's slash-separated path on one side. It returns "." for the root, and "" for an item that is not
// attached to it.
func (s *state) path(side reconcile.Side, id itemID) string {
	var names []string
	for id != reconcile.Root {
		where := s.Get(id).On[side]
		if where.Parent == 0 || len(names) > maxDepth {
			return ""
		}
		names = append(names, where.Name)
		id = where.Parent
	}
	slices.Reverse(names)
	return cmp.Or(strings.Join(names, "/"), ".")
}

// displayPath returns an item's path for messages.
func (s *state) displayPath(id itemID) string { return cmp.Or(s.path(local, id), s.path(remote, id)) }
