package replication

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A node catches up even if one request takes longer to transfer than the RPC timeout.
func TestCatchUpOverSlowLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.rpcTimeout = 300 * time.Millisecond }, "berlin", "berlin", "paris")
		tc.makeLeader(0)
		tc.stop(2)
		large := strings.Repeat("x", 60<<10)
		for i := range 16 { // 960 KB, which fits in one AppendEntries request
			tc.put(0, fmt.Sprint("k", i), large)
		}

		for _, m := range tc.members[:2] {
			m.network.rate.Store(600 << 10)
		}
		tc.start(2)
		tc.waitFor("the node to catch up", func() bool { _, ok := get(tc.members[2].db, "k15"); return ok })
	})
}
