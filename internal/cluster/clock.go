package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// MaxSkew is what token expiry tolerates.
const MaxSkew = 60 * time.Second

// A skewWatch remembers how far this node's clock is from the others'.
type skewWatch struct {
	mu    sync.Mutex
	skew  time.Duration             // ours less the median of the members'
	ahead map[peer.ID]time.Duration // ours less each one's
}

func (s *skewWatch) Get() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skew
}

func (s *skewWatch) set(d time.Duration) (was time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was, s.skew = s.skew, d
	return was
}

func (s *skewWatch) heard(id peer.ID, ahead time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ahead == nil {
		s.ahead = map[peer.ID]time.Duration{}
	}
	s.ahead[id] = ahead
}

// Of is how far a member's clock is ahead of the median, as it was last heard.
func (s *skewWatch) Of(id peer.ID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ahead, heard := s.ahead[id]; heard {
		return s.skew - ahead
	}
	return 0
}

// LinkTime is what links end by: this node's clock, or the cluster's where this one is known to be behind. So no link opens after its end.
func (c *Cluster) LinkTime() time.Time {
	if skew := c.Skew.Get(); skew < -MaxSkew {
		return c.Clock().Add(-skew)
	}
	return c.Clock()
}

// JudgeClock compares this node's clock with the members' median. The ledger
// depends on no clock; the expiry of links does.
func (c *Cluster) JudgeClock(ctx context.Context, skews []time.Duration) {
	skew := medianSkew(skews)
	was := c.Skew.set(skew)
	if skew.Abs() > MaxSkew && was.Abs() <= MaxSkew {
		c.Log.ErrorContext(ctx, "this node's clock is off", "skew", skew.Round(time.Second), "hint", ClockHint)
	}
	if skew.Abs() <= MaxSkew && was.Abs() > MaxSkew {
		c.Log.InfoContext(ctx, "this node's clock is right again", "skew", skew.Round(time.Second))
	}
}

// ClockHint is what to do about one that is off.
const ClockHint = "set it, and run a time service such as chrony or systemd-timesyncd"

// medianSkew is how far this node's clock is ahead of the median of all, its own included.
func medianSkew(others []time.Duration) time.Duration {
	skews := append([]time.Duration{0}, others...) // our own opinion counts as one
	slices.Sort(skews)
	if len(skews) == 2 { // two nodes: nobody knows who is right, both say so
		return skews[0] + skews[1]
	}
	return skews[len(skews)/2]
}
