package foldersync

import (
	"encoding/binary"
	"errors"
	"hash/fnv"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
)

// A row is a key and value in the sync state's database. Each item (a file or folder) has one row of its own, and
// several in the index buckets, whose formats are listed in state.go.
type row struct{ key, value []byte }

// rowsOf returns an item's row in each bucket. A nil key means that it has none there.
func rowsOf(item *syncItem) (rows [numBuckets]row) {
	if *item == (syncItem{ID: item.ID}) { // the item does not exist
		return rows
	}

	id := encodeUint64(item.ID)
	rows[itemBucket] = row{id, encodeItem(item)}
	if where := item.On[local].Place; where.Parent != 0 {
		var digest uint64 // zero disables the scanner's shortcut for unchanged files
		if !item.Folder && item.Disk.Problem == "" {
			digest = digestOf(item.Disk.Stamp)
		}
		rows[localNames] = row{
			key:   append(nameKey(where), id...),
			value: append(encodeUint64(digest), where.Name...),
		}
	}
	if where := item.On[remote].Place; where.Parent != 0 {
		rows[remoteNames] = row{key: append(nameKey(where), id...)}
	}
	if item.Disk.Inode != 0 {
		rows[inodes] = row{identityKey(item.Disk.Identity), id}
	}
	if item.Drive.ID != "" && !item.Drive.Duplicate {
		rows[driveIDs] = row{[]byte(item.Drive.ID), id}
	}
	if item.ClaimsName() {
		rows[claims] = row{key: append(claimKey(item.Disk.Departure.Place), id...)}
	}

	// The remaining buckets are sets of item IDs.
	unsupportedType := item.Disk.Problem == problemLink || item.Disk.Problem == problemSpecial
	if unsupportedType && !item.Has(remote) {
		rows[skipped].key = id
	} else if !item.Settled() {
		rows[unsettled].key = id
	}
	if item.Drive.Unlisted && item.Has(remote) {
		rows[unlisted].key = id
	}
	if item.DeletedLocally() && !item.Folder && !item.Disk.RoutineDeletion {
		rows[missingFiles].key = id
	}
	if reconcile.IsConflictName(item.On[local].Name) {
		rows[conflicts].key = id
	}
	return rows
}

// identityKey includes the birth time because inodes are reused. Otherwise a deleted file could take over the row of a
// new folder with the same inode, and that folder's events would be lost.
func identityKey(i localfs.Identity) []byte {
	return binary.BigEndian.AppendUint64(encodeUint64(i.Inode), uint64(i.Born))
}

// nameKey returns the parent's ID, the case-folded name and a zero byte.
func nameKey(where place) []byte {
	return append(append(encodeUint64(where.Parent), filename.Fold(where.Name)...), 0)
}

func claimKey(where place) []byte {
	return append(append(encodeUint64(where.Parent), where.Name...), 0)
}

// digestOf hashes a file's metadata, so that a scan can detect changes without decoding the item.
func digestOf(s localfs.Stamp) uint64 {
	var data [40]byte
	for i, n := range [...]int64{int64(s.Inode), s.Born, s.Size, s.Modified, s.Changed} {
		binary.LittleEndian.PutUint64(data[8*i:], uint64(n))
	}
	h := fnv.New64a()
	h.Write(data[:])
	return h.Sum64()
}

// A codec encodes or decodes an item's fields in a fixed order. Numbers are varints, and strings are length-prefixed,
// so names need not be valid UTF-8.
type codec struct {
	data              []byte
	decoding, corrupt bool
}

func encodeItem(item *syncItem) []byte {
	c := codec{data: make([]byte, 0, 320)}
	c.item(item)
	return c.data
}

var errDamaged = errors.New("the folder's state is damaged")

func decodeItem(data []byte, item *syncItem) error {
	c := codec{data: data, decoding: true}
	c.item(item)
	if c.corrupt {
		return errDamaged
	}
	return nil
}

// item encodes or decodes all fields except the ID. Their order is part of the stored format.
func (c *codec) item(item *syncItem) {
	for _, s := range [...]*reconcile.State{&item.On[local], &item.On[remote], &item.Synced} {
		c.strings(&s.Name)
		c.hash(&s.Hash)
		varints(c, &s.Parent)
		varints(c, &s.Size)
		c.flags(&s.Executable)
	}
	c.hash(&item.SentHash)

	disk, drive := &item.Disk, &item.Drive
	varints(c, &disk.Inode)
	varints(c, &disk.Born, &disk.Size, &disk.Modified, &disk.Changed, &drive.Modified)
	varints(c, &drive.Version)
	c.strings(&disk.Problem, &drive.ID, &drive.CID)
	c.flags(&item.Folder, &disk.Renamed, &drive.Executable, &drive.Shared, &drive.NewShare, &drive.Immovable, &drive.HasIgnored,
		&drive.Unlisted, &drive.Unsure)

	if c.decoding && len(c.data) == 0 { // format 1 ends here
		item.Dates = item.CurrentDates()
		return
	}
	varints(c, &item.Dates[local], &item.Dates[remote], &drive.Changed)
	varints(c, &drive.OldPlaceDigest)
	c.flags(&item.Unverified, &disk.RoutineDeletion, &drive.Stale, &drive.OlderThanSynced, &drive.Purged, &drive.Guessed,
		&drive.Renumbered, &drive.Duplicate, &disk.Ambiguous, &disk.IsSuccessor, &drive.FromOutside, &disk.Recreated,
		&drive.IsPrivate, &drive.MovedAway, &disk.ViewOnly)

	// The remaining fields are stored only if they are set. Format 2 ends after the first.
	departure := &disk.Departure
	hasRealName := drive.RealName != ""
	needsDeparture := *departure != reconcile.Departure{} || hasRealName
	if c.decoding && len(c.data) > 0 || disk.MovedOnto != 0 || needsDeparture {
		varints(c, &disk.MovedOnto)
	}
	if c.decoding && len(c.data) > 0 || needsDeparture {
		varints(c, &departure.Kind)
		varints(c, &departure.Place.Parent)
		c.strings(&departure.Place.Name)
		varints(c, &departure.At)
	}
	if c.decoding && len(c.data) > 0 || hasRealName {
		c.strings(&drive.RealName)
	}
}

// varints encodes or decodes numbers. It is not a method, because it has a type parameter.
func varints[N ~uint64 | ~uint32 | ~int64](c *codec, fields ...*N) {
	for _, n := range fields {
		if !c.decoding {
			c.data = binary.AppendUvarint(c.data, uint64(*n))
			continue
		}
		value, size := binary.Uvarint(c.data)
		*n = N(value)
		if size <= 0 {
			c.corrupt = true
			continue
		}
		c.data = c.data[size:]
	}
}

func (c *codec) strings(fields ...*string) {
	for _, text := range fields {
		size := uint64(len(*text))
		varints(c, &size)
		switch {
		case !c.decoding:
			c.data = append(c.data, *text...)
		case size > uint64(len(c.data)):
			c.corrupt = true
		default:
			*text = string(c.data[:size])
			c.data = c.data[size:]
		}
	}
}

func (c *codec) hash(h *reconcile.Hash) {
	text := string(h[:])
	c.strings(&text)
	copy(h[:], text)
}

// flags encodes or decodes booleans as the bits of one varint.
func (c *codec) flags(fields ...*bool) {
	var bits uint64
	for i, flag := range fields {
		if *flag {
			bits |= 1 << i
		}
	}
	varints(c, &bits)
	for i, flag := range fields {
		*flag = bits&(1<<i) != 0
	}
}
