//go:build race

package nodetest

import "time"

const maxWait = 5 * time.Minute // the race detector makes nodes about five times slower
