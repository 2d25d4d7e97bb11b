package foldersync

import (
	"path"
	"slices"
	"sync"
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

// A rightOfWay gives the link to saved documents, which would otherwise share it with dozens of transfers. The first files
// of a bulk copy look like saves too, so a save yields to a much smaller one.
type rightOfWay struct {
	mu    sync.Mutex
	saves []*runningSave
}

type runningSave struct {
	size   int64
	done   chan struct{}
	usedAt time.Time // a save that waits for the server holds nobody back
}

func (r *rightOfWay) take(size int64) *runningSave {
	r.mu.Lock()
	defer r.mu.Unlock()
	save := &runningSave{size: size, done: make(chan struct{})}
	r.saves = append(r.saves, save)
	return save
}

func (r *rightOfWay) release(save *runningSave) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.saves = slices.DeleteFunc(r.saves, func(other *runningSave) bool { return other == save })
	close(save.done)
}

// yield delays a transfer's next bytes, but not so long that it would count as stalled. own is nil for a bulk transfer.
func (r *rightOfWay) yield(own *runningSave) {
	const maxYield = 4 * time.Second
	var done chan struct{}
	r.mu.Lock()
	for _, save := range r.saves {
		if save == own {
			save.usedAt = time.Now()
		} else if (own == nil || own.size > max(largeFileSize, 2*save.size)) && time.Since(save.usedAt) < maxYield {
			done = save.done
		}
	}
	r.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(maxYield):
		}
	}
}
