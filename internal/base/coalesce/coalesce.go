// Package coalesce combines concurrent calls into batches, as a group commit does.
package coalesce

import (
	"slices"
	"sync"
)

// A Group passes the items of concurrent calls to Run together. It adds no delay: an item waits only while all workers
// are busy, so batches grow with the load. Set the exported fields before use.
type Group[T any] struct {
	Run      func([]T)
	Workers  int   // concurrent calls of Run
	MaxItems int   // per batch
	MaxBytes int64 // per batch, unless one item is larger

	mu      sync.Mutex
	queue   []*call[T]
	running int
}

type call[T any] struct {
	item  T
	bytes int64
	turn  chan []*call[T] // receives the batch that this call must run, or is closed once another call has run it
}

// SetMaxBytes changes MaxBytes for the batches that have not started.
func (g *Group[T]) SetMaxBytes(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.MaxBytes = bytes
}

// Do returns once Run has processed item, which has the given size.
func (g *Group[T]) Do(item T, bytes int64) {
	own := &call[T]{item: item, bytes: bytes, turn: make(chan []*call[T], 1)}
	g.mu.Lock()
	g.queue = append(g.queue, own)
	g.startNext()
	g.mu.Unlock()

	batch, isFirst := <-own.turn
	if !isFirst {
		return
	}
	items := make([]T, len(batch))
	for i, c := range batch {
		items[i] = c.item
	}
	g.Run(items)
	for _, c := range batch[1:] {
		close(c.turn)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	g.startNext()
}

// startNext makes a batch of the oldest waiting calls if a worker is free. The caller holds mu.
func (g *Group[T]) startNext() {
	if len(g.queue) == 0 || g.running == g.Workers {
		return
	}
	n, bytes := 1, g.queue[0].bytes
	for n < len(g.queue) && n != g.MaxItems && bytes+g.queue[n].bytes <= g.MaxBytes {
		bytes += g.queue[n].bytes
		n++
	}
	batch := slices.Clone(g.queue[:n])
	clear(g.queue[:n])
	g.queue = g.queue[n:]
	g.running++
	batch[0].turn <- batch
}
