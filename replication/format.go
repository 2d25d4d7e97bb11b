package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/replication/internal/codec"
)

// The ledger's format number rises by one with each release, when the last server has been upgraded. Earlier releases
// cannot open the ledger from then on.
const (
	firstFormat = 1 // of a state without a format record

	Format070 = 6 // release 0.7.0

	// NewestFormat is the format of this release.
	NewestFormat = Format070
	// PreviousFormat is the format of the previous release. A server that cannot read it is rejected.
	PreviousFormat = NewestFormat - 1
)

// releaseOf returns the release to install for PreviousFormat or NewestFormat.
func releaseOf(format uint64) string {
	if format == PreviousFormat {
		return "valise " + release.Previous
	}
	return "valise " + release.Version
}

// A FormatError means that the cluster's ledger uses a format that this release cannot read, so the node must be
// upgraded. It matches ErrNewerVersion.
type FormatError struct {
	Active  uint64 // format of the ledger
	Known   uint64 // highest format that this release reads
	Program string // minimum release required
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("the ledger has format %d, this program reads up to %d: it needs %s or newer",
		e.Active, e.Known, e.Program)
}

// Unwrap returns ErrNewerVersion.
func (e *FormatError) Unwrap() error { return codec.ErrNewerVersion }

// Tags of the log entries that do not contain proposal groups. Their encoding must never change, because every release
// has to be able to find out that it is too old.
const (
	entryRaiseFormat byte = 0xf0 // a formatRecord that sets the active format
	entryRecovered   byte = 0xf1 // a raftnet.GenerationRecord that marks a recovery
)

// A formatRecord holds a format and the first release (Program) that can read it. It is the content of an
// entryRaiseFormat, and is stored in the state under keyFormat.
type formatRecord struct {
	Format  uint64 `cbor:"1,keyasint"`
	Program string `cbor:"2,keyasint"`
}

func encodeRaiseFormat(format uint64, program string) ([]byte, error) {
	rec, err := codec.Marshal(formatRecord{format, program})
	return append([]byte{entryRaiseFormat}, rec...), err
}

// check returns a FormatError if the format is higher than maxFormat.
func (r formatRecord) check(maxFormat uint64) error {
	if r.Format <= maxFormat {
		return nil
	}
	return &FormatError{Active: r.Format, Known: maxFormat, Program: r.Program}
}

// readFormat reads the active format from a state. The default is the first format.
func readFormat(r pebble.Reader) (formatRecord, error) {
	rec := formatRecord{firstFormat, "valise 0.1.0"}
	err := readRecord(r, keyFormat, &rec)
	return rec, err
}

// readRecord decodes the record at key into rec. It leaves rec unchanged if the key is missing.
func readRecord(r pebble.Reader, key []byte, rec any) error {
	stored, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read ledger state: %w", err)
	}
	defer closer.Close()
	return codec.Unmarshal(stored, rec)
}

// applyRaiseFormat applies entryRaiseFormat.
func (b *batch) applyRaiseFormat(content []byte) error {
	var rec formatRecord
	if err := codec.Unmarshal(content, &rec); err != nil {
		return err
	}
	if err := rec.check(b.machine.maxFormat); err != nil {
		return err
	}
	if rec.Format <= b.format.Format {
		return nil // the format is never lowered
	}
	b.format = rec
	return b.writes.Set(keyFormat, content, nil)
}

// raiseFormat raises the active format to the highest one that every server in the Raft configuration has advertised in
// its handshake (hello). It runs in the loop that changes the configuration, so no server is added meanwhile. A server
// that is down counts as PreviousFormat, because it cannot return with less.
func (db *DB) raiseFormat() error {
	target := db.machine.maxFormat
	for _, s := range db.leader.servers() {
		if string(s.ID) == db.self {
			continue
		}
		hello, _ := db.handshaker.LastHello(string(s.ID))
		target = min(target, max(hello.Highest, PreviousFormat))
	}
	if target <= db.machine.activeFormat().Format {
		return nil
	}

	entry, err := encodeRaiseFormat(target, releaseOf(target))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(db.ctx, db.config.WriteTimeout)
	defer cancel()
	err = db.leader.await(ctx, db.raft.Apply(entry, enqueueTimeout))
	if err != nil {
		db.config.Logger.Info("cannot raise the ledger format", "format", target, "err", err)
		return err
	}
	db.config.Logger.Info("ledger format raised", "format", target)
	return nil
}
