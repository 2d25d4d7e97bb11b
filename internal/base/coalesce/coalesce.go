// Package coalesce combines concurrent calls into batches, as a group commit does.
package coalesce

import "sync"

// A Group passes the items of concurrent calls to Run together. It adds no delay: an item waits only while all workers
// are busy, so batches grow with the load. Set the exported fields before use.
type Group[T any] struct {
	Run      func([]T)
	Workers  int   // concurrent calls of Run
	MaxItems int   // per batch
	MaxBytes int64 // per batch, unless one item is larger

	mu      sync.Mutex
	queue   []*batch[T]
	running int
}

type batch[T any] struct {
	items []T
	bytes int64
	start chan struct{} // closed when a worker is free for it
	done  chan struct{}
}

// Do returns once Run has processed item, which has the given size.
func (g *Group[T]) Do(item T, bytes int64) {
	b, isFirst := g.join(item, bytes)
	if !isFirst {
		<-b.done
		return
	}

	<-b.start
	g.Run(b.items)
	close(b.done)

	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	g.startNext()
}

// join adds item to the last waiting batch, or to a new one. The caller that adds a batch's first item runs it.
func (g *Group[T]) join(item T, bytes int64) (b *batch[T], isFirst bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.queue) > 0 {
		b = g.queue[len(g.queue)-1]
	}
	if b == nil || len(b.items) == g.MaxItems || b.bytes+bytes > g.MaxBytes {
		b = &batch[T]{start: make(chan struct{}), done: make(chan struct{})}
		g.queue = append(g.queue, b)
	}
	b.items = append(b.items, item)
	b.bytes += bytes
	g.startNext()
	return b, len(b.items) == 1
}

// startNext starts the oldest waiting batch if a worker is free. The caller holds mu.
func (g *Group[T]) startNext() {
	if len(g.queue) > 0 && g.running < g.Workers {
		g.running++
		close(g.queue[0].start)
		g.queue[0] = nil
		g.queue = g.queue[1:]
	}
}
