package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/replication"
)

// Only the node with a Plan can reach its target, but every node serves the console. That node therefore publishes its
// plan and its runs in the ledger, and takes requests from there.

// PlanPrefix is followed by a peer ID. A node without a Plan has no record.
var PlanPrefix = []byte("nsp")

const maxErrorLength = 1000 // bytes

type planRecord struct {
	Location  string                 `cbor:"1,keyasint"`
	Every     time.Duration          `cbor:"2,keyasint"`
	Retention backupformat.Retention `cbor:"3,keyasint,omitzero"`
	Request   string                 `cbor:"4,keyasint,omitempty"` // random ID of a request whose run has not started
	Run       run                    `cbor:"5,keyasint,omitzero"`
	// Through is the ledger index of the target's latest state, and BehindSince is set while it lags by more than MaxLag.
	Through     uint64    `cbor:"6,keyasint,omitempty"`
	BehindSince time.Time `cbor:"7,keyasint,omitzero"`
	// Error and Hint are set while changes or the journal cannot be written to the target.
	Error string `cbor:"8,keyasint,omitempty"`
	Hint  string `cbor:"9,keyasint,omitempty"`
	// IsOnNodeDisk means that the target is on the node's own file system.
	IsOnNodeDisk bool `cbor:"10,keyasint,omitempty"`
	replication.Unknown
}

// A run is the stored form of api.BackupRun. It is always replaced as a whole.
type run struct {
	State      string    `cbor:"1,keyasint"`
	Started    time.Time `cbor:"2,keyasint"`
	Contents   int       `cbor:"3,keyasint,omitempty"`
	Of         int       `cbor:"4,keyasint,omitempty"`
	Bytes      int64     `cbor:"5,keyasint,omitempty"`
	Generation uint64    `cbor:"6,keyasint,omitempty"`
	Error      string    `cbor:"7,keyasint,omitempty"`
	Hint       string    `cbor:"8,keyasint,omitempty"`
}

func planKey(node peer.ID) []byte { return append(slices.Clone(PlanPrefix), node...) }

// A runTracker holds the last run since this node started.
type runTracker struct {
	running sync.Mutex // makes scheduled and requested runs wait for each other

	mu      sync.Mutex // guards the fields below
	last    run
	request string // the last one whose run has started
}

func (t *runTracker) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
}

func (t *runTracker) get() (last run, request string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last, t.request
}

// runTracked writes a backup, and keeps its progress and result for publishRuns. request is empty for a scheduled run.
func (s *Schedule) runTracked(ctx context.Context, plan Plan, request string) error {
	t := &s.runs
	resume := lifecycle.Pause(ctx)
	t.running.Lock()
	resume()
	defer t.running.Unlock()
	t.update(func() {
		t.last = run{State: api.RunRunning, Started: s.Backups.Cluster.Now()}
		t.request = cmp.Or(request, t.request)
	})

	opts := Options{FS: s.Backups.Cluster.FS, Dir: plan.Dir, Keep: plan.Keep, scheduled: request == "", extra: request != ""}
	opts.Progress = func(p api.BackupProgress) {
		lifecycle.Progress(ctx)
		t.update(func() { t.last.setProgress(p) })
	}
	var done api.BackupDone
	err := lifecycle.Contain(ctx, s.Backups.Cluster.Log, "backup", func() (err error) { // a panic must end the run too
		done, err = s.writeIfMounted(ctx, opts)
		return err
	})
	if err == nil || ctx.Err() == nil {
		t.update(func() { t.last.finish(done, err) })
	}
	return err
}

// LastRun returns the start of this node's last run, and its error if it failed.
func (s *Schedule) LastRun() (started time.Time, reason string) {
	last, _ := s.runs.get()
	return last.Started, last.Error
}

func (r *run) setProgress(p api.BackupProgress) {
	r.Contents = p.Contents
	r.Of = p.Of
	r.Bytes = p.Bytes
}

func (r *run) finish(done api.BackupDone, err error) {
	r.Generation = done.State
	r.Bytes = done.NewBytes
	switch {
	case err == nil:
		r.State = api.RunSucceeded
	case errors.Is(err, api.ErrPartial) || done.Incomplete > 0: // the error names users' files
		r.State = api.RunIncomplete
	default:
		r.State = api.RunFailed
		r.Error, r.Hint = describeError(err)
	}
}

// describeError returns the stored form of an error, which is empty for nil.
func describeError(err error) (text, hint string) {
	if err == nil {
		return "", ""
	}
	return textinput.Truncate(strings.ToValidUTF8(err.Error(), "?"), maxErrorLength), errhint.Of(err)
}

// hasLastRunFailed also knows of a run before this node started.
func (s *Schedule) hasLastRunFailed() bool {
	if last, _ := s.runs.get(); last.State != "" {
		return last.State == api.RunFailed
	}
	cl := s.Backups.Cluster
	return records.ViewOr(cl.Ledger, false, func(tx *replication.Tx) (bool, error) {
		var r planRecord
		_, err := records.Get(tx, planKey(cl.Identity.ID), &r)
		return r.Run.State == api.RunFailed, err
	})
}

// runIfRequested performs a backup if StartBackup has requested one from this node, and no other is running.
func (s *Schedule) runIfRequested(ctx context.Context) error {
	cl := s.Backups.Cluster
	plan := s.Plan()
	last, started := s.runs.get()
	if plan.Dir == "" || last.State == api.RunRunning {
		return nil
	}
	var r planRecord
	err := cl.Ledger.View(func(tx *replication.Tx) error {
		_, err := records.Get(tx, planKey(cl.Identity.ID), &r)
		return err
	})
	if err != nil || r.Request == "" || r.Request == started {
		return err
	}

	if err := s.runTracked(ctx, plan, r.Request); err != nil {
		return err
	}
	s.TryNow() // the cause of an earlier failure is gone
	return nil
}

// publishRuns brings this node's planRecord up to date. A backup never waits for it.
func (s *Schedule) publishRuns(ctx context.Context) error {
	ledger := s.Backups.Cluster.Ledger
	var changed bool
	publish := func(tx *replication.Tx) (err error) {
		changed, err = s.publish(tx)
		return err
	}
	if err := ledger.View(func(tx *replication.Tx) error { return tx.DryRun(publish) }); err != nil || !changed {
		return err
	}
	return ledger.Update(ctx, publish)
}

func (s *Schedule) publish(tx *replication.Tx) (changed bool, err error) {
	key := planKey(s.Backups.Cluster.Identity.ID)
	before, exists := tx.Get(key)
	plan := s.Plan()
	if plan.Dir == "" {
		tx.Delete(key)
		return exists, nil
	}

	var r planRecord
	if _, err := records.Get(tx, key, &r); err != nil {
		return false, err
	}
	r.Location = plan.Dir
	r.Every = plan.Every
	r.Retention = plan.Retention
	changes := s.Backups.ChangesStatus()
	r.Through = changes.through
	r.IsOnNodeDisk = !s.Backups.isPlanSeparate(plan) // read after Through, which it precedes
	_, journalErr := s.JournalStatus()
	r.Error, r.Hint = describeError(cmp.Or(changes.Failure, journalErr))
	if changes.Lag <= MaxLag {
		r.BehindSince = time.Time{}
	} else if r.BehindSince.IsZero() {
		r.BehindSince = s.Backups.Cluster.Now().Add(-changes.Lag)
	}
	last, started := s.runs.get()
	if r.Request == started {
		r.Request = ""
	}
	switch {
	case last.State != "":
		r.Run = last
	case r.Run.State == api.RunRunning:
		r.Run.State = api.RunInterrupted
	}
	records.Put(tx, key, r)
	after, _ := tx.Get(key)
	return !bytes.Equal(before, after), nil
}
