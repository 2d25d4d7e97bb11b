package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// The restore model plays random histories of operations (restoremodel_ops_test.go), and restores each in several ways
// (restoremodel_scenarios_test.go). It observes what the cluster exposes at the backup, at the end and after the restore
// (restoremodel_exposure_test.go), and judges the three states by one invariant (restoremodel_invariant_test.go).
//
// A root is the CID of the content of one version.

// TestRestoreModel plays random histories, takes a backup at a random point of each, and restores it with the
// revocation journal from the end. VALISE_RESTORE_SEEDS=100-400 plays other histories than the usual ones.
//
//test:endtoend
//test:norace
func TestRestoreModel(t *testing.T) {
	t.Parallel()
	first, last := modelSeeds(t, 1, 2)
	runRestoreModel(t, allRestoreOperations, first, last)
}

// modelSeeds returns the range in VALISE_RESTORE_SEEDS, or else the given one.
func modelSeeds(t *testing.T, first, last uint64) (uint64, uint64) {
	text := os.Getenv("VALISE_RESTORE_SEEDS")
	if text == "" {
		return first, last
	}
	from, to, _ := strings.Cut(text, "-")
	return must.Value[uint64](t)(strconv.ParseUint(from, 10, 64)), must.Value[uint64](t)(strconv.ParseUint(to, 10, 64))
}

// runRestoreModel plays one history for each seed. Twelve or more histories must also exercise every operation.
func runRestoreModel(t *testing.T, operations []modelOperation, first, last uint64) {
	var exercised sync.Map
	var played atomic.Uint64
	t.Cleanup(func() {
		for _, op := range operations {
			if _, ok := exercised.Load(op.name); !ok && played.Load() >= 12 {
				t.Errorf("%q never succeeded after a backup", op.name)
			}
		}
	})

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, operations, seed)
			for _, name := range m.playHistory(seed) {
				exercised.Store(name, true)
			}
			played.Add(1)
		})
	}
}

// TestRestoreModelWithNestedFolders leaves out the operations on credentials and mail, so that the others meet more often.
//
//test:norace
func TestRestoreModelWithNestedFolders(t *testing.T) {
	t.Parallel()
	unrelated := regexp.MustCompile("credential|provider|address|attachment|through a link|recipient|download|keys|retention|withdraw")
	first, last := modelSeeds(t, 1, 2)
	runRestoreModel(t, matching(modelOperations, func(op modelOperation) bool { return !unrelated.MatchString(op.name) }), first, last)
}

//test:norace
func TestRestoreModelWithFreshSeeds(t *testing.T) {
	t.Parallel()
	forFreshSeeds(t, func(t *testing.T, seed uint64) {
		m := newModel(t, allRestoreOperations, seed)
		m.saveIfFailed("restore", seed)
		m.playHistory(seed)
	})
}

var allRestoreOperations = slices.Concat(modelOperations, directoryOperations, mergeOperations)

// playHistory plays a history and restores it. It returns the operations that succeeded after the backup.
func (m *model) playHistory(seed uint64) (succeeded []string) {
	m.play(20+m.random.IntN(60), buildPhaseWeight)
	m.do("EARLIER BACKUP", m.addGeneration)
	m.play(m.random.IntN(30), changePhaseWeight)
	m.do("BACK UP", m.takeBackup)

	succeeded = m.play(20+m.random.IntN(70), changePhaseWeight)
	// Each seed also tries a different sixth of all operations, so that the rare ones have their turn.
	const stride = 6
	for i := int(seed % stride); i < len(m.operations); i += stride {
		if m.tryRepeatedly(m.operations[i]) {
			succeeded = append(succeeded, m.operations[i].name)
		}
	}
	m.do("RESTORE", m.checkRestores)
	return succeeded
}

func (m *model) addGeneration() { m.AddGeneration() }

// A model is one random history.
type model struct {
	*nodetest.RestoreFixture
	operations []modelOperation
	source     *rand.PCG
	random     *rand.Rand // draws from source
	steps      []string   // for saveIfFailed
	history    []string   // one line for each operation, for the failure report

	// What the history has created. Nothing is removed from these.
	users    []*modelUser
	links    []modelLink
	texts    map[cid.Cid]string // the content of each root
	order    map[string]int     // numbers files, folders and drives, so that choices do not depend on their random IDs
	sequence int                // the counter for unique names

	passwords map[string]string       // of links, by hash
	paths     map[authz.FileID]string // the first one of each file, folder and drive, for the failure report
	thinned   map[cid.Cid]bool        // content that a retention rule removed from a file
	revoked   map[linkVisitor]bool    // visitors whom a revocation has shut out; without an address, all of them

	current  *modelState // only what readTree returns
	atBackup *modelState // nil before the backup
}

func newModel(t *testing.T, operations []modelOperation, seed uint64) *model {
	m := newEmptyModel(t, seed)
	m.operations = operations
	for range 4 {
		if err := m.addAccount(); err != nil {
			t.Fatal(err)
		}
	}
	m.current = m.readTree(m.Node)
	return m
}

// newEmptyModel starts a history on a node without accounts.
func newEmptyModel(t *testing.T, seed uint64) *model {
	// A history must not depend on when or how fast it runs. Versions are thinned by calendar hour, day and week, and a
	// rewind counts seconds, so the clock starts at the beginning of a week and moves only when the model advances it.
	const week = 7 * 24 * time.Hour
	start := time.Now().Truncate(week).Add(week)

	source := rand.NewPCG(seed, 33)
	m := &model{
		RestoreFixture: nodetest.NewRestoreFixtureWithClock(t, func() time.Time { return start }),
		source:         source,
		random:         rand.New(source),
		texts:          map[cid.Cid]string{},
		order:          map[string]int{},
		passwords:      map[string]string{},
		paths:          map[authz.FileID]string{},
		thinned:        map[cid.Cid]bool{},
		revoked:        map[linkVisitor]bool{},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("history of seed %d:\n%s", seed, strings.Join(m.history, "\n"))
		}
		m = nil // the testing package keeps this closure, which must not keep the node in memory
	})

	m.maintain(m.Node)
	return m
}

func (m *model) maintain(n *nodetest.Node) {
	m.T.Helper()
	if err := n.Folders.Maintain(m.T.Context()); err != nil {
		m.T.Fatalf("maintenance: %v", err)
	}
}

// play runs random operations, and returns the names of those that succeeded.
func (m *model) play(steps int, weight func(modelOperation) int) (succeeded []string) {
	var weighted []modelOperation
	for _, op := range m.operations {
		weighted = append(weighted, slices.Repeat([]modelOperation{op}, weight(op))...)
	}
	for range steps {
		if op := choose(m, weighted); m.try(op) {
			succeeded = append(succeeded, op.name)
		}
	}
	return succeeded
}

func (m *model) tryRepeatedly(op modelOperation) bool {
	for range 30 {
		if m.try(op) {
			return true
		}
	}
	return false
}

// try runs an operation on random objects. Many are rejected, for example because of a missing permission.
func (m *model) try(op modelOperation) (succeeded bool) {
	m.do(op.name, func() { succeeded = m.runAndObserve(op) })
	return succeeded
}

func (m *model) runAndObserve(op modelOperation) bool {
	m.Advance(time.Duration(m.random.IntN(2)) * 2 * time.Second) // by either 0 or 2 seconds
	line := len(m.history)
	m.history = append(m.history, op.name)
	err := m.attempt(op)
	if errors.Is(err, errNothingToChoose) {
		m.history = m.history[:line]
		return false
	}
	if err != nil {
		m.history[line] += fmt.Sprintf("  REJECTED: %.80v", err)
	}

	// Put new attachments into their folders, and then take a snapshot.
	if err := m.Node.Folders.PlaceAll(m.T.Context()); err != nil {
		m.T.Fatal(err)
	}
	m.current = m.readTree(m.Node)
	return err == nil
}

var errNothingToChoose = errors.New("nothing to choose from")

// attempt runs op and turns the panic of choose into an error.
func (m *model) attempt(op modelOperation) (err error) {
	defer func() {
		if reason := recover(); reason == any(errNothingToChoose) {
			err = errNothingToChoose
		} else if reason != nil {
			panic(reason)
		}
	}()
	return op.run(m)
}

// choose picks a random element. If there is none, it ends the current operation.
func choose[T any](m *model, from []T) T {
	if len(from) == 0 {
		panic(errNothingToChoose)
	}
	return from[m.random.IntN(len(from))]
}

// note adds details to the current operation in the history.
func (m *model) note(details ...any) {
	if last := len(m.history) - 1; last >= 0 {
		m.history[last] += " " + strings.TrimSpace(fmt.Sprintln(details...))
	}
}

func (m *model) driveName(id authz.AccountID) string {
	for _, u := range m.users {
		if u.id == id {
			return u.name
		}
	}
	return fmt.Sprint("shared", m.ordinal(string(id)))
}

// ordinal numbers IDs in the order in which they are first seen.
func (m *model) ordinal(id string) int {
	if _, known := m.order[id]; !known {
		m.order[id] = len(m.order)
	}
	return m.order[id]
}
