package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// findTests returns all tests of the packages that match patterns, when they are built with r.tag.
func (r runner) findTests(patterns []string) (tests []test, _ error) {
	untagged, err := r.listTestFiles("", patterns)
	if err != nil {
		return nil, err
	}
	tagged := untagged
	if r.tag != "" {
		tagged, err = r.listTestFiles(r.tag, patterns)
		if err != nil {
			return nil, err
		}
	}

	for _, pkg := range slices.Sorted(maps.Keys(tagged)) {
		for _, file := range tagged[pkg] {
			found, err := testsIn(file)
			if err != nil {
				return nil, err
			}
			for _, t := range found {
				t.pkg = pkg
				if !slices.Contains(untagged[pkg], file) {
					t.marks = append(t.marks, r.tag)
				}
				tests = append(tests, t)
			}
		}
	}
	return tests, nil
}

// listTestFiles returns the paths of each package's test files.
func (r runner) listTestFiles(tag string, patterns []string) (map[string][]string, error) {
	args := []string{"list", "-e", "-tags=" + tag, "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles"}
	cmd := r.command(append(args, patterns...))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}

	files := map[string][]string{}
	decoder := json.NewDecoder(bytes.NewReader(out))
	for decoder.More() {
		var pkg struct {
			ImportPath, Dir           string
			TestGoFiles, XTestGoFiles []string
		}
		if err := decoder.Decode(&pkg); err != nil {
			return nil, fmt.Errorf("list packages: %w", err)
		}
		for _, name := range slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles) {
			files[pkg.ImportPath] = append(files[pkg.ImportPath], filepath.Join(pkg.Dir, name))
		}
	}
	return files, nil
}

// testsIn returns the tests, fuzz tests and examples in a file.
func testsIn(path string) (tests []test, _ error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	for _, decl := range file.Decls {
		fn, ok := decl.(*ast.FuncDecl)
		if !ok || fn.Recv != nil || !isTestName(fn.Name.Name) {
			continue
		}
		marks, err := marksIn(fn.Doc)
		if err != nil {
			return nil, fmt.Errorf("%s: %s: %w", path, fn.Name.Name, err)
		}
		tests = append(tests, test{name: fn.Name.Name, marks: marks})
	}
	return tests, nil
}

func isTestName(name string) bool {
	hasPrefix := strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example")
	return hasPrefix && name != "TestMain"
}
