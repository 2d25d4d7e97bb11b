// Package notices delivers the emails that are queued in the ledger, such as the notice about a shared folder.
//
// Each kind of notice has its own records and its own expiry, and this package has the rule for all of them: a notice is
// retried until it is sent, it expires, or a mail server refuses it permanently. If a leader fails just after sending one,
// the next leader sends it again.
package notices

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/replication"
)

const (
	// FirstRetryDelay doubles after each failed attempt, up to MaxRetryDelay.
	FirstRetryDelay = time.Minute
	// MaxRetryDelay is the longest time between two attempts.
	MaxRetryDelay = 15 * time.Minute

	pollInterval = 2 * time.Second
	maxTurn      = 10 * time.Second // after that, a long queue lets the others go first
)

// ErrUndeliverable is wrapped by a Send function whose failure is permanent.
var ErrUndeliverable = errors.New("the notice cannot be delivered")

// An Outcome is the result of an attempt to send a notice.
type Outcome int

// The outcomes.
const (
	Sent      Outcome = iota
	Postponed         // it stays in its queue
	GivenUp
)

// A Notice is an email in a queue.
type Notice struct {
	Key           string // identifies it among those of all queues
	IsLastAttempt bool   // it is about to expire
	// Send returns nil if the notice has been sent, or has become pointless.
	Send func(context.Context) error
	// Record removes the notice from its queue, unless it was postponed. It may be called again after a failure.
	Record func(*replication.Tx, Outcome) error
}

// A Queue returns the notices of one kind that are due. The outcome of each is recorded before the next is requested.
type Queue func(ctx context.Context, now time.Time) iter.Seq2[Notice, error]

// Listed makes a Queue of a function that returns all its notices at once.
func Listed(list func(ctx context.Context, now time.Time) ([]Notice, error)) Queue {
	return func(ctx context.Context, now time.Time) iter.Seq2[Notice, error] {
		return func(yield func(Notice, error) bool) {
			due, err := list(ctx, now)
			for _, n := range due {
				if !yield(n, nil) {
					return
				}
			}
			if err != nil {
				yield(Notice{}, err)
			}
		}
	}
}

// An UpdateFunc runs a transaction on the ledger.
type UpdateFunc func(context.Context, func(*replication.Tx) error) error

// SendNow makes the first attempt for a notice on the node that has queued it. Its queue must hold it back meanwhile.
func SendNow(ctx context.Context, update UpdateFunc, n Notice) error {
	outcome, err := n.attempt(ctx)
	return errors.Join(err, update(ctx, func(tx *replication.Tx) error { return n.Record(tx, outcome) }))
}

func (n Notice) attempt(ctx context.Context) (Outcome, error) {
	err := n.Send(ctx)
	isPermanent := mailgw.Refused(err) || errors.Is(err, ErrUndeliverable)
	switch {
	case err == nil:
		return Sent, nil
	case ctx.Err() == nil && (isPermanent || n.IsLastAttempt):
		return GivenUp, err
	}
	return Postponed, err
}

// A Loop delivers the notices of all queues while its node is the leader.
type Loop struct {
	Queues []Queue
	Update UpdateFunc
	Now    func() time.Time
	Log    *slog.Logger

	retries map[string]retry // by Key
	// unrecorded has the last outcome until the ledger has it. Nothing is sent meanwhile, or it would be sent over and over.
	unrecorded func(*replication.Tx) error
}

type retry struct {
	at    time.Time
	delay time.Duration
}

// Job runs the loop.
func (l *Loop) Job() lifecycle.Job {
	return lifecycle.Job{
		Name: "notices", Every: pollInterval, Aligned: true, LeaderOnly: true, Failure: "cannot process the queued notices; retrying",
		Run:        l.Run,
		OnFollower: func() { l.retries, l.unrecorded = nil, nil },
	}
}

// Run gives each queue one turn. It returns the errors of the ledger, and logs those of sending.
func (l *Loop) Run(ctx context.Context) (err error) {
	if l.retries == nil {
		l.retries = map[string]retry{}
	}
	now := l.Now()
	maps.DeleteFunc(l.retries, func(_ string, r retry) bool { return now.Sub(r.at) > 4*MaxRetryDelay }) // it has left its queue
	for _, queue := range l.Queues {
		if recordErr := l.record(ctx); recordErr != nil {
			return recordErr
		}
		err = errors.Join(err, l.deliverQueue(ctx, queue))
	}
	return err
}

func (l *Loop) deliverQueue(ctx context.Context, queue Queue) error {
	start := time.Now()
	for n, err := range queue(ctx, l.Now()) {
		if err != nil {
			return err
		}
		if r, hasFailed := l.retries[n.Key]; hasFailed && !timeline.IsDue(r.at, l.Now(), MaxRetryDelay) {
			continue
		}
		if err := l.deliver(ctx, n); err != nil || time.Since(start) > maxTurn {
			return err
		}
	}
	return nil
}

func (l *Loop) deliver(ctx context.Context, n Notice) error {
	lifecycle.Progress(ctx)
	outcome, err := n.attempt(ctx)
	last, isRetry := l.retries[n.Key]
	if outcome == Postponed {
		delay := backoff.Policy{First: FirstRetryDelay, Max: MaxRetryDelay}.Next(last.delay)
		l.retries[n.Key] = retry{at: l.Now().Add(delay), delay: delay}
	} else {
		delete(l.retries, n.Key)
	}
	if err != nil && ctx.Err() == nil && (!isRetry || outcome == GivenUp) {
		l.Log.WarnContext(ctx, "cannot send a notice", "retrying", outcome == Postponed, "err", err)
	}
	l.unrecorded = func(tx *replication.Tx) error { return n.Record(tx, outcome) }
	return l.record(ctx)
}

func (l *Loop) record(ctx context.Context) error {
	if l.unrecorded == nil {
		return nil
	}
	if err := l.Update(ctx, l.unrecorded); err != nil {
		return err
	}
	l.unrecorded = nil
	return nil
}
