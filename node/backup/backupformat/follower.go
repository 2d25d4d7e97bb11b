package backupformat

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
)

// This file appends change sets to a target, between its generations and during their runs.

// maxUnindexed bounds the content that a Follower may upload although the target has it.
const maxUnindexed = 64 << 20

// A ChangeSource is a Source that also knows which ledger entries have changed.
type ChangeSource interface {
	Source
	// Snapshot calls fn with the current state. since is the ledger index of the target's latest state, or 0 if that is from
	// another Incarnation.
	Snapshot(ctx context.Context, since uint64, fn func(Snapshot) error) error
	// Covers reports whether change sets include a key.
	Covers(key []byte) bool
	// RootOf returns the root that a ledger key records, if any.
	RootOf(key []byte) (cid.Cid, bool)
	Keys() Keys
	// Announce is called before the first change set after a generation is written.
	Announce(ctx context.Context, generation Header) error
}

// A Snapshot is one consistent state of the ledger.
type Snapshot struct {
	Header Header // as for StateSink.Begin
	Secret []byte
	Ledger interface {
		Get(key []byte) ([]byte, bool)
		Scan(from, to []byte) iter.Seq2[[]byte, []byte]
	}
	// Changed lists the covered keys that have changed after the ledger index From, in order. Unless From is the index that
	// was requested, the whole ledger is also compared with the target.
	Changed []string
	From    uint64
}

// A Follower appends change sets. It is not safe for concurrent use.
type Follower struct {
	w   *writer // copies the blocks
	src ChangeSource

	base    *Backup // the newest generation; nil until the target has been read
	chain   chain
	written [][]byte            // the IDs of the last change set, and of the attempts since
	indexed map[uint64]fileInfo // the CAR files at the time when the index was built; nil before
}

// Follow calls fn with a Follower for cfg.Target. It also uses cfg.Cluster, Restored, Incarnation, CARSize and the scratch
// directory, which must not be that of a run.
func Follow(cfg Config, src ChangeSource, fn func(*Follower) error) error {
	cfg.CARSize = cmp.Or(cfg.CARSize, 32<<20) // syncing a larger file would stall other writes to the disk
	cfg.setDefaults(cfg.Target)
	return withIndex(cfg.ScratchFS, cfg.Scratch, func(i *index) error {
		w := &writer{cfg: cfg, src: src, index: i, target: cfg.Target, cars: carCache{target: cfg.Target}, isFollower: true}
		defer w.close()
		return fn(&Follower{w: w, src: src})
	})
}

// HurryAfter keeps uploads from overlapping until a time, so that they take only one core.
func (f *Follower) HurryAfter(t time.Time) { f.w.hurryAfter = t }

// Reload makes the next Append read the target first. It must be called after a generation has been published, because
// pruning spares only the files that it and the change sets before it use.
func (f *Follower) Reload() { f.base = nil }

// Append brings the target up to date, and returns the header of its latest state, with the number and the missing blocks of
// its newest generation. It writes nothing if the source reports no change. After an error it can be called again, and reuses
// the CAR files that were finished.
func (f *Follower) Append(ctx context.Context) (Header, error) {
	w := f.w
	err := f.load(ctx)
	for attempt := 1; err == nil; attempt++ {
		err = f.appendSnapshot(ctx)
		if !errors.Is(err, errRootDeleted) || attempt == maxSnapshots {
			break
		}
		err = w.finishCAR()
	}
	if err != nil {
		w.close()
		w.car = nil
		f.Reload()
		return Header{}, err
	}
	w.cars.close()
	latest := f.chain.tip.header
	latest.State = f.base.Header.State
	latest.MissingBlocks = f.base.Header.MissingBlocks
	return latest, nil
}

// load finds the target's latest state, and the CAR files that the next change set may use.
func (f *Follower) load(ctx context.Context) error {
	w, t := f.w, f.w.target
	if f.base != nil && (t.remote || f.hasTip()) {
		return nil
	}
	base, err := t.Open(Selector{})
	switch {
	case errors.Is(err, ErrNone):
		return ErrVanished
	case err != nil:
		return err
	case base.Header.Cluster != w.cfg.Cluster:
		return fmt.Errorf("%s: %w", t, ErrForeign)
	case !base.Header.Restored.Equal(w.cfg.Restored):
		return fmt.Errorf("%s has no generation since the last restore or rollback: %w", t, ErrNoGeneration)
	}
	if err := w.findDamagedCARs(ctx); err != nil {
		return err
	}
	f.chain, err = base.readChain(w.damagedChanges...)
	if err != nil {
		return err
	}
	if err := t.makeDir(changesDir); err != nil {
		return err
	}
	if err := f.findCARs(base); err != nil {
		return err
	}
	if err := f.src.Announce(ctx, base.Header); err != nil {
		return err
	}
	f.base = base
	return nil
}

// hasTip reports whether a folder still has the latest state. Disks may take turns at one mount point.
func (f *Follower) hasTip() bool {
	tip := f.chain.tip.file
	files, _ := f.w.target.list(cmp.Or(tip.name, stateName(f.base.Header.State)))
	return len(files) > 0 && (tip.name == "" || hasFile(files, tip))
}

// isOwn reports whether the source's ledger has had the target's latest state since its last start.
func (f *Follower) isOwn() bool {
	tip := f.chain.tip
	if tip.previous == nil {
		return tip.header.Incarnation == f.w.cfg.Incarnation
	}
	return slices.ContainsFunc(f.written, func(id []byte) bool { return bytes.Equal(id, tip.id()) })
}

// findCARs sets w.carSizes to the files that pruning spares while base is the newest generation. Building the index
// takes time in proportion to the whole target, so that waits until runs have added maxUnindexed bytes.
func (f *Follower) findCARs(base *Backup) error {
	w, t := f.w, f.w.target
	spared := map[uint64]bool{}
	for _, s := range f.chain.sets() {
		for number := range s.cars {
			spared[number] = true
		}
	}
	err := t.visitState(base.Header.State, visitor{car: func(number uint64, _ int64) error {
		spared[number] = true
		return nil
	}})
	files, listErr := t.listCARs()
	if err := cmp.Or(err, listErr); err != nil {
		return err
	}

	w.carSizes, w.resized = map[uint64]int64{}, map[uint64]bool{}
	var leftOver []fileInfo
	var unindexed int64
	for _, file := range files {
		if _, isIndexed := f.indexed[file.number]; !isIndexed && spared[file.number] && !isFollowerCAR(file.number) {
			unindexed += file.size
		}
		isLeftOver := !spared[file.number] && isFollowerCAR(file.number) && file.number >= firstCARAfter(base.Header.State)
		if (spared[file.number] || isLeftOver) && !w.damaged[file.number] {
			w.carSizes[file.number] = file.size
		}
		if isLeftOver {
			leftOver = append(leftOver, file)
		}
	}
	// A random start keeps a number from being used for two files, even by a copy of this node.
	w.nextCAR = firstCARAfter(base.Header.State) + followerCARs + mathrand.Uint64N(followerCARs/2)
	if f.indexed != nil && f.isOwn() && unindexed < maxUnindexed && !slices.ContainsFunc(files, f.isReplaced) {
		return nil
	}
	f.indexed = nil
	if err := f.buildIndex(base, leftOver); err != nil {
		return err
	}
	f.indexed = map[uint64]fileInfo{}
	for _, file := range files {
		f.indexed[file.number] = file
	}
	return nil
}

// isReplaced reports whether the index describes another file with the same number, as on another disk.
func (f *Follower) isReplaced(file fileInfo) bool {
	indexed, exists := f.indexed[file.number]
	return exists && (indexed.size != file.size || !f.w.target.remote && !indexed.modified.Equal(file.modified))
}

// buildIndex includes the blocks in the CAR files of change sets that were never finished.
func (f *Follower) buildIndex(base *Backup, leftOver []fileInfo) error {
	w := f.w
	if err := w.index.clear(prefixBlock); err != nil {
		return err
	}
	if err := w.target.removeUnfinishedChanges(); err != nil {
		return err
	}
	base.changes.sets = f.chain.sets()
	err := base.visitBlocks(visitor{
		block:         func(loc location, c cid.Cid) error { return w.index.putBlock(c, unusedGen, loc) },
		lostLocations: func(piece, error) error { return nil },
	})
	for _, file := range leftOver {
		if err == nil {
			err = w.adoptCAR(file)
		}
	}
	return err
}

func (t *Target) removeUnfinishedChanges() error {
	f, isFolder := t.storage.(folder)
	if !isFolder {
		return nil
	}
	if err := f.cleanUp(changesDir+"/", func(string) bool { return true }); err != nil {
		return err
	}
	return f.cleanUp(blocksDir+"/", isUnfinishedFollowerCAR)
}

func isUnfinishedFollowerCAR(name string) bool {
	stem, _, _ := strings.Cut(name, ".")
	number, isCAR := parseCARPath(stem + ".car")
	return isCAR && isFollowerCAR(number)
}

// appendSnapshot writes one change set. The entries go to the scratch directory first, so that the snapshot is not held
// while the target is written.
func (f *Follower) appendSnapshot(ctx context.Context) error {
	w := f.w
	spooled, err := w.spool().createTemp(changesDir)
	if err != nil {
		return err
	}
	defer spooled.discard()
	if err := w.resetSnapshot(); err != nil {
		return err
	}

	var since uint64
	if f.isOwn() {
		since = f.chain.tip.header.Index
	}
	out := newStateWriter(spooled, stateVersion)
	var next *changeSet
	err = f.src.Snapshot(ctx, since, func(s Snapshot) (err error) {
		if mustCompare := since == 0 || s.From != since; mustCompare || len(s.Changed) > 0 {
			next, err = f.writeEntries(out, s, mustCompare)
		}
		return err
	})
	if err != nil || next == nil {
		return err
	}

	if err := f.copyRoots(ctx); err != nil {
		return err
	}
	err = w.eachByCAR(func(number uint64) error {
		next.cars[number] = w.carSizes[number]
		return out.writeRecord(recCAR, encodeCARRecord(number, w.carSizes[number]))
	}, func(loc location, id []byte) error { return out.writeRecord(recBlock, encodeBlockRecord(loc, id)) })
	if err != nil {
		return err
	}
	if err := out.finish(); err != nil {
		return err
	}
	next.file.size = out.size
	if next.header.secretsStem() != f.chain.tip.header.secretsStem() {
		if _, err := w.target.storeSecrets(next.header); err != nil {
			return err
		}
	}
	return f.publish(next, io.NewSectionReader(spooled, 0, out.size))
}

// writeEntries writes the header and the entries of the next change set, and adds their roots to the index.
func (f *Follower) writeEntries(out *stateWriter, s Snapshot, mustCompare bool) (*changeSet, error) {
	tip, h := f.chain.tip, s.Header
	h.Folder = f.base.Header.Folder
	h.State = f.base.Header.State
	h.Incarnation = f.w.cfg.Incarnation
	h.Changes = &changeLink{Number: f.chain.lastNumber + 1, Follows: tip.id(), From: s.From}
	h.Salt = make([]byte, saltSize)
	rand.Read(h.Salt)
	raw, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if err := out.writeRecord(recHeader, raw); err != nil {
		return nil, err
	}

	sealed := &sealer{aead: ledgerAEAD(s.Secret, h.Salt, raw), emit: func(p []byte) error { return out.writeRecord(recLedger, p) }}
	add := func(key []byte, current side) error {
		if !current.exists {
			return sealed.addEntry(key, []byte{entryDeleted})
		}
		if root, isRoot := f.src.RootOf(key); isRoot {
			if err := (sink{f.w}).Root(root); err != nil {
				return err
			}
		}
		return sealed.addEntry(key, append([]byte{entryPresent}, current.value...))
	}
	eachChange := eachListedChange
	if mustCompare {
		eachChange = f.eachDifference
	}
	if err := eachChange(s, add); err != nil {
		return nil, err
	}
	file := fileInfo{name: changesName(h.State, h.Changes.Number)}
	return &changeSet{file: file, header: h, raw: raw, cars: map[uint64]int64{}, previous: tip}, sealed.finish()
}

func eachListedChange(s Snapshot, fn func(key []byte, current side) error) error {
	for _, key := range s.Changed {
		value, exists := s.Ledger.Get([]byte(key))
		if err := fn([]byte(key), side{value, exists}); err != nil {
			return err
		}
	}
	return nil
}

// eachDifference includes the listed keys even if they have changed back, because a running generation may have another value.
func (f *Follower) eachDifference(s Snapshot, fn func(key []byte, current side) error) error {
	spool := f.w.spool()
	f.base.changes = laterChanges{sets: f.chain.sets(), scratch: folder{spool.fs, spool.path("comparison")}}
	saved := func(each func(key, value []byte) error) error { return f.base.Ledger(f.src.Keys(), each) }
	err := join(saved, s.Ledger.Scan(nil, nil), func(key []byte, old, current side) error {
		_, isListed := slices.BinarySearch(s.Changed, string(key))
		if isListed || old.exists == current.exists && bytes.Equal(old.value, current.value) || !f.src.Covers(key) {
			return nil
		}
		return fn(key, current)
	})
	if err != nil {
		return err
	}
	return eachListedChange(s, fn)
}

// copyRoots makes the blocks of the change set durable. It accepts only those as missing that the generation lacks too.
func (f *Follower) copyRoots(ctx context.Context) error {
	w := f.w
	err := w.index.eachCID(prefixRoot, func(root cid.Cid) error {
		complete, err := w.copyRoot(ctx, &rootPass{root: root, failuresLeft: 1})
		if err != nil || complete {
			return err
		}
		if _, err := w.copyRoot(ctx, &rootPass{root: root, recordMissing: true}); err != nil {
			return err
		}
		err = w.target.visitState(f.base.Header.State, visitor{missing: func(c cid.Cid) {
			_ = w.index.delete(cidKey(prefixMissing, c)) // otherwise the change set fails below
		}})
		if err != nil {
			return err
		}
		return w.index.eachCID(prefixMissing, func(cid.Cid) error { return fmt.Errorf("content %s: %w", root, ErrUnavailable) })
	})
	finishErr := w.finishCAR() // also after a failure, because the index already names the blocks in it
	return cmp.Or(err, finishErr)
}

func (f *Follower) publish(next *changeSet, content io.Reader) error {
	file, err := f.w.target.create(next.file.name, f.w.spool())
	if err != nil {
		return err
	}
	defer file.discard()
	buffered := bufio.NewWriter(file)
	if _, err := io.Copy(buffered, content); err != nil {
		return err
	}
	if err := buffered.Flush(); err != nil {
		return err
	}

	const maxAttempts = 8 // that are remembered; an error does not prove that the file is absent
	f.written = append(f.written[max(0, len(f.written)-maxAttempts):], next.id())
	if err := file.publish(); err != nil {
		return fmt.Errorf("write %s: %w", next.file.name, err)
	}
	f.chain = chain{tip: next, lastNumber: next.header.Changes.Number}
	return nil
}
