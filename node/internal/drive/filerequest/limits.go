package filerequest

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"github.com/valise-mail/valise/authz"
)

// Limits at one node.
const (
	startsPerSecond     = 5 // per link
	startBurst          = 100
	maxStartWait        = 5 * time.Second
	maxTransfersPerLink = 4
	maxTransfers        = 16
	maxTrackedLinks     = 10_000
)

// limits keeps outsiders from using up a node's capacity for uploads. It is safe for concurrent use.
type limits struct {
	mu        sync.Mutex // guards the fields below
	starts    *simplelru.LRU[authz.GrantID, *rate.Limiter]
	transfers map[authz.GrantID]int
	total     int
}

func newLimits() *limits {
	starts, _ := simplelru.NewLRU[authz.GrantID, *rate.Limiter](maxTrackedLinks, nil) // it fails only if the size is not positive
	return &limits{starts: starts, transfers: map[authz.GrantID]int{}}
}

// start waits until a link may start another upload, or returns errBusy.
func (l *limits) start(ctx context.Context, link authz.GrantID) error {
	l.mu.Lock()
	limiter, ok := l.starts.Get(link)
	if !ok {
		limiter = rate.NewLimiter(startsPerSecond, startBurst)
		l.starts.Add(link, limiter)
	}
	l.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, maxStartWait)
	defer cancel()
	if limiter.Wait(ctx) != nil {
		return errBusy
	}
	return nil
}

// acquire reports whether a link may run another transfer. If so, the caller must call release.
func (l *limits) acquire(link authz.GrantID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total == maxTransfers || l.transfers[link] == maxTransfersPerLink {
		return false
	}
	l.total++
	l.transfers[link]++
	return true
}

func (l *limits) release(link authz.GrantID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.transfers[link]--
	if l.transfers[link] == 0 {
		delete(l.transfers, link)
	}
}
