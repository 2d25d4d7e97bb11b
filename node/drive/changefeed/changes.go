package changefeed

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/replication"
)

// The feed uses these terms:
//   - A position is the place of a change in the log of the ledger, the replicated metadata database.
//   - A cursor is the token with which a client resumes from a position.
//   - The history is the same feed, read from a time (the request's From) instead of a cursor (its Since).
//   - A view is what the caller (the request's By) can see: their own drive and those of their shared folders.
//   - A view's scope, if set, is the one folder to which the caller's access token is restricted.

const defaultPageSize = 1000 // changes per response

// Changes returns the changes after the cursor r.Since in all drives that the caller can see. If there are none, it
// waits up to r.Wait for one. If the cursor is unusable, the result's Anew field tells the client to list the drive
// again.
func (f *Feed) Changes(ctx context.Context, r api.ChangesRequest) (result api.DriveChanges, err error) {
	// Fresh asks for every change that was committed before this request.
	if r.Fresh && f.Cluster.CatchUp(ctx) != nil {
		return result, replication.ErrNoQuorum
	}
	if r.Limit == 0 {
		r.Limit = defaultPageSize
	}

	ctx, cancel := f.Lifecycle.UntilStopped(ctx)
	defer cancel()
	timeout := time.NewTimer(r.Wait)
	defer timeout.Stop()
	caughtUp := r.Fresh
	var uploadChanged <-chan struct{}
	if r.Uploads != nil {
		var stop func()
		uploadChanged, stop = f.Uploads.Subscribe(r.By.Account)
		defer stop()
	}

	mayWait := r.Since != "" && r.Wait != 0
	mayCombine := mayWait && !r.Fresh
	hasPlaced := false
	for {
		options := pollOptions{caughtUp: caughtUp, mayWait: mayWait, mayCombine: mayCombine, hasPlaced: hasPlaced}
		result, wait, err := f.pollChanges(ctx, r, options)
		hasPlaced = errors.Is(err, errMisplaced)
		if hasPlaced {
			f.PlaceFolders(ctx, r.By.Account)
			continue
		}
		if errors.Is(err, errCursorAhead) {
			caughtUp = f.Cluster.CatchUp(ctx) == nil
			if !caughtUp {
				return result, replication.ErrNoQuorum
			}
			continue
		}
		if wait == nil {
			return result, err
		}
		select {
		case <-wait.wake:
		case <-uploadChanged:
		case <-timeout.C:
			mayWait = false
		case <-ctx.Done():
			wait.stop()
			return api.DriveChanges{}, context.Cause(ctx)
		}
		wait.stop()
		mayCombine = false
	}
}

type pollOptions struct {
	caughtUp, mayWait bool
	mayCombine        bool // changes in a drive with a burst may wait for its next notification
	hasPlaced         bool // PlaceFolders has just been tried
}

// errMisplaced makes a subfolder reappear in the response that takes its parent away, so that clients keep its files.
var errMisplaced = errkind.Errorf(errkind.Unavailable, "a shared folder has yet to be placed")

type subscription struct {
	wake <-chan struct{}
	stop func()
}

// pollChanges returns either a result or a subscription.
func (f *Feed) pollChanges(
	ctx context.Context, r api.ChangesRequest, o pollOptions,
) (result api.DriveChanges, wait *subscription, err error) {
	if r.Wait != 0 {
		defer f.notifier.TakeTurn()()
	}
	seen := f.notifier.Sequence() // before the snapshot, so that no change is missed
	err = f.viewFeed(func(tx feedTx) error {
		if !o.hasPlaced && tx.hasMisplacedFolders(r.By.Account) {
			return errMisplaced
		}
		drives := tx.drivesOf(r.By.Account)
		var postponed []authz.AccountID
		if o.mayCombine {
			postponed = f.notifier.Postponed(drives)
		}

		result, err = f.sharedChanges(ctx, tx, r, o.caughtUp, postponed)
		hasNews := len(result.Changes) > 0 || result.Anew != "" ||
			result.Locks != nil && (len(result.Locks.Locks) > 0 || *r.Locks == 0) ||
			r.Uploads != nil && *r.Uploads != api.UploadIDs(result.Uploads)
		switch {
		case err != nil:
		case !hasNews && o.mayWait:
			wake, stop := f.notifier.SubscribeAfter(seen, drives)
			wait = &subscription{wake, stop}
		case len(postponed) > 0: // the cursor must not pass their changes
			result, err = f.sharedChanges(ctx, tx, r, o.caughtUp, nil)
		}
		return err
	})
	if err != nil && wait != nil {
		wait.stop()
		return result, nil, err
	}
	return result, wait, err
}

// errCursorAhead means that a cursor can only be checked once this node has caught up with the cluster.
var errCursorAhead = errkind.Errorf(errkind.Unavailable, "the cursor is ahead of this node")

// readChanges reads one page of changes from a ledger snapshot. caughtUp is true if the snapshot includes everything
// that was committed before the request arrived.
func (f *Feed) readChanges(
	ctx context.Context, tx feedTx, r api.ChangesRequest, caughtUp bool, omitted []authz.AccountID,
) (api.DriveChanges, error) {
	result := api.DriveChanges{Changes: []api.DriveChange{}}
	latest := drivetree.PositionAfter(tx.Index())
	startOver := func(reason string) (api.DriveChanges, error) {
		return api.DriveChanges{
			Changes: []api.DriveChange{},
			Cursor:  tx.cursorAt(latest).String(),
			Anew:    reason,
		}, nil
	}

	// Validate the cursor.
	isHistory := !r.From.IsZero()
	if r.Since == "" && !isHistory {
		// A first request gets only a cursor for the current position.
		return startOver("")
	}
	if r.Since == "" {
		r.Since = tx.cursorAt(drivetree.PositionAfter(0)).String()
	}
	since, err := ParseCursor(r.Since)
	if err != nil {
		return result, err
	}
	switch state := tx.checkCursor(since); state {
	case cursorOtherLedger:
		return startOver("restored")
	case cursorPruned:
		return startOver("old")
	case cursorAhead, cursorLost:
		if state == cursorAhead && !caughtUp {
			return result, errCursorAhead
		}
		f.Cluster.Log.InfoContext(ctx,
			"a client has seen changes that this cluster lacks; was it rolled back to a snapshot?",
			"account", r.By.Account)
		return startOver("restored")
	}
	if since.taggedPosition.Index() > tx.Index() { // this node is behind the one that issued the cursor
		result.Cursor = since.String()
		return result, nil
	}

	v := driveview.Of(tx.Tx, r.By)
	page, err := readChangePage(tx, r, since.Position(), omitted)
	if errors.Is(err, drivetree.ErrChangesPruned) {
		return startOver("old")
	}
	result.More = page.more
	if err != nil {
		return result, err
	}

	convert := feedChange
	if isHistory {
		convert = historyChange
	}
	for _, c := range page.changes {
		if c.Kind == drivetree.Gone && c.OtherDrive != "" && tx.showsArrival(r.By.Account, c) {
			continue
		}
		change, visible, err := convert(v, c)
		if err != nil {
			return result, err
		}
		if visible {
			result.Changes = append(result.Changes, change)
		}
	}
	result.Cursor = tx.cursorAt(page.end).String()
	return result, nil
}

// showsArrival reports whether an account's feed has the change by which an entry has arrived in another drive.
func (tx feedTx) showsArrival(account authz.AccountID, departure drivetree.Change) bool {
	return slices.Contains(tx.drivesOf(account), departure.OtherDrive) &&
		comparePositions(drivetree.JoinPosition(tx.Tx, departure.OtherDrive, account), departure.Position) < 0
}

// isFromRestriction reports whether a change precedes the end of a restriction that kept an account out.
func (tx feedTx) isFromRestriction(account, drive authz.AccountID, c drivetree.Change) bool {
	start := drivetree.HistoryStart(tx.Tx, drive, account)
	return c.Position.Index() <= start.Index() && start.Index() < tx.Index()
}

// A changePage is a run of consecutive changes, oldest first.
type changePage struct {
	changes []drivetree.Change
	end     drivetree.Position // where the next page starts
	more    bool               // whether there are changes after end
}

// readChangePage reads up to r.Limit changes after since from all drives of a view. Positions are ledger-wide, so the
// changes of different drives can be merged.
func readChangePage(tx feedTx, r api.ChangesRequest, since drivetree.Position, omitted []authz.AccountID) (changePage, error) {
	page := changePage{end: drivetree.PositionAfter(tx.Index())}
	for _, drive := range tx.drivesOf(r.By.Account) {
		if slices.Contains(omitted, drive) || tx.isUnchanged(drive, since) {
			continue
		}
		from := later(since, drivetree.JoinPosition(tx.Tx, drive, r.By.Account)) // a member sees no earlier changes
		if !r.From.IsZero() {
			first, err := drivetree.PositionBefore(tx.Tx, drive, r.From, tx.Index())
			if err != nil {
				return page, err
			}
			from = later(later(from, first), drivetree.HistoryStart(tx.Tx, drive, r.By.Account))
		}
		batch, end, err := tx.changesOf(drive, from, r.Limit+1)
		if err != nil {
			return page, err
		}
		if len(batch) > 0 && tx.isFromRestriction(r.By.Account, drive, batch[0]) { // the client must neither get nor miss it
			return page, drivetree.ErrChangesPruned
		}
		if len(batch) > r.Limit { // this drive has more changes, so the page must end here at the latest
			page.more = true
			if comparePositions(end, page.end) < 0 {
				page.end = end
			}
		}
		page.changes = append(page.changes, batch...)
	}

	beyondEnd := func(c drivetree.Change) bool { return comparePositions(c.Position, page.end) > 0 }
	page.changes = slices.DeleteFunc(page.changes, beyondEnd)
	slices.SortFunc(page.changes, func(a, b drivetree.Change) int { return comparePositions(a.Position, b.Position) })
	if len(page.changes) > r.Limit {
		page.changes, page.end = firstPage(page.changes, r.Limit)
		page.more = true
	}
	return page, nil
}

func comparePositions(a, b drivetree.Position) int { return bytes.Compare(a[:], b[:]) }

func later(a, b drivetree.Position) drivetree.Position {
	if comparePositions(a, b) > 0 {
		return a
	}
	return b
}

// firstPage cuts changes, which must be longer than limit, to at most limit, and returns the position after the cut.
// One log entry can hold several changes. If possible, the cut falls between two log entries, because every release
// accepts a cursor for such a position.
func firstPage(changes []drivetree.Change, limit int) ([]drivetree.Change, drivetree.Position) {
	splitLogIndex := changes[limit].Position.Index()
	firstOfSplitIndex := slices.IndexFunc(changes, func(c drivetree.Change) bool { return c.Position.Index() == splitLogIndex })
	if firstOfSplitIndex == 0 {
		return changes[:limit], changes[limit-1].Position
	}
	return changes[:firstOfSplitIndex], drivetree.PositionAfter(changes[firstOfSplitIndex-1].Position.Index())
}
