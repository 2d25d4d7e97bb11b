package raftstore

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
)

// A Fingerprint tells apart two entries that have the same index. Raft relies on the term for that, but a node that was
// rolled back uses its terms again. The zero value means unknown.
type Fingerprint uint32

const (
	// spaceFingerprints holds the fingerprints of compacted entries: the index of the first, big-endian -> 4 bytes each.
	spaceFingerprints byte = 'f'
	fingerprintSize        = 4
	keptFingerprints       = 1 << 22 // 16 MiB
)

// FingerprintOf hashes an entry's term and size, and the nanosecond at which its leader appended it. All releases
// replicate these, and the time need not be correct.
func FingerprintOf(entry *raft.Log) Fingerprint {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), entry.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(entry.AppendedAt.UnixNano()))
	b = binary.BigEndian.AppendUint64(b, uint64(len(entry.Data)))
	return Fingerprint(max(crc32.ChecksumIEEE(b), 1))
}

// Contradicts reports whether both fingerprints are known and differ.
func (f Fingerprint) Contradicts(other Fingerprint) bool { return f != 0 && other != 0 && f != other }

// Identify returns the term and the fingerprint of an entry, or zeros if it is not in the log.
func (c *LogCache) Identify(index uint64) (term uint64, _ Fingerprint) {
	var entry raft.Log
	if !c.getCached(index, &entry) && c.Read(index, &entry) != nil {
		return 0, 0
	}
	return entry.Term, FingerprintOf(&entry)
}

// CompactedFingerprint returns the fingerprint of a committed entry that has left the log, or 0.
func (s *LogStore) CompactedFingerprint(index uint64) Fingerprint {
	s.reading.RLock()
	defer s.reading.RUnlock()
	if s.stopped || s.Fatal.IsBroken() {
		return 0
	}
	bounds := pebble.IterOptions{LowerBound: fingerprintKey(0), UpperBound: fingerprintKey(max(index, index+1))}
	it, err := pebbleutil.Unwrap(s.Pebble).NewIter(&bounds)
	if err != nil {
		return 0
	}
	defer it.Close()
	if !it.Last() {
		return 0
	}
	offset := index - binary.BigEndian.Uint64(it.Key()[1:])
	if offset >= uint64(len(it.Value())/fingerprintSize) {
		return 0
	}
	return Fingerprint(binary.BigEndian.Uint32(it.Value()[offset*fingerprintSize:]))
}

// keepFingerprints saves the fingerprints of entries that are about to be compacted, for peers that return after a long
// time. The deletion that follows syncs them.
func (s *LogStore) keepFingerprints(low, high uint64) error {
	var fingerprints []byte
	for index := low; index <= high; index++ {
		var entry raft.Log
		var fingerprint Fingerprint
		if s.Read(index, &entry) == nil {
			fingerprint = FingerprintOf(&entry)
		}
		fingerprints = binary.BigEndian.AppendUint32(fingerprints, uint32(fingerprint))
	}
	if err := s.Pebble.Set(fingerprintKey(low), fingerprints, pebble.NoSync); err != nil || low <= keptFingerprints {
		return err
	}
	return pebbleutil.Unwrap(s.Pebble).DeleteRange(fingerprintKey(0), fingerprintKey(low-keptFingerprints), pebble.NoSync)
}

func fingerprintKey(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{spaceFingerprints}, index)
}
