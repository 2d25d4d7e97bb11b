package foldersync

import (
	"fmt"
	"sync/atomic"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/i18n"
)

// maxMeasured limits the pending items whose sizes one Status adds up.
const maxMeasured = 2000

// Progress describes the unfinished transfers in one direction. A file stops counting once it is complete.
type Progress struct {
	Done    int64 `json:"done"`              // bytes
	Total   int64 `json:"total"`             // bytes
	Partial bool  `json:"partial,omitempty"` // there are more pending files than were counted
}

// String returns a text such as "3 MB of 20 MB".
func (p Progress) String() string {
	total := i18n.English.Size(p.Total)
	if p.Partial {
		total = "at least " + total
	}
	return fmt.Sprintf("%s of %s", i18n.English.Size(p.Done), total)
}

// A byteCounter counts the bytes that are written to it.
type byteCounter struct {
	atomic.Int64
	way  *rightOfWay  // optional
	save *runningSave // optional
}

// Write implements io.Writer.
func (c *byteCounter) Write(p []byte) (int, error) {
	if c.way != nil {
		c.way.yield(c.save)
	}
	c.Add(int64(len(p)))
	return len(p), nil
}

func (e *engine) progress() (upload, download Progress) {
	if !e.isOnline() { // the remote tree may be inconsistent
		return upload, download
	}
	partial := e.Count[unsettled] > maxMeasured || len(e.kept.missing) > maxMeasured
	add := func(step reconcile.Step, done int64) {
		item := e.Get(step.Item)
		if item.Folder || step.Kind != reconcile.Create && step.Kind != reconcile.Update || e.createsPlaceholder(step, item) {
			return
		}
		p, size := &download, item.On[remote].Size
		if step.Side == remote {
			p, size = &upload, item.On[local].Size
		}
		p.Total += size
		p.Done += min(done, size)
		p.Partial = partial
	}

	for _, t := range e.inFlight {
		add(t.step, t.transferred.Load())
	}
	for _, id := range e.list(unsettled, 0, maxMeasured) {
		if step := reconcile.Next(e, id); step.Item == id && e.inFlight[id] == nil {
			add(step, 0)
		}
	}
	for _, id := range e.kept.missing[:min(len(e.kept.missing), maxMeasured)] {
		add(reconcile.Step{Kind: reconcile.Update, Item: id, Side: local}, 0)
	}
	return upload, download
}
