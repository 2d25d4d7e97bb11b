package backupformat

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	mathrand "math/rand/v2"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// This file runs a backup.
//
//   - The ledger is the cluster's metadata database.
//   - A root is the CID of a stored file's top block.
//   - A snapshot is one consistent reading of the ledger. A run takes another if a file is deleted meanwhile.
//   - A state is the numbered result of a run: a ledger file with the final snapshot, and CAR archive files with the
//     blocks of all its roots.

// A Source is the cluster that is backed up.
type Source interface {
	// State reads one consistent snapshot. It calls w.Begin once, and then w.Entry and w.Root for every ledger entry
	// and root.
	State(ctx context.Context, w StateSink) error
	// Blocks yields the requested blocks of a root, verified and in order, or an error if one cannot be fetched in
	// reasonable time. That error wraps ErrUnavailable if the run can continue without the block.
	Blocks(ctx context.Context, root cid.Cid, want []cid.Cid) iter.Seq2[blocks.Block, error]
	// Links returns a block's children; a leaf has none.
	Links(b blocks.Block) ([]cid.Cid, error)
	// Refers reports whether the cluster still refers to a root.
	Refers(ctx context.Context, root cid.Cid) (bool, error)
	// Noted lets the source record a state. It is called before the state is committed, and again with done set once
	// the target has been pruned. Config.Record says which states remain.
	Noted(ctx context.Context, h Header, done bool) error
}

// A StateSink receives the contents of a state. Its methods do not retain their arguments.
type StateSink interface {
	// Begin takes the header, without Folder, State and Salt, and the secret that encrypts the ledger.
	Begin(h Header, secret []byte) error
	Entry(key, value []byte) error
	Root(root cid.Cid) error
}

// A Config configures Write.
type Config struct {
	FS  vfs.FS
	Dir string // the backup folder; created if necessary

	Target    *Target   // used instead of FS and Dir, if set
	Retention Retention // the zero value keeps the target's policy, or sets the default one
	// Record, if set, receives the generations that remain after pruning.
	Record func(context.Context, Inventory) error

	ScratchFS vfs.FS
	Scratch   string // directory for a temporary index and uploads; emptied first and removed at the end

	Cluster  string    // cluster ID; a folder with another cluster's backup is rejected
	Restored time.Time // as in the Header
	CARSize  int64     // size at which a new CAR file is started; 0 means 256 MiB, or 32 MiB in a bucket
	Progress func(Progress)

	// RequireState rejects a folder without a state with ErrVanished, before anything is created in it.
	RequireState bool

	// RolledBack means that Restored is the time of a rollback, and RestoredFrom is the time of the backup that the cluster
	// was restored from. Generations with changes that the cluster lost in either way are kept for 30 days.
	RolledBack   bool
	RestoredFrom time.Time
	// ClockJumped means that the current time is not confirmed, so that it cannot end those 30 days.
	ClockJumped bool
	// IsKnown, if set, reports whether the cluster has a record of a generation. If so, that predates Restored.
	IsKnown func(Header) bool

	// Scheduled makes the run verify a part of the target first, so that all of it is read about once a month.
	Scheduled bool

	// Incarnation is as in the Header. It is empty unless a Follower on this node writes to the target.
	Incarnation string
	// AwaitChanges, if set, lets that Follower catch up, so that the run and it do not upload the same content.
	AwaitChanges func()
	// Publish, if set, calls the function that makes the generation visible. Meanwhile, that Follower must be idle.
	Publish func(publish func() error) error
}

func (cfg *Config) setDefaults(target *Target) {
	if cfg.CARSize <= 0 {
		cfg.CARSize = 256 << 20
		if target.remote {
			cfg.CARSize = 32 << 20
		}
	}
	if cfg.Progress == nil {
		cfg.Progress = func(Progress) {}
	}
	if cfg.Publish == nil {
		cfg.Publish = func(publish func() error) error { return publish() }
	}
}

// Progress reports the progress of a backup. The root counts restart if Write takes a new snapshot.
type Progress struct {
	Contents, Of int   // roots done, and total roots
	Blocks       int   // written in this run
	Bytes        int64 // size of those blocks
}

// A Summary is the result of Write.
type Summary struct {
	Header   Header
	Entries  int // ledger entries
	Contents int // roots
	Blocks   int // blocks that the state refers to
	Bytes    int64
	New      int // blocks written
	NewBytes int64
	Dropped  int64 // bytes of files removed
	Views    int   // snapshots taken; more than one if content was deleted during the run

	Incomplete []cid.Cid // roots that lack blocks
	Pruned     Pruned
	Repaired   int // bad or missing blocks of older generations that got an intact copy
}

// maxSnapshots limits how often a run restarts with a new snapshot because content was deleted.
const maxSnapshots = 20

var errRootDeleted = errors.New("content was deleted during the backup")

// Write adds the source's current state to the target as a new generation, and then prunes the target. Blocks of the
// previous generation are not written again. If Write is interrupted at any point, every generation in the target is intact.
//
// If the source cannot supply some blocks, Write stores everything else, keeps every block that the folder had, and
// returns the summary together with ErrIncomplete.
func Write(ctx context.Context, cfg Config, src Source) (summary Summary, err error) {
	if err := cfg.Retention.Validate(); err != nil {
		return summary, err
	}
	target := cmp.Or(cfg.Target, Folder(cfg.FS, cfg.Dir))
	cfg.setDefaults(target)

	if cfg.RequireState {
		states, err := target.listStates()
		if err != nil {
			return summary, err
		}
		if len(states) == 0 {
			return summary, ErrVanished
		}
	}

	if err := target.makeDir(blocksDir); err != nil {
		return summary, err
	}
	lock, err := target.lock()
	if err != nil {
		return summary, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()

	err = withIndex(cfg.ScratchFS, cfg.Scratch, func(i *index) error {
		w := &writer{cfg: cfg, src: src, index: i, target: target, cars: carCache{target: target}}
		defer w.close()
		if err := w.findDamagedCARs(ctx); err != nil {
			return err
		}
		if err := w.indexExistingBlocks(); err != nil {
			return err
		}
		err := w.run(ctx)
		summary = w.summary
		return err
	})
	return summary, err
}

// A writer holds the working data of one call of Write.
type writer struct {
	cfg     Config
	src     Source
	target  *Target
	index   *index
	cars    carCache
	summary Summary

	previous  Header // header of the previous state; its number (State) is 0 if there is none
	nextCAR   uint64
	carSizes  map[uint64]int64 // sizes of the usable CAR files
	liveBytes map[uint64]int64 // bytes per CAR file that the new state refers to
	resized   map[uint64]bool  // CAR files whose size differs from the last state's record, or that are damaged
	damaged   map[uint64]bool  // CAR files with known bad blocks
	gen       uint32           // counts this run's snapshots, and marks their blocks in the index
	car       *carWriter       // the CAR file being written, or nil
	uploads   []chan error     // the results of the uploads in progress

	ledgerFile *stateWriter
	rawHeader  []byte
	secrets    []string // the names of the state's secrets files
	metadata   *metadataWriter
	pieces     previousPieces
	rootCount  int

	fromChanges    map[uint64]bool // the CAR files that only change sets have used so far
	damagedChanges []string        // as in the condition
	isFollower     bool            // it copies the blocks of change sets
	hurryAfter     time.Time       // see Follower.HurryAfter
}

func (w *writer) spool() folder { return folder{w.cfg.ScratchFS, w.cfg.Scratch} }

func (w *writer) policy() Retention { return cmp.Or(w.cfg.Retention, w.previous.Policy()) }

func (w *writer) close() {
	w.awaitUploads(0) // only a run that has already failed has any
	w.cars.close()
	w.metadata.discard()
	if w.car != nil {
		w.car.f.discard()
	}
	if w.ledgerFile != nil {
		w.ledgerFile.f.discard()
	}
}

// indexExistingBlocks indexes the blocks that the folder already has: those of the previous state, and those in intact
// CAR files of an interrupted run.
func (w *writer) indexExistingBlocks() error {
	w.carSizes = make(map[uint64]int64)
	w.resized = make(map[uint64]bool)
	w.fromChanges = make(map[uint64]bool)

	base, err := w.openPrevious()
	if err != nil {
		return err
	}
	w.pieces = previousPieces{generation: base, files: map[uint64]bool{}}
	if w.previous.Folder != "" && w.previous.Cluster != w.cfg.Cluster {
		return fmt.Errorf("%s belongs to %s, cluster %s: %w",
			w.target, w.previous.Organisation, w.previous.Cluster, ErrForeign)
	}
	if err := w.checkNotDiverged(); err != nil {
		return err
	}

	if w.previous.Folder == "" {
		w.previous.Folder = randomID()
	}

	files, err := w.target.listCARs()
	if err != nil {
		return err
	}
	if base != nil {
		if err := w.indexPreviousState(base.Header.State, files); err != nil {
			return err
		}
		if err := w.adoptChanges(base); err != nil {
			return err
		}
	}
	return w.adoptCARs(files)
}

// adoptCARs reuses the CAR files of interrupted runs, and chooses the number of the next one. It ignores older files
// that the previous generation does not use, because pruning may remove them at any time.
func (w *writer) adoptCARs(files []fileInfo) error {
	first := firstCARAfter(w.previous.State)
	end := first + followerCARs
	w.nextCAR = first
	for _, file := range files {
		if file.number < first || file.number >= firstCARAfter(w.previous.State+1) || w.fromChanges[file.number] {
			continue
		}
		if file.number < end {
			w.nextCAR = file.number + 1
		}
		if err := w.adoptCAR(file); err != nil {
			return err
		}
	}
	if w.target.remote { // keep concurrent runs apart, even if the server ignores the condition of an upload
		w.nextCAR += mathrand.Uint64N((end-w.nextCAR)/256 + 1)
	}
	return nil
}

// checkNotDiverged rejects a folder that both a restored cluster and its original write to. It compares the
// times at which the previous writer and this cluster were restored; the zero time means never.
func (w *writer) checkNotDiverged() error {
	theirRestore, ourRestore := w.previous.Restored, w.cfg.Restored
	switch {
	case theirRestore.After(ourRestore):
		return fmt.Errorf("%w: a cluster that was restored on %s has written to it, and this cluster is the original",
			ErrDiverged, theirRestore.Format(time.RFC3339))
	case w.cfg.IsKnown != nil && w.cfg.IsKnown(w.previous):
	case theirRestore.Before(ourRestore) && w.previous.At.After(ourRestore) && !w.cfg.RolledBack:
		return fmt.Errorf("%w: node %s of the original cluster wrote to it on %s, after this cluster was restored",
			ErrDiverged, w.previous.Node, w.previous.At.Format(time.RFC3339))
	}
	return nil
}

// unusedGen marks an indexed block that no snapshot of this run has needed yet.
const unusedGen = 0

// indexPreviousState indexes the blocks of the previous state. It skips those of a missing CAR file, so they are
// fetched again. If a file's size has changed, it keeps the blocks that still verify, because the cluster may have lost
// them.
func (w *writer) indexPreviousState(generation uint64, files []fileInfo) error {
	if err := w.findUntouched(generation, files); err != nil {
		return err
	}
	sizes := map[uint64]int64{}
	for _, file := range files {
		sizes[file.number] = file.size
	}
	return w.target.visitState(generation, visitor{
		piece:         w.indexPiece,
		lostLocations: w.distrustPieces,
		car: func(number uint64, size int64) error {
			if actual, exists := sizes[number]; exists {
				w.carSizes[number] = actual
				w.resized[number] = w.resized[number] || actual != size || w.damaged[number]
			}
			return nil
		},
		block: func(loc location, c cid.Cid) error {
			if _, exists := w.carSizes[loc.car]; !exists {
				return nil
			}
			if w.resized[loc.car] {
				_, err := w.readAt(loc, c)
				if errors.Is(err, ErrDamaged) {
					return nil // leave the block out of the index, so that it is fetched again
				}
				if err != nil {
					return err
				}
			}
			return w.index.putBlock(c, unusedGen, loc)
		},
	})
}

// adoptCAR verifies a CAR file that no state refers to, and indexes its blocks up to the first damaged one.
func (w *writer) adoptCAR(file fileInfo) error {
	f, err := w.target.open(file.name)
	if err != nil {
		return err
	}
	defer f.Close()

	errPieces := errors.New("the file has pieces, which are useless without their ledger file")
	_, intact, err := scanCAR(f, func(c cid.Cid, offset int64, length int) error {
		if isPiece(c) {
			return errPieces
		}
		if _, _, ok, err := w.index.block(c); ok || err != nil {
			return err
		}
		return w.index.putBlock(c, unusedGen, location{car: file.number, offset: offset, length: length})
	})
	if errors.Is(err, errPieces) {
		return nil
	}
	w.carSizes[file.number] = file.size
	w.resized[file.number] = !intact // so that it is repacked
	return err
}

func randomID() string {
	var b [16]byte
	rand.Read(b[:])
	return strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(b[:]))
}

// run takes a snapshot, copies its blocks and commits it. It starts again if a file is deleted meanwhile.
func (w *writer) run(ctx context.Context) error {
	// Views counts the snapshots taken so far.
	for w.summary.Views < maxSnapshots {
		w.summary.Views++
		if err := w.writeSnapshot(ctx); err != nil {
			return fmt.Errorf("read the ledger: %w", err)
		}
		err := w.copyBlocks(ctx)
		if errors.Is(err, errRootDeleted) { // retry with a newer snapshot, which lacks that root
			if err := w.finishCAR(); err != nil { // make the blocks written so far readable
				return err
			}
			continue
		}
		if err != nil {
			return err
		}

		if err := w.commit(ctx); err != nil {
			return err
		}
		if missing := w.summary.Header.MissingBlocks; missing > 0 {
			return incompleteError{missing}
		}
		return nil
	}
	return fmt.Errorf("giving up after %d attempts: %w", w.summary.Views, errRootDeleted)
}

// writeSnapshot starts a new ledger file and writes a snapshot of the source to it.
func (w *writer) writeSnapshot(ctx context.Context) error {
	if w.ledgerFile != nil {
		w.ledgerFile.f.discard()
	}

	w.metadata.discard()
	w.metadata = nil
	if err := w.resetSnapshot(); err != nil {
		return err
	}
	if err := w.src.State(ctx, sink{w}); err != nil {
		return err
	}
	if w.metadata == nil {
		return errors.New("backup source did not call Begin")
	}
	return w.metadata.finishLedger()
}

// resetSnapshot forgets the roots and the live blocks of the previous snapshot.
func (w *writer) resetSnapshot() error {
	w.gen++
	w.liveBytes = make(map[uint64]int64)
	w.rootCount = 0
	w.summary.Entries = 0
	w.summary.Contents = 0
	w.summary.Blocks = 0
	w.summary.Bytes = 0
	w.summary.Incomplete = nil
	for _, prefix := range []byte{prefixRoot, prefixIncompleteRoot, prefixIncompleteManifest, prefixMissing, prefixLocation} {
		if err := w.index.clear(prefix); err != nil {
			return err
		}
	}
	return nil
}

// A sink writes the source's snapshot to the ledger file, and its roots to the index.
type sink struct{ w *writer }

var _ StateSink = sink{}

func (s sink) Begin(h Header, secret []byte) error {
	w := s.w
	h.Folder = w.previous.Folder
	h.State = w.previous.State + 1
	h.Incarnation = w.cfg.Incarnation
	h.Retention = w.policy()
	h.KeepEarlier = w.keepEarlier(h.At)
	h.Salt = make([]byte, saltSize)
	rand.Read(h.Salt)
	raw, err := json.Marshal(h)
	if err != nil {
		return err
	}

	w.summary.Header = h
	w.rawHeader = raw
	w.metadata = &metadataWriter{w: w, secret: bytes.Clone(secret), used: map[uint64]int64{}}
	return w.metadata.begin()
}

func (s sink) Entry(key, value []byte) error {
	s.w.summary.Entries++
	return s.w.metadata.addEntry(key, value)
}

func (s sink) Root(root cid.Cid) error {
	s.w.rootCount++
	return s.w.index.put(append([]byte{prefixRoot}, root.Bytes()...), nil)
}
