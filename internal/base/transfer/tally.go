package transfer

import (
	"context"
	"sync/atomic"
	"time"
)

// A Tally counts the bytes that one download has fetched from other sites, over all its requests for blocks.
type Tally struct {
	Started time.Time
	Bytes   atomic.Int64
	Caching atomic.Int64 // nanoseconds spent on caching them, which are not the link's fault
}

type tallyKey struct{}

// WithTally starts a Tally, unless ctx has one.
func WithTally(ctx context.Context) context.Context {
	return context.WithValue(ctx, tallyKey{}, TallyOf(ctx))
}

// TallyOf returns the Tally of ctx, or a new one.
func TallyOf(ctx context.Context) *Tally {
	if tally, ok := ctx.Value(tallyKey{}).(*Tally); ok {
		return tally
	}
	return &Tally{Started: time.Now()}
}
