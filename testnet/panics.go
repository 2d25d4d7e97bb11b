package testnet

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// A panicWatcher is a log handler that keeps the first panic from which any node of a cluster has recovered.
type panicWatcher struct {
	next  slog.Handler
	first *atomic.Pointer[error]
}

// watchPanics wraps a node's logger, which may be nil.
func (c *Cluster) watchPanics(log *slog.Logger) *slog.Logger {
	next := slog.DiscardHandler
	if log != nil {
		next = log.Handler()
	}
	return slog.New(panicWatcher{next, &c.firstPanic})
}

func (w panicWatcher) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || w.next.Enabled(ctx, level)
}

func (w panicWatcher) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == lifecycle.PanicMessage {
		err := fmt.Errorf("%w: a node %s: %v", lifecycle.ErrPanic, r.Message, slices.Collect(r.Attrs))
		w.first.CompareAndSwap(nil, &err)
	}
	if !w.next.Enabled(ctx, r.Level) {
		return nil
	}
	return w.next.Handle(ctx, r)
}

func (w panicWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return panicWatcher{w.next.WithAttrs(attrs), w.first}
}

func (w panicWatcher) WithGroup(name string) slog.Handler {
	return panicWatcher{w.next.WithGroup(name), w.first}
}
