package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

// A source supplies the running cluster's ledger (its metadata database) and blocks to backup.Write. The blocks of a
// stored file form a tree, whose top CID is called its root.
type source struct {
	backups   *Backups
	target    *backupformat.Target
	retention time.Duration
	dir       string // canonical location of the target
	extra     bool

	gaveUpAt   time.Time // when the retries for a block last ran out
	journalErr error     // why the journal in the target was not updated
}

// Once the retries for one block have run out, a backup does not retry other blocks for noRetryPeriod. Otherwise every
// lost block would cost half a minute.
const noRetryPeriod = 10 * time.Minute

// State passes one up-to-date snapshot of the ledger to sink, together with the root CID of every stored file.
func (s *source) State(ctx context.Context, sink backupformat.StateSink) error {
	b := s.backups
	s.journalErr = s.updateJournal(ctx) // a failure does not prevent the backup
	if err := b.Cluster.Ledger.ReadIndex(ctx); err != nil {
		return err
	}
	return b.Cluster.Ledger.View(func(tx *replication.Tx) error {
		header, secret, err := s.header(tx)
		if err != nil {
			return err
		}
		if err := sink.Begin(header, secret); err != nil {
			return err
		}

		for key, value := range tx.Scan(nil, nil) {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			if root, ok := replicas.RecordedRoot(key); ok {
				if err := sink.Root(root); err != nil {
					return err
				}
			}
			if schema.TreatmentOf(key) == schema.Omitted {
				continue
			}
			if err := sink.Entry(key, value); err != nil {
				return err
			}
		}
		return nil
	})
}

var _ backupformat.Source = (*source)(nil)

// header returns the backup's header, and the current content secret, with which the backup is encrypted.
func (s *source) header(tx *replication.Tx) (header backupformat.Header, secret []byte, err error) {
	b := s.backups
	if err := b.Cluster.Keys.Load(tx); err != nil {
		return header, nil, err
	}
	// An epoch is the generation of a key. Asking for epoch 0 returns the current one.
	const currentEpoch = 0
	secret, epoch, err := b.Cluster.Keys.Secret(keyring.Content, currentEpoch)
	if err != nil {
		return header, nil, err
	}
	var org cluster.OrganisationRecord
	if _, err := records.Get(tx, cluster.OrganisationKey, &org); err != nil {
		return header, nil, err
	}

	header = backupformat.Header{
		Organisation: b.Cluster.File.Organisation,
		Cluster:      b.Cluster.File.Cluster,
		OrgKey:       b.Cluster.File.OrgKey,
		At:           b.Cluster.Now(),
		Index:        tx.Index(),
		Node:         b.Cluster.Name,
		Program:      b.Cluster.Program,
		KeyEpoch:     epoch,
		Secrets:      neededChecks(b.exportKeys()),
		PublicFiles:  org.PublicFiles,
		PublicApp:    org.PublicApp,
		Extra:        s.extra,
	}
	header.Restored, err = links.Restored(tx)
	if err != nil {
		return header, nil, err
	}
	if s.retention > 0 {
		header.Until = header.At.Add(s.retention)
	}
	err = b.sealSecrets(tx, &header)
	return header, secret, err
}

// neededChecks returns the fingerprints of the secrets that a restore needs. That is all of them except the cookie key,
// which a restore regenerates.
func neededChecks(k backupformat.Keys) []backupformat.SecretCheck {
	return slices.DeleteFunc(k.Checks(), func(c backupformat.SecretCheck) bool { return c.Kind == keyring.Cookie })
}

// Blocks yields verified blocks from the local store if possible, and otherwise from other nodes.
func (s *source) Blocks(ctx context.Context, root cid.Cid, want []cid.Cid) iter.Seq2[blocks.Block, error] {
	return func(yield func(blocks.Block, error) bool) {
		for len(want) > 0 {
			if b, err := s.backups.Blobs.Store.Block(ctx, want[0]); err == nil {
				if !yield(b, nil) {
					return
				}
				want = want[1:]
				continue
			}

			remoteCount := 1 // fetch a run of non-local blocks in one request
			for remoteCount < len(want) && !s.backups.Blobs.Store.Has(want[remoteCount]) {
				remoteCount++
			}
			fetched, more, err := s.fetch(ctx, root, want[:remoteCount], yield)
			if !more {
				return
			}
			if errors.Is(err, replicas.ErrNotFound) {
				err = fmt.Errorf("%w: %w", backupformat.ErrUnavailable, err)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			want = want[fetched:]
		}
	}
}

// fetch yields blocks from other nodes. A backup can take hours and should survive a node restart or a busy bucket, so
// fetch retries for about half a minute, unless the root has been deleted. more is false if yield asked to stop.
func (s *source) fetch(
	ctx context.Context, root cid.Cid, want []cid.Cid, yield func(blocks.Block, error) bool,
) (fetched int, more bool, err error) {
	retry := backoff.Policy{First: time.Second}
	for wait := retry.First; ; wait = retry.Next(wait) {
		lifecycle.Progress(ctx) // unavailable blocks cause no writes
		err = nil
		for b, blockErr := range s.backups.Blobs.Replicas.Blocks(transfer.Scan(ctx), root, want[fetched:]) {
			if blockErr != nil {
				err = blockErr
				break
			}
			fetched++
			wait = retry.First
			if !yield(b, nil) {
				return fetched, false, nil
			}
		}

		if err == nil || fetched == len(want) || !s.waitBeforeRetry(ctx, root, want[fetched], wait) {
			return fetched, true, err
		}
	}
}

// waitBeforeRetry sleeps for wait and returns true, unless another attempt to fetch a block of root is pointless.
func (s *source) waitBeforeRetry(ctx context.Context, root, block cid.Cid, wait time.Duration) bool {
	const maxWait = 16 * time.Second

	isOnlyNode := len(s.backups.Cluster.Members.All()) == 1
	inBucket, _ := s.backups.Blobs.Store.InBucket(block)
	if isOnlyNode && !inBucket || time.Since(s.gaveUpAt) < noRetryPeriod {
		return false
	}
	if s.backups.Blobs.Replicas.LostNow(root) { // waiting for a node to restart does not help
		return false
	}
	if wait > maxWait {
		s.gaveUpAt = time.Now()
		return false
	}
	if stillNeeded, err := s.Refers(ctx, root); err != nil || !stillNeeded {
		return false
	}
	return lifecycle.Sleep(ctx, wait)
}

// Links returns the CIDs of a block's children.
func (*source) Links(b blocks.Block) ([]cid.Cid, error) { return blockstore.Links(b) }

// Refers reports whether the ledger still has a record of the root.
func (s *source) Refers(ctx context.Context, root cid.Cid) (recorded bool, err error) {
	if err := s.backups.Cluster.Ledger.ReadIndex(ctx); err != nil { // a deletion may not have been applied here yet
		return false, err
	}
	return records.Read(s.backups.Cluster.Ledger, func(tx *replication.Tx) (bool, error) {
		return replicas.Recorded(tx, root), nil
	})
}

// Noted records a backup snapshot in the ledger. It is called before the snapshot is put in place, and again with done
// set after the target has been pruned, so the ledger lists every snapshot that may exist.
func (s *source) Noted(ctx context.Context, h backupformat.Header, done bool) error {
	event := s.backups.Cluster.NewEvent(adminlog.BackupCreated).WithDetail("%s, backup %d", h.Folder, h.State)
	if h.MissingBlocks > 0 {
		event = s.backups.Cluster.NewEvent(adminlog.BackupCreated).WithDetail("%s, backup %d, incomplete", h.Folder, h.State)
	}

	isOnNodeDisk, err := s.backups.locateTarget(ctx, s.target)
	if err != nil {
		return err
	}
	if done {
		if err := s.backups.rememberDestination(s.dir, h.Folder); err != nil {
			return err
		}
	}
	return s.backups.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		if done {
			adminlog.Record(tx, event)
			return nil
		}
		if err := recordPending(tx, h); err != nil {
			return err
		}
		return recordNodeDisk(tx, h.Folder, isOnNodeDisk)
	})
}
