package connlimit

import (
	"container/list"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// minIdle protects a connection whose next request may be on its way.
const minIdle = time.Second

// An idleGroup is a limit that closing a connection relieves. The zero value is the overall one.
type idleGroup struct {
	source    netip.Prefix
	isWaiting bool
}

type idleConn struct {
	*conn
	since time.Time
}

// idleConns lists the connections that are between two requests, oldest first.
type idleConns struct {
	mu     sync.Mutex
	groups map[idleGroup]*list.List
}

// ConnState must be set as the http.Server's ConnState for idle connections to be replaced.
func ConnState(raw net.Conn, state http.ConnState) {
	c, ok := countedConn(raw)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endIdle()
	if state != http.StateIdle || c.closed {
		return
	}
	groups := []idleGroup{{isWaiting: c.isWaiting}}
	if c.user == "" && c.from.IsValid() {
		groups = append(groups, idleGroup{source: c.from})
	}
	c.leaveIdle = c.listener.idle.add(idleConn{c, time.Now()}, groups)
}

// endIdle requires c.mu.
func (c *conn) endIdle() {
	if c.leaveIdle != nil {
		c.leaveIdle()
		c.leaveIdle = nil
	}
}

func (idle *idleConns) add(c idleConn, groups []idleGroup) (remove func()) {
	idle.mu.Lock()
	defer idle.mu.Unlock()
	if idle.groups == nil {
		idle.groups = map[idleGroup]*list.List{}
	}
	var elements []*list.Element
	for _, group := range groups {
		if idle.groups[group] == nil {
			idle.groups[group] = list.New()
		}
		elements = append(elements, idle.groups[group].PushBack(c))
	}
	return func() {
		idle.mu.Lock()
		defer idle.mu.Unlock()
		for i, group := range groups {
			if idle.groups[group].Remove(elements[i]); idle.groups[group].Len() == 0 {
				delete(idle.groups, group)
			}
		}
	}
}

func (idle *idleConns) oldest(group idleGroup) (c idleConn) {
	idle.mu.Lock()
	defer idle.mu.Unlock()
	if conns := idle.groups[group]; conns != nil {
		c = conns.Front().Value.(idleConn)
	}
	return c
}

// removeOldest reports whether the group had a connection to remove. Closing one fails a request that is just being sent,
// so a user's connection joins the waiting ones if they have a free place.
func (idle *idleConns) removeOldest(group idleGroup) bool {
	for {
		c := idle.oldest(group)
		if c.conn == nil || time.Since(c.since) < minIdle {
			return false
		}
		c.mu.Lock()
		isStillIdle := c.leaveIdle != nil
		c.endIdle()
		isKept := isStillIdle && c.user != "" && !c.isWaiting && c.sources.moveToWaiting(c.listener.MaxWaiting, 0)
		if isKept {
			c.isWaiting = true
			c.leaveIdle = idle.add(c, []idleGroup{{isWaiting: true}})
		}
		c.mu.Unlock()
		if isStillIdle {
			if !isKept {
				c.Close()
			}
			return true
		}
	}
}

// admit lets a new connection replace an idle one. A source at its limit can replace only its own.
func (l *Listener) admit(from netip.Prefix) Admission {
	for {
		admission, group := l.sources.Enter(from), idleGroup{}
		if admission == SourceFull {
			group.source = from
		}
		if admission == Admitted || !l.idle.removeOldest(group) {
			return admission
		}
	}
}
