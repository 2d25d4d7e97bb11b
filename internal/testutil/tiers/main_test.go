package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/valise-mail/valise/internal/testutil/must"
)

const untaggedTests = `package sample

import "testing"

func TestUntagged(t *testing.T) { t.Fatal("this test belongs to another tier") }
`

// TestUnsteady fails as many times as the file "failures" has bytes.
const taggedTests = `//go:build sample

package sample

import (
	"os"
	"testing"
)

func TestSteady(t *testing.T) {}

func TestUnsteady(t *testing.T) {
	if left, _ := os.ReadFile("failures"); len(left) > 0 {
		os.WriteFile("failures", left[1:], 0o600)
		t.Run("subtest", func(t *testing.T) { t.Fail() })
	}
}
`

// A tier is the set of tests with one build tag. In a sample module, the runner must skip untagged tests, and report a
// test that passes on its second attempt as flaky.
func TestRunsOnlyTheTierAndRetriesOnce(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module sample\n\ngo 1.27\n")
	write("untagged_test.go", untaggedTests)
	write("tagged_test.go", taggedTests)

	tests := []struct {
		name      string
		failures  int
		retry     bool
		wantOK    bool
		wantFlaky bool
	}{
		{name: "no failure", retry: true, wantOK: true},
		{name: "no retry allowed", failures: 1},
		{name: "one failure", failures: 1, retry: true, wantOK: true, wantFlaky: true},
		{name: "two failures", failures: 2, retry: true},
	}
	for _, c := range tests {
		write("failures", strings.Repeat("x", c.failures))
		var out strings.Builder
		args := fmt.Sprintf("-retry=%v -tag sample -only sample ./... -- -count=1 -vet=off", c.retry)
		err := run(dir, &out, strings.Fields(args))

		flaky := strings.Contains(out.String(), "FLAKY: TestUnsteady in sample")
		if succeeded := err == nil; succeeded != c.wantOK {
			t.Errorf("%s: got error %v, want success: %v\n%s", c.name, err, c.wantOK, &out)
		}
		if flaky != c.wantFlaky {
			t.Errorf("%s: reported as flaky: %v, want %v\n%s", c.name, flaky, c.wantFlaky, &out)
		}
		if strings.Contains(out.String(), "TestUntagged") {
			t.Errorf("%s: a test outside the tier was run:\n%s", c.name, &out)
		}
	}

	if err := run(dir, io.Discard, strings.Fields("-tag misspelt -only misspelt ./...")); err == nil {
		t.Error("a tier without tests succeeded")
	}
}

const markedTests = `package sample

import "testing"

// It measures a latency.
//
//test:alone
func TestA(t *testing.T) {}

//test:norace it is slow
//test:exhaustive
func TestB(t *testing.T) {}

//test:norace
func TestC(t *testing.T) {}

func TestD(t *testing.T) {}
`

func TestMarksSelectTests(t *testing.T) {
	dir := t.TempDir()
	write := func(name, content string) {
		path := filepath.Join(dir, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.OK(t, os.WriteFile(path, []byte(content), 0o600))
	}
	write("go.mod", "module sample\n\ngo 1.27\n")
	write("marked_test.go", markedTests)
	write("other/namesake_test.go", "package other\n\nimport \"testing\"\n\nfunc TestB(t *testing.T) {}\n")

	for args, want := range map[string]string{
		".":                         "B C D A",
		"-only norace .":            "B C",
		"-only norace,exhaustive .": "B",
		"-except exhaustive .":      "C D A",
		"-except norace,alone .":    "D",
		"-only alone ./...":         "A",

		"-except exhaustive,alone ./...": "B C D B", // the unmarked namesake must run
	} {
		var out strings.Builder
		must.OK(t, run(dir, &out, strings.Fields(args+" -- -count=1 -vet=off -v")))
		var ran []string
		for _, match := range regexp.MustCompile(`--- PASS: Test(\w)`).FindAllStringSubmatch(out.String(), -1) {
			ran = append(ran, match[1])
		}
		if got := strings.Join(ran, " "); got != want {
			t.Errorf("%s ran %q, want %q", args, got, want)
		}
	}

	write("marked_test.go", strings.Replace(markedTests, "alone", "alnoe", 1))
	if err := run(dir, io.Discard, []string{"."}); err == nil || !strings.Contains(err.Error(), "alnoe") {
		t.Errorf("a misspelt mark gave the error %v", err)
	}
}

func TestOnlyOrdinaryFailuresAreRetried(t *testing.T) {
	const ordinary = "--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/sub (0.00s)\nFAIL\nFAIL\tp\t0.1s\nok  \tq\t0.1s\n"
	failed, ok := failedTests(ordinary)
	if diff := cmp.Diff(testSet{"p": {"TestA"}}, failed); diff != "" || !ok {
		t.Errorf("ok is %v; tests (-want +got):\n%s", ok, diff)
	}

	tests := map[string]string{
		"build error": "FAIL\tr [build failed]\n",
		"panic":       "--- FAIL: TestB (0.00s)\npanic: boom [recovered]\nFAIL\tr\t0.1s\n",
		"timeout":     "panic: test timed out after 1s\nFAIL\tr\t1.0s\n",
		"killed":      "--- FAIL: TestB (0.00s)\nsignal: killed\nFAIL\tr\t1.0s\n",
		"early exit":  "--- FAIL: TestB (0.00s)\nexit status 3\nFAIL\tr\t1.0s\n",
	}
	for name, output := range tests {
		if failed, ok := failedTests(ordinary + output); ok {
			t.Errorf("%s: would retry %v", name, failed)
		}
	}
}
