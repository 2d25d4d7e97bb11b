package main

import (
	"fmt"
	"go/ast"
	"slices"
)

// alone marks a check of a promised latency. Such tests run after the others, one at a time.
const alone = "alone"

// knownMarks lists what may follow "//test:". CONTRIBUTING.md describes each.
var knownMarks = []string{alone, "chaos", "endtoend", "exhaustive", "model", "norace", "race", "soak"}

// A test is a top-level test, fuzz test or example.
type test struct {
	pkg, name string
	marks     []string // includes the build tag that its file needs
}

// A selection chooses tests by their marks.
type selection struct {
	only   []string // a test must have all of these
	except []string // and none of these
}

func (s selection) includes(t test) bool {
	has := func(mark string) bool { return slices.Contains(t.marks, mark) }
	lacks := func(mark string) bool { return !has(mark) }
	return !slices.ContainsFunc(s.only, lacks) && !slices.ContainsFunc(s.except, has)
}

// marksIn returns the marks in a doc comment. A reason may follow each.
func marksIn(doc *ast.CommentGroup) (marks []string, _ error) {
	if doc == nil {
		return nil, nil
	}
	for _, comment := range doc.List {
		directive, ok := ast.ParseDirective(comment.Slash, comment.Text)
		if !ok || directive.Tool != "test" {
			continue
		}
		if !slices.Contains(knownMarks, directive.Name) {
			return nil, fmt.Errorf("unknown mark %q: expected one of %v", directive.Name, knownMarks)
		}
		marks = append(marks, directive.Name)
	}
	return marks, nil
}
