package changefeed

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// A change in a shared folder wakes thousands of requests, which then read the same records. They share their results,
// but only while they see the same state of the ledger. Nothing has to be invalidated, and access is never outdated.

const (
	feedCacheLifetime = time.Second
	maxFeedCacheSize  = 30_000 // in results and changes, of about 500 bytes each
)

type feedCache struct {
	generation string
	index      uint64

	size    atomic.Int64
	mu      sync.RWMutex
	results map[any]any
}

// A feedTx is a snapshot with the cache for its state. Cached results must not be modified.
type feedTx struct {
	*replication.Tx
	feed     *Feed
	cache    *feedCache
	computed map[any]any
}

// viewFeed shares fn's results only if it succeeds, because a transaction finds nothing after a failed read.
func (f *Feed) viewFeed(fn func(feedTx) error) error {
	var tx feedTx
	err := f.Cluster.Ledger.View(func(ledger *replication.Tx) error {
		tx = feedTx{ledger, f, f.feedCacheOf(ledger), map[any]any{}}
		return fn(tx)
	})
	if err == nil && len(tx.computed) > 0 {
		tx.cache.size.Add(int64(len(tx.computed)))
		tx.cache.mu.Lock()
		defer tx.cache.mu.Unlock()
		maps.Copy(tx.cache.results, tx.computed)
	}
	return err
}

func (f *Feed) feedCacheOf(tx *replication.Tx) *feedCache {
	generation := f.Cluster.Ledger.RecoveryGeneration()
	cache := f.cache.Load()
	if cache == nil || cache.index != tx.Index() || cache.generation != generation || cache.size.Load() > maxFeedCacheSize {
		cache = &feedCache{generation: generation, index: tx.Index(), results: map[any]any{}}
		f.cache.Store(cache)
		if !f.cacheExpiring.Swap(true) {
			time.AfterFunc(feedCacheLifetime, func() {
				f.cacheExpiring.Store(false)
				f.cache.Store(nil)
			})
		}
	}
	return cache
}

// cached returns the result of compute, which the key's type and value must identify. It caches no failure.
func cached[K comparable, V any](tx feedTx, key K, compute func() (V, error)) (V, error) {
	tx.cache.mu.RLock()
	known, found := tx.cache.results[key]
	tx.cache.mu.RUnlock()
	if !found {
		known, found = tx.computed[key]
	}
	if found {
		return known.(V), nil
	}
	result, err := compute()
	if err == nil {
		tx.computed[key] = result
	}
	return result, err
}

func (tx feedTx) drivesOf(account authz.AccountID) []authz.AccountID {
	drives, _ := cached(tx, account, func() ([]authz.AccountID, error) { return driveview.View{Tx: tx.Tx, Account: account}.Drives(), nil })
	return drives
}

func (tx feedTx) hasMisplacedFolders(account authz.AccountID) bool {
	type key authz.AccountID
	found, _ := cached(tx, key(account), func() (bool, error) { return len(drivetree.MisplacedFolders(tx.Tx, account)) > 0, nil })
	return found
}

func (tx feedTx) cursorAt(at drivetree.Position) Cursor {
	c, _ := cached(tx, at, func() (Cursor, error) { return tx.feed.cursorAt(tx.Tx, at), nil })
	return c
}

func (tx feedTx) checkCursor(c Cursor) cursorState {
	state, _ := cached(tx, c, func() (cursorState, error) { return tx.feed.checkCursor(tx.Tx, c), nil })
	return state
}

func (tx feedTx) isUnchanged(drive authz.AccountID, since drivetree.Position) bool {
	if since == drivetree.PositionAfter(tx.Index()) {
		return true
	}
	changes, _, err := tx.changesOf(drive, since, 1)
	return err == nil && len(changes) == 0
}

func (tx feedTx) changesOf(drive authz.AccountID, since drivetree.Position, limit int) ([]drivetree.Change, drivetree.Position, error) {
	type key struct {
		drive authz.AccountID
		since drivetree.Position
		limit int
	}
	page, err := cached(tx, key{drive, since, limit}, func() (page changePage, err error) {
		page.changes, page.end, err = drivetree.Changes(tx.Tx, drive, since, tx.Index(), limit)
		tx.cache.size.Add(int64(len(page.changes)))
		return page, err
	})
	return page.changes, page.end, err
}

// A reader is what the feed's result can depend on in a caller. A user's devices are usually the same reader.
type reader struct {
	account authz.AccountID
	folder  authz.FileID
	scope   authz.Scope
	link    authz.GrantID
}

func readerOf(c authtypes.Caller) reader { return reader{c.Account, c.Folder, c.Scope, c.Link} }

// sharedChanges is readChanges with the running uploads and the locks.
func (f *Feed) sharedChanges(
	ctx context.Context, tx feedTx, r api.ChangesRequest, caughtUp bool, omitted []authz.AccountID,
) (result api.DriveChanges, err error) {
	type key struct {
		reader
		since    string
		limit    int
		caughtUp bool
	}
	read := func() (api.DriveChanges, error) {
		result, err := f.readChanges(ctx, tx, r, caughtUp, omitted)
		tx.cache.size.Add(int64(len(result.Changes)))
		return result, err
	}
	if r.From.IsZero() && len(omitted) == 0 {
		result, err = cached(tx, key{readerOf(r.By), r.Since, r.Limit, caughtUp}, read)
		result.Changes = slices.Clone(result.Changes)
	} else {
		result, err = read()
	}
	if err == nil && r.Locks != nil {
		result.Locks, err = tx.lockChanges(r.By, *r.Locks)
	}
	if err == nil && r.Uploads != nil {
		result.Uploads, err = cached(tx, readerOf(r.By), func() ([]api.RunningUpload, error) {
			return f.Uploads.Followable(tx.Tx, r.By)
		})
	}
	return result, err
}

// SharedContent checks access to a version as a download does. It calls load only if no other caller just has.
func (f *Feed) SharedContent(
	caller authtypes.Caller, want api.WantedVersion, load func() (api.ChangedContent, error),
) (content api.ChangedContent, err error) {
	type key struct {
		reader
		api.WantedVersion
	}
	err = f.viewFeed(func(tx feedTx) error {
		content, err = cached(tx, key{readerOf(caller), want}, func() (api.ChangedContent, error) {
			_, accessErr := driveview.CheckReadable(tx.Tx, caller, want.ID)
			_, versionErr := filerecords.VisibleVersion(tx.Tx, caller.Account, authz.FileID(want.ID), want.Version)
			if err := errors.Join(accessErr, versionErr); err != nil {
				return content, err
			}
			return cached(tx, want, func() (api.ChangedContent, error) {
				tx.cache.size.Add(32) // up to 16 KiB
				return load()
			})
		})
		return err
	})
	return content, err
}
