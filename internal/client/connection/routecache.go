package connection

import (
	"context"
	"sync"
	"time"
)

const (
	// routeExpiry is short, so that a laptop follows a change of network or of its settings.
	routeExpiry = 30 * time.Second

	// maxRouteWait leaves most of a request's timeout for connecting.
	maxRouteWait = 5 * time.Second
)

// A routeFinder passes the system's route for target (host:port) to report. It may report a provisional route before a
// slow step, and a better one afterwards. If it reports none, the connection is direct. It must be safe for concurrent
// use, and must return eventually.
type routeFinder func(target string, report func(route))

// A routeCache runs at most one lookup for each server at a time, and reuses its result for routeExpiry.
type routeCache struct {
	find routeFinder

	mu      sync.Mutex
	lookups map[string]*lookup // by target; a client uses very few
}

type lookup struct {
	deadline time.Time // for those who wait
	done     chan struct{}

	// The cache's mutex guards these.
	route   route
	expires time.Time // zero until the lookup is done
}

// get returns the route to target. If the lookup takes longer than maxRouteWait, it returns the provisional route.
func (c *routeCache) get(ctx context.Context, target string) (route, error) {
	l := c.start(target)
	select {
	case <-l.done:
	case <-time.After(time.Until(l.deadline)):
	case <-ctx.Done():
		return route{}, ctx.Err()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.route, nil
}

// start returns the current lookup for target, or starts one.
func (c *routeCache) start(target string) *lookup {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.lookups[target]; l != nil && (l.expires.IsZero() || time.Now().Before(l.expires)) {
		return l
	}
	l := &lookup{deadline: time.Now().Add(maxRouteWait), done: make(chan struct{})}
	c.lookups[target] = l

	// This goroutine may outlive its callers, because a call to WinHTTP cannot be cancelled. Later connections use its result.
	go func() {
		defer close(l.done)
		c.find(target, func(r route) {
			c.mu.Lock()
			defer c.mu.Unlock()
			l.route = r
		})
		c.mu.Lock()
		defer c.mu.Unlock()
		l.expires = time.Now().Add(routeExpiry)
	}()
	return l
}
