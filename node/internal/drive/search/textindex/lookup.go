package textindex

import (
	"math"
	"math/bits"

	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
)

// MaxTerms is the number of terms that a query may have.
const MaxTerms = 32

// Terms is a set of a query's terms, with one bit for each.
type Terms uint32

// A Lookup matches documents against one query. It reads only the segments of the documents that it is asked about.
type Lookup struct {
	index    *Index
	patterns []textmatch.Pattern
	hits     map[*segment][]Hit
}

// A Hit describes the matches in one document.
type Hit struct {
	Terms Terms
	// Score has about 3 to 12 points for each term. It depends on no other document, and so reveals nothing about them.
	Score int32

	position uint32 // for the passage
	weight   int32  // of the match at that position
}

// The points for a term, besides those for its frequency. They are coarse, so that the date orders similar documents.
const (
	pointsForBeginning = 3
	pointsForWord      = 5
	pointsForTitle     = 2 // it is among the first titleWords
	pointsForNeighbour = 4 // it follows the previous term, with up to maxGap words in between

	titleWords    = 12
	maxGap        = 2
	typicalLength = 1000 // words
)

// Lookup starts a query.
func (x *Index) Lookup(q textmatch.Query) *Lookup {
	return &Lookup{index: x, patterns: q.Patterns(), hits: map[*segment][]Hit{}}
}

// Match returns the terms that a document contains.
func (l *Lookup) Match(id ID) (Hit, extract.Outcome) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	return l.hitAt(l.index.places[id])
}

func (l *Lookup) hitAt(p place) (Hit, extract.Outcome) {
	if outcome := p.outcome(); outcome == extract.NotRead || len(l.patterns) == 0 {
		return Hit{}, outcome
	}
	hits, isKnown := l.hits[p.segment]
	if !isKnown {
		hits = make([]Hit, len(p.Outcomes))
		if l.index.read(p.segment, func(f segmentFile) error { return l.search(f, hits) }) != nil {
			return Hit{}, extract.NotRead
		}
		l.hits[p.segment] = hits
	}
	return hits[p.document], p.Outcomes[p.document]
}

func (l *Lookup) search(f segmentFile, hits []Hit) error {
	dictionary := postingReader{segmentFile: f}
	var previous []textmatch.Span // of the previous pattern, from the current document on
	for _, pattern := range l.patterns {
		all := pattern.Find(dictionary.scan)
		for rest := all; len(rest) > 0; {
			document := lastAtMost(f.Starts, rest[0].Start)
			start, end := f.Starts[document], f.Starts[document+1]
			takeUntil(&previous, start)
			hits[document].add(pattern, takeUntil(&rest, end), takeUntil(&previous, end), start, end)
		}
		previous = all
	}
	return dictionary.err
}

// takeUntil removes and returns the spans that start before a position.
func takeUntil(spans *[]textmatch.Span, position uint32) []textmatch.Span {
	all, n := *spans, 0
	for n < len(all) && all[n].Start < position {
		n++
	}
	*spans = all[n:]
	return all[:n]
}

// add scores the matches of a pattern in the document that has the positions from start to end.
func (h *Hit) add(pattern textmatch.Pattern, spans, previous []textmatch.Span, start, end uint32) {
	var points int32
	for _, span := range spans {
		for len(previous) > 0 && previous[0].End+maxGap < span.Start {
			previous = previous[1:]
		}
		own := int32(pointsForWord)
		if span.IsPartial {
			own = pointsForBeginning
		}
		if len(previous) > 0 && previous[0].End <= span.Start {
			own += pointsForNeighbour
		}
		points = max(points, own)
		if weight := own + int32(span.End-span.Start); weight > h.weight {
			h.weight, h.position = weight, span.Start
		}
	}
	if spans[0].Start-start < titleWords {
		points += pointsForTitle
	}
	frequency := float64(len(spans)) / max(1, math.Sqrt(float64(end-start)/typicalLength))
	points += int32(min(max(math.Round(math.Log2(frequency)), -2), 4))

	terms := Terms(uint64(2)<<pattern.Last - 1<<pattern.First)
	h.Score += points * int32(max(1, bits.OnesCount32(uint32(terms&^h.Terms))))
	h.Terms |= terms
}
