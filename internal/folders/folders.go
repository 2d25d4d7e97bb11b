// Package folders is what members do with the files and folders of their drives.
package folders

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/cluster"
	"github.com/valise-mail/valise/internal/contents"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/internal/keys"
	"github.com/valise-mail/valise/internal/lifecycle"
	"github.com/valise-mail/valise/internal/links"
	"github.com/valise-mail/valise/internal/trail"
	"github.com/valise-mail/valise/internal/tree"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// Folders answers what members ask about their drives.
type Folders struct {
	Cluster  *cluster.Cluster
	Contents *contents.Contents
	Links    *links.Links
	Trail    *trail.Trail
	Life     *lifecycle.Group

	// App is where people open their drives; nil, or what returns it: that is not known.
	App func() *url.URL

	bell    bell
	writers writers
	names   tree.Index
	stirs   tree.Stirs
	telling sync.Mutex
	tidied  atomic.Pointer[time.Time] // when Tidy last succeeded
	tidying sync.Mutex                // guards the field below
	expired time.Time                 // when files that are too old were looked for
}

var _ api.Drive = (*Folders)(nil)

// Open starts what goes on by itself.
func (f *Folders) Open(context.Context) error {
	f.Life.Start("drive changes", f.ring)
	f.Life.Start("drive attachments", f.follow)
	f.Life.Start("drive care", f.care)
	f.Life.Start("drive news", f.tellAtOnce)
	return nil
}

// update is a transaction of somebody who has logged in, while that lasts.
func (f *Folders) update(ctx context.Context, by session.Caller, fn func(tx *replication.Tx) error) error {
	return f.surely(ctx, func() error {
		return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			if err := by.Check(tx); err != nil {
				return err
			}
			return fn(tx)
		})
	})
}

// view shows one state of this copy of the ledger.
func (f *Folders) view(ctx context.Context, fn func(tx *replication.Tx) error) error {
	return f.surely(ctx, func() error { return f.Cluster.Ledger.View(fn) })
}

// surely does something once more that was refused, when this copy of the ledger has all that was committed by then: people go from node to node, and what they did a moment ago at
// another one must not count as missing, or as a change of somebody else's.
func (f *Folders) surely(ctx context.Context, do func() error) error {
	err := do()
	if err == nil || !refused(err) {
		return err
	}
	if !f.catchUp(ctx) && errors.Is(answers(err), api.ErrNoSuch) {
		return &cluster.UnsureError{Missing: err}
	}
	return do()
}

// refused says whether an error is about how things are in a drive.
func refused(err error) bool {
	for _, why := range []error{api.ErrNoSuch, api.ErrTaken, api.ErrWhere, api.ErrMayNot, api.ErrChanged, api.ErrOffset} {
		if errors.Is(answers(err), why) {
			return true
		}
	}
	return false
}

// catchUp has this copy of the ledger know all that was committed by now, or says that it cannot.
func (f *Folders) catchUp(ctx context.Context) bool { return f.Cluster.CatchUp(ctx) == nil }

// answers says what an error means to who asks.
func answers(err error) error {
	err = contents.QuotaError(err)
	if errors.Is(err, copies.ErrNoSpace) { // which block on which disk is not a member's affair
		err = &hint.Said{Text: "the organisation's nodes have no room for it: tell their operator, and try again later", Err: err}
	}
	for _, k := range []struct{ ours, theirs error }{
		{tree.ErrNone, api.ErrNoSuch}, {drive.ErrNoFile, api.ErrNoSuch}, {drive.ErrNoVersion, api.ErrNoSuch},
		{tree.ErrTaken, api.ErrTaken}, {tree.ErrInside, api.ErrWhere}, {tree.ErrDeep, api.ErrWhere}, {tree.ErrFixed, api.ErrWhere}, {tree.ErrFilesOnly, api.ErrWhere}, {tree.ErrShared, api.ErrWhere},
		{drive.ErrNewest, api.ErrWhere}, {drive.ErrHeld, api.ErrWhere}, {tree.ErrByGroup, api.ErrWhere}, {tree.ErrGroup, api.ErrNoSuch}, {errGiven, api.ErrWhere},
		{errMayNot, api.ErrMayNot}, {errNotManager, api.ErrMayNot},
		{tree.ErrNotYet, api.ErrLater}, {tree.ErrHandover, api.ErrLater}, {replication.ErrNoQuorum, api.ErrLater}, {replication.ErrUnknown, api.ErrLater}, {mailgw.ErrNotScanned, api.ErrLater},
		{contents.ErrBeyondQuota, api.ErrTooLarge}, {mailgw.ErrQuota, api.ErrFull}, {copies.ErrNoSpace, api.ErrFull}, {copies.ErrNotDurable, api.ErrLater},
		{copies.ErrLapsed, api.ErrLater}, {gateway.ErrUnavailable, api.ErrLater}, {gateway.ErrBusy, api.ErrLater}, {keys.ErrNoKey, api.ErrLater}, {replication.ErrClosed, api.ErrLater}, {context.Canceled, api.ErrLater},
	} {
		if errors.Is(err, k.ours) {
			return hint.As(err, k.theirs)
		}
	}
	return err
}

func folderOf(id string) authz.FileID {
	if id == "" {
		return tree.Top
	}
	return authz.FileID(id)
}

var errStep = errors.New("a step is one of make, move, copy, delete, undelete and touch")

// atStep says which of several steps cannot be done.
func atStep(i, of int, err error) error {
	if err == nil || of == 1 {
		return err
	}
	return fmt.Errorf("step %d, and so nothing was done: %w", i+1, err)
}
