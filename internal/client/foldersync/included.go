package foldersync

import (
	"context"
	"slices"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
)

// The state knows nothing of ignored entries, and the drive may have changed since they were synced. When they are included
// again, they are therefore matched as in a folder without a state (match.go), instead of being uploaded as new.

func (s *state) formerRules() (former []ignore.Rules) {
	for _, text := range s.FormerRules {
		rules, _ := ignore.Parse(text) // they were in use
		former = append(former, rules)
	}
	return former
}

// included returns the local entries without a counterpart that one of the former rule sets has ignored.
func (e *engine) included() map[itemID]bool {
	if len(e.FormerRules) == 0 {
		return nil
	}
	former := e.formerRules()
	ids := map[itemID]bool{}
	for _, id := range e.listAll(unsettled) {
		item := e.Get(id)
		wasIgnored := func(rules ignore.Rules) bool { return rules.MatchPath(e.path(local, id), item.Folder) }
		if item.Has(local) && !item.Has(remote) && slices.ContainsFunc(former, wasIgnored) {
			ids[id] = true
		}
	}
	return ids
}

func (e *engine) hasIncluded() bool { return len(e.included()) > 0 }

// matchIncluded needs both trees to be complete. It can be repeated after a failure or a crash.
func (e *engine) matchIncluded(ctx context.Context) error {
	if m := (matcher{engine: e, ctx: ctx, only: e.included()}); len(m.only) > 0 {
		if err := m.matchCovered(); err != nil {
			return err
		}
	}
	if e.FormerRules != nil {
		e.FormerRules = nil
		e.unsaved++
	}
	return nil
}

func (m matcher) matchCovered() error {
	parents := map[itemID]bool{}
	for id := range m.only {
		m.change(id, func(item *syncItem) { item.Unverified = !item.Folder })
		m.checkpoint()
		if parent := m.Get(id).On[local].Parent; !m.only[parent] {
			parents[parent] = true
		}
	}

	trashes := map[string]trashView{} // by drive
	for parent := range parents {
		trash, err := m.trashFor(parent, trashes)
		if err == nil {
			err = m.matchFolder(parent, trash)
		}
		if err != nil {
			return err
		}
	}
	if err := m.matchMovedShared(); err != nil {
		return err
	}
	return m.matchMoved()
}

// trashFor is trashOf for any local folder. It reads the trash of each drive only once.
func (m matcher) trashFor(folder itemID, trashes map[string]trashView) (trashView, error) {
	driveID := m.Get(folder).Drive.ID
	if driveID == "" {
		return trashView{}, nil
	}
	entry, err := m.feed.client.Stat(m.ctx, driveID, "")
	if driveapi.IsGone(err) {
		return trashView{}, nil
	}
	trash, isKnown := trashes[driveapi.DriveIn(entry)]
	if err == nil && !isKnown {
		trash, err = m.trashOf(folder)
		trashes[driveapi.DriveIn(entry)] = trash
	}
	trash.path = foldPath(entry.Path)
	if entry.Deleted != nil {
		trash.deletedFolderIDs = []string{driveID}
	}
	return trash, err
}
