// Command apicheck reports changes to a module's exported API that would break programs written for an older version.
//
// Usage:
//
//	apicheck OLD-DIR NEW-DIR
//
// It prints one line for each incompatible change, and then exits with status 1.
//
// The rules are close to those of golang.org/x/exp/apidiff, which cannot be used here because it compares one package
// at a time. If a type moves to another package and leaves an alias behind, apidiff reports every use of the type, and
// no longer compares its fields and methods.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apicheck OLD-DIR NEW-DIR")
	}
	old, err := loadModule(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	current, err := loadModule(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}

	changes := incompatibleChanges(old, current)
	// These constants describe the current release, so their values are meant to change.
	changes = slices.DeleteFunc(changes, func(change string) bool {
		return strings.HasPrefix(change, "node.Version: value changed") ||
			strings.HasPrefix(change, "replication.NewestFormat: value changed")
	})
	if len(changes) > 0 {
		log.Fatalf("incompatible with %s:\n%s", os.Args[1], strings.Join(changes, "\n"))
	}
}

// module holds all library packages of a module, including the internal ones, by import path.
type module map[string]*types.Package

// loadModule compiles the module in dir and reads the export data of its packages.
func loadModule(dir string) (module, error) {
	const format = `{{if ne .Name "main"}}{{.ImportPath}} {{.Export}}{{end}}`
	list := exec.Command("go", "list", "-export", "-f", format, "./...")
	list.Dir = dir
	list.Stderr = os.Stderr
	output, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages in %s: %w", dir, err)
	}

	exportFiles := map[string]string{}
	for line := range strings.Lines(string(output)) {
		// A package that consists only of tests has no export file.
		if path, file, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			exportFiles[path] = file
		}
	}
	if len(exportFiles) == 0 {
		return nil, fmt.Errorf("no packages in %s", dir)
	}

	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	loaded := module{}
	for path := range exportFiles {
		pkg, err := packages.Import(path)
		if err != nil {
			return nil, fmt.Errorf("import %s: %w", path, err)
		}
		loaded[path] = pkg
	}
	return loaded, nil
}
