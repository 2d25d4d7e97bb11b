package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A job is failing after minFailures consecutive failures that span at least minFailingTime.
	minFailures    = 3
	minFailingTime = 10 * time.Minute
	// panicReportTime is how long a contained panic remains a Problem.
	panicReportTime = 24 * time.Hour
	// callTimeout is the time after which a call under WatchCall is stuck.
	callTimeout = time.Minute
)

// A ProblemKind classifies a Problem.
type ProblemKind int

// The kinds of Problem, with the most serious first.
const (
	Stuck ProblemKind = iota
	Failing
	Panicked
)

// A Problem describes background work that needs an operator's attention.
type Problem struct {
	Name  string
	Kind  ProblemKind
	Since time.Time // of the last progress, the first failure or the last panic
	Err   error     // the last error, unless the work is stuck
}

// health tracks the work of a Group. Its zero value is ready for use.
type health struct {
	running    sync.Map // the set of *operation
	failures   sync.Map // a failureStreak by job name; only the job's runner writes it
	panics     sync.Map // the last Problem by name
	panicCount atomic.Int64
}

type failureStreak struct {
	first, last time.Time
	count       int
	err         error
}

// An operation is a run of a job, or a watched call.
type operation struct {
	name       string
	stuckAfter time.Duration
	start      time.Time
	progress   atomic.Int64 // nanoseconds from start to the last progress
}

type operationKey struct{}

func (h *health) begin(name string, stuckAfter time.Duration) *operation {
	op := &operation{name: name, stuckAfter: stuckAfter, start: time.Now()}
	h.running.Store(op, nil)
	return op
}

func (h *health) end(op *operation) { h.running.Delete(op) }

func (h *health) addFailure(name string, err error) {
	now := time.Now()
	stored, _ := h.failures.LoadOrStore(name, failureStreak{first: now})
	previous := stored.(failureStreak)
	h.failures.Store(name, failureStreak{first: previous.first, last: now, count: previous.count + 1, err: err})
}

func (h *health) clearFailures(name string) { h.failures.Delete(name) }

// Progress records that the run to which ctx belongs is not stuck. Outside a job, it does nothing.
func Progress(ctx context.Context) {
	if op, ok := ctx.Value(operationKey{}).(*operation); ok {
		op.progress.Store(int64(time.Since(op.start)))
	}
}

// WatchCall runs a short call that cannot be cancelled, such as a small write to a network share. While it is overdue,
// the Group of ctx, if any, reports it as stuck.
func WatchCall(ctx context.Context, name string, call func() error) error {
	if g, ok := ctx.Value(groupKey{}).(*Group); ok {
		op := g.health.begin(name, callTimeout)
		defer g.health.end(op)
	}
	return call()
}

// Problems lists the work that is stuck, keeps failing or has recently panicked, in that order.
func (g *Group) Problems() (problems []Problem) {
	for key := range g.health.running.Range {
		op := key.(*operation)
		if last := op.start.Add(time.Duration(op.progress.Load())); time.Since(last) > op.stuckAfter {
			problems = append(problems, Problem{Name: op.name, Kind: Stuck, Since: last})
		}
	}
	for name, value := range g.health.failures.Range {
		if s := value.(failureStreak); s.count >= minFailures && s.last.Sub(s.first) >= minFailingTime {
			problems = append(problems, Problem{Name: name.(string), Kind: Failing, Since: s.first, Err: s.err})
		}
	}
	for _, value := range g.health.panics.Range {
		if p := value.(Problem); time.Since(p.Since) < panicReportTime {
			problems = append(problems, p)
		}
	}

	slices.SortFunc(problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), a.Since.Compare(b.Since))
	})
	return slices.CompactFunc(problems, func(a, b Problem) bool { return a.Kind == b.Kind && a.Name == b.Name })
}

// Panics returns the number of panics that have been contained.
func (g *Group) Panics() int64 { return g.health.panicCount.Load() }
