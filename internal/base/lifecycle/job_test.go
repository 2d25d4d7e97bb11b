package lifecycle

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
)

func TestJobTiming(t *testing.T) {
	const s = time.Second
	retry := backoff.Policy{First: s, Max: 3 * s}
	// The job starts at second 1, and each run takes a second. In results, "x" is a failure and "!" a panic.
	for name, c := range map[string]struct {
		job     Job
		wake    bool // at second 3
		results string
		want    []int // the starts within 30 seconds
	}{
		"interval":      {job: Job{Every: 10 * s}, results: "x", want: []int{11, 22}},
		"at start":      {job: Job{Every: 10 * s, AtStart: true}, want: []int{1, 12, 23}},
		"aligned":       {job: Job{Every: 12 * s, Aligned: true}, want: []int{12, 24}},
		"woken":         {job: Job{Every: 20 * s}, wake: true, want: []int{3, 24}},
		"backoff":       {job: Job{Every: 10 * s, AtStart: true, Retry: retry}, results: "xxx.x", want: []int{1, 3, 6, 10, 21, 23}},
		"until success": {job: Job{AtStart: true, Retry: backoff.Policy{First: s}}, results: "xx", want: []int{1, 3, 5}},
		"panic":         {job: Job{Every: s}, results: "!", want: []int{2}},
		"own schedule":  {job: Job{Wait: func(ctx context.Context) bool { return Sleep(ctx, 12*s) }}, want: []int{13, 26}},
		"cooldown": {
			job:  Job{AtStart: true, Cooldown: func(took time.Duration) time.Duration { return 5 * took }},
			wake: true, want: []int{1, 7},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, origin := newGroup(), time.Now()
			if c.wake {
				wake := make(chan struct{}, 1)
				c.job.Wake = wake
				time.AfterFunc(3*s, func() { wake <- struct{}{} })
			}
			var starts []int
			results := strings.NewReader(c.results)
			c.job.Run = func(context.Context) error {
				starts = append(starts, int(time.Since(origin)/s))
				time.Sleep(s)
				switch result, _ := results.ReadByte(); result {
				case 'x':
					return io.EOF
				case '!':
					panic("bug")
				}
				return nil
			}
			time.Sleep(s)
			g.StartJob(c.job)
			time.Sleep(29 * s)
			g.Close(func() {})
			if !slices.Equal(starts, c.want) {
				t.Errorf("%s: runs at %v, want %v", name, starts, c.want)
			}
		})
	}
}

func wantProblemsAfter(t *testing.T, g *Group, d time.Duration, want ...ProblemKind) {
	t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := g.Problems(); !slices.EqualFunc(got, want, func(p Problem, k ProblemKind) bool { return p.Kind == k }) {
		t.Errorf("problems %v, want the kinds %v", got, want)
	}
}

func TestOnlyLastingFailuresAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var works, excused, follows, notified atomic.Bool
		g := New(slog.New(slog.NewTextHandler(&log, nil)))
		g.IsLeader = func() bool { return !follows.Load() }
		g.Excused = func(error) bool { return excused.Load() }
		g.StartJob(Job{Name: "checked", Every: time.Minute, HasOwnCheck: true, Run: func(context.Context) error { return io.EOF }})
		g.StartJob(Job{
			Name: "job", Every: time.Minute, Failure: "cannot work", LeaderOnly: true, OnFollower: func() { notified.Store(true) },
			Run: func(context.Context) error {
				if works.Load() {
					return nil
				}
				return io.EOF
			},
		})
		for _, remedy := range []*atomic.Bool{&works, &follows, &excused} {
			wantProblemsAfter(t, g, minFailingTime)
			wantProblemsAfter(t, g, time.Minute, Failing)
			remedy.Store(true)
			wantProblemsAfter(t, g, time.Minute)
			remedy.Store(false)
		}
		g.Close(func() {})
		if count := strings.Count(log.String(), `level=WARN msg="cannot work"`); count != 3 || !notified.Load() {
			t.Errorf("%d log entries, want one for each outage; OnFollower was called: %v", count, notified.Load())
		}
	})
}

func TestSlowJobIsNotStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		defer g.Close(func() {})
		g.StartJob(Job{AtStart: true, Every: 24 * time.Hour, Run: func(ctx context.Context) error {
			for range 10 {
				time.Sleep(30 * time.Minute)
				Progress(ctx)
			}
			time.Sleep(2 * time.Hour)
			return nil
		}})
		wantProblemsAfter(t, g, 6*time.Hour)
		wantProblemsAfter(t, g, time.Minute, Stuck)
		wantProblemsAfter(t, g, 10*time.Hour)
	})
}

func TestJobSurvivesPanicUnlessCritical(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		defer g.Close(func() {})
		var runs atomic.Int32
		g.StartJob(Job{AtStart: true, Run: func(context.Context) error {
			if runs.Add(1) == 1 {
				panic("bug")
			}
			return nil
		}})
		wantProblemsAfter(t, g, time.Hour, Panicked)
		wantProblemsAfter(t, g, panicReportTime)
		if runs.Load() != 2 || g.Panics() != 1 {
			t.Errorf("%d runs and %d panics, want 2 and 1", runs.Load(), g.Panics())
		}

		defer func() { _ = recover() }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		g.RunJob(ctx, Job{AtStart: true, Critical: true, Run: func(context.Context) error { panic("bug") }})
		t.Error("the panic of a critical job was contained")
	})
}

func TestCloseLeavesResourcesOpenForBlockedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		var closed, finished atomic.Bool
		g.AddCloser("ledger", CloseFunc(func() error { closed.Store(true); return nil }))
		share := make(chan error)
		g.StartJob(Job{AtStart: true, Uninterruptible: true, Run: func(ctx context.Context) error {
			return WatchCall(ctx, "share", func() error { return <-share })
		}})
		g.Start("slow", func(context.Context) error {
			time.Sleep(time.Hour)
			finished.Store(true)
			return nil
		})
		wantProblemsAfter(t, g, callTimeout)
		wantProblemsAfter(t, g, time.Second, Stuck)

		err := g.Close(func() {})
		synctest.Wait()
		if !errors.Is(err, ErrBlocked) || closed.Load() || !finished.Load() {
			t.Errorf("Close = %v; resource closed: %v; slow loop finished: %v", err, closed.Load(), finished.Load())
		}
		close(share)
		wantProblemsAfter(t, g, 0)
		if !closed.Load() {
			t.Error("the resource stayed open after the job ended")
		}
	})
}
