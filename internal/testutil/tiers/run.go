package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
)

// A testSet maps the import path of a package to names of its top-level tests.
type testSet map[string][]string

// A runner runs some of the tests of some packages.
type runner struct {
	goCommand string
	dir       string // where the go command runs; empty for the current folder
	tag       string
	flags     []string // passed to "go test"
	retry     bool
	out       io.Writer

	all []test // of those packages
}

func (r runner) command(args []string) *exec.Cmd {
	cmd := exec.Command(r.goCommand, args...)
	cmd.Dir = r.dir
	return cmd
}

// runSelection runs the chosen tests. Those that must run alone come last.
func (r runner) runSelection(chosen selection) error {
	together, separately := testSet{}, testSet{}
	for _, t := range r.all {
		switch {
		case !chosen.includes(t):
		case slices.Contains(t.marks, alone):
			separately[t.pkg] = append(separately[t.pkg], t.name)
		default:
			together[t.pkg] = append(together[t.pkg], t.name)
		}
	}
	if err := r.runTests(together); err != nil {
		return err
	}

	if len(separately) == 0 {
		return nil
	}
	// "-p=1" also limits the compiler to one core, so the first command fills the build cache.
	compile := slices.Concat([]string{"test", "-tags=" + r.tag}, r.flags, []string{"-run=^$"}, slices.Sorted(maps.Keys(separately)))
	if output, err := r.command(compile).CombinedOutput(); err != nil {
		return fmt.Errorf("compile the tests that run alone: %w\n%s", err, output)
	}
	r.flags = slices.Concat(r.flags, []string{"-p=1", "-parallel=1"})
	return r.runTests(separately)
}

// runTests runs the tests, and retries the failed ones if that is allowed.
func (r runner) runTests(tests testSet) error {
	if len(tests) == 0 {
		return nil
	}
	output, err := r.goTest(tests)
	if err == nil || !r.retry {
		return err
	}
	failed, ok := failedTests(output)
	if !ok {
		return err
	}

	for _, pkg := range slices.Sorted(maps.Keys(failed)) {
		fmt.Fprintf(r.out, "retrying in %s: %s\n", pkg, strings.Join(failed[pkg], " "))
		if _, err := r.goTest(testSet{pkg: failed[pkg]}); err != nil {
			return fmt.Errorf("second attempt: %w", err)
		}
		for _, name := range failed[pkg] {
			fmt.Fprintf(r.out, "FLAKY: %s in %s passed on the second attempt\n", name, pkg)
		}
	}
	return nil
}

// goTest runs "go test" once. It copies the output to r.out and also returns it.
func (r runner) goTest(tests testSet) (string, error) {
	options := []string{"test", "-tags=" + r.tag, r.flagFor(tests)}
	cmd := r.command(slices.Concat(options, r.flags, slices.Sorted(maps.Keys(tests))))

	var output bytes.Buffer
	cmd.Stdout = io.MultiWriter(r.out, &output)
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		return output.String(), fmt.Errorf("go test: %w", err)
	}
	return output.String(), nil
}

// flagFor returns the flag of "go test" that selects the tests. It names the smaller part, because an argument's length is limited.
func (r runner) flagFor(tests testSet) string {
	var wanted, others []string
	for _, t := range r.all {
		switch names, isTested := tests[t.pkg]; {
		case slices.Contains(names, t.name):
			wanted = append(wanted, t.name)
		case isTested:
			others = append(others, t.name)
		}
	}
	// A name applies to all packages. An unwanted test of the same name therefore runs too, but no wanted one may be skipped.
	isWanted := func(name string) bool { return slices.Contains(wanted, name) }
	if len(others) < len(wanted) {
		return "-skip=^(" + strings.Join(slices.DeleteFunc(others, isWanted), "|") + ")$"
	}
	return "-run=^(" + strings.Join(wanted, "|") + ")$"
}

// failedTests finds the failed top-level tests in the output of "go test". It returns false if running those tests
// again would not cover everything that failed or did not run.
func failedTests(output string) (testSet, bool) {
	failed := testSet{}
	var names []string
	for line := range strings.Lines(output) {
		fields := strings.Fields(line)
		switch {
		case strings.HasPrefix(line, "panic: "), strings.HasPrefix(line, "fatal error: "):
			return nil, false
		case strings.HasPrefix(line, "exit status "), strings.HasPrefix(line, "signal: "):
			return nil, false
		case strings.HasPrefix(line, "--- FAIL: "):
			names = append(names, fields[2])
		case strings.HasPrefix(line, "FAIL\t"):
			// This line ends a package's output. Without a failed test before it, the build or the set-up failed.
			if len(names) == 0 {
				return nil, false
			}
			failed[fields[1]] = names
			names = nil
		}
	}
	return failed, len(failed) > 0
}
