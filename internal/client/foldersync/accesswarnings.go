package foldersync

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

// This file logs the side effects that synced changes have on access. A check that fails, as with a
// restricted token, logs nothing and never stops a change.

const (
	accessCheckDelay   = time.Second      // to check a folder once for many new files
	movePreviewTimeout = 10 * time.Second // the move waits for it
	maxAccessChecks    = 1000             // that wait, and whose warnings are remembered
)

// uploadChecks queues the destinations of uploads, which are checked in the background.
type uploadChecks struct {
	mu      sync.Mutex
	pending map[string]api.DriveEntry // the uploads, by the ID of a changed file or of a new file's folder
	added   chan struct{}
}

func (e *engine) queueUploadCheck(t *transfer) {
	if e.Warn == nil && (e.Observer == nil || t.step.Kind == reconcile.Create) {
		return
	}
	if t.entry.Outsiders.Omitted != "" && t.step.Kind == reconcile.Create {
		e.Warn("Added a file: " + apitext.OmittedFile(t.entry.Path))
		return
	}
	id := t.entry.ID
	if t.step.Kind == reconcile.Create {
		id = t.entry.Parent
	}

	checks := &e.uploadChecks
	checks.mu.Lock()
	defer checks.mu.Unlock()
	if len(checks.pending) < maxAccessChecks {
		checks.pending[id] = t.entry
	}
	lifecycle.Wake(checks.added)
}

// runUploadChecks logs each distinct warning once, until ctx is done. It checks a single save immediately, because
// mailing the file again would change the result.
func (e *engine) runUploadChecks(ctx context.Context, client *driveapi.Client) {
	checks, logged := &e.uploadChecks, map[string]bool{}
	for {
		select {
		case <-checks.added:
		case <-ctx.Done():
			return
		}
		checks.mu.Lock()
		batch := maps.Clone(checks.pending)
		clear(checks.pending)
		checks.mu.Unlock()

		if len(logged) > maxAccessChecks {
			clear(logged)
		}
		dropUnlinkedFolders(ctx, client, batch)
		for id, entry := range batch {
			change := previewAccess(ctx, client, api.AccessAction{ID: id, Upload: true}, requestTimeout)
			e.offerUpdates(entry, change.Mailed, logged)
			action := fmt.Sprintf("Saved %q", entry.Path)
			if id != entry.ID {
				action = fmt.Sprintf("Added files to %q", path.Dir(entry.Path))
			}
			change.Gained.Members = nil // they are the purpose of saving to a shared place
			for _, warning := range apitext.AccessWarnings(change) {
				if line := action + ": " + warning; !logged[line] && e.Warn != nil {
					logged[line] = true
					e.Warn(line)
				}
			}
		}
		lifecycle.Sleep(ctx, e.scaled(accessCheckDelay))
	}
}

// dropUnlinkedFolders removes the folders that no link serves from a batch of checks. That saves a request for each.
func dropUnlinkedFolders(ctx context.Context, client *driveapi.Client, batch map[string]api.DriveEntry) {
	var folders []api.Lookup
	for id, entry := range batch {
		if id != entry.ID {
			folders = append(folders, api.Lookup{In: id})
		}
	}
	if len(folders) < 2 {
		return
	}
	marking := *client
	marking.Outsiders = true
	entries, _ := marking.StatAll(ctx, folders) // after an error, all are checked
	for _, folder := range entries {
		if folder.Outsiders == (api.Outsiders{}) {
			delete(batch, folder.ID)
		}
	}
}

// offerUpdates tells an observer that the user's messages lack a version that was just saved, at most once an hour. With several,
// the user must choose in the web app, since the change may be meant for only one.
func (e *engine) offerUpdates(saved api.DriveEntry, mailed []api.AccessLink, offered map[string]bool) {
	mailed = slices.DeleteFunc(slices.Clone(mailed), func(l api.AccessLink) bool { return !l.Own || !l.Outdated || l.Cause == "" })
	key := fmt.Sprint(saved.ID, " ", len(mailed), time.Now().Format(" 2006010215"))
	if len(mailed) == 0 || e.Observer == nil || offered[key] {
		return
	}
	offered[key] = true
	n := newNotice(i18n.Key("desktop.notice.emails_outdated"), "name", saved.Name).withRemedy(OpenDrive, "")
	if l := mailed[0]; len(mailed) == 1 {
		n = newNotice(i18n.Key("desktop.notice.email_outdated"), "name", saved.Name, "recipients", strings.Join(l.To, ", "))
		n.Remedy, n.File, n.Link = UpdateEmail, l.Target, l.Link
	}
	e.Observer.Noticed(n)
}

func previewAccess(ctx context.Context, client *driveapi.Client, a api.AccessAction, timeout time.Duration) api.AccessChange {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	change, _ := client.PreviewAccess(ctx, a)
	return change
}

// previewedMoves holds the side effects of a batch's moves to other folders.
type previewedMoves struct {
	api.AccessChange
	path   string // of one of them
	others int
}

func (e *engine) previewMoves(ctx context.Context, steps []reconcile.Step) (p previewedMoves) {
	var moves []api.DriveStep
	for _, step := range steps {
		if step.Kind == reconcile.Move && step.To.Parent != e.Get(step.Item).On[remote].Parent {
			moves = append(moves, e.driveStep(step))
			p.path = e.path(remote, step.Item)
		}
	}
	if len(moves) > 0 && (e.Warn != nil || e.Observer != nil) {
		p.others = len(moves) - 1
		p.AccessChange = previewAccess(ctx, e.feed.client, api.AccessAction{Steps: moves}, movePreviewTimeout)
	}
	return p
}

// warnAboutBatch reports the side effects of a batch that the server has applied.
func (e *engine) warnAboutBatch(moves previewedMoves, result api.BatchResult) {
	action := fmt.Sprintf("Moved %q", moves.path)
	if moves.others > 0 {
		action += fmt.Sprintf(" and %d more", moves.others)
		moves.path += ", …"
	}
	if people := describeAudience(moves.Gained); people != "" && e.Observer != nil {
		e.Observer.Noticed(newNotice(i18n.Key("desktop.notice.access_gained"), "name", moves.path, "people", people).withRemedy(OpenDrive, ""))
	}
	if people := describeAudience(moves.Lost); people != "" && e.Observer != nil {
		e.Observer.Noticed(newNotice(i18n.Key("desktop.notice.access_lost"), "name", moves.path, "people", people).withRemedy(OpenDrive, ""))
	}
	if e.Warn == nil {
		return
	}
	for _, warning := range moves.Warnings {
		e.Warn(action + ": " + warning)
	}
	if result.Links > 0 {
		e.Warn("Moved files to the trash: this removes access through " + errhint.Plural(result.Links, "link", "links"))
	}
}

// describeAudience names a link by its recipients, or else by its file or folder.
func describeAudience(a api.Audience) string {
	const maxNamed = 5
	var names []string
	for _, m := range a.Members {
		names = append(names, m.Address)
	}
	for _, l := range a.Links {
		names = append(names, cmp.Or(strings.Join(l.To, ", "), "🔗 "+l.Path))
	}
	if len(names) > maxNamed {
		names = append(names[:maxNamed], "…")
	}
	return strings.Join(names, ", ")
}
