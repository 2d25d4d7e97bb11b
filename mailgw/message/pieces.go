package message

import (
	"crypto/sha256"
	"io"
	"slices"
	"strings"
)

// A Piece is a segment of a rewritten message: the bytes [From, To) of the original or, if To is 0, the bytes in With.
type Piece struct {
	From, To int64
	With     []byte
}

// Pieces returns the output of WriteRewritten, without the prepended trace fields, as a list of segments. b is the
// block of links that replaces the attachments. Blocks that differ only in their links yield the same ranges of the
// original, so a caller that stores several copies can share them.
func (m *Message) Pieces(b Block) ([]Piece, error) {
	edits := m.dropEdits()
	if len(m.extracted) > 0 {
		if err := b.check(len(m.extracted)); err != nil {
			return nil, err
		}
		linkEdits, err := m.edits(&b)
		if err != nil {
			return nil, err
		}
		edits = append(edits, linkEdits...)
	}
	slices.SortStableFunc(edits, byOffset)

	var pieces []Piece
	at := int64(0)
	for _, e := range edits {
		if at < e.from {
			pieces = append(pieces, Piece{From: at, To: e.from})
		}
		if len(e.replacement) > 0 {
			pieces = append(pieces, Piece{With: e.replacement})
		}
		at = e.to
	}
	if at < m.size {
		pieces = append(pieces, Piece{From: at, To: m.size})
	}
	return pieces, nil
}

// WritePiece writes a segment returned by Pieces.
func (m *Message) WritePiece(w io.Writer, p Piece) error {
	if p.To > 0 {
		return m.copy(w, p.From, p.To)
	}
	_, err := w.Write(p.With)
	return err
}

// Digest returns the SHA-256 of the original without its Received fields, so a resent message has the same digest even
// if it took another route.
func (m *Message) Digest() (sum [32]byte, err error) {
	hash := sha256.New()
	at := int64(0)
	for _, f := range m.header.fields {
		if !strings.EqualFold(f.Name, "Received") {
			continue
		}
		if err := m.copy(hash, at, f.off); err != nil {
			return sum, err
		}
		at = f.off + int64(len(f.Raw))
	}
	if err := m.copy(hash, at, m.size); err != nil {
		return sum, err
	}
	return [32]byte(hash.Sum(nil)), nil
}
