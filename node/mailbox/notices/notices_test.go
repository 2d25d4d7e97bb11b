package notices

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

// A testQueue has one notice, which expires after an hour.
type testQueue struct {
	sendErr, ledgerErr error
	queued             time.Time
	attempts           []time.Duration
	outcome            Outcome
}

func (q *testQueue) list(_ context.Context, now time.Time) ([]Notice, error) {
	if q.outcome != Postponed {
		return nil, nil
	}
	return []Notice{{
		IsLastAttempt: now.Sub(q.queued) >= time.Hour,
		Send: func(context.Context) error {
			q.attempts = append(q.attempts, time.Since(q.queued)/time.Minute)
			return q.sendErr
		},
		Record: func(_ *replication.Tx, outcome Outcome) error {
			q.outcome = outcome
			return nil
		},
	}}, nil
}

func newLoop(queues ...*testQueue) *Loop {
	l := &Loop{Now: time.Now, Log: slog.New(slog.DiscardHandler)}
	for _, q := range queues {
		q.queued, q.outcome = time.Now(), Postponed
		l.Queues = append(l.Queues, Listed(q.list))
	}
	l.Update = func(_ context.Context, fn func(*replication.Tx) error) error {
		if queues[0].ledgerErr != nil {
			return queues[0].ledgerErr
		}
		return fn(nil)
	}
	return l
}

func runFor(l *Loop, d time.Duration) (err error) {
	for range d / pollInterval {
		err = l.Run(context.Background())
		time.Sleep(pollInterval)
	}
	return err
}

func TestNoticeIsRetriedUnlessItsFailureIsPermanent(t *testing.T) {
	t.Parallel()
	untilExpiry := []time.Duration{0, 1, 3, 7, 15, 30, 45, 60}
	for name, test := range map[string]struct {
		err      error
		attempts []time.Duration
		outcome  Outcome
	}{
		"sent":          {nil, untilExpiry[:1], Sent},
		"outage":        {errors.New("connection refused"), untilExpiry, GivenUp},
		"no route":      {mailbox.ErrNoSystemRoute, untilExpiry, GivenUp},
		"refused":       {mailgw.ErrNotYours, untilExpiry[:1], GivenUp},
		"undeliverable": {fmt.Errorf("disabled: %w", ErrUndeliverable), untilExpiry[:1], GivenUp},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := &testQueue{sendErr: test.err}
				if err := runFor(newLoop(q), 2*time.Hour); err != nil || !slices.Equal(q.attempts, test.attempts) || q.outcome != test.outcome {
					t.Errorf("attempts after %d minutes, outcome %d, error %v", q.attempts, q.outcome, err)
				}
			})
		})
	}
}

func TestNothingIsSentWhileAnOutcomeCannotBeRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, second := &testQueue{ledgerErr: errors.New("no quorum")}, &testQueue{}
		l := newLoop(first, second)
		if err := runFor(l, 20*time.Minute); err == nil || len(first.attempts) != 1 || len(second.attempts) != 0 {
			t.Errorf("attempts %d and %d, error %v", first.attempts, second.attempts, err)
		}
		first.ledgerErr = nil
		if err := runFor(l, time.Minute); err != nil || len(first.attempts) != 1 || first.outcome != Sent || second.outcome != Sent {
			t.Errorf("attempts %d and %d, error %v", first.attempts, second.attempts, err)
		}
	})
}
