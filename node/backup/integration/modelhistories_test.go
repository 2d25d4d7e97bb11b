package integration

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// A seed stands for another history whenever a model gains an operation. Histories that must last are therefore saved in
// testdata/histories, with one line for each step: the state of the random source, and the step's name. Lines can be
// deleted to find the few that cause a failure.

// do runs a step, and records it.
func (m *model) do(name string, run func()) {
	state := must.Value[[]byte](m.T)(m.source.MarshalBinary())
	m.steps = append(m.steps, fmt.Sprintf("%x %s\n", bytes.TrimPrefix(state, pcgPrefix), name))
	run()
}

var pcgPrefix = []byte("pcg:")

// replay runs the steps of a saved history.
func (m *model) replay(file string, steps map[string]func()) {
	for line := range strings.Lines(string(must.Value[[]byte](m.T)(os.ReadFile(file)))) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		state, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		run, ok := steps[name]
		if !ok {
			m.T.Fatalf("%s: unknown step %q", file, name)
		}
		must.OK(m.T, m.source.UnmarshalBinary(slices.Concat(pcgPrefix, must.Value[[]byte](m.T)(hex.DecodeString(state)))))
		run()
	}
}

// forSavedHistories calls play in a parallel subtest for each saved history of a model. It returns their number.
func forSavedHistories(t *testing.T, model string, play func(t *testing.T, file string)) int {
	files := must.Value[[]string](t)(filepath.Glob(historyFile(model, "*")))
	if len(files) == 0 {
		t.Fatalf("the %s model has no saved history", model)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			play(t, file)
		})
	}
	return len(files)
}

func historyFile(model, name string) string {
	return filepath.Join("testdata", "histories", model, name+".txt")
}

// saveIfFailed saves the history if the test fails, so that every later run repeats it.
func (m *model) saveIfFailed(model string, seed uint64) {
	t := m.T
	t.Cleanup(func() {
		if t.Failed() {
			file := historyFile(model, fmt.Sprint("seed", seed))
			must.OK(t, os.WriteFile(file, []byte(strings.Join(m.steps, "")), 0o644))
			t.Logf("the history is saved in %s", file)
		}
		m = nil // the testing package keeps this closure
	})
}

// forFreshSeeds plays random seeds for the time in VALISE_CHAOS, or else those in VALISE_RESTORE_SEEDS.
func forFreshSeeds(t *testing.T, play func(t *testing.T, seed uint64)) {
	run := func(seed uint64) { t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { play(t, seed) }) }
	if first, last := modelSeeds(t, 0, 0); last > 0 {
		for seed := first; seed <= last; seed++ {
			run(seed)
		}
		return
	}
	duration := must.Value[time.Duration](t)(time.ParseDuration(cmp.Or(os.Getenv("VALISE_CHAOS"), "0")))
	if duration == 0 {
		t.Skip(`"make models" runs this test`)
	}
	played := 0
	for start := time.Now(); time.Since(start) < duration; played++ {
		run(rand.Uint64N(1e12))
	}
	t.Logf("played %d histories", played)
}
