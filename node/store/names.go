package store

import (
	"bytes"
	"io"
	"iter"

	"github.com/valise-mail/valise/internal/chunking"
	"github.com/valise-mail/valise/internal/pooled"
)

// ChunkKeys let a device cut a file where Seal would, and name its chunks. They are one scope's, of one epoch, and open nothing: the key of a chunk
// follows from them only for who has its bytes.
type ChunkKeys struct{ Cut, Name [32]byte }

// ChunkKeys derives them.
func (k ScopeKey) ChunkKeys() ChunkKeys { return ChunkKeys{k.subkey(forCutting), k.subkey(forChunk)} }

// A ChunkName is the same for equal chunks of one scope: the first half of the BLAKE3 hash of the chunk's key.
type ChunkName [16]byte

// A Chunk is a stretch of a file.
type Chunk struct {
	Name         ChunkName
	Offset, Size int64 // bytes
}

// Chunks yields those that Seal would make of r.
func (k ChunkKeys) Chunks(r io.Reader) iter.Seq2[Chunk, error] {
	return func(yield func(Chunk, error) bool) {
		cut, _, err := newCutter(r, k.Cut)
		if err != nil {
			yield(Chunk{}, err)
			return
		}
		defer cut.close()
		for c := (Chunk{}); ; c.Offset += c.Size {
			plain, err := cut.next()
			if err != nil {
				if err != io.EOF {
					yield(Chunk{}, err)
				}
				return
			}
			c.Name, c.Size = chunking.Name(chunking.Key(k.Name, nil, plain)), int64(len(plain))
			pooled.Put(plain)
			if !yield(c, nil) {
				return
			}
		}
	}
}

// Chunks yields the file's own. It reads manifests alone.
func (f *File) Chunks() iter.Seq2[Chunk, error] {
	return func(yield func(Chunk, error) bool) {
		for n := 0; ; n++ {
			l, at, err := f.outline.leafOf(f.ctx, n)
			if err != nil {
				yield(Chunk{}, err)
			}
			if l == nil || !yield(Chunk{chunking.Name(l.keys[at]), l.offsets[at], l.sizes[at]}, nil) {
				return
			}
		}
	}
}

// Samples are the lowest names among a content's chunks, in order, then zeros. Names are as good as random: a file that has a fair share of the
// content is likely to have one of these chunks, wherever it was edited.
type Samples [4]ChunkName

func (s *Samples) add(name ChunkName) {
	for i := range s {
		if s[i] == name {
			return
		}
		if s[i] == (ChunkName{}) || bytes.Compare(name[:], s[i][:]) < 0 {
			copy(s[i+1:], s[i:])
			s[i] = name
			return
		}
	}
}
