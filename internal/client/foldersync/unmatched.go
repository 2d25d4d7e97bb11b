package foldersync

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file postpones the match (match.go) of a local folder or file for which a request fails. No step is executed in it
// meanwhile (failedfolders.go). The state remembers it by its inode, because a join changes an item's ID.

// orPostpone calls match for a local item, and returns only an error that concerns the whole synced folder.
func (m matcher) orPostpone(localItem syncItem, match func() error) error {
	began := time.Now()
	err := match()
	if err == nil || localItem.ID == reconcile.Root || stopsEngine(m.ctx, err) {
		return err
	}
	m.postpone(localItem, "it cannot be compared with the drive: "+errorReason(err), began)
	m.feed.hasUnreadChanges = true // the whole server may be unreachable
	return nil
}

// postponeIfUnlisted reports whether the match of a local folder has to wait for the listing of its counterpart.
func (m matcher) postponeIfUnlisted(localItem, remoteItem syncItem) bool {
	f, hasFailed := m.feed.failedLists[remoteItem.ID]
	if hasFailed {
		m.postpone(localItem, f.reason, time.Now())
	}
	return hasFailed
}

func (m matcher) postpone(localItem syncItem, reason string, began time.Time) {
	identity := localItem.Disk.Identity
	if !slices.Contains(m.Postponed, identity) {
		m.Postponed = append(m.Postponed, identity)
		m.unsaved++
	}
	if joined := m.byIdentity(identity); joined.Has(local) {
		m.failedMatches.add(joined.ID, reason, began, m.feed.maxListingDelay)
	}
}

// isPostponed reports whether the match of a local item, or of a folder above it, is postponed.
func (m matcher) isPostponed(id itemID) bool {
	if len(m.failedMatches) == 0 {
		return false
	}
	return slices.ContainsFunc(slices.Collect(m.ancestors(local, id)), m.failedMatches.isPostponed)
}

// matchPostponed repeats the matches that are due. It needs both trees to be as complete as they can be.
func (e *engine) matchPostponed(ctx context.Context) error {
	if len(e.Postponed)+len(e.failedMatches) == 0 {
		return nil
	}
	m := matcher{engine: e, ctx: ctx, only: map[itemID]bool{}}
	for _, identity := range e.Postponed {
		if top := e.byIdentity(identity); top.Has(local) && !e.failedMatches.isPostponed(top.ID) {
			m.cover(top)
		}
	}
	if len(m.only) > 0 {
		if err := m.matchCovered(); err != nil {
			return err
		}
	}

	maps.DeleteFunc(e.failedMatches, func(id itemID, f failure) bool { return f.isDue || !isPlaced(e.Get(id)) })
	count := len(e.Postponed)
	e.Postponed = slices.DeleteFunc(e.Postponed, func(identity localfs.Identity) bool {
		return !e.failedMatches.isPostponed(e.byIdentity(identity).ID)
	})
	e.unsaved += count - len(e.Postponed)
	return nil
}

// cover adds the items without a counterpart at and below a local item to the match.
func (m matcher) cover(item syncItem) {
	if !item.Has(remote) {
		m.only[item.ID] = true
	}
	for _, id := range m.allChildren(local, item.ID) {
		m.cover(m.Get(id))
	}
}
