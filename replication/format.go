package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/valise-mail/valise/replication/internal/codec"
)

// The ledger's format number determines which operations its Raft log may contain. The leader raises the active format
// only when every server supports the new one, which makes rolling upgrades safe.

// NewestFormat is the highest log format that this release can read.
const NewestFormat = codec.FormatLatest

// FormatLinkSettings is the first format in which all servers enforce link passwords and the sharing policy.
const FormatLinkSettings = codec.FormatLinkSettings

// firstReleaseWith returns the first release that can read a format.
func firstReleaseWith(format uint64) string {
	switch format {
	case codec.FormatFirst, codec.FormatBounded:
		return "valise 0.1.0"
	case codec.FormatAppend:
		return "valise 0.2.0"
	case codec.FormatLinkSettings:
		return "valise 0.2.0 with link passwords"
	}
	return ""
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
	rec := formatRecord{codec.FormatFirst, firstReleaseWith(codec.FormatFirst)}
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
// its handshake (hello). It runs in the loop that changes the configuration, so no server is added meanwhile.
func (db *DB) raiseFormat() error {
	target := db.machine.maxFormat
	for _, s := range db.leader.servers() {
		if string(s.ID) == db.self {
			continue
		}
		hello, ok := db.handshaker.LastHello(string(s.ID))
		if !ok {
			return nil
		}
		target = min(target, hello.Highest)
	}
	if target <= db.machine.activeFormat().Format {
		return nil
	}

	entry, err := encodeRaiseFormat(target, firstReleaseWith(target))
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
