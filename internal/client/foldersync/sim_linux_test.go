package foldersync

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// The simulator runs the real engines of several computers against a simulated drive, network and clock. DESIGN.md
// describes it.

var (
	simOperations = flag.Int("operations", 0, "simulate this many operations, from a fresh seed unless -seed is set")
	simSeed       = flag.Uint64("seed", 0, "the seed of the first simulated history")
	simReplay     = flag.String("replay", "testdata/histories/*.jsonl", "the saved histories to replay")
)

var simNames = []string{"ann", "bob", "eva"}

const (
	simHistoryLength     = 100
	simDefaultOperations = 5000
)

// TestSimulation plays random histories. It saves one that breaks a rule, without the operations that do not matter.
//
//test:exhaustive
//test:norace the race detector does not count simulated time as synchronisation
func TestSimulation(t *testing.T) {
	t.Parallel()
	operations, first := *simOperations, *simSeed
	if operations == 0 {
		operations = simDefaultOperations
	} else if first == 0 {
		first = rand.Uint64N(1e12)
	}
	histories := uint64(max(1, operations/simHistoryLength))
	t.Logf("%d operations, with the seeds %d to %d", histories*simHistoryLength, first, first+histories-1)

	var started, failures atomic.Uint64
	var workers sync.WaitGroup
	for range 6 { // more than there are cores, because closing a watcher waits for the kernel
		workers.Go(func() {
			for n := started.Add(1); n <= histories && failures.Load() < 3; n = started.Add(1) {
				if !t.Run(fmt.Sprint("seed", first+n-1), func(t *testing.T) { playRandomHistory(t, first+n-1) }) {
					failures.Add(1)
				}
			}
		})
	}
	workers.Wait()
}

func playRandomHistory(t *testing.T, seed uint64) {
	g := newSimGenerator(seed)
	s := simulate(t, simHistoryLength, g.next)
	if s.failure == "" {
		return
	}
	t.Fail()
	s = shrink(t, s)
	var text bytes.Buffer
	for _, op := range s.history {
		must(t, json.NewEncoder(&text).Encode(op))
	}
	name := filepath.Join(os.TempDir(), fmt.Sprintf("valise-history-%d.jsonl", seed))
	must(t, os.WriteFile(name, text.Bytes(), 0o600))
	t.Errorf("%s\n\n%s\nTo repeat it: go test ./internal/client/foldersync -run TestSavedHistories -replay %s",
		s.failure, s.log.String(), name)
}

// TestSavedHistories replays histories that have broken a rule.
//
//test:exhaustive
//test:norace the race detector does not count simulated time as synchronisation
func TestSavedHistories(t *testing.T) {
	t.Parallel()
	names, _ := filepath.Glob(*simReplay)
	if len(names) == 0 {
		t.Fatalf("no file matches %s", *simReplay)
	}
	for _, name := range names {
		t.Run(filepath.Base(name), func(t *testing.T) {
			text, err := os.ReadFile(name)
			must(t, err)
			var history []simOp
			for line := range bytes.Lines(text) {
				history = append(history, simOp{N: len(history) + 1})
				must(t, json.Unmarshal(line, &history[len(history)-1]))
			}
			if s := replay(t, history, 3); s.failure != "" {
				t.Errorf("%s\n\n%s", s.failure, s.log.String())
			}
		})
	}
}

// replay plays a history until it fails, or has passed all attempts. Goroutines that are due at the same simulated time run
// in any order, so the result can vary.
func replay(t *testing.T, history []simOp, attempts int) (s *simulation) {
	for range attempts {
		s = simulate(t, len(history), func(s *simulation) simOp { return history[len(s.history)] })
		if s.failure != "" {
			break
		}
	}
	return s
}

// shrink removes operations from a failed history while it still breaks the same rule, for a limited time.
func shrink(t *testing.T, failed *simulation) *simulation {
	deadline := time.Now().Add(15 * time.Second)
	rule, _, _ := strings.Cut(failed.failure, ":")
	for _, size := range []int{16, 8, 4, 2, 1, 1, 1} {
		for end := len(failed.history); end >= size && time.Now().Before(deadline); end = min(end-size, len(failed.history)) {
			shorter := slices.Delete(slices.Clone(failed.history), end-size, end)
			if s := replay(t, shorter, 1); strings.HasPrefix(s.failure, rule+":") {
				failed = s
			}
		}
	}
	return failed
}

// A simulation plays one history.
type simulation struct {
	t         *testing.T
	top       string
	started   time.Time
	drive     *simDrive
	computers map[string]*simComputer
	history   []simOp

	written   map[string]bool // the contents that were saved
	discarded map[string]bool // those that a user has seen, and then overwritten or deleted

	mu      sync.Mutex
	log     strings.Builder
	failure string // the first
}

// simulate plays up to count operations. It stops at the first failure.
func simulate(t *testing.T, count int, next func(*simulation) simOp) *simulation {
	// A disk would be slow, and could reuse an inode before the kernel's clock has advanced its birth time.
	const memoryDisk = "/dev/shm"
	var system unix.Statfs_t
	if unix.Statfs(memoryDisk, &system) != nil || system.Type != unix.TMPFS_MAGIC {
		t.Skip("the simulator needs a tmpfs at " + memoryDisk)
	}
	top, err := os.MkdirTemp(memoryDisk, "valise-simulation")
	must(t, err)
	defer os.RemoveAll(top)

	s := &simulation{top: top, computers: map[string]*simComputer{}, written: map[string]bool{}, discarded: map[string]bool{}}
	realTime := time.Now().Round(0)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(realTime.Add(time.Minute))) // the engine compares its clock with the files' times
		s.t, s.started = t, time.Now()
		s.drive = newSimDrive()
		s.drive.onStore, s.drive.onTrash, s.drive.onMove = s.checkUpload, s.checkDeletion, s.checkMove
		for _, name := range simNames {
			c := s.addComputer(name)
			c.start()
			defer func() {
				c.useOfficeProgram(simOp{Do: "close"})
				c.stop()
			}()
		}
		s.advance(time.Second)
		for len(s.history) < count && !s.hasFailed() {
			s.play(next(s))
		}
		if !s.hasFailed() {
			s.finish()
		}
	})
	return s
}

func (s *simulation) play(op simOp) {
	s.history = append(s.history, op)
	s.logf("* %s", strings.Join(strings.Fields(fmt.Sprint(op.N, " ", op.On, " ", op.Do, " ", op.Path, " ", op.To, " ", op.Style)), " "))
	switch op.Do {
	case "settle":
		s.settle()
	case "share":
		s.drive.share()
		s.advance(time.Second)
	case simAddFolder, simMove, simTakeAway, simRestrict, simReveal, simAddMember, simLock, simUnlock, simBreak, simRepair:
		for _, content := range s.drive.play(op.Do, op.Path, op.To, op.Style, op.N) {
			s.written[content] = true
		}
	default:
		s.computers[op.On].do(op)
	}
	s.advance(op.Wait)
}

// advance lets simulated time pass, and returns while all engines wait. With 0, they do not notice the last operation
// before the next.
func (s *simulation) advance(d time.Duration) {
	time.Sleep(time.Microsecond) // gives each file another modification time
	for slice := 20 * time.Millisecond; d > 0; slice *= 8 {
		synctest.Wait()
		for c := range s.each() {
			c.deliverEvents()
		}
		time.Sleep(min(slice, d))
		d -= slice
	}
	synctest.Wait()
}

func (s *simulation) each() iter.Seq[*simComputer] {
	return func(yield func(*simComputer) bool) {
		for _, name := range simNames {
			if c := s.computers[name]; c != nil && !yield(c) {
				return
			}
		}
	}
}

func (s *simulation) must(err error) {
	s.t.Helper()
	must(s.t, err)
}

func (s *simulation) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == "" {
		fmt.Fprintf(&s.log, "%9.3f %s\n", time.Since(s.started).Seconds(), fmt.Sprintf(format, args...))
	}
}

func (s *simulation) failf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == "" {
		s.failure = fmt.Sprintf(format, args...)
	}
}

func (s *simulation) hasFailed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure != ""
}
