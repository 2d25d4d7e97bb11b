package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/membership"
	"github.com/valise-mail/valise/node/links/audience"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// A preview performs an action in a transaction that is discarded, and compares audiences with those in a snapshot.
type preview struct {
	before, after *Tx
	// newAudiences caches what it reads, so the action must be complete before the first comparison.
	oldAudiences, newAudiences *audience.Reader

	change        *audience.Change
	compared      map[authz.FileID]bool
	moved         map[authz.FileID]bool // the entries whose records the action has changed
	incomplete    bool
	isConverted   bool // a folder has become a shared one
	isRestricting bool
	endedLocks    []api.FileLock

	leftovers map[authz.AccountID]map[string]bool // see leftoversIn
}

// PreviewAccess reports who would gain or lose access through an action.
func (f *Folders) PreviewAccess(
	ctx context.Context, caller authtypes.Caller, action api.AccessAction,
) (result api.AccessChange, err error) {
	if err := checkAction(action); err != nil {
		return result, err
	}
	f.catchUp(ctx)
	err = f.View(ctx, caller, func(before *Tx) error {
		conditions := before.audienceConditions()
		return before.DryRun(func(after *replication.Tx) (err error) {
			p := &preview{
				before:       before,
				after:        before.withLedger(after),
				oldAudiences: audience.NewReader(before, conditions),
				newAudiences: audience.NewReader(after, conditions),
				change:       audience.NewChange(),
				compared:     map[authz.FileID]bool{},
				moved:        map[authz.FileID]bool{},
				leftovers:    map[authz.AccountID]map[string]bool{},
			}
			p.after.transferLimit = 2 * maxImpactFiles
			if err := p.run(action); err != nil {
				return err
			}
			if action.Member != nil || action.Restricted != nil { // a lock stops the other actions that would end it
				p.endedLocks, err = p.findEndedLocks()
				if err != nil {
					return err
				}
			}
			result, err = p.describe()
			return err
		})
	})
	return result, records.WithHint(err)
}

func checkAction(a api.AccessAction) error {
	count := 0
	for _, isSet := range []bool{
		len(a.Steps) > 0, a.Copy != nil, !a.Rewind.IsZero(), a.Upload, a.Share, a.Member != nil, a.Link, a.Request,
		a.Restricted != nil, a.ForbidOutsideLinks != nil,
	} {
		if isSet {
			count++
		}
	}
	if count != 1 {
		return errkind.Invalidf(
			"expected exactly one of steps, copy, rewind, upload, share, member, link, request, restricted and forbid_outside_links")
	}
	if len(a.Members) > 0 && a.Restricted == nil {
		return errkind.Invalidf("members requires restricted")
	}
	if len(a.Steps) > api.MaxSteps {
		return errkind.Invalidf("too many steps: got %d, the limit is %d", len(a.Steps), api.MaxSteps)
	}
	return nil
}

func (p *preview) run(a api.AccessAction) error {
	id := driveview.FolderID(a.ID)
	switch {
	case len(a.Steps) > 0:
		return p.steps(a.Steps)
	case a.Copy != nil && a.Copy.Move:
		return p.move(id, *a.Copy)
	case a.Copy != nil:
		return p.copy(id, *a.Copy)
	case !a.Rewind.IsZero():
		return p.rewind(id, a.Rewind)
	case a.Member != nil:
		if e, err := p.before.view.Find(id); err == nil && !e.Folder {
			return membership.PreviewFileChange(p.after.Tx, p.after.caller, id, *a.Member, p.after.Now)
		}
		return p.changeMember(authz.AccountID(id), *a.Member)
	}

	e, err := p.before.view.Find(id)
	if err != nil {
		return err
	}
	current, err := p.before.view.audienceOf(p.oldAudiences, e.Entry)
	if err != nil {
		return err
	}
	p.compared[e.ID] = !e.Folder
	nobody := &audience.Audience{}
	switch {
	case a.Upload:
		p.change.Compare(nobody, current.OfNewContent())
		p.change.AddKept(current)
		if !e.Folder {
			return p.narrowToNewVersion(e.ID)
		}
	case a.Request:
		p.change.Compare(nobody, p.oldAudiences.OfUploads(current, e.Resource().ID))
	case a.Link:
		omissions, complete, err := p.before.omittedInside(e.Entry)
		p.change.Omissions = omissions
		p.incomplete = !complete
		return err
	case a.Share && e.Shared == "":
		return p.share(e.Entry)
	case a.Restricted != nil:
		p.isRestricting = *a.Restricted
		return p.changeFolder(e, func(id authz.AccountID, actor drivetree.Actor) error {
			if err := membership.PreviewAdditions(p.after.Tx, p.after.caller, id, a.Members, p.after.Now); err != nil {
				return err
			}
			return membership.Restrict(p.after.Tx, id, *a.Restricted, filerecords.NewFileID(), actor)
		})
	case a.ForbidOutsideLinks != nil:
		return p.changeFolder(e, func(id authz.AccountID, actor drivetree.Actor) error {
			drivetree.ForbidOutsideLinks(p.after.Tx, id, *a.ForbidOutsideLinks, actor.At)
			return nil
		})
	}
	return nil
}

// narrowToNewVersion removes the file's members from the gains, who already have access, and the links that the save would pin.
func (p *preview) narrowToNewVersion(file authz.FileID) error {
	clear(p.change.Gained.Members)
	pinned, err := filerecords.PinnedBySave(p.before, file, drivetree.Actor{Account: p.before.view.Account, At: p.before.Now})
	maps.DeleteFunc(p.change.Gained.Links, func(id authz.GrantID, l *audience.Link) bool {
		return slices.Contains(pinned, id) && !linkstate.HasFolder(&l.Grant)
	})
	return err
}

func (p *preview) steps(steps []api.DriveStep) error {
	var results []drivetree.Entry
	for i, s := range steps {
		e, err := p.after.step(s, newStepIDs(s))
		if err != nil {
			return stepError(i, len(steps), err)
		}
		results = append(results, e)
		p.moved[e.ID] = true
		p.moved[authz.FileID(s.Move)] = true
	}

	for i, s := range steps {
		source, err := p.before.view.Find(authz.FileID(cmp.Or(s.Move, s.Copy, s.Delete, s.Undelete)))
		switch {
		case errors.Is(err, drivetree.ErrNotFound): // the step has no source
			continue
		case err != nil:
			return err
		case s.Copy != "":
			err = p.compareCopy(source.Entry, s.Version, results[i].ID)
		case s.Successor != "":
			err = p.compareOnto(source.Entry, authz.FileID(s.Successor))
		case s.Move != "" && p.isUnlinkedMove(source.Entry, results[i]):
		case source.Parent != results[i].Parent:
			err = p.compareSubtree(source.Entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *preview) move(id authz.FileID, r api.CopyRequest) error {
	source, sourceErr := p.before.view.Find(id)
	moved, err := p.after.moveOrReplace(id, r)
	if err := cmp.Or(err, sourceErr); err != nil {
		return err
	}
	p.moved[moved.ID] = true
	if moved.ID != source.ID {
		return p.compareOnto(source.Entry, moved.ID)
	}
	return p.compareSubtree(source.Entry)
}

// compareOnto adds the differences for a file that is moved onto another.
func (p *preview) compareOnto(source drivetree.Entry, result authz.FileID) error {
	p.moved[source.ID] = true
	before, after, err := p.audiences(source, source.ID)
	if err != nil {
		return err
	}
	p.change.AddLost(before, after)
	return p.compareCopy(source, 0, result)
}

// isUnlinkedMove reports whether no link covers the old or the new parent of an entry, so that its contents need no check.
func (p *preview) isUnlinkedMove(from, to drivetree.Entry) bool {
	isUnlinked := func(r *audience.Reader, e drivetree.Entry) bool {
		a, err := r.Of(drivetree.Entry{ID: e.Parent, Drive: e.Drive, Folder: true})
		return err == nil && !a.InTrash() && len(a.Links()) == 0
	}
	return from.Drive == to.Drive && from.Parent != drivetree.Attachments && isUnlinked(p.oldAudiences, from) && isUnlinked(p.newAudiences, to)
}

func (p *preview) copy(id authz.FileID, r api.CopyRequest) (err error) {
	job := p.before.folders.newCopyJob(p.before.caller, string(id), r)
	job.sourceEntries, err = job.list(p.before.Tx, id)
	if err != nil {
		return err
	}
	var sources, copies []drivetree.Entry
	newFolders := map[authz.FileID]drivetree.Entry{} // the source folders that are not merged into existing ones
	for _, e := range p.limit(job.sourceEntries) {
		if parent, isNew := newFolders[e.Parent]; isNew && r.At.IsZero() && p.isLikeItsFolder(e, parent) {
			continue
		}
		newID := filerecords.NewFileID()
		copied, err := job.copy(p.after.Tx, e, newID)
		if err != nil {
			return err
		}
		if e.Folder && copied.ID == newID {
			newFolders[e.ID] = e
		}
		p.moved[copied.ID] = true
		sources = append(sources, e)
		copies = append(copies, copied)
	}
	for i, copied := range copies {
		source, err := p.before.view.ByID(sources[i].ID) // the job has past states, and other parents
		if err == nil {
			err = p.compareCopy(source.Entry, sources[i].Version, copied.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isLikeItsFolder reports whether e is a file whose copy has no other effect on access than that of its folder.
func (p *preview) isLikeItsFolder(e, folder drivetree.Entry) bool {
	if e.Folder || e.ReceivedIn != "" {
		return false
	}
	e.Parent = folder.Resource().ID
	ofFolder, folderErr := p.oldAudiences.Of(drivetree.Entry{ID: e.Parent, Drive: e.Drive, Folder: true})
	ofFile, fileErr := p.oldAudiences.Of(e)
	return folderErr == nil && fileErr == nil && ofFile == ofFolder
}

func (p *preview) rewind(folder authz.FileID, at time.Time) error {
	past, err := p.before.view.at(p.before.Tx, at, p.before.Now)
	if err != nil {
		return err
	}
	changed, err := past.planRewind(folder, p.before.Now)
	if err != nil {
		return err
	}
	changed = p.limit(changed)
	for _, e := range changed {
		p.moved[e.ID] = true
	}
	const isFirstRound = true
	if err := p.after.restoreEntries(changed, isFirstRound); errors.Is(err, drivetree.ErrHandover) {
		p.incomplete = true
		return nil
	} else if err != nil {
		return err
	}

	for _, restored := range changed {
		current, err := drivetree.Find(p.before, restored.Drive, restored.ID)
		if err == nil && current.Parent != restored.Parent {
			err = p.compareSubtree(current)
		}
		if err == nil && !bytes.Equal(current.Root, restored.Root) {
			err = p.compareCopy(current, restored.Version, current.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// share previews only the start of the handover, because the entries inside keep their own links and members.
func (p *preview) share(folder drivetree.Entry) error {
	tx := p.after
	_, err := tx.folders.Members.BeginHandover(tx.Tx, tx.caller, folder.ID, tx.newID, tx.Now)
	if err != nil {
		return err
	}
	return p.compare(folder, tx.newID)
}

// changeFolder previews a change to the settings of a folder, which first becomes a shared one.
func (p *preview) changeFolder(folder driveview.Entry, change func(authz.AccountID, drivetree.Actor) error) error {
	if err := folder.Require(drivetree.Manage); err != nil {
		return err
	}
	tx := p.after
	id := cmp.Or(folder.Shared, authz.AccountID(folder.ID))
	if folder.Shared == "" {
		handover, err := tx.folders.Members.BeginHandover(tx.Tx, tx.caller, folder.ID, tx.newID, tx.Now)
		if err != nil {
			return err
		}
		if p.incomplete, err = filerecords.HandOver(tx.Tx, handover, tx.transferLimit, drivetree.Actor{At: tx.Now}); err != nil {
			return err
		}
		p.isConverted = true
	}
	if err := change(id, drivetx.ActorOf(tx, tx.caller, tx.Now)); err != nil {
		return err
	}
	if p.incomplete {
		return p.compare(folder.Entry, tx.newID)
	}
	if folder.Shared != "" { // a subtree ends at the mount point of an outermost folder
		return p.compareWithContents(folder.Entry, driveview.SharedRoot(id))
	}
	return p.compareSubtree(folder.Entry)
}

// changeMember finds the links that stop or resume. A folder link works only while its sender is a manager, and a file
// link follows changes only while its sender is a member.
func (p *preview) changeMember(folder authz.AccountID, m api.FolderMember) error {
	linked, err := membership.PreviewChange(p.before.Tx, p.after.Tx, p.after.caller, folder, m, p.after.Now)
	if err != nil {
		return err
	}
	for _, e := range linked {
		p.compared[e.ID] = true
	}
	if err := p.change.CompareInPlace(p.oldAudiences, p.newAudiences, linked); err != nil {
		return err
	}
	clear(p.change.Gained.Members)
	clear(p.change.Lost.Members)
	clear(p.change.Remaining) // only some entries were compared
	return nil
}

// findEndedLocks returns the other users' locks that the action has made invalid.
func (p *preview) findEndedLocks() ([]api.FileLock, error) {
	var ended []drivetree.Lock
	for _, drive := range p.before.view.Drives() {
		for _, indexed := range drivetree.IndexedLocks(p.before, drive) {
			current, err := drivetree.FindAny(p.before, indexed.File.ID)
			if errors.Is(err, drivetree.ErrNotFound) {
				continue
			}
			if err != nil {
				return nil, err
			}
			locks := drivetree.FileLocks(p.before, current.Resource(), p.before.Now) // the index may have its former drive
			if len(locks) == 0 || locks[0].Account == p.before.caller.Account {
				continue
			}
			file, err := drivetree.FindAny(p.after, indexed.File.ID)
			if err != nil {
				return nil, err
			}
			if len(drivetree.FileLocks(p.after, file.Resource(), p.after.Now)) == 0 {
				ended = append(ended, locks[0])
			}
		}
	}
	return p.before.view.DescribeLocks(ended)
}

func (p *preview) limit(entries []drivetree.Entry) []drivetree.Entry {
	p.incomplete = len(entries) > maxImpactFiles
	return entries[:min(len(entries), maxImpactFiles)]
}

func (p *preview) compareSubtree(top drivetree.Entry) error {
	if top.Folder && drivetree.CheckNotInHandover(p.after, p.after.caller.Account, drivetree.Entry{ID: top.Resource().ID, Drive: top.Drive}) != nil {
		p.incomplete = true // it is too large to move in a preview
		return p.compare(top, top.Resource().ID)
	}
	if top.Folder && p.compared[top.ID] {
		return nil
	}
	return p.compareWithContents(top, top)
}

// compareWithContents compares top, and all that is inside the given folder.
func (p *preview) compareWithContents(top, folder drivetree.Entry) error {
	const withRestricted = true // their own links stop working in the trash
	entries, complete, err := p.before.view.subtree(folder, maxImpactFiles-len(p.compared), withRestricted)
	if err != nil {
		return err
	}
	p.incomplete, entries[0] = p.incomplete || !complete, top
	for _, e := range entries {
		if err := p.compare(e, e.ID); err != nil {
			return err
		}
	}
	return nil
}

// compare adds the difference between an entry and the one that the action makes of it.
func (p *preview) compare(source drivetree.Entry, result authz.FileID) error {
	before, after, err := p.audiences(source, result)
	if err != nil {
		return err
	}
	p.compared[source.Resource().ID] = true
	drive := source.Drive
	if len(p.after.transferred) > 0 {
		moved, err := drivetree.EntryOfFolder(p.after, result)
		if err == nil {
			drive = moved.Drive
		}
	}
	if p.isRestricting || drivetree.LeavesRestriction(p.after, drive, source.Drive) {
		p.change.AddRemaining(before, after)
	}

	leftovers, err := p.leftoversIn(source.Drive)
	if leftovers[string(source.Root)] { // a folder has no root
		p.change.CompareLeavingCopy(before, after)
	} else {
		p.change.Compare(before, after)
	}
	return err
}

// leftoversIn returns the roots of the copies that the action leaves for the members of a drive.
func (p *preview) leftoversIn(drive authz.AccountID) (map[string]bool, error) {
	if roots, isKnown := p.leftovers[drive]; isKnown || len(p.after.transferred) == 0 {
		return roots, nil
	}
	roots := map[string]bool{}
	p.leftovers[drive] = roots
	for _, team := range drivetree.TeamsOf(p.before, drive) {
		for top, err := range drivetree.List(p.after, team, drivetree.Trash, "") {
			if err != nil {
				return nil, err
			}
			if top.Deleted.Before(p.after.Now.Truncate(time.Second)) {
				break
			}
			if _, err := drivetree.FindAny(p.before, top.ID); err == nil || drivetree.IsHiddenInTrash(p.after, p.after.caller.Account, top.ID) {
				continue
			}
			for e, err := range drivetree.Subtree(p.after, top) {
				if err != nil {
					return nil, err
				}
				roots[string(e.Root)] = true
			}
		}
	}
	return roots, nil
}

// compareCopy adds the readers that a version of source gets by being copied to result. Version 0 is the newest.
func (p *preview) compareCopy(source drivetree.Entry, version uint32, result authz.FileID) error {
	before, after, err := p.audiences(source, result)
	if err != nil {
		return err
	}
	if version != 0 && version != source.Version { // only members can read older versions
		before = &audience.Audience{Members: before.Members, Omissions: before.Omissions}
	}
	p.compared[result] = true
	p.change.AddKept(after)
	copied := after.OfNewContent()
	copied.Omissions = after.Omissions
	p.change.CompareCopy(before, copied)
	return nil
}

func (p *preview) audiences(source drivetree.Entry, result authz.FileID) (before, after *audience.Audience, err error) {
	e := driveview.Entry{Entry: source}
	if result != source.ID || source.Folder || p.moved[result] || len(p.after.transferred) > 0 || p.isConverted {
		e, err = p.after.view.ByID(result)
		if err != nil {
			return nil, nil, err
		}
	}
	before, beforeErr := p.before.view.audienceOf(p.oldAudiences, source)
	after, afterErr := p.after.view.audienceOf(p.newAudiences, e.Entry)
	return before, after, cmp.Or(beforeErr, afterErr)
}

func (p *preview) describe() (result api.AccessChange, err error) {
	before, after := p.before.viewer(), p.after.viewer()
	newPath := after.Path // empty for a folder that is being shared, or that the caller has left
	after.Path = func(id authz.FileID) string { return cmp.Or(newPath(id), before.Path(id)) }

	result.Gained, err = p.describeSet(after, p.change.Gained)
	if err != nil {
		return result, err
	}
	result.Mailed, err = after.DescribeMailed(slices.Collect(maps.Keys(p.change.OfferSent)))
	if err != nil {
		return result, err
	}
	pinned, pinnedErr := p.describeSet(before, audience.Set{Links: p.change.Frozen})
	result.Pinned = pinned.Links
	maps.DeleteFunc(p.change.Remaining, func(id authz.GrantID, _ *audience.Link) bool { return p.change.Frozen[id] != nil })
	remaining, err := p.describeSet(before, audience.Set{Members: p.change.KeepCopy, Links: p.change.Remaining})
	if err != nil {
		return result, err
	}
	result.Remaining, result.KeepCopy = remaining.Links, remaining.Members
	result.Lost, err = p.describeSet(before, p.change.Lost)
	result.Omitted = after.DescribeOmissions(p.change.Omissions)
	result.Kept = len(p.change.Kept)
	result.Incomplete = p.incomplete
	result.EndedLocks = p.endedLocks
	result.Warnings = apitext.AccessWarnings(result)
	return result, cmp.Or(err, pinnedErr)
}

func (p *preview) describeSet(v audience.Viewer, s audience.Set) (api.Audience, error) {
	members := slices.Collect(maps.Values(s.Members))
	members = slices.DeleteFunc(members, func(m audience.Member) bool { return m.Account == v.Account })
	result, err := v.Describe(members, slices.Collect(maps.Values(s.Links)))
	for i, l := range result.Links {
		result.Links[i].Inherited = !p.compared[authz.FileID(l.Target)]
	}
	return result, err
}
