package textindex

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/s2"

	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
)

const (
	// BatchWeight is the weight at which a batch of documents fills a segment.
	BatchWeight = 4 << 20

	// An occurrence is a word's hash and its position in one integer. A collision can only add a hit among the files that the
	// caller may read, in about one of a million queries per 100,000 documents.
	positionBits = 23
	_            = uint(1<<positionBits - BatchWeight - extract.MaxText) // every position fits

	textBlockSize    = 16 << 10
	postingBlockSize = 4 << 10
)

func hashOf(word []byte) uint64 { return xxhash.Sum64(word) >> positionBits }

type segmentWriter struct {
	*segment
	out    *bufio.Writer // reports errors when it is flushed
	offset uint32
	buffer []byte

	occurrences []uint64
	position    uint32
}

// write fills the segment's directory, and writes its file.
func (s *segment) write(file io.Writer, secret []byte, documents []Document) error {
	salt := make([]byte, saltSize)
	rand.Read(salt)
	if err := s.deriveKey(secret, salt); err != nil {
		return err
	}
	for _, d := range documents {
		s.Weight += d.Weight()
	}
	w := segmentWriter{segment: s, out: bufio.NewWriterSize(file, 64<<10), occurrences: make([]uint64, 0, s.Weight/5)}
	w.out.Write(salt)
	w.offset, s.Offsets, s.Starts = saltSize, []uint32{saltSize}, []uint32{0}
	for _, d := range documents {
		w.writeText(d.Text)
		w.position++
		s.Keys, s.Outcomes, s.Starts = append(s.Keys, d.Key), append(s.Outcomes, d.Outcome), append(s.Starts, w.position)
	}
	w.writePostings()

	encoded, err := cbor.Marshal(s.directory)
	if err != nil {
		return err
	}
	w.out.Write(binary.BigEndian.AppendUint32(s.aead.Seal(nil, nonceAt(w.offset), encoded, nil), w.offset))
	return w.out.Flush()
}

func (w *segmentWriter) writeBlock(data []byte) {
	w.buffer = w.aead.Seal(w.buffer[:0], nonceAt(w.offset), data, nil)
	w.out.Write(w.buffer)
	w.offset += uint32(len(w.buffer))
	w.Offsets = append(w.Offsets, w.offset)
}

// writeText writes at least one block, and cuts the text only before a word.
func (w *segmentWriter) writeText(text string) {
	start, firstPosition := 0, w.position
	cut := func(end int) {
		//lint:ignore SA1019 the index format stores its text as S2
		w.writeBlock(s2.Encode(nil, []byte(text[start:end])))
		w.TextStarts = append(w.TextStarts, firstPosition)
		start, firstPosition = end, w.position
	}
	for word := range textmatch.Words(text) {
		if word.Start-start >= textBlockSize && w.position > firstPosition {
			cut(word.Start)
		}
		w.occurrences = append(w.occurrences, hashOf(word.Folded)<<positionBits|uint64(w.position))
		w.position++
	}
	cut(len(text))
}

// writePostings writes varints for each word: the increase in the hash, the length of the rest, and the increases in the
// position.
func (w *segmentWriter) writePostings() {
	slices.Sort(w.occurrences)
	var block, positions []byte
	var previousHash uint64
	for rest := w.occurrences; len(rest) > 0; {
		hash := rest[0] >> positionBits
		positions = positions[:0]
		for previous := hash << positionBits; len(rest) > 0 && rest[0]>>positionBits == hash; rest = rest[1:] {
			positions = binary.AppendUvarint(positions, rest[0]-previous)
			previous = rest[0]
		}

		if len(block) == 0 {
			w.FirstHashes, previousHash = append(w.FirstHashes, hash), hash
		}
		block = binary.AppendUvarint(block, hash-previousHash)
		block = append(binary.AppendUvarint(block, uint64(len(positions))), positions...)
		previousHash = hash
		if len(block) >= postingBlockSize || len(rest) == 0 {
			w.writeBlock(block)
			block = block[:0]
		}
	}
}
