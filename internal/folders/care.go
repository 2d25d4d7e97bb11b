package folders

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/cluster"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/lifecycle"
	"github.com/valise-mail/valise/internal/operator"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

const (
	// TrashKept is how long what was deleted can be had back.
	TrashKept = 30 * 24 * time.Hour
	// ChangesKept is how long a program may be away and still hear what has changed, and not only how things are now.
	ChangesKept = 180 * 24 * time.Hour

	careEvery = time.Hour
	careStep  = 100 // files or changes in one transaction
)

// care is what the leader does for all drives by itself: attachments of before there were folders get their entries, the trash is emptied, and old changes are forgotten.
func (f *Folders) care(ctx context.Context) error {
	var placed bool
	var last time.Time
	for lifecycle.Sleep(ctx, time.Second) {
		if !f.leads() {
			placed, last = false, time.Time{}
			continue
		}
		if placed && time.Since(last) < careEvery || !f.known() {
			continue
		}
		do := f.Tidy
		if !placed {
			do = f.PlaceAll
		}
		if err := do(ctx); err != nil && ctx.Err() == nil {
			f.Cluster.Log.WarnContext(ctx, "drives were not cared for; trying again", "err", err)
			lifecycle.Sleep(ctx, time.Minute)
		} else if placed {
			last = time.Now()
		} else {
			placed = true
		}
	}
	return nil
}

func (f *Folders) known() (yes bool) {
	_ = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		yes = tree.Known(tx)
		return nil
	})
	return yes
}

// PlaceAll gives every attachment its entry that has none.
func (f *Folders) PlaceAll(ctx context.Context) error {
	placed := 0
	for next := []byte(nil); ; {
		var files []authz.FileID
		if err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			files, next, err = drive.Unplaced(tx, next, careStep)
			return err
		}); err != nil {
			return err
		}
		if err := f.place(ctx, files); err != nil {
			return err
		}
		if placed += len(files); next == nil {
			if placed > 0 {
				f.Cluster.Log.InfoContext(ctx, "attachments can be seen in the drives now", "files", placed)
			}
			return nil
		}
	}
}

func (f *Folders) place(ctx context.Context, files []authz.FileID) error {
	if len(files) == 0 {
		return nil
	}
	now := f.Cluster.Now()
	return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		for _, id := range files {
			if err := drive.Place(tx, id, now); err != nil {
				return err
			}
		}
		return nil
	})
}

// follow gives attachments their entries as they come, where this node leads. What it misses while the leader changes, care finds.
func (f *Folders) follow(ctx context.Context) error {
	for _, err := range f.Cluster.Ledger.Touched(ctx, tree.NewPrefix()) {
		if err != nil {
			return cluster.WatchEnded(ctx, err)
		}
		for more := f.leads(); more; {
			var files []authz.FileID
			_ = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
				files = tree.Announced(tx, careStep)
				return nil
			})
			err := f.place(ctx, files)
			if err != nil && ctx.Err() == nil {
				f.Cluster.Log.WarnContext(ctx, "new attachments are not seen in the drives yet; trying again", "err", err)
			}
			more = err == nil && len(files) == careStep
		}
	}
	return nil
}

func (f *Folders) leads() bool { return f.Cluster.Ledger.Status().Leader == f.Cluster.Identity.ID }

// Tidy takes away what was in the trash long enough, and changes that nobody asks for any more.
func (f *Folders) Tidy(ctx context.Context) error {
	now := f.Cluster.Now()
	var drives []authz.AccountID
	if err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		drives = tree.Drives(tx)
		return nil
	}); err != nil {
		return err
	}
	if err := f.dropUploads(ctx, now); err != nil {
		return err
	}
	if err := f.dropShared(ctx, now); err != nil {
		return err
	}
	if err := f.thin(ctx, now); err != nil {
		return err
	}
	if err := f.tell(ctx, nil, now); err != nil {
		f.Cluster.Log.InfoContext(ctx, "people were not told yet of folders that are shared with them", "err", err)
	}
	if err := f.settleAll(ctx); err != nil {
		return err
	}
	if err := f.expire(ctx, now); err != nil {
		return err
	}
	for _, d := range drives {
		held, life := false, time.Duration(0)
		if err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			held = drive.Held(tx, d)
			life, err = drive.DeletedKept(tx)
			return err
		}); err != nil {
			return err
		}
		if !held {
			if err := f.emptyTrash(ctx, d, now.Add(-max(TrashKept, life))); err != nil {
				return err
			}
		}
		for more := true; more; {
			if err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) (err error) {
				more, err = tree.Forget(tx, d, now.Add(-ChangesKept), careStep)
				return err
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropShared deletes shared folders that have had no member for as long as the trash is kept.
func (f *Folders) dropShared(ctx context.Context, now time.Time) error {
	var left []tree.SharedFolder
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for s, err := range tree.SharedFolders(tx) {
			if err != nil {
				return err
			}
			if !s.Left.IsZero() && now.Sub(s.Left) > TrashKept && drive.MayDeleteAll(tx, s.Drive, now) == nil {
				left = append(left, s)
			}
		}
		return nil
	})
	for _, s := range left {
		if err == nil {
			err = contents.DeleteDrive(ctx, f.Cluster.Ledger, s.Drive, now, "nobody has it", func(tx *replication.Tx) error {
				return tree.DropShared(tx, s.Drive)
			})
		}
	}
	return err
}

// emptyTrash deletes for good what was put into a drive's trash before a time.
func (f *Folders) emptyTrash(ctx context.Context, d authz.AccountID, before time.Time) error {
	for {
		var old []tree.Entry
		if err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
			for e, err := range tree.Expired(tx, d, before) {
				if err != nil {
					return err
				}
				if old = append(old, e); len(old) == careStep {
					break
				}
			}
			return nil
		}); err != nil || len(old) == 0 {
			return err
		}
		for _, e := range old {
			if err := f.purge(ctx, f.Cluster.Ledger, f.Cluster.Act(acts.FileDeleted), e, "trash"); err != nil && !errors.Is(err, errBack) {
				return err
			}
		}
	}
}

// Purge implements api.Drive.
func (f *Folders) Purge(ctx context.Context, by session.Caller, id string) error {
	who := operator.Operator{Cluster: f.Cluster, By: by.Account, Still: by.Check}
	var e tree.Entry
	err := f.view(ctx, func(tx *replication.Tx) error {
		what, err := viewOf(tx, by).find(authz.FileID(id))
		if err == nil {
			err = what.needs(tree.Write)
		}
		if e = what.Entry; err != nil || e.ID == tree.Trash {
			return err
		}
		lives, err := tree.Lives(tx, e.ID)
		if err == nil && lives {
			err = hint.Add(fmt.Errorf("%q: %w: it is not in the trash", e.Name, api.ErrWhere), "delete it first: from the trash it can be had back for a while")
		}
		return err
	})
	if err == nil {
		err = f.purge(ctx, who, who.Act(acts.FileDeleted), e, "its owner")
	}
	return answers(hint.Ledger(err))
}

// errBack says that somebody had something back from the trash while it was being deleted for good.
var errBack = errors.New("it is not in the trash any more")

// inTrash runs transactions about something only while that is in the trash.
type inTrash struct {
	contents.Updater
	id authz.FileID
}

// Update implements contents.Updater.
func (t inTrash) Update(ctx context.Context, fn func(tx *replication.Tx) error) error {
	return t.Updater.Update(ctx, func(tx *replication.Tx) error {
		lives, err := tree.Lives(tx, t.id)
		if err == nil && lives {
			err = errBack
		}
		if errors.Is(err, tree.ErrNone) {
			return nil // deleted already
		}
		if err != nil {
			return err
		}
		return fn(tx)
	})
}

// purge deletes for good what is in the trash, with all that lies in it. Cut short, it goes on when it is done again.
func (f *Folders) purge(ctx context.Context, who contents.Updater, act acts.Act, e tree.Entry, by string) error {
	for whole := false; !whole; {
		var files, folders []authz.FileID
		if err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			files, folders, whole, err = tree.Inside(tx, e, careStep)
			return err
		}); err != nil {
			return err
		}
		for _, id := range files {
			_, err := f.Contents.DeleteFile(ctx, inTrash{who, id}, act.Anew(), e.Drive, id, by)
			if err != nil && !errors.Is(err, drive.ErrNoFile) {
				return err
			}
		}
		for _, id := range folders {
			if err := (inTrash{who, id}).Update(ctx, func(tx *replication.Tx) error {
				by := tree.By{Account: e.Drive, At: f.Cluster.Now()}
				if n, err := authz.EraseFile(tx, id, careStep, by.At); err != nil || n == careStep { // links to the folder
					whole = false
					return err
				}
				if in, err := tree.Find(tx, e.Drive, id); err == nil && in.Shared != "" { // it lay in a folder that was deleted: the others keep it
					return tree.Dismiss(tx, in.Shared, e.Drive, by)
				}
				return tree.Remove(tx, id, by)
			}); err != nil {
				return err
			}
		}
	}
	return nil
}
