package backups

import (
	"context"
	"errors"
	"fmt"
	"iter"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/state/keyring"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// After a rollback, the change sets in a target may hold the only copy of the newest links. The next generation would prune
// them, so this file first turns them into a generation of the abandoned history, which is kept like the others.

// keepAbandonedChanges does nothing unless the target's newest generation precedes a rollback, and has change sets.
func (b *Backups) keepAbandonedChanges(ctx context.Context, cfg backup.Config, live *source) error {
	if !cfg.RolledBack {
		return nil
	}
	saved, err := cfg.Target.Open(backup.Selector{})
	if errors.Is(err, backup.ErrNone) || errors.Is(err, backup.ErrDamaged) {
		return nil
	}
	if err != nil || saved.Header.Cluster != cfg.Cluster || !saved.Header.Restored.Before(cfg.Restored) {
		return err
	}
	keys, fs := b.exportKeys(), cfg.ScratchFS
	scratch := fs.PathJoin(b.Cluster.Dir, ScratchDir+"-abandoned")
	if _, err := saved.IncludeChanges(keys, fs, fs.PathJoin(scratch, "changes")); err != nil || saved.Latest().Index == saved.Header.Index {
		return err
	}

	cfg.Restored = saved.Header.Restored
	cfg.RolledBack = false
	cfg.Scheduled = false
	cfg.Incarnation = ""
	cfg.Publish = nil
	err = saved.View(keys, fs, scratch, func(view *backup.View) error {
		_, err := backup.Write(ctx, cfg, &savedSource{source: live, view: view, latest: saved.Latest()})
		return err
	})
	if errors.Is(err, backup.ErrDamaged) || errors.Is(err, backup.ErrKeys) { // that must not end all backups
		b.Cluster.Log.WarnContext(ctx, "the changes from before the rollback could not all be kept", "err", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("keep the changes from before the rollback: %w", err)
	}
	return nil
}

// A savedSource supplies a state that a target already has.
type savedSource struct {
	*source // records the generation
	view    *backup.View
	latest  backup.Header
}

// State implements backup.Source.
func (s *savedSource) State(_ context.Context, sink backup.StateSink) error {
	header := s.latest
	header.MissingBlocks = 0
	header.Extra = true
	secret, _, err := s.backups.Cluster.Keys.Secret(keyring.Content, header.KeyEpoch)
	if err != nil {
		return err
	}
	if err := sink.Begin(header, secret); err != nil {
		return err
	}
	for key, value := range s.view.Scan(nil, nil) {
		if root, ok := copies.RecordedRoot(key); ok {
			if err := sink.Root(root); err != nil {
				return err
			}
		}
		if err := sink.Entry(key, value); err != nil {
			return err
		}
	}
	return s.view.Err()
}

// Blocks implements backup.Source.
func (s *savedSource) Blocks(ctx context.Context, _ cid.Cid, want []cid.Cid) iter.Seq2[blocks.Block, error] {
	return func(yield func(blocks.Block, error) bool) {
		for b, err := range s.view.Blocks(ctx, want) {
			if errors.Is(err, backup.ErrDamaged) {
				err = fmt.Errorf("%w: %w", backup.ErrUnavailable, err)
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// Refers implements backup.Source.
func (*savedSource) Refers(context.Context, cid.Cid) (bool, error) { return true, nil }

// An Abandoned is the last generation that the scheduled target got before a rollback.
type Abandoned struct {
	Target     string // empty unless this node has a scheduled target
	Generation uint64 // 0 until the first backup after the rollback
}

// FindAbandoned contacts no target.
func (b *Backups) FindAbandoned(tx *replication.Tx) (found Abandoned, _ error) {
	plan := b.Plan()
	location, err := CanonicalLocation(plan.Dir)
	if plan.Dir == "" || err != nil {
		return found, nil
	}
	found.Target = location
	d, _ := b.loadDestinations() // Refusal reports the error
	var r Record
	_, err = records.Get(tx, Key(d.Folders[location]), &r)
	// Only the generations of the current history have an index.
	for i, s := range r.States {
		if i+1 < len(r.States) && s.Index == 0 && r.States[i+1].Index > 0 && r.States[i+1].State > s.State {
			found.Generation = s.State
		}
	}
	return found, err
}
