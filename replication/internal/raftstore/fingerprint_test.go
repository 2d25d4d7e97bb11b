package raftstore

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
)

func goldenEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 2, Data: []byte("data"), AppendedAt: time.Unix(1700000000, int64(index))}
}

// The golden file has the keys and values that release 0.4.0 stored when it compacted entries 1 to 3, and then 4 and 5.
// If their fingerprints were computed or read differently, nodes with the same history would reject each other.
func TestGoldenFingerprintsOfCompactedEntries(t *testing.T) {
	golden, err := os.ReadFile("testdata/fingerprints-v1.hex")
	if err != nil {
		t.Fatal(err)
	}
	s := openLog(t, vfs.NewMem())
	for line := range strings.Lines(string(golden)) {
		keyText, valueText, _ := strings.Cut(strings.TrimSpace(line), " ")
		key, _ := hex.DecodeString(keyText)
		value, _ := hex.DecodeString(valueText)
		if err := s.Pebble.Set(key, value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	for index := uint64(1); index <= 5; index++ {
		if got, want := s.CompactedFingerprint(index), FingerprintOf(goldenEntry(index)); got != want {
			t.Errorf("entry %d: got %x, want %x", index, got, want)
		}
	}
	if got := s.CompactedFingerprint(6); got != 0 {
		t.Errorf("entry 6 was not compacted, but has the fingerprint %x", got)
	}
}
