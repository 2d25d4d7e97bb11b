package backupformat

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file stores the revocation journal as segments in immutable files. A segment has a range of numbers, and supersedes
// all segments whose ranges it contains. Ranges may overlap. Each segment is stored twice, as FIRST-LAST and FIRST-LAST.twin.
const (
	journalDir    = "journal"
	segmentFormat = journalDir + "/%016x-%016x"
	twinSuffix    = ".twin"
)

// ErrJournalDamaged means that a part of the journal in a target is missing or has been changed.
var ErrJournalDamaged = errors.New("the revocation journal in the backup is damaged")

type segment struct {
	first, last uint64
	files       []fileInfo // the twins that exist, ordered by name; an old segment has one file

	// Set by listSegments.
	superseded   []fileInfo
	isCompaction bool // it supersedes a segment with text and the same last number
}

func (s segment) name() string { return fmt.Sprintf(segmentFormat, s.first, s.last) }

func (s segment) names() []string { return []string{s.name(), s.name() + twinSuffix} }

func (s segment) size() int64 { return s.files[0].size }

func (s segment) contains(other segment) bool { return s.first <= other.first && other.last <= s.last }

func (s segment) hasRangeOf(other segment) bool {
	return s.first == other.first && s.last == other.last
}

func (s segment) hasTwins() bool { return len(s.files) == 2 && s.files[0].size == s.files[1].size }

func (s segment) isHidden() bool {
	return slices.ContainsFunc(s.files, func(f fileInfo) bool { return f.hidden })
}

// isIn reports whether files has at least one of the twins.
func (s segment) isIn(files []fileInfo) bool {
	return slices.ContainsFunc(s.files, func(f fileInfo) bool { return hasFile(files, f) })
}

// parseSegment accepts the name of either twin.
func parseSegment(name string) (s segment, ok bool) {
	name = strings.TrimSuffix(name, twinSuffix)
	_, err := fmt.Sscanf(name, segmentFormat, &s.first, &s.last)
	return s, err == nil && s.name() == name && 0 < s.first && s.first <= s.last
}

func compareSegments(a, b segment) int {
	return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.last, a.last))
}

func compareNames(a, b fileInfo) int { return cmp.Compare(a.name, b.name) }

// compareAges orders the journal's files as they were written. By name, every full copy would precede the oldest segment.
func compareAges(a, b fileInfo) int {
	last := func(file fileInfo) uint64 {
		name, _, _ := strings.Cut(file.name, ".")
		s, _ := parseSegment(name)
		return s.last
	}
	return cmp.Or(cmp.Compare(last(a), last(b)), compareNames(b, a))
}

// listSegments returns the current segments in order.
func (t *Target) listSegments() ([]segment, error) {
	files, err := t.listJournal()
	return currentSegments(files), err
}

func currentSegments(files []fileInfo) (current []segment) {
	var all []segment
	for _, file := range slices.SortedFunc(slices.Values(files), compareNames) {
		if s, ok := parseSegment(file.name); ok {
			s.files = []fileInfo{file}
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, compareSegments)
	for _, s := range all {
		if s.last > lastRecord(current) {
			current = append(current, s)
			continue
		}
		switch outer := &current[len(current)-1]; {
		case outer.hasRangeOf(s):
			outer.files = append(outer.files, s.files...)
		case outer.first == 1 && outer.last == s.last && s.size() == emptySegmentSize:
			// The claim of a full copy stays, so that an idle writer still finds the number taken.
		default:
			outer.superseded = append(outer.superseded, s.files...)
			outer.isCompaction = outer.isCompaction || outer.first == 1 && outer.last == s.last
		}
	}
	return current
}

// withSegment returns the current segments after s has been written.
func withSegment(segments []segment, s segment) []segment {
	if slices.ContainsFunc(segments, func(other segment) bool { return other.contains(s) && !other.hasRangeOf(s) }) {
		return segments
	}
	segments = slices.DeleteFunc(slices.Clone(segments), s.contains)
	i, _ := slices.BinarySearchFunc(segments, s, compareSegments)
	return slices.Insert(segments, i, s)
}

func lastRecord(segments []segment) uint64 {
	if len(segments) == 0 {
		return 0
	}
	return segments[len(segments)-1].last
}

// pruneJournal removes the files that a completely stored segment supersedes, including those that a killed writer has left.
func (t *Target) pruneJournal() error {
	files, err := t.listJournal()
	if err != nil {
		return err
	}
	segments := currentSegments(files)
	var due []fileInfo
	for _, s := range segments {
		if s.hasTwins() || len(s.superseded) > 0 && t.isIntactLegacy(s) {
			due = append(due, s.superseded...)
		}
	}
	for _, file := range files {
		name, _, _ := strings.Cut(file.name, ".")
		started, ok := parseSegment(name)
		isReplacement := func(s segment) bool { return s.hasTwins() && s.contains(started) }
		if ok && strings.HasSuffix(file.name, unfinishedSuffix) && slices.ContainsFunc(segments, isReplacement) {
			due = append(due, file)
		}
	}
	slices.SortFunc(due, compareAges)
	_, err = t.removeExcept(due, func(fileInfo) bool { return false })
	return err
}

// A Journal is the revocation journal in a target. Its methods may run concurrently, except for Read.
type Journal struct {
	target *Target
	keys   Keys   // for old segments
	end    uint64 // conditionFile.JournalEnd when the journal was opened
	reader journalReader

	appending sync.Mutex // held by Check, and by each Write except a compaction
	isMended  bool       // protected by appending, like confirmed
	confirmed time.Time  // when the target was last known to end with the last segment

	mu         sync.Mutex
	segments   []segment // the slice is replaced, never changed
	compaction segment   // the last one that was started
	id         []byte    // see journalIDSize; nil until the first Write
}

// Journal opens the target's journal, which may be empty.
func (t *Target) Journal(keys Keys) (*Journal, error) {
	known, err := t.knownCondition()
	if err != nil {
		return nil, err
	}
	segments, err := t.listSegments()
	if err != nil {
		return nil, err
	}
	for i := range segments {
		segments[i].superseded = nil // there may be many, and a writer runs for long
	}
	return &Journal{
		target: t, keys: keys, end: known.JournalEnd, segments: segments, confirmed: time.Now(), reader: journalReader{remaining: segments},
	}, nil
}

func (j *Journal) current() []segment {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.segments
}

func (j *Journal) add(s segment) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.segments = withSegment(j.segments, s)
}

// IsEmpty reports whether nothing has been written yet.
func (j *Journal) IsEmpty() bool { return j.Last() == 0 }

// Last returns the highest number that the journal is known to have had, even if that segment is missing.
func (j *Journal) Last() uint64 { return max(lastRecord(j.current()), j.end) }

// Size returns the stored size of the full copy, and that of the segments after it. It counts one twin of each.
func (j *Journal) Size() (copyBytes, laterBytes int64) {
	for _, s := range j.current() {
		if s.first == 1 {
			copyBytes += s.size()
		} else {
			laterBytes += s.size()
		}
	}
	return copyBytes, laterBytes
}

// Check returns ErrConcurrent if anything else has added or removed segments since the journal was opened. It records the loss
// of one twin as the journal's fault, and then returns nil. The next Write replaces that twin.
func (j *Journal) Check() error {
	j.appending.Lock()
	defer j.appending.Unlock()
	expected := j.current()
	found, err := j.target.listSegments()
	if err != nil {
		return err
	}
	j.mu.Lock()
	compaction := j.compaction
	j.mu.Unlock()
	if len(found) > 0 && found[0].hasRangeOf(compaction) && !slices.ContainsFunc(expected, compaction.hasRangeOf) {
		expected = withSegment(expected, found[0]) // its second twin may be yet to come
	}

	written := lastRecord(expected)
	isSame := func(s, listed segment) bool {
		return s.isIn(listed.files) && (s.isHidden() || !listed.isHidden())
	}
	if !slices.EqualFunc(expected, found, isSame) {
		if lastRecord(found) < written {
			j.recordLoss(written, missingRecord(lastRecord(found)+1))
		}
		j.confirmed = time.Time{}
		return j.changedError()
	}
	var loss error
	for i, s := range found {
		if expected[i].hasTwins() && !s.hasTwins() {
			loss = redundancyLost(s.twinError())
			j.add(segment{first: s.first, last: s.last, files: s.files})
			j.isMended = false
		}
	}
	if loss != nil {
		j.recordLoss(written, loss)
	}
	j.confirmed = time.Now()
	return nil
}

func (j *Journal) changedError() error {
	return fmt.Errorf("the journal in %s was changed or removed: %w", j.target, ErrConcurrent)
}
