package slim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/slim/slimowner"
	"github.com/valise-mail/valise/replication"
)

const (
	// renewInterval is also how soon other nodes see progress, and how soon a job notices their cancellations.
	renewInterval = 2 * time.Second
	// A job closes its connections if it cannot renew for renewTimeout, well before another node may take over.
	renewTimeout  = 30 * time.Second
	leaseDuration = 45 * time.Second
)

var errLeaseLost = errkind.Errorf(errkind.Conflict, "another run has taken over the mailbox")

// isLeased reports whether a job is working on the mailbox. A node knows its own jobs, so it need not wait after a crash.
func (s *Service) isLeased(state stateRecord) bool {
	if peer.ID(state.Node) == s.Cluster.Identity.ID {
		return s.activeJob(state.Lease) != nil
	}
	return state.Lease != "" && s.Cluster.Now().Sub(state.Renewed).Abs() < leaseDuration
}

// update runs a transaction that may seal records.
func (j *job) update(ctx context.Context, fn func(*replication.Tx) error) error {
	c := j.service.Cluster
	return c.WithCurrentKeys(func() error { return c.Ledger.Update(ctx, fn) })
}

// acquire chooses the login and takes the lease.
func (j *job) acquire(ctx context.Context) error {
	if err := j.checkNode(ctx); err != nil {
		return err
	}
	if err := j.service.dropIfOrphaned(ctx, j.box.Address); err != nil {
		return err
	}
	event := j.caller.NewEvent(adminlog.SlimStarted).Of(j.box.Account)
	return j.update(ctx, func(tx *replication.Tx) (err error) {
		if err := j.caller.Session.Check(tx); err != nil {
			return err
		}
		j.login, err = j.caller.admit(tx, j.box, j.request)
		if err != nil {
			return err
		}
		if err := j.checkApproved(tx); err != nil {
			return err
		}
		if err := j.takeLease(tx); err != nil {
			return err
		}
		if !j.request.DryRun || j.login.Identity != "" {
			adminlog.Record(tx, event.WithDetail("%s", j.describe()))
		}
		if j.request.DryRun || j.trigger == recovery {
			return j.putRun(tx, j.run)
		}

		owner, err := loadOwner(tx, j.box)
		if err != nil {
			return err
		}
		owner.Excluded = owner.Excluded || j.request.Mode == api.ModeUnslim
		owner.Approved = owner.Approved || j.trigger == requested && j.caller.By == ""
		records.Put(tx, slimowner.Key(j.box.Address), owner)
		return j.putRun(tx, j.run)
	})
}

func (j *job) takeLease(tx *replication.Tx) error {
	login := loginDigest(j.login)
	loginKey := slices.Concat(loginPrefix, login)
	sharer, _ := tx.Get(loginKey) // two addresses can lead to the same mailbox on the server
	other, otherErr := loadState(tx, authz.Address(sharer))
	state, err := loadState(tx, j.box.Address)
	if err := cmp.Or(err, otherErr); err != nil {
		return err
	}
	for _, held := range []stateRecord{state, other} {
		if held.Lease != j.id && j.service.isLeased(held) {
			return blocked(api.SlimBusy, errkind.Errorf(errkind.Conflict, "another run is working on %s", j.box.Address),
				fmt.Sprintf("watch it with --status, or stop it with --cancel; if its node has failed, wait %s", leaseDuration))
		}
	}

	unlockLogin(tx, state)
	tx.Put(loginKey, []byte(j.box.Address))
	state.Address = j.box.Address
	state.Account = j.box.Account
	state.Node = []byte(j.service.Cluster.Identity.ID)
	state.Lease = j.id
	state.Renewed = j.run.Started
	state.Cancel = false
	state.Login = login
	switch j.trigger {
	case scheduled:
		state.Scheduled = j.run.Started
		state.Failure = api.SlimOtherError // remains if the node crashes
	case recovery:
		state.Attempts++
	}
	state.put(tx)
	return nil
}

func holdsLogin(tx *replication.Tx, state stateRecord) bool {
	holder, ok := tx.Get(slices.Concat(loginPrefix, state.Login))
	return ok && authz.Address(holder) == state.Address
}

func unlockLogin(tx *replication.Tx, state stateRecord) {
	if holdsLogin(tx, state) {
		tx.Delete(slices.Concat(loginPrefix, state.Login))
	}
}

// loadLease returns the mailbox's state, or errLeaseLost.
func (j *job) loadLease(tx *replication.Tx) (stateRecord, error) {
	state, err := loadState(tx, j.box.Address)
	if err == nil && (state.Lease != j.id || !holdsLogin(tx, state)) {
		err = blocked(api.SlimBusy, errLeaseLost, "")
	}
	return state, err
}

// checkNode fails if the job would entrust the only copy of attachments to a cluster that could lose it.
func (j *job) checkNode(ctx context.Context) error {
	if j.request.Mode != api.ModeSlim {
		return nil
	}
	return j.service.checkNotRolledBack(ctx)
}

// renew extends the lease and applies a change, in a transaction that fails unless the job may continue.
func (j *job) renew(ctx context.Context, change func(*replication.Tx, *stateRecord) error) error {
	start := time.Now()
	now := j.service.Cluster.Now()
	var cancelled bool
	err := j.update(ctx, func(tx *replication.Tx) error {
		state, err := j.loadLease(tx)
		if err := cmp.Or(j.caller.checkAllowed(tx, j.box, j.request.Mode), err); err != nil {
			return err
		}
		cancelled = state.Cancel || j.isWithdrawn(tx)
		if err := change(tx, &state); err != nil {
			return err
		}
		state.Renewed = now
		state.put(tx)
		return nil
	})
	if err == nil {
		j.fence.extend(start)
	}
	if cancelled {
		j.stopWork(errCancelled)
	}
	return err
}

// isWithdrawn reports whether the setting that let the job start has been turned off.
func (j *job) isWithdrawn(tx *replication.Tx) bool {
	if j.caller.By != "" {
		policy, err := orgsettings.LoadPolicy(tx)
		return err != nil || !policy.UserSlimming
	}
	return j.trigger == scheduled && !j.service.runsSchedule(tx, j.box.Address.Domain())
}

// keepLease publishes the progress until the job ends, and aborts the job if it may not continue.
func (j *job) keepLease() {
	deadline := time.Now().Add(renewTimeout)
	for lifecycle.Sleep(j.leased, renewInterval) {
		start := time.Now()
		run := j.snapshot()
		ctx, cancel := context.WithDeadline(j.leased, deadline)
		err := j.renew(ctx, func(tx *replication.Tx, _ *stateRecord) error { return j.putRun(tx, run) })
		cancel()

		_, isObstacle := errors.AsType[obstacleError](err)
		switch {
		case err == nil:
			deadline = start.Add(renewTimeout)
		case isObstacle:
			j.abort(err)
		case time.Now().After(deadline):
			j.abort(fmt.Errorf("renew the lease on the mailbox: %w", records.WithHint(err)))
		}
	}
}

// release stores the result of the run and ends the lease.
func (j *job) release(ctx context.Context, run api.SlimRun) error {
	event := j.caller.NewEvent(adminlog.SlimEnded).Of(j.box.Account).WithDetail("%s: %s; %d messages, %d files, %d bytes",
		j.describe(), run.State, run.Changed, run.Files, max(run.Freed, -run.Freed))
	completed := run.State == api.SlimDone && j.trigger != recovery
	slimmed := completed && run.Mode == api.ModeSlim && !run.DryRun
	return j.update(ctx, func(tx *replication.Tx) error {
		if !run.DryRun {
			adminlog.Record(tx, event)
		}
		state, err := loadState(tx, j.box.Address)
		if err != nil || state.Lease != j.id {
			return err
		}
		unlockLogin(tx, state)
		state.Lease = ""
		if j.trigger == scheduled || completed && j.replacesMessages() {
			state.Failure = run.Failure
		}
		state.put(tx)

		if completed && !run.DryRun {
			owner, err := loadOwner(tx, j.box)
			if err != nil {
				return err
			}
			owner.Excluded = owner.Excluded && !slimmed
			owner.Trusted = owner.Trusted || j.provesOwnership(tx)
			records.Put(tx, slimowner.Key(j.box.Address), owner)
		}
		return j.putRun(tx, run)
	})
}

// provesOwnership reports whether the job has logged in to the very mailbox that the master login would open.
func (j *job) provesOwnership(tx *replication.Tx) bool {
	settings, err := loadSettings(tx, j.box.Address.Domain())
	return err == nil && j.login.Addr == settings.IMAP && j.login.User == defaultUser(settings, j.box.Address)
}
