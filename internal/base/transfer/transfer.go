// Package transfer carries the priority of an upload down to the network, and its progress back up, in a context.
package transfer

import "context"

type (
	urgentKey   struct{}
	progressKey struct{}
)

// Urgent marks the uploads under ctx as mail. On a busy link, they go before other uploads.
func Urgent(ctx context.Context) context.Context { return context.WithValue(ctx, urgentKey{}, true) }

// IsUrgent reports whether ctx derives from a result of Urgent.
func IsUrgent(ctx context.Context) bool { return ctx.Value(urgentKey{}) != nil }

// OnProgress returns a context for which Progress calls fn, and then the functions that ctx already has. fn must not
// block. It may be called concurrently, and after the operation has returned.
func OnProgress(ctx context.Context, fn func()) context.Context {
	return context.WithValue(ctx, progressKey{}, func() {
		fn()
		Progress(ctx)
	})
}

// Progress reports that the operation under ctx is advancing, or is queued behind others that are.
func Progress(ctx context.Context) {
	if fn, ok := ctx.Value(progressKey{}).(func()); ok {
		fn()
	}
}
