// Package treecheck finds the files and folders that no root or trash leads to, returns them to the tree, and tells their
// authors. See DESIGN.md.
package treecheck

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

const (
	passInterval    = time.Hour
	firstRetryDelay = 5 * time.Second // it doubles while orphans remain
	maxRemembered   = 1000
)

// A Checker runs the pass over all drives. Every node does, for its own health check, but only the leader returns orphans.
type Checker struct {
	Cluster   *cluster.Cluster
	Mailboxes *mailbox.Mailboxes
	Language  i18n.Lang
	App       func() *url.URL // the web app's origin, or nil

	passMu    sync.Mutex
	remaining atomic.Pointer[remaining]
}

// remaining describes the orphans that a pass has left.
type remaining struct {
	first []drivetree.Entry // up to maxRemembered
	more  int
}

func (r *remaining) add(e drivetree.Entry) {
	if len(r.first) < maxRemembered {
		r.first = append(r.first, e)
	} else {
		r.more++
	}
}

// A situation has what decides whether this node returns orphans. A pass follows each change.
type situation struct {
	isLeader   bool
	isUpgraded bool  // a node of release 0.6.0 would serve returned files through old links
	restoredAt int64 // Unix seconds
	isClosed   bool  // a restore has yet to close and delete what the later state requires
}

func (s situation) allowsReturns() bool { return s.isLeader && s.isUpgraded && !s.isClosed }

func (c *Checker) situation() (situation, error) {
	restored, err := records.Read(c.Cluster.Ledger, links.LoadRestored)
	return situation{
		isLeader:   c.Cluster.IsLeader(),
		isUpgraded: c.Cluster.Ledger.Status().Format >= replication.Format070,
		restoredAt: restored.At.Unix(),
		isClosed:   restored.AwaitsJournal(),
	}, err
}

// job runs a pass after the start, after each change of the situation, and then every hour.
func (c *Checker) job() lifecycle.Job {
	var last situation
	var due time.Time
	retryDelay := firstRetryDelay
	return lifecycle.Job{
		Name: "tree check", Every: time.Second, Aligned: true,
		Failure: "checking the folder trees failed; retrying",
		Run: func(ctx context.Context) error {
			current, err := c.situation()
			if err != nil || current == last && time.Now().Before(due) {
				return err
			}
			last = current

			found, err := c.Pass(ctx)
			if err == nil && (found == 0 || !current.allowsReturns()) {
				due = time.Now().Add(passInterval)
				retryDelay = firstRetryDelay
				return nil
			}
			due = time.Now().Add(retryDelay)
			retryDelay = min(2*retryDelay, passInterval)
			return err
		},
	}
}

// Pass searches all drives once, returns the orphans if this node may, and reports how many it has found.
func (c *Checker) Pass(ctx context.Context) (found int, _ error) {
	c.passMu.Lock()
	defer c.passMu.Unlock()

	var left remaining
	readPage := func(tx *replication.Tx, from []byte) ([]drivetree.Entry, []byte, error) {
		return drivetree.OrphanPage(tx, from)
	}
	for orphans, err := range paging.Pages(ctx, c.Cluster.Ledger.View, nil, readPage) {
		if err != nil {
			return found, fmt.Errorf("search for orphans: %w", err)
		}
		for _, e := range orphans {
			found++
			if !c.tryReturn(ctx, e) {
				left.add(e)
			}
			lifecycle.Progress(ctx)
		}
		lifecycle.Progress(ctx)
	}
	c.remaining.Store(&left)
	return found, nil
}

// tryReturn reports whether the entry is no longer an orphan. One that cannot return must not hold up the others.
func (c *Checker) tryReturn(ctx context.Context, e drivetree.Entry) bool {
	if s, err := c.situation(); err != nil || !s.allowsReturns() {
		return false
	}

	err := c.returnOrphan(ctx, e)
	switch {
	case err == nil:
		c.Cluster.Log.WarnContext(ctx, "returned a file or folder that was in no folder", "file", e.ID)
		return true
	case errors.Is(err, drivetree.ErrMoving), errors.Is(err, drivetree.ErrHandover), ctx.Err() != nil: // the next pass tries again
	case !errors.Is(err, drivetree.ErrNotFound):
		c.Cluster.Log.WarnContext(ctx, "cannot return a file or folder that is in no folder", "file", e.ID, "err", err)
	}
	return false
}

// ErrOrphans is the error of Verify.
var ErrOrphans = errors.New("the drives have had entries that no root or trash leads to")

// Verify returns ErrOrphans if a ledger has an orphan, or if one has ever returned. It is meant for tests, and needs a read-only
// transaction.
func Verify(tx *replication.Tx) error {
	orphans, err := drivetree.Orphans(tx)
	if err != nil {
		return err
	}
	if len(orphans) > 0 {
		e := orphans[0]
		return fmt.Errorf("%w: %d, such as %q (%s) in drive %s, whose parent is %q", ErrOrphans, len(orphans), e.Name, e.ID, e.Drive, e.Parent)
	}
	returns, err := drivetree.LoadReturns(tx)
	if returns.Count > 0 {
		return fmt.Errorf("%w: the background pass has returned %d", ErrOrphans, returns.Count)
	}
	return err
}
