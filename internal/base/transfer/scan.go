package transfer

import "context"

type scanKey struct{}

// Scan marks the reads under ctx as a pass over many files, such as a backup. They bypass the read cache.
func Scan(ctx context.Context) context.Context { return context.WithValue(ctx, scanKey{}, true) }

// IsScan reports whether ctx derives from a result of Scan.
func IsScan(ctx context.Context) bool { return ctx.Value(scanKey{}) != nil }
