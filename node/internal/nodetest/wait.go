//go:build !race

package nodetest

import "time"

const maxWait = time.Minute
