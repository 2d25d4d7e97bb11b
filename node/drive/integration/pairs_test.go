package integration

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// The table of pairs commits one operation while another is between its reads and its commit, for every two operations and
// every transaction of the first. The operations are in pairs_operations_test.go, and what they start from in
// pairs_scene_test.go. The expected results come from running the same operations one after the other.

//test:model
//test:norace
func TestPairsOfConcurrentOperations(t *testing.T) {
	t.Parallel()
	playTable(t, pairOperations)
}

// A limit is reached only by both operations together.
func TestPairsAtALimit(t *testing.T) {
	t.Parallel()
	t.Run("quota", func(t *testing.T) {
		move := func(s *scene) int { return s.step(s.ann, api.DriveStep{Move: s.spare, In: s.archive}) }
		copyFile := func(s *scene) int { return s.step(s.ann, api.DriveStep{Copy: s.memo.ID, In: s.archive}) }
		playTable(t, slices.Concat(atomically("move", move), atomically("copy", copyFile)), func(s *scene) {
			quota := fmt.Sprint(max(s.spareFile.Size, s.memo.Size), "B")
			must.OK(s.t, s.node.Admin().SharedQuota(s.t.Context(), api.SharedQuotaRequest{Folder: s.archive, Quota: quota}))
		})
	})
	t.Run("last manager", func(t *testing.T) {
		stepDown := func(s *scene, user nodetest.Employee) int {
			return s.call(user, "POST /shared/{id}/members", member(user, "write"), s.team)
		}
		ann := atomically("Ann steps down", func(s *scene) int { return stepDown(s, s.ann) })
		bob := atomically("Bob steps down", func(s *scene) int { return stepDown(s, s.bob) })
		playTable(t, slices.Concat(ann, bob), func(s *scene) { nodetest.SetMember(s.t, s.ann.Client, s.team, s.bob.Address, "manage") })
	})
}

// playTable plays one row after the other, so that it leaves a core to the tests that have deadlines. Each row has a node of its own,
// because the ledger gets slower with each reset.
func playTable(t *testing.T, operations []operation, prepare ...func(*scene)) {
	orders := serialOrders{}
	for _, first := range operations {
		t.Run(first.name, func(t *testing.T) {
			s := newScene(t, prepare...)
			transactions := countTransactions(s, first)
			for _, second := range operations {
				t.Run(second.name, func(t *testing.T) {
					nodetest.SkipUnlessSampled(t)
					s.t = t
					playPair(s, orders, first, second, transactions)
				})
			}
		})
	}
}

// playPair interrupts first at each of its transactions.
func playPair(s *scene, orders serialOrders, first, second operation, transactions int) {
	if second.batchWrites > 0 { // nothing commits during the second, so its batches make no difference
		return
	}
	p := pair{scene: s, orders: orders, first: first, second: second}
	for transaction := 1; transaction <= transactions && !s.t.Failed(); transaction++ {
		got := p.interruptAt(transaction)
		if fault := p.judge(got, transaction); fault != "" {
			s.t.Errorf("%q commits during transaction %d of %q: %s\nstatuses %v; in order %v, reversed %v\n%s",
				second.name, transaction, first.name, fault, got.statuses, p.inOrder().statuses, p.reversed().statuses, got.responses)
		}
	}
}

// countTransactions runs an operation by itself.
func countTransactions(s *scene, op operation) int {
	s.reset()
	s.director.set(0, op.batchWrites, nil)
	status := op.run(s)
	count := -s.director.set(0, 0, nil)
	if !isAccepted(status) {
		s.t.Fatalf("by itself, %q gets status %d: %s", op.name, status, &s.refusals)
	}
	if s.observe().equals(s.start) {
		s.t.Fatalf("%q changes nothing that is observed", op.name)
	}
	if count == 0 || count == 1 && op.batchWrites > 0 {
		s.t.Fatalf("%q has only %d transactions", op.name, count)
	}
	return count
}

// An outcome is the result of some operations.
type outcome struct {
	statuses  []int  // of the first and of the second operation, in whichever order they ran
	responses string // to the refused requests
	state
	meanwhile state // while the first was interrupted, after the second
}

func isAccepted(status int) bool { return status < http.StatusMultipleChoices }

func (o outcome) equals(other outcome) bool {
	isSameDecision := func(a, b int) bool { return isAccepted(a) == isAccepted(b) }
	return slices.EqualFunc(o.statuses, other.statuses, isSameDecision) && o.state.equals(other.state)
}

// serialOrders remembers the outcomes of operations that do not overlap. They are the same on every node.
type serialOrders map[string]outcome

func (o serialOrders) of(s *scene, operations ...operation) outcome {
	var key string
	for _, op := range operations {
		key += strings.TrimSuffix(op.name, inBatches) + "\n"
	}
	result, isKnown := o[key]
	if !isKnown {
		s.reset()
		for _, op := range operations {
			result.statuses = append(result.statuses, op.run(s))
		}
		result.state = s.observe()
		if len(result.faults) > 0 {
			s.t.Errorf("one after the other, %q leave %v", key, result.faults)
		}
		o[key] = result
	}
	result.statuses = slices.Clone(result.statuses)
	return result
}

type pair struct {
	*scene
	orders        serialOrders
	first, second operation
}

func (p pair) inOrder() outcome { return p.orders.of(p.scene, p.first, p.second) }

func (p pair) reversed() outcome {
	result := p.orders.of(p.scene, p.second, p.first)
	slices.Reverse(result.statuses)
	return result
}

// interruptAt runs the second operation before the given transaction of the first commits.
func (p pair) interruptAt(transaction int) (result outcome) {
	p.reset()
	result.statuses = make([]int, 2)
	finished := make(chan struct{})
	p.director.set(transaction, p.first.batchWrites, func() {
		defer close(finished)
		result.statuses[1] = p.second.run(p.scene)
		if p.first.isDivisible {
			result.meanwhile = p.observe()
		}
	})
	result.statuses[0] = p.first.run(p.scene)
	if remaining := p.director.set(0, 0, nil); remaining > 0 {
		p.t.Fatalf("%q has no transaction %d this time: %s", p.first.name, transaction, &p.refusals)
	}
	<-finished
	result.responses = p.refusals.String()
	result.state = p.observe()
	return result
}

// judge returns what is wrong with an outcome, or "".
func (p pair) judge(got outcome, transaction int) string {
	switch {
	case len(got.faults) > 0:
		return strings.Join(got.faults, "; ")
	case slices.Contains(got.statuses, http.StatusInternalServerError):
		return "a request has failed"
	}
	if p.first.isDivisible {
		firstAlone := p.orders.of(p.scene, p.first)
		secondAlone := p.orders.of(p.scene, p.second)
		allowed := p.start.with(firstAlone.state, secondAlone.state, p.inOrder().state, p.reversed().state)
		if wider := got.meanwhile.accessBeyond(allowed); len(wider) > 0 {
			return fmt.Sprintf("meanwhile, access is wider than at any time in either order: %q", wider)
		}
	}
	if got.equals(p.reversed()) || got.equals(p.inOrder()) {
		return ""
	}
	hasBegun := p.first.isDivisible && transaction > 1
	switch {
	case !isAccepted(got.statuses[1]) && got.statuses[1] != http.StatusServiceUnavailable:
		return "the second only has to wait, but its status does not say so"
	case !isAccepted(got.statuses[1]):
		return p.judgeRefusal(got, transaction, 1)
	case !isAccepted(got.statuses[0]) && !hasBegun: // otherwise it is stopped halfway, for example by a legal hold
		return p.judgeRefusal(got, transaction, 0)
	}
	inOrder := p.inOrder()
	reversed := p.reversed()
	if !p.first.isDivisible {
		return fmt.Sprintf("the result is that of neither order\nin order: %s\nreversed: %s",
			got.differenceFrom(inOrder.state), got.differenceFrom(reversed.state))
	}

	for content := range inOrder.contents {
		if reversed.contents[content] && !got.contents[content] {
			return fmt.Sprintf("%s is lost, although both orders keep it", content)
		}
	}
	if wider := got.accessBeyond(inOrder.with(reversed.state)); len(wider) > 0 {
		return fmt.Sprintf("access is wider than in either order: %q", wider)
	}
	return ""
}

// judgeRefusal requires that a refusal which neither order explains has changed nothing, and that its retry succeeds. i is 0 if
// the first operation was refused, and 1 for the second.
func (p pair) judgeRefusal(got outcome, transaction, i int) string {
	operations := []operation{p.first, p.second}
	refused := operations[i]
	if want := p.orders.of(p.scene, operations[1-i]).state; !got.state.equals(want) {
		return fmt.Sprintf("%q was refused, but has changed something: %s", refused.name, got.differenceFrom(want))
	}

	refusedLast := []outcome{p.reversed(), p.inOrder()}[i]
	got = p.interruptAt(transaction) // the comparisons have reset the scene
	got.statuses[i] = refused.run(p.scene)
	got.state = p.observe()
	if !got.equals(refusedLast) {
		return fmt.Sprintf("after the retry of %q, the statuses are %v: %s", refused.name, got.statuses, got.differenceFrom(refusedLast.state))
	}
	return ""
}

// A director interrupts one transaction of a request. It refuses those of background jobs, which would make a run unrepeatable.
type director struct {
	mu           sync.Mutex
	remaining    int // transactions until the interruption
	batchWrites  int
	interruption func()
}

// fromTest marks the context of a call that bypasses the HTTP servers.
type fromTest struct{}

// set plans an interruption. It returns the previous call's number of transactions, less those that have been attempted since.
func (d *director) set(transaction, batchWrites int, interruption func()) (remaining int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	remaining = d.remaining
	d.remaining = transaction
	d.batchWrites = batchWrites
	d.interruption = interruption
	return remaining
}

func (d *director) BatchWrites() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.batchWrites
}

func (d *director) BeforeCommit(ctx context.Context) error {
	if ctx.Value(http.ServerContextKey) == nil && ctx.Value(fromTest{}) == nil {
		return replication.ErrNoQuorum
	}
	d.mu.Lock()
	d.remaining--
	isDue := d.remaining == 0
	batchWrites := d.batchWrites
	interruption := d.interruption
	d.mu.Unlock()
	if isDue {
		d.set(0, 0, nil)
		interruption()
		d.set(0, batchWrites, nil)
	}
	return nil
}

// A state describes what users and recipients can observe, without IDs or times.
type state struct {
	tree     map[string]bool // places, versions, members, locks and links
	access   map[string]bool // who can read or change which content
	contents map[string]bool // in any version of a file that a root or a trash leads to
	faults   []string
}

func (s state) equals(other state) bool {
	return maps.Equal(s.tree, other.tree) && maps.Equal(s.access, other.access)
}

// with returns a state that has the access of all.
func (s state) with(others ...state) state {
	s.access = maps.Clone(s.access)
	for _, other := range others {
		maps.Copy(s.access, other.access)
	}
	return s
}

func (s state) accessBeyond(other state) []string { return missingFrom(other.access, s.access) }

func (s state) differenceFrom(want state) string {
	extra := append(missingFrom(want.tree, s.tree), missingFrom(want.access, s.access)...)
	missing := append(missingFrom(s.tree, want.tree), missingFrom(s.access, want.access)...)
	return fmt.Sprintf("it has %q, and lacks %q", extra, missing)
}

// missingFrom returns the facts of all that some lacks.
func missingFrom(some, all map[string]bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(fact string) bool { return some[fact] })
}
