package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
)

// A Job is background work that a Group repeats until the node stops. Its runs never overlap. A job without Every, Wake
// or Wait ends after its first success.
type Job struct {
	Name string // unique in the Group
	Run  func(context.Context) error

	AtStart bool            // the first run does not wait
	Every   time.Duration   // from the end of one run to the start of the next
	Aligned bool            // runs start at multiples of Every instead; see UntilTick
	Wake    <-chan struct{} // starts a run early
	Retry   backoff.Policy  // if set, replaces Every after a failure; without a Max, the delay is constant
	// Wait replaces Every and Wake for a job with an irregular schedule. It returns false to end the job.
	Wait func(context.Context) bool
	// Cooldown returns an additional pause after a run of the given duration. Wake does not shorten it.
	Cooldown func(took time.Duration) time.Duration

	LeaderOnly bool   // runs are skipped unless this node is the leader
	OnFollower func() // is called in place of each skipped run

	Failure     string        // the log message for a failed run
	Level       slog.Leveler  // of that message; the default is a warning
	HasOwnCheck bool          // another health check reports the errors, so Problems omits them
	StuckAfter  time.Duration // how long a run may last without calling Progress; the default is an hour

	Critical        bool // a panic ends the process, because shared state could be inconsistent
	Uninterruptible bool // see Group.StartUninterruptible
}

// Never is the StuckAfter of a job that has its own timeouts, and whose runs can take any time.
const Never time.Duration = math.MaxInt64

// repeatLogAfter is how long a repeated error is left out of the log.
const repeatLogAfter = time.Hour

// StartJob runs a job in a new goroutine.
func (g *Group) StartJob(job Job) {
	start := g.Start
	if job.Uninterruptible {
		start = g.StartUninterruptible
	}
	start(job.Name, func(ctx context.Context) error {
		g.RunJob(ctx, job)
		return nil
	})
}

// RunJob returns when the job has ended or ctx is done.
func (g *Group) RunJob(ctx context.Context, job Job) {
	r := runner{Job: job, group: g}
	defer g.health.clearFailures(job.Name)
	for due := job.AtStart || r.wait(ctx); due && ctx.Err() == nil; due = r.wait(ctx) {
		start := time.Now()
		err := r.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		r.record(ctx, err)
		if job.Cooldown != nil {
			Sleep(ctx, job.Cooldown(time.Since(start)))
		}
	}
}

// A runner holds the state of a job between its runs.
type runner struct {
	Job
	group *Group

	retryDelay time.Duration // 0 after a success
	logged     string        // the last error in the log
	loggedAt   time.Time
}

// wait returns true when the next run is due, and false if there is none.
func (r *runner) wait(ctx context.Context) bool {
	var due <-chan time.Time
	switch {
	case r.retryDelay > 0:
		due = time.After(r.retryDelay)
	case r.Wait != nil:
		return r.Wait(ctx)
	case r.Aligned:
		due = time.After(UntilTick(r.Every))
	case r.Every > 0:
		due = time.After(r.Every)
	case r.Wake == nil:
		return false
	}
	select {
	case <-due:
	case <-r.Wake:
	case <-ctx.Done():
		return false
	}
	return true
}

func (r *runner) runOnce(ctx context.Context) error {
	if r.LeaderOnly && !r.group.IsLeader() {
		if r.OnFollower != nil {
			r.OnFollower()
		}
		return nil
	}

	op := r.group.health.begin(r.Name, cmp.Or(r.StuckAfter, time.Hour))
	defer r.group.health.end(op)
	ctx = context.WithValue(r.group.Attach(ctx), operationKey{}, op)
	if r.Critical {
		return r.Run(ctx)
	}
	return Contain(ctx, r.group.Log, r.Name, func() error { return r.Run(ctx) })
}

// record notes the result of a run, and sets the delay before a retry.
func (r *runner) record(ctx context.Context, err error) {
	g := r.group
	if err == nil || r.HasOwnCheck || g.Excused(err) {
		g.health.clearFailures(r.Name)
	} else {
		g.health.addFailure(r.Name, err)
	}

	switch {
	case err == nil:
		r.retryDelay = 0
		r.logged = ""
	case errors.Is(err, ErrPanic): // each one logs a stack trace
		r.retryDelay = max(r.Every, time.Minute)
	default:
		r.retryDelay = min(r.Retry.Next(r.retryDelay), max(r.Retry.First, r.Retry.Max))
		r.logFailure(ctx, err)
	}
}

func (r *runner) logFailure(ctx context.Context, err error) {
	if err.Error() == r.logged && time.Since(r.loggedAt) < repeatLogAfter {
		return
	}
	r.logged = err.Error()
	r.loggedAt = time.Now()

	attrs := []any{"err", err, "job", r.Name}
	if hint := r.group.Hint(err); hint != "" {
		attrs = append(attrs, "hint", hint)
	}
	level := cmp.Or[slog.Leveler](r.Level, slog.LevelWarn).Level()
	r.group.Log.Log(ctx, level, cmp.Or(r.Failure, "a background job failed; retrying"), attrs...)
}
