package replication

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Available implements Availability.
func (l *testNetwork) Available(id peer.ID) bool { return l.isUnblocked(id) && !l.isSilenced(id) }

// The second site takes longer than SiteLive and WriteTimeout to sync an entry.
func TestWriteWaitsForSlowSite(t *testing.T) {
	t.Parallel()
	const writeTimeout = 6 * time.Second
	disk := newHangingFS()
	tc := newTestCluster(t, func(_ int, c *Config) {
		c.Availability = c.Network.(*testNetwork)
		c.WriteTimeout = writeTimeout
		c.SiteLive = writeTimeout
		c.DiskPatience = testTimeout
		if c.Site == "paris" {
			c.FS = disk
		}
	}, "berlin", "berlin", "paris")
	defer disk.setHung(false)
	db := tc.members[tc.moveLeaderTo("berlin")].db

	disk.setHung(true)
	written := make(chan error, 1)
	go func() { written <- db.Update(t.Context(), func(tx *Tx) error { tx.Put([]byte("a"), nil); return nil }) }()
	select {
	case err := <-written:
		t.Fatalf("Update returned %v before the second site had the entry", err)
	case <-time.After(writeTimeout + time.Second):
	}
	disk.setHung(false)
	tc.noError(<-written)
}

func TestAvailableSiteWithHungDiskDoesNotBlockWrites(t *testing.T) {
	t.Parallel()
	disk := newHangingFS()
	tc := newTestCluster(t, func(_ int, c *Config) {
		c.Availability = c.Network.(*testNetwork)
		c.SiteLive = time.Second
		if c.Site == "paris" {
			c.FS = disk
			c.DiskPatience = 2 * time.Second
		}
	}, "berlin", "berlin", "paris")
	defer disk.setHung(false)
	leader := tc.moveLeaderTo("berlin")
	disk.setHung(true)
	tc.put(leader, "a", "1")
}

// Every round trip takes three times the configured election timeout and the leader's lease.
func TestLeaderLastsOnCongestedLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const heartbeat = 500 * time.Millisecond
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.Heartbeat = heartbeat }, "berlin", "paris")
		tc.members[0].network.delay.Store(int64(3 * heartbeat))

		// The sudden delay may cause an election, but some term must then last.
		var db *DB
		var term uint64
		var since time.Time
		tc.waitFor("a stable leader", func() bool {
			db = tc.members[tc.leader()].db
			if current := db.raft.CurrentTerm(); current != term {
				term, since = current, time.Now()
			}
			return time.Since(since) > 10*heartbeat
		})
		tc.put(1, "a", "1")

		tc.silence(0)
		tc.waitFor("the leader to step down without a majority", func() bool { return db.raft.State() != raft.Leader })
	})
}
