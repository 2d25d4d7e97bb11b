// Command tiers runs the tests that have, or lack, certain marks.
//
// Usage:
//
//	go run ./internal/testutil/tiers [-retry] [-tag TAG] [-only MARKS] [-except MARKS] PACKAGES... [-- GO TEST FLAGS...]
//
// A mark is a line such as "//test:exhaustive" at the end of a test's doc comment. The build tag counts as a mark of the tests that
// exist only with it, so "-tag long -only long" does not repeat the untagged tests of each package. Commas separate marks.
//
// With -retry, a test that fails is run once more. If it then passes, it is reported as FLAKY and the run succeeds.
// This is meant only for tests that drive a third-party program. A build error, a panic or a timeout is never retried,
// because other tests of that package did not run.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

func main() {
	if err := run("", os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

// run runs the command in a folder, or in the current one if dir is empty.
func run(dir string, out io.Writer, args []string) error {
	r := runner{goCommand: cmp.Or(os.Getenv("GO"), "go"), dir: dir, out: out}
	if i := slices.Index(args, "--"); i >= 0 {
		r.flags = args[i+1:]
		args = args[:i]
	}

	var chosen selection
	flags := flag.NewFlagSet("tiers", flag.ContinueOnError)
	flags.BoolVar(&r.retry, "retry", false, "run a failed test once more, and report it as FLAKY if it then passes")
	flags.StringVar(&r.tag, "tag", "", "build the tests with this `TAG`")
	flags.Func("only", "run only the tests that have all of these `MARKS`", appendTo(&chosen.only))
	flags.Func("except", "skip the tests that have any of these `MARKS`", appendTo(&chosen.except))
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() == 0 {
		return errors.New("expected packages")
	}
	for _, mark := range slices.Concat(chosen.only, chosen.except) {
		if mark != r.tag && !slices.Contains(knownMarks, mark) {
			return fmt.Errorf("unknown mark %q", mark)
		}
	}

	var err error
	r.all, err = r.findTests(flags.Args())
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(r.all, chosen.includes) {
		return errors.New("no test is selected")
	}
	return r.runSelection(chosen)
}

func appendTo(marks *[]string) func(string) error {
	return func(list string) error {
		*marks = append(*marks, strings.Split(list, ",")...)
		return nil
	}
}
