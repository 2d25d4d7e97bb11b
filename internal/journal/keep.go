package journal

import (
	"context"
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/cluster"
	"github.com/valise-mail/valise/internal/lifecycle"
	"github.com/valise-mail/valise/internal/links"
	"github.com/valise-mail/valise/internal/operator"
	"github.com/valise-mail/valise/internal/trail"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/replication"
)

// A Journal is what no backup knows: what was revoked and deleted since. A node may keep it in a file.
type Journal struct {
	Cluster *cluster.Cluster
	Links   *links.Links
	File    string // "": in none
}

// Admin is what an operator asks of it.
type Admin struct {
	operator.Operator
	All *Journal
}

// Keep appends to the file that the config names whatever is revoked or deleted, a moment after it
// was committed, and syncs it. A file that was there is gone on with.
func (j *Journal) Keep(ctx context.Context) error {
	if j.File == "" {
		return nil
	}
	for {
		err := j.follow(ctx)
		if ctx.Err() != nil || err == nil {
			return nil
		}
		j.Cluster.Log.ErrorContext(ctx, "the journal of revocations cannot be written; trying again", "file", j.File, "err", err,
			"hint", "until it can, a restore would not know what is revoked and deleted from now on")
		if !lifecycle.Sleep(ctx, 10*time.Second) {
			return nil
		}
	}
}

func (j *Journal) follow(ctx context.Context) error {
	written, err := open(j.File, j.Cluster.File.Cluster)
	if err != nil {
		return err
	}
	defer written.close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ways := authz.WaysPrefixes()
	done := make(chan error, 4+len(ways)+len(holderPrefixes()))
	follow := func(prefix []byte, deletions bool, entries func(value, key []byte) ([]Entry, error)) {
		done <- func() error {
			for change, err := range j.Cluster.Ledger.Watch(ctx, prefix) {
				if err != nil {
					return cluster.WatchEnded(ctx, err)
				}
				if change.Kind != replication.Put && (change.Kind != replication.Delete || !deletions) {
					continue
				}
				all, err := entries(change.Value, change.Key)
				if err == nil {
					err = written.append(all)
				}
				if err != nil {
					cancel(err)
					return err
				}
			}
			return nil
		}()
	}
	go follow(drive.DeletionPrefix(), false, func(value, key []byte) ([]Entry, error) {
		b, err := drive.DecodeDeletion(key, value)
		return []Entry{deletionEntry(b)}, err
	})
	go follow(authz.GrantPrefix(), false, func(value, _ []byte) ([]Entry, error) {
		g, err := authz.DecodeGrant(value)
		return grantEntries(g), err
	})
	go follow(authz.AccountPrefix(), false, func(value, _ []byte) ([]Entry, error) {
		a, err := authz.DecodeAccount(value)
		return accountEntries(a), err
	})
	go follow(trail.ErasedPrefix, false, func(value, key []byte) ([]Entry, error) {
		e, err := erasureEntry(key, value)
		return []Entry{e}, err
	})
	for _, prefix := range ways {
		go follow(prefix, true, func(_, key []byte) (all []Entry, err error) {
			return all, j.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
				all, err = memberEntry(tx, authz.WaysOwner(prefix, key), j.Cluster.Clock().UTC())
				return err
			})
		})
	}
	for _, prefix := range holderPrefixes() {
		go follow(prefix, true, func(_, key []byte) ([]Entry, error) {
			var e Entry
			err := j.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
				e, err = holdersEntry(tx, key, j.Cluster.Clock().UTC())
				return err
			})
			return []Entry{e}, err
		})
	}
	var all error
	for range cap(done) {
		all = errors.Join(all, <-done)
	}
	return all
}
