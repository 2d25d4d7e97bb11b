package integration

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// TestSharingModel plays histories on a real node. After each step, three answers to "who has access" must agree:
//   - The rules of docs/user/sharing.md, applied to an independent copy of the state (sharingmodel_rules_test.go and
//     sharingmodel_history_test.go). Each content is a unique text.
//   - The audience and the link states that the node displays (sharingmodel_display_test.go), also to administrators
//     (sharingmodel_reports_test.go).
//   - The bytes that each user and visitor can download or upload over HTTP (sharingmodel_probes_test.go).
//
// A history continues on the restored node after each restore (sharingmodel_restore_test.go).
// The saved histories must exercise every operation.
//
//test:model
//test:norace
func TestSharingModel(t *testing.T) {
	t.Parallel()
	var exercised sync.Map
	var played atomic.Int64
	saved := forSavedHistories(t, "sharing", func(t *testing.T, file string) {
		nodetest.SkipUnlessSampled(t)
		s := newSharingModel(t, 0, &exercised)
		s.replay(file, s.namedSteps)
		played.Add(1)
	})
	t.Cleanup(func() {
		for _, op := range sharingOperations {
			if _, ok := exercised.Load(op.name); !ok && int(played.Load()) == saved {
				t.Errorf("%q never succeeded: add it to a saved history", op.name)
			}
		}
	})
}

func TestSharingModelWithFreshSeeds(t *testing.T) {
	t.Parallel()
	forFreshSeeds(t, func(t *testing.T, seed uint64) {
		s := newSharingModel(t, seed, &sync.Map{})
		s.saveIfFailed("sharing", seed)
		for _, buildSteps := range []int{18, 4} {
			s.playSteps(buildSteps, func(op sharingOperation) int { return op.buildWeight })
			s.playChanges(s.random.IntN(10))
			s.playStep("BACK UP")
			s.playChanges(8 + s.random.IntN(16))
			s.playStep("RESTORE")
		}
		s.playChanges(5)
		s.playSlimmedMail()
		s.playStep("years pass")
	})
}

// A sharingOperation picks its objects from the world, performs the operation on the node, and updates the world. It takes
// nothing but IDs and URLs from the node.
type sharingOperation struct {
	name                      string
	buildWeight, changeWeight int // as in modelOperation
	run                       func(*sharingModel)
}

var sharingOperations = slices.Concat(
	sharingDriveOperations, sharingLinkOperations, sharingUserOperations, sharingPolicyOperations, sharingNestedOperations,
	sharingRouteOperations, sharingOperatorOperations,
)

// A sharingModel is one history. The restore model supplies the node, the clock, the random numbers and the report.
type sharingModel struct {
	*model
	world
	namedSteps map[string]func()
	exercised  *sync.Map   // names of the operations that have succeeded
	refused    bool        // the current operation was refused, as it had to be
	focus      *worldEntry // the entry of the previous step
	previewed  *previewedAction
	redacted   *worldLink // a link to relax in the next step

	mail      *nodetest.FakeMailServer
	transport *http.Transport
	clients   map[*worldUser]*driveapi.Client
	kept      keptByVisitors
	reads     map[string]bool // since the last restore, as checkReadsAreAudited words them

	mark      string // is added to every other content
	contents  int    // the number of contents so far
	afterStep func() // an optional further check

	hasClosures bool      // a restore has closed links
	backup      *snapshot // nil unless a backup awaits its restore
}

func newSharingModel(t *testing.T, seed uint64, exercised *sync.Map) *sharingModel {
	s := &sharingModel{
		model:     newEmptyModel(t, seed),
		exercised: exercised,
		transport: &http.Transport{DisableCompression: true},
		clients:   map[*worldUser]*driveapi.Client{},
		kept:      newKeptByVisitors(),
		reads:     map[string]bool{},
	}
	s.nameSteps()
	t.Cleanup(s.transport.CloseIdleConnections)
	s.mail = s.StartMailServer()
	nodetest.CloseAtEnd(t, s.Node) // before the mail server
	s.now = s.Node.Now()
	s.group = &worldUser{name: "Staff", address: "Staff"}
	for _, name := range []string{"ann", "bob", "cyd"} {
		s.hire(name, api.AccountRequest{Address: name + "@example.org"})
	}
	s.toggleGroup(s.people[2])
	return s
}

func (s *sharingModel) playChanges(steps int) {
	s.playSteps(steps, func(op sharingOperation) int { return op.changeWeight })
}

func (s *sharingModel) playSteps(steps int, weight func(sharingOperation) int) {
	var weighted []sharingOperation
	for _, op := range sharingOperations {
		weighted = append(weighted, slices.Repeat([]sharingOperation{op}, weight(op))...)
	}
	for end, tries := len(s.history)+steps, 0; len(s.history) < end && tries < 20*steps; tries++ {
		s.playStep(choose(s.model, weighted).name)
	}
}

func (s *sharingModel) playStep(name string) { s.do(name, s.namedSteps[name]) }

// nameSteps lists all that a history can contain.
func (s *sharingModel) nameSteps() {
	s.namedSteps = map[string]func(){}
	for _, op := range append(slices.Clone(sharingOperations),
		sharingOperation{name: "BACK UP", run: (*sharingModel).backUp},
		sharingOperation{name: "RESTORE", run: (*sharingModel).restore},
		sharingOperation{name: "slim", run: func(s *sharingModel) { s.slim(pickNoted(s, s.activeUsers()), "scan", scan) }},
		sharingOperation{name: "years pass", run: (*sharingModel).letYearsPass},
	) {
		s.namedSteps[op.name] = func() {
			s.step(op.name, op.run)
			if l := s.redacted; l != nil {
				s.redacted = nil
				s.step("relax that link", func(s *sharingModel) { s.relaxLink(l) })
			}
		}
	}
}

// step runs an operation, unless it has nothing to choose from, and ends the test at the first disagreement.
func (s *sharingModel) step(name string, run func(*sharingModel)) {
	line := len(s.history)
	s.history = append(s.history, fmt.Sprintf("%3d %s:", line+1, name))
	s.refused = false
	s.previewed = nil
	if s.attempt(modelOperation{run: func(*model) error { run(s); return nil }}) != nil {
		s.history = s.history[:line]
		return
	}
	if !s.refused {
		s.exercised.Store(name, true)
	}
	must.OK(s.T, s.Node.Folders.PlaceAll(s.T.Context()))
	s.unmountLostFolders()
	s.reattachTrash()
	s.restrictForwards()
	s.pass(2 * time.Second)

	s.checkRealAccess()
	s.checkDisplay()
	s.checkReports()
	if s.afterStep != nil {
		s.afterStep()
	}
	if s.T.Failed() {
		s.T.Fatalf("failed at step %d", line+1)
	}
}

func (s *sharingModel) pass(d time.Duration) {
	s.Advance(d)
	s.now = s.now.Add(d)
}

// outcome checks that an operation succeeded if it was allowed, and was refused otherwise. It returns allowed.
func (s *sharingModel) outcome(allowed bool, err error) bool {
	s.T.Helper()
	if allowed {
		must.OK(s.T, err)
		return true
	}
	var problem *api.Problem
	if !errors.As(err, &problem) || problem.Status >= http.StatusInternalServerError {
		s.T.Fatalf("the last step must be refused, but its error is %v", err)
	}
	s.note("REFUSED")
	s.refused = true
	return false
}

// call sends a user's request, such as "GET links", to the API.
func (s *sharingModel) call(u *worldUser, request string, body, result any) error {
	method, path, _ := strings.Cut(request, " ")
	return s.clients[u].Call(s.T.Context(), driveapi.Request{Method: method, Path: path}, body, cmp.Or[any](result, new(any)))
}

// send is call for a request with content.
func (s *sharingModel) send(u *worldUser, r driveapi.Request) error {
	response, err := s.clients[u].Send(s.T.Context(), r)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// pickNoted chooses an element and adds it to the history.
func pickNoted[T any](s *sharingModel, from []T) T {
	picked := choose(s.model, from)
	s.note(picked)
	return picked
}

// pickNearFocus prefers elements at, above or below the previous step's entry, because faults need several operations on
// the same file.
func pickNearFocus[T any](s *sharingModel, from []T, entryOf func(T) *worldEntry) T {
	near := matching(from, func(v T) bool {
		e := entryOf(v)
		return s.focus != nil && !e.isBuiltIn() && (e.isWithin(s.focus) || s.focus.isWithin(e))
	})
	if len(near) > 0 && !s.oneIn(3) {
		from = near
	}
	picked := pickNoted(s, from)
	s.focus = entryOf(picked)
	return picked
}

func (s *sharingModel) pickEntry(match func(*worldEntry) bool) *worldEntry {
	usable := matching(s.entries, func(e *worldEntry) bool {
		return len(s.usersWith(mayRead, e)) > 0 && e.container().isLive() && match(e)
	})
	return pickNearFocus(s, usable, func(e *worldEntry) *worldEntry { return e })
}

func (s *sharingModel) pickLink(match func(*linkedEntry) bool) *linkedEntry {
	usable := matching(s.linkedEntries(), func(f *linkedEntry) bool {
		return !f.link.revoked && !f.link.isSlimmed && f.source == nil && !f.revoked && !f.entry.deleted && match(f)
	})
	return pickNearFocus(s, usable, func(f *linkedEntry) *worldEntry { return f.entry })
}

func (s *sharingModel) activeUsers() []*worldUser { return matching(s.people, (*worldUser).isActive) }

func (s *sharingModel) usersWith(needed permission, e *worldEntry) []*worldUser {
	return matching(s.people, func(u *worldUser) bool { return s.right(u, e) >= needed })
}

// pickActor usually returns a user with the needed permission, and sometimes any user.
func (s *sharingModel) pickActor(needed permission, e *worldEntry) *worldUser {
	s.note("by")
	if !e.isBuiltIn() && s.oneIn(8) { // the ID of a built-in folder always means the caller's own
		return pickNoted(s, s.activeUsers())
	}
	return pickNoted(s, s.usersWith(needed, e))
}

func (s *sharingModel) newText() string {
	text := s.newName("content-")
	s.contents++
	if s.contents%2 == 0 {
		text += s.mark
	}
	s.note(text)
	return text
}
