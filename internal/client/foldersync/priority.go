package foldersync

import (
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// A saved document overtakes a bulk transfer, in both directions. Files count as bulk if many of one type have recently
// changed in one folder.

const (
	maxUrgentRunning = 3
	maxUrgentSize    = 100 << 20
	maxUrgent        = 32 // only the most recent saves are remembered
	minBulkFiles     = 4
	bulkQuietTime    = 10 * time.Second
)

type saveGroup struct {
	folder    itemID
	extension string
	isNew     bool
}

type recentSaves struct {
	items []itemID // at most minBulkFiles
	last  time.Time
}

type priorities struct {
	groups     map[saveGroup]recentSaves
	urgent     []itemID      // newest first
	rightOfWay [2]rightOfWay // by the side that a transfer changes
}

// noteSave records that a file has changed on one side.
func (e *engine) noteSave(item syncItem, side reconcile.Side) {
	where, p := item.On[side], &e.priorities
	if item.Folder || item.Settled() || where.Size > maxUrgentSize {
		return
	}
	if p.groups == nil || len(p.groups) > planBatchSize {
		p.groups = map[saveGroup]recentSaves{}
	}
	group := saveGroup{where.Parent, path.Ext(where.Name), !item.WasSynced()}
	recent := p.groups[group]
	if time.Since(recent.last) > bulkQuietTime {
		recent.items = nil
	}
	if len(recent.items) < minBulkFiles && !slices.Contains(recent.items, item.ID) {
		recent.items = append(recent.items, item.ID)
	}
	p.groups[group] = recentSaves{recent.items, time.Now()}

	if len(recent.items) == minBulkFiles {
		p.urgent = slices.DeleteFunc(p.urgent, func(id itemID) bool { return slices.Contains(recent.items, id) })
	} else if !slices.Contains(p.urgent, item.ID) {
		p.urgent = slices.Insert(p.urgent[:min(len(p.urgent), maxUrgent-1)], 0, item.ID)
	}
}

// pendingSaves returns the saved documents that are not in sync yet.
func (e *engine) pendingSaves() []itemID {
	e.priorities.urgent = slices.DeleteFunc(e.priorities.urgent, func(id itemID) bool {
		item := e.Get(id)
		return item.Settled() || !item.Has(local) && !item.Has(remote) || item.On[local].Size > maxUrgentSize
	})
	return e.priorities.urgent
}

func (e *engine) mayOvertake(id itemID) bool {
	return e.urgentQueue.free > 0 && slices.Contains(e.priorities.urgent, id)
}

// A rightOfWay gives the link to saved documents, which would otherwise share it with dozens of transfers.
type rightOfWay struct {
	mu      sync.Mutex
	holders int
	free    chan struct{} // closed when the last holder has finished
	usedAt  atomic.Int64  // Unix nanoseconds; a holder that waits for the server holds nobody back
}

func (r *rightOfWay) take() (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.holders++; r.holders == 1 {
		r.free = make(chan struct{})
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.holders--; r.holders == 0 {
			close(r.free)
			r.free = nil
		}
	}
}

// yield delays a bulk transfer's next bytes, but not so long that it would count as stalled.
func (r *rightOfWay) yield() {
	const maxYield = 4 * time.Second
	r.mu.Lock()
	free := r.free
	r.mu.Unlock()
	if free != nil && time.Since(time.Unix(0, r.usedAt.Load())) < maxYield {
		select {
		case <-free:
		case <-time.After(maxYield):
		}
	}
}
