package transfer

import (
	"context"
	"sync"
)

// A Queue passes the progress of the operations that hold a resource on to those that wait for it. The zero value is
// ready for use.
type Queue struct {
	waiters sync.Map // keyed by *context.Context
}

// Holding returns the context for an operation that has the resource. It must not be passed to Waiting.
func (q *Queue) Holding(ctx context.Context) context.Context {
	return OnProgress(ctx, func() {
		for waiter := range q.waiters.Range {
			Progress(*waiter.(*context.Context))
		}
	})
}

// Waiting reports the holders' progress to ctx until stop is called.
func (q *Queue) Waiting(ctx context.Context) (stop func()) {
	q.waiters.Store(&ctx, nil)
	return func() { q.waiters.Delete(&ctx) }
}
