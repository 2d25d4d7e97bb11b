package foldersync

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// The state knows nothing of ignored entries, and the drive may have changed since they were synced. When they are included
// again, they are therefore matched as in a folder without a state (match.go), instead of being uploaded as new.

// An origin is the drive's folder of which an excluded one is the copy. Either may be renamed before it is included again.
type origin struct {
	DriveID string
	Place   place // where it was last synced
}

func (t *trees) noteOrigin(folder syncItem) {
	key := mentionKey(folder.Disk.Identity)
	if t.Mentioned[key] == "" || !folder.Has(remote) || !folder.WasSynced() || t.diskTraits.WeakIdentities {
		return
	}
	if t.Origins == nil {
		t.Origins = map[string]origin{}
	}
	t.Origins[key] = origin{DriveID: folder.Drive.ID, Place: folder.Synced.Place}
}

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
		maps.DeleteFunc(e.Origins, func(key string, _ origin) bool { return e.Mentioned[key] == "" })
		e.unsaved++
	}
	return nil
}

func (m matcher) matchCovered() error {
	for id := range m.only {
		m.change(id, func(item *syncItem) { item.Unverified = !item.Folder })
		m.checkpoint()
	}
	for id := range m.only {
		if err := m.joinWithOrigin(m.Get(id)); err != nil {
			return err
		}
	}

	parents := map[itemID]bool{}
	for id := range m.only {
		if parent := m.Get(id).On[local].Parent; !m.only[parent] {
			parents[parent] = true
		}
	}

	trashes := map[string]trashView{} // by drive
	for parent := range parents {
		folder := m.Get(parent)
		if m.postponeIfUnlisted(folder, folder) {
			continue
		}
		err := m.orPostpone(folder, func() error {
			trash, err := m.trashFor(parent, trashes)
			if err != nil {
				return err
			}
			return m.matchFolder(parent, trash)
		})
		if err != nil {
			return err
		}
	}
	if err := m.matchMovedShared(); err != nil {
		return err
	}
	if err := m.matchMoved(); err != nil {
		return err
	}
	m.joinByName()
	return nil
}

// joinByName does now what the planner would do later. If a file were deleted in between, its copy would count as new.
func (m matcher) joinByName() {
	for id := range m.only {
		if item := m.Get(id); item.Folder || !isNewLocally(item) || m.isPostponed(id) {
			continue
		}
		step := reconcile.Next(m, id)
		if partner := m.Get(step.Partner); step.Kind == reconcile.Join && !partner.WasSynced() {
			m.link(m.Get(id), partner)
			m.change(step.Partner, func(joined *syncItem) { joined.Drive.Guessed = false }) // the dates need not match
		}
	}
}

// joinWithOrigin joins a folder with the one that it was synced with, so that a rename does not duplicate it. If that is
// still excluded under its own path, joinWithOrigin includes it too, and returns errRulesChanged.
func (m matcher) joinWithOrigin(folder syncItem) error {
	origin, known := m.Origins[mentionKey(folder.Disk.Identity)]
	if !known || !folder.Folder {
		return nil
	}
	remoteItem := m.byDriveID(origin.DriveID)
	where, isExcluded := m.ignoredPlace(origin.DriveID)
	if !isExcluded {
		where = remoteItem.On[remote].Place
	}
	parent := m.Get(where.Parent)
	// What has crossed the boundary of a shared folder is a separate copy.
	if !parent.Has(remote) || reconcile.ShareOf(m, remote, parent.ID) != reconcile.ShareOf(m, local, folder.On[local].Parent) {
		return nil
	}

	if isExcluded {
		return m.includePath(path.Join(m.displayPath(parent.ID), where.Name))
	}
	if !remoteItem.Has(local) && !remoteItem.WasSynced() {
		m.change(folder.ID, func(item *syncItem) { item.Synced = reconcile.State{} }) // so that Join keeps the remote item
		m.record(reconcile.Step{Kind: reconcile.Join, Item: folder.ID, Partner: remoteItem.ID})
		m.change(remoteItem.ID, func(item *syncItem) { item.Synced.Place = origin.Place })
		m.markShared(remoteItem.ID)
		delete(m.only, folder.ID)
	}
	return nil
}

// includePath removes the rule for a path, unless another local folder is there.
func (e *engine) includePath(relPath string) error {
	text, err := ignore.Set(e.Rules, relPath, false /* ignored */)
	if _, statErr := e.root.Lstat(relPath); err != nil || statErr == nil || e.rulesMissing {
		return nil
	}
	if err := e.checkRules(); err != nil { // do not overwrite the user's edit
		return err
	}
	_, name, _ := readIgnoreFile(e.Dir)
	if err := writeIgnoreFile(e.Dir, name, text); err != nil {
		return err
	}
	return e.checkRules()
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
	}
	if err == nil {
		trashes[driveapi.DriveIn(entry)] = trash
	}
	trash.path = m.foldPath(entry.Path)
	if entry.Deleted != nil {
		trash.deletedFolderIDs = []string{driveID}
	}
	return trash, err
}
