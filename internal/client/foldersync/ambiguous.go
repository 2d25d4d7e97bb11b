package foldersync

import (
	"context"
	"net/http"
	"slices"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// Some file systems reuse inodes, or change them in a rename. If a file is gone from its place there, and a new one has
// either its inode or its size and date, only the watcher's events can tell whether it was renamed. Without them, the
// file is ambiguous. If it has links, it is neither replaced nor deleted in the drive, so that they keep their version.

// noteGone is called for an item whose file is no longer at its place, and was not found elsewhere.
func (s *scanner) noteGone(item syncItem) {
	kind := item.Disk.Departure.Kind
	isExplained := kind == reconcile.SetAside || kind == reconcile.Filed
	if s.diskTraits.WeakIdentities && !item.Folder && !isExplained {
		s.gone = append(s.gone, item)
	}
}

// markAmbiguous compares the files that are gone with those that have arrived in this scan.
func (s *scanner) markAmbiguous() {
	if len(s.gone) == 0 || !s.lacksEvents {
		return
	}
	clues := func(item syncItem) []localfs.Stamp {
		return []localfs.Stamp{{Identity: item.Disk.Identity}, {Size: item.Disk.Size, Modified: item.Disk.Modified}}
	}
	arrived := s.list(unsettled, s.lastKnownID, -1)
	for _, old := range s.gone {
		arrived = append(arrived, old.ID) // another file may have taken its place
	}
	byClue := map[localfs.Stamp][]itemID{}
	for _, id := range arrived {
		if item := s.Get(id); item.Has(local) && !item.Folder {
			for _, clue := range clues(item) {
				byClue[clue] = append(byClue[clue], id)
			}
		}
	}

	for _, old := range s.gone {
		mayBeOld := func(id itemID) bool {
			return id != old.ID && !savenames.IsBackup(homeOf(old).Name, s.Get(id).On[local].Name)
		}
		if slices.ContainsFunc(clues(old), func(clue localfs.Stamp) bool { return slices.ContainsFunc(byClue[clue], mayBeOld) }) {
			s.change(old.ID, func(item *syncItem) { item.Disk.Ambiguous = item.Has(remote) })
		}
	}
}

// resolveAmbiguous executes a CheckLinks step.
func (e *engine) resolveAmbiguous(ctx context.Context, item syncItem) error {
	hasLinks, err := e.mayHaveLink(ctx, item)
	if err != nil {
		return err
	}
	e.change(item.ID, func(item *syncItem) { item.Disk.Ambiguous = false })
	e.hasUnsavedStep = true
	if !hasLinks {
		return nil
	}

	notice := newNotice(i18n.Key("desktop.notice.renamed_or_deleted"), "name", e.path(remote, item.ID))
	step := reconcile.Step{Kind: reconcile.Keep, Item: item.ID}
	if item.Has(local) {
		notice = newNotice(i18n.Key("desktop.notice.renamed_or_replaced"), "name", e.path(remote, item.ID))
		step.Kind = reconcile.Split
	}
	e.report(notice)
	e.record(step)
	return nil
}

func (e *engine) mayHaveLink(ctx context.Context, item syncItem) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	access, err := e.feed.client.AccessIn(ctx, item.Drive.ID, "")
	switch driveapi.Status(err) {
	case http.StatusForbidden: // the token may not see links
		return true, nil
	case http.StatusNotFound: // it was deleted meanwhile
		return false, nil
	}
	return access.More > 0 || slices.ContainsFunc(access.Links, func(l api.AccessLink) bool { return !l.Inherited }), err
}
