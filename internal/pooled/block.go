package pooled

import (
	"sync/atomic"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// A Block has its bytes in memory from Get, which goes back when the last holder has released it.
type Block struct {
	id      cid.Cid
	data    []byte
	holders atomic.Int32
}

// NewBlock takes data over. The caller is its one holder.
func NewBlock(id cid.Cid, data []byte) *Block {
	b := &Block{id: id, data: data}
	b.holders.Store(1)
	return b
}

// RawData implements blocks.Block. It is nil after the last Release.
func (b *Block) RawData() []byte { return b.data }

// Cid implements blocks.Block.
func (b *Block) Cid() cid.Cid { return b.id }

func (b *Block) String() string { return "[Block " + b.id.String() + "]" }

// Loggable implements blocks.Block.
func (b *Block) Loggable() map[string]any { return map[string]any{"block": b.id.String()} }

// Release ends one holder's use.
func (b *Block) Release() {
	if b.holders.Add(-1) == 0 {
		Put(b.data)
		b.data = nil
	}
}

// Hold adds a holder to a block that somebody holds now, and returns it. Blocks of other kinds need none.
func Hold(b blocks.Block) blocks.Block {
	if ours, ok := b.(*Block); ok {
		ours.holders.Add(1)
	}
	return b
}

// Release is Block.Release for a block of any kind.
func Release(b blocks.Block) {
	if ours, ok := b.(*Block); ok {
		ours.Release()
	}
}
