package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/acts"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// Rewind implements api.Drive. It goes from the top down, some entries at a time: cut short, it goes on when it is done again.
func (f *Folders) Rewind(ctx context.Context, by session.Caller, folder string, at time.Time) (out api.Rewound, err error) {
	now := f.Cluster.Now()
	var back []tree.Entry
	f.catchUp(ctx) // what is to be undone may have happened a moment ago, at another node
	err = f.view(ctx, func(tx *replication.Tx) error {
		t, err := viewOf(tx, by).at(tx, at, now)
		if err == nil {
			back, err = t.planRewind(folderOf(folder))
		}
		return err
	})
	// Entries that have swapped names are in each other's way: the second round gives each its own.
	for round := range 2 {
		for some := range slices.Chunk(back, careStep) {
			if err == nil {
				err = f.update(ctx, by, func(tx *replication.Tx) error { return f.putBack(tx, by, some, now, round == 0) })
			}
			if err == nil && round == 0 {
				out.Back += len(some)
			}
		}
	}
	if out.Back > 0 {
		f.Trail.Tell(audit.Event{Act: acts.FolderRewound, Outcome: at.UTC().Format(time.RFC3339), Account: string(by.Account), Files: []string{string(folderOf(folder))}})
	}
	return out, answers(hint.Ledger(err))
}

// planRewind returns the entries of a folder that are otherwise now, as they were, each folder before what lay in it.
func (t *pastView) planRewind(folder authz.FileID) (back []tree.Entry, err error) {
	p, err := t.find(folder)
	if err == nil && !p.Folder {
		err = hint.As(fmt.Errorf("%q is a file, which goes back to one of its versions", p.Name), api.ErrWhere)
	}
	if err == nil {
		err = p.needs(tree.Write)
	}
	if err != nil {
		return nil, err
	}
	if lives, err := tree.Lives(t.tx, p.ID); err != nil {
		return nil, err
	} else if !lives { // it comes back to where it was, or to the top where that is gone
		if lives, err := tree.Lives(t.tx, p.Parent); err != nil || !lives {
			if p.Parent = tree.Top; p.Drive != t.account {
				p.Parent = tree.SharedTop(p.Drive)
			}
		}
		back = append(back, p.Entry)
	}
	waiting := []place{p}
	if p.ID == tree.Top {
		waiting = append(waiting, place{Entry: tree.Entry{ID: tree.Attachments, Drive: p.Drive}})
	}
	for ; len(waiting) > 0; waiting = waiting[1:] {
		for e, err := range t.list(waiting[0], "") {
			if err != nil {
				return nil, err
			}
			is, err := tree.Find(t.tx, e.Drive, e.ID)
			if err != nil {
				return nil, err
			}
			if is.Parent != e.Parent || !bytes.Equal(is.Root, e.Root) || is.Name != e.Name && !t.takenByNew(e) {
				back = append(back, e)
			}
			if e.Folder && e.Shared == "" {
				waiting = append(waiting, place{Entry: e})
			}
		}
	}
	return back, nil
}

// takenByNew says whether something that has come since has an entry's old name. It keeps it.
func (t *pastView) takenByNew(e tree.Entry) bool {
	there, err := tree.Child(t.tx, e.Drive, e.Parent, e.Name)
	if err != nil {
		return false
	}
	_, err = t.find(there.ID)
	return err != nil
}

// putBack has entries be where they were, with the versions that they had. One whose name is taken gets the next free one.
func (f *Folders) putBack(tx *replication.Tx, caller session.Caller, all []tree.Entry, now time.Time, first bool) error {
	v, by := viewOf(tx, caller), madeBy(tx, caller, now)
	for _, e := range all {
		if tree.May(tx, caller.Account, e.Drive) < tree.Write {
			return errMayNot
		}
		if _, taken := tree.Child(tx, e.Drive, e.Parent, e.Name); !first && taken == nil {
			continue
		}
		if inside, err := v.inside(e); err != nil || !inside {
			return cmp.Or(err, errMayNot)
		}
		is, err := drive.PutBack(tx, e.Drive, e.ID, e.Parent, e.Name, by)
		if errors.Is(err, tree.ErrNone) {
			continue // it was deleted for good in this moment
		}
		if err == nil && first && is.Folder {
			err = f.checkNesting(tx, is)
		}
		if err == nil && first && !bytes.Equal(is.Root, e.Root) {
			err = drive.Renew(tx, e.Drive, e.ID, e.Version, by)
		}
		if err != nil {
			return fmt.Errorf("%q: %w", e.Name, err)
		}
	}
	return nil
}
