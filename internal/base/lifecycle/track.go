package lifecycle

import (
	"context"
	"time"
)

// Track watches work that is not a run of a job. Until end is called, the Group of ctx, if any, reports the work as stuck
// after an hour without Progress on the returned context. end may be called more than once.
func Track(ctx context.Context, name string) (_ context.Context, end func()) {
	g, ok := ctx.Value(groupKey{}).(*Group)
	if !ok {
		return ctx, func() {}
	}
	op := g.health.begin(name, time.Hour)
	return context.WithValue(ctx, operationKey{}, op), func() { g.health.end(op) }
}

// Pause marks a deliberate wait, or a wait for other work that is watched itself. The run to which ctx belongs cannot be
// stuck until resume or Progress is called.
func Pause(ctx context.Context) (resume func()) {
	if op, ok := ctx.Value(operationKey{}).(*operation); ok {
		op.progress.Store(int64(Never / 2)) // far in the future, without an overflow
	}
	return func() { Progress(ctx) }
}
