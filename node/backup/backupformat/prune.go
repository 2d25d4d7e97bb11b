package backupformat

import (
	"cmp"
	"errors"
	"maps"
	"slices"
)

// PruneOptions configure Prune.
type PruneOptions struct {
	Retention Retention // the zero value means the policy of the newest generation
	DryRun    bool      // only report what would be removed
}

// Pruned is the result of Prune.
type Pruned struct {
	Remaining Inventory
	Retention Retention // the policy that was applied
	Removed   []uint64  // generations
	Protected []uint64  // generations that are due, but that the credentials or an object lock did not allow to remove
	Bytes     int64     // size of the removed CAR files
}

// Prune removes the generations that the retention policy does not keep, and then the files that no generation needs.
// It needs no keys, and can be interrupted at any point. In a bucket it can run during a backup; in a folder it fails
// if one is running. While a generation is unreadable, no CAR file is removed.
func (t *Target) Prune(opts PruneOptions) (result Pruned, err error) {
	// Do not create a lock file in an unrelated folder.
	if _, err := t.Find(Selector{}); err != nil && !errors.Is(err, ErrDamaged) {
		return result, err
	}
	if opts.DryRun {
		return (&Target{storage: dryRun{t.storage}, name: t.name, remote: t.remote}).prune(opts.Retention)
	}
	lock, err := t.lock()
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	result, err = t.prune(opts.Retention)
	if err == nil {
		// The credentials may only be allowed to delete. The next run then updates the condition.
		_ = t.record(func(c *conditionFile) { c.forget(result.Remaining.lacks) })
	}
	return result, err
}

type dryRun struct{ storage }

func (dryRun) remove(string) error { return nil }

func (t *Target) prune(policy Retention) (result Pruned, err error) {
	inventory, cars, err := t.survey()
	if err != nil {
		return result, err
	}
	result.Retention = cmp.Or(policy, inventory.Newest().Policy())
	if err := result.Retention.Validate(); err != nil {
		return result, err
	}

	kept := result.Retention.keep(inventory.Generations)
	t.announceRemoval(inventory, kept)
	if err := t.withdrawKept(inventory.Generations, kept); err != nil {
		return result, err
	}
	for _, h := range inventory.Generations {
		if kept[h.State] {
			continue
		}
		switch err := t.removeGeneration(h.State); {
		case errors.Is(err, errProtected):
			result.Protected = append(result.Protected, h.State)
			kept[h.State] = true
		case err != nil:
			return result, err
		default:
			result.Removed = append(result.Removed, h.State)
			delete(cars, h.State)
		}
	}
	if err := t.withdrawKept(inventory.Generations, kept); err != nil { // a run may have ended meanwhile
		return result, err
	}
	inventory.Generations = slices.DeleteFunc(inventory.Generations, func(h Header) bool { return !kept[h.State] })
	givenUp, err := t.pruneGivenUp(&inventory)
	if err != nil {
		return result, err
	}
	result.Removed = union(result.Removed, givenUp)
	for _, number := range inventory.Unreadable {
		kept[number] = true // its refs file is the evidence of a lost ledger file
	}
	result.Remaining = inventory

	newest := inventory.Newest().State
	// If the newest generation is damaged, a run in progress may have started from an older one.
	if len(inventory.Unreadable) == 0 && !inventory.Newest().damaged {
		result.Bytes, err = t.pruneCARs(inventory.Newest(), cars)
	}
	var listErr error
	result.Remaining.OldestChanges, listErr = t.oldestChanges()
	return result, errors.Join(err, listErr, t.pruneCompanions(newest, kept), t.pruneJournal(), t.pruneConditions())
}

// pruneCARs removes the superseded change sets and the CAR files that nothing uses, and returns the size of the latter. It
// spares the files that were written after the newest generation, because change sets and an unfinished run need them.
func (t *Target) pruneCARs(newest Header, cars map[uint64][]uint64) (int64, error) {
	ofChanges, err := t.pruneChanges(newest)
	if err != nil {
		return 0, err
	}
	used := map[uint64]bool{}
	for _, numbers := range append(slices.Collect(maps.Values(cars)), ofChanges) {
		for _, number := range numbers {
			used[number] = true
		}
	}
	files, err := t.listCARs()
	if err != nil {
		return 0, err
	}
	repairs, err := t.listRepairs()
	if err != nil {
		return 0, err
	}
	files = append(files, repairs...)
	return t.removeExcept(files, func(f fileInfo) bool { return used[f.number] || f.number >= firstCARAfter(newest.State) })
}

// pruneCompanions removes the refs files and supplements of the generations that are gone.
func (t *Target) pruneCompanions(newest uint64, kept map[uint64]bool) error {
	files, err := t.listNumbered(statePrefix, parseRefsName)
	if err != nil {
		return err
	}
	supplements, err := t.listNumbered(supplementPrefix, parseSupplementName)
	if err != nil {
		return err
	}
	files = append(files, supplements...)
	_, err = t.removeExcept(files, func(f fileInfo) bool { return kept[f.number] || f.number > newest })
	return err
}

// removeExcept removes files, oldest first, and returns their size. After several protected files in a row, most newer ones are
// protected too, so it tries the rest only in batches.
func (t *Target) removeExcept(files []fileInfo, needed func(fileInfo) bool) (size int64, err error) {
	const maxRefusals, minBatch = 8, 16
	files = slices.DeleteFunc(slices.Clone(files), needed)
	b, isBucket := t.storage.(bucket)
	var removed map[string]bool // by the last batch
	batchEnd, refusals := 0, 0
	for i, file := range files {
		var err error
		if !removed[file.name] {
			err = t.remove(file.name)
		}
		if errors.Is(err, errProtected) {
			if refusals++; refusals == maxRefusals {
				return size + t.removeInBatches(files[i+1:], removed), nil
			}
			continue
		}
		if err != nil {
			return size, err
		}
		refusals = 0
		size += file.size
		if isBucket && i >= batchEnd && len(files)-i > minBatch { // this file has shown that a batch may succeed
			batchEnd = min(i+1+pageSize, len(files))
			removed = b.tryRemove(files[i+1 : batchEnd])
		}
	}
	return size, nil
}

// removeInBatches removes those files that are not protected, if the storage has batches. An old file that was in use for long can
// stay locked after newer ones have expired. It returns the size of the removed files, including those that are in gone already.
func (t *Target) removeInBatches(files []fileInfo, gone map[string]bool) (size int64) {
	b, isBucket := t.storage.(bucket)
	if !isBucket {
		return 0
	}
	for batch := range slices.Chunk(files, pageSize) {
		removed := b.tryRemove(batch)
		for _, file := range batch {
			if removed[file.name] || gone[file.name] {
				size += file.size
			}
		}
	}
	return size
}
