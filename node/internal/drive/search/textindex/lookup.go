package textindex

import (
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
)

// MaxTerms is the number of terms that a query may have.
const MaxTerms = 32

// Terms is a set of a query's terms, with one bit for each.
type Terms uint32

// A Lookup matches documents against one query. It reads only the segments of the documents that it is asked about.
type Lookup struct {
	index *Index
	query textmatch.Query
	words [][]uint64 // the hashes of each term's words
	hits  map[*segment][]hit
}

type hit struct {
	terms    Terms
	position uint32 // the first of the longest term
}

// Lookup starts a query.
func (x *Index) Lookup(q textmatch.Query) *Lookup {
	l := &Lookup{index: x, query: q, words: make([][]uint64, len(q)), hits: map[*segment][]hit{}}
	for i, term := range q {
		for _, word := range term.Words {
			l.words[i] = append(l.words[i], hashOf([]byte(word)))
		}
	}
	return l
}

// Match returns the terms that a document contains.
func (l *Lookup) Match(id ID) (Terms, extract.Outcome) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	h, outcome := l.hitAt(l.index.places[id])
	return h.terms, outcome
}

func (l *Lookup) hitAt(p place) (hit, extract.Outcome) {
	if p.outcome() == extract.NotRead {
		return hit{}, extract.NotRead
	}
	hits, isKnown := l.hits[p.segment]
	if !isKnown {
		hits = make([]hit, len(p.Outcomes))
		if l.index.read(p.segment, func(f segmentFile) error { return l.search(f, hits) }) != nil {
			return hit{}, extract.NotRead
		}
		l.hits[p.segment] = hits
	}
	return hits[p.document], p.Outcomes[p.document]
}

func (l *Lookup) search(f segmentFile, hits []hit) error {
	longest := make([]int, len(hits))
	for i, words := range l.words {
		if len(words) == 0 {
			continue
		}
		positions, err := f.phrase(words)
		if err != nil {
			return err
		}
		document, length := 0, len(l.query[i].Text)
		for _, position := range positions {
			for position >= f.Starts[document+1] {
				document++
			}
			hits[document].terms |= 1 << i
			if length > longest[document] {
				longest[document], hits[document].position = length, position
			}
		}
	}
	return nil
}
