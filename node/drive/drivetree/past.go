package drivetree

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// PastState is the state of a drive and its nested folders at an earlier time, except for the entries that have since been
// permanently deleted or moved elsewhere. It is computed by undoing the later changes, so its cost is proportional to their number.
// Each entry has the Drive that it is in now.
type PastState struct {
	tx       authz.Reader
	drives   map[authz.AccountID]bool
	previous map[authz.FileID]Entry          // past state of changed entries; no Parent if it did not exist
	byParent map[authz.FileID][]authz.FileID // the same entries, by past parent
}

// maxClockSkew is the largest assumed difference between the clocks of the nodes that timestamp changes.
const maxClockSkew = time.Hour

// AsOf returns the state of an outermost drive at the given time. The changes since then must not have been pruned from the
// change feeds. index is the last Raft log entry that tx includes. In each drive, no change before start is undone.
func AsOf(tx authz.Reader, outermost authz.AccountID, at time.Time, index uint64, start func(drive authz.AccountID) Position) (PastState, error) {
	p := PastState{
		tx: tx, drives: map[authz.AccountID]bool{},
		previous: map[authz.FileID]Entry{}, byParent: map[authz.FileID][]authz.FileID{},
	}
	first := map[authz.FileID]numberedChange{}
	for _, drive := range append(NestedBelow(tx, Resource{outermost, SharedTop(outermost)}), outermost) {
		p.drives[drive] = true
		if err := addFirstChanges(tx, first, drive, at, index, start(drive)); err != nil {
			return p, err
		}
	}

	inOrder := func(a, b numberedChange) int { return bytes.Compare(a.position[:], b.position[:]) }
	for _, c := range slices.SortedFunc(maps.Values(first), inOrder) {
		e := stateBeforeChange(&c.record, outermost, at)
		// A folder gets a new entry when it is shared. It may have been moved or renamed under its old one.
		if private, changed := p.previous[SharedTop(e.Shared)]; e.Shared != "" && changed {
			e.Parent = private.Parent
			e.Name = private.Name
		}
		if c.Kind == Changed && c.OtherDrive != "" { // otherwise its departure would have come first
			e.Parent = ""
		}
		p.previous[e.ID] = e
		if e.Parent != "" {
			p.byParent[e.Parent] = append(p.byParent[e.Parent], e.ID)
		}
	}
	return p, nil
}

type numberedChange struct {
	record
	position Position
}

// addFirstChanges notes each entry's first change in a drive since a time, unless it has an earlier one.
func addFirstChanges(
	tx authz.Reader, first map[authz.FileID]numberedChange, drive authz.AccountID, at time.Time, index uint64, start Position,
) error {
	prefix := drivePrefix(changeKeys, drive)
	from, err := firstChangeAfter(tx, prefix, at, index)
	if err != nil {
		return err
	}
	if earliest := slices.Concat(prefix, start[:], []byte{0}); bytes.Compare(earliest, from) > 0 {
		from = earliest
	}
	// The changes that follow the first count whatever their timestamps, so that the result is a state that the drive really had.
	for k, data := range tx.Scan(from, replication.PrefixEnd(prefix)) {
		c := numberedChange{position: Position(k[len(prefix):])}
		if err := replication.Unmarshal(data, &c.record); err != nil {
			return fmt.Errorf("change %x: %w", k, err)
		}
		if c.OnlyAccess && c.Shared == "" {
			continue
		}
		if known, ok := first[authz.FileID(c.ID)]; !ok || bytes.Compare(c.position[:], known.position[:]) < 0 {
			first[authz.FileID(c.ID)] = c
		}
	}
	return nil
}

// firstChangeAfter returns the key of the first change that was made after a time, or the end of the drive's changes.
// Where timestamps contradict the order in the ledger, the order counts.
func firstChangeAfter(tx authz.Reader, prefix []byte, at time.Time, index uint64) ([]byte, error) {
	from, err := changeKeyAtTime(tx, prefix, at.Add(-maxClockSkew), index)
	if err != nil {
		return nil, err
	}
	clocks, end := timeline.Load(tx), replication.PrefixEnd(prefix)
	var first []byte
	var isCertain bool // a clock that is not known to have been wrong has dated a change after at
	for k, data := range tx.Scan(from, end) {
		var r record
		if err := replication.Unmarshal(data, &r); err != nil {
			return nil, fmt.Errorf("change %x: %w", k, err)
		}
		made, wasWrong := timeOfChange(clocks, r.At, binary.BigEndian.Uint64(k[len(prefix):]), at)
		switch {
		case made.After(at):
			if first == nil {
				first = slices.Clone(k)
			}
			isCertain = isCertain || !wasWrong
		case !wasWrong && (!isCertain || made.Before(at.Add(-maxClockSkew))): // the changes before it are older too
			first, isCertain = nil, false
		}
	}
	if first == nil {
		return end, nil
	}
	return first, nil
}

// timeOfChange estimates when a change was made, for comparison with at.
func timeOfChange(clocks timeline.Timeline, dated time.Time, index uint64, at time.Time) (_ time.Time, wasWrong bool) {
	made, wasWrong := clocks.ActualAt(dated, index)
	return made, wasWrong || timeline.IsUnset(dated) && !timeline.IsUnset(at)
}

// stateBeforeChange returns an entry as it was at the given time, from its first later change. Parent is empty if the
// entry did not exist yet or was in the trash.
func stateBeforeChange(change *record, drive authz.AccountID, at time.Time) Entry {
	entry := change.entry(drive, authz.FileID(change.Parent))
	previous := change.Was
	if previous == nil { // a deletion, which records the previous state itself
		return entry
	}

	isNew := previous.Parent == ""
	if isNew && entry.Parent == Attachments && !entry.Created.After(at) {
		return entry // the attachment existed before it got its entry
	}
	if isNew && entry.Shared != "" && !entry.Created.After(at) {
		return entry // the folder existed, and its owner got this entry for it when they shared it
	}
	if isNew || previous.Parent == string(Trash) {
		entry.Parent = ""
		return entry
	}

	entry.Parent = authz.FileID(previous.Parent)
	entry.Name = previous.Name
	if previous.Version != entry.Version {
		entry.Newest = Newest{Version: previous.Version}
	}
	return entry
}

// changeKeyAtTime returns a key that precedes all changes made after the given time, and few earlier ones. It does a binary
// search over log indexes.
func changeKeyAtTime(tx authz.Reader, prefix []byte, at time.Time, index uint64) ([]byte, error) {
	key := func(number uint64) []byte { return binary.BigEndian.AppendUint64(slices.Clone(prefix), number) }
	clocks := timeline.Load(tx)
	low, high := uint64(0), index+1
	for low < high {
		middle := low + (high-low)/2
		changeKey, data, found := firstInRange(tx, key(middle), replication.PrefixEnd(prefix))
		if !found {
			high = middle
			continue
		}
		var change record
		if err := replication.Unmarshal(data, &change); err != nil {
			return nil, fmt.Errorf("change %x: %w", changeKey, err)
		}
		changeIndex := binary.BigEndian.Uint64(changeKey[len(prefix):])
		if made, wasWrong := timeOfChange(clocks, change.At, changeIndex, at); !wasWrong && made.Before(at) {
			low = changeIndex + 1
		} else {
			high = middle
		}
	}
	return key(low), nil
}

// List is like the package-level List, for the past state. If a file has had new versions since, only the Version field
// of its Newest is set.
func (p PastState) List(drive authz.AccountID, folder authz.FileID, after string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		changed := p.changedIn(folder, filename.Fold(after))
		// yieldChanged consumes the first item of changed, and reports whether to continue.
		yieldChanged := func() bool {
			e, err := p.Find(changed[0].id)
			changed = changed[1:]
			return errors.Is(err, ErrNotFound) || yield(e, err)
		}

		// Merge two sorted lists: the current children that are unchanged, and the past children that have changed.
		for e, err := range List(p.tx, drive, folder, after) {
			for len(changed) > 0 && changed[0].folded < filename.Fold(e.Name) {
				if !yieldChanged() {
					return
				}
			}
			if _, modified := p.previous[e.ID]; modified && err == nil {
				continue
			}
			if !yield(e, err) {
				return
			}
		}
		for len(changed) > 0 {
			if !yieldChanged() {
				return
			}
		}
	}
}

type namedID struct {
	folded string
	id     authz.FileID
}

// changedIn returns a folder's past children that have changed since and sort after the given folded name, in name
// order.
func (p PastState) changedIn(folder authz.FileID, after string) (children []namedID) {
	for _, id := range p.byParent[folder] {
		if folded := filename.Fold(p.previous[id].Name); folded > after {
			children = append(children, namedID{folded, id})
		}
	}
	slices.SortFunc(children, func(a, b namedID) int { return strings.Compare(a.folded, b.folded) })
	return children
}

// Child returns the entry that had the given name in a folder.
func (p PastState) Child(drive authz.AccountID, folder authz.FileID, name string) (Entry, error) {
	current, err := Child(p.tx, drive, folder, name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return current, err
	}
	if _, changed := p.previous[current.ID]; err == nil && !changed {
		return current, nil
	}

	for _, id := range p.byParent[folder] {
		if e := p.previous[id]; filename.Fold(e.Name) == filename.Fold(name) {
			if e, err := p.Find(id); !errors.Is(err, ErrNotFound) {
				return e, err
			}
		}
	}
	return Entry{}, ErrNotFound
}

// HasChanged reports whether an entry has changed since.
func (p PastState) HasChanged(id authz.FileID) bool {
	_, changed := p.previous[id]
	return changed
}

// Find returns the past state of an entry.
func (p PastState) Find(id authz.FileID) (Entry, error) {
	current, err := FindAny(p.tx, id)
	e, changed := p.previous[id]
	switch {
	case err != nil:
		return Entry{}, err
	case !p.drives[current.Drive] || changed && e.Parent == "":
		return Entry{}, fmt.Errorf("%s: %w", id, ErrNotFound)
	case !changed:
		return current, nil
	}
	e.Drive = current.Drive
	return e, nil
}

// PutBack moves an entry into a folder from any location, including the trash, under the first free variant of name. It
// is a no-op if the entry is already there.
func PutBack(tx authz.ReadWriter, drive authz.AccountID, id, folder authz.FileID, name string, actor Actor) (Entry, error) {
	loc, rec, err := loadMovable(tx, drive, id)
	if err != nil {
		return Entry{}, err
	}
	if loc.Parent == string(folder) && rec.Name == name {
		return rec.entry(drive, folder), nil
	}
	if err := checkFolder(tx, drive, folder, id); err != nil {
		return Entry{}, err
	}

	live, err := IsLive(tx, id)
	if err != nil {
		return Entry{}, err
	}
	before := prevState{Parent: string(Trash)}
	if live {
		before = prevState{Parent: loc.Parent, Name: rec.Name, Version: rec.Version}
	}

	tx.Delete(loc.key())
	rec.Deleted = time.Time{}
	rec.From = ""
	rec.Name = FreeName(tx, drive, folder, name)
	if err := renameFileShare(tx, id, rec.Name); err != nil {
		return Entry{}, err
	}
	return putEntry(tx, drive, folder, rec, actor, before)
}
