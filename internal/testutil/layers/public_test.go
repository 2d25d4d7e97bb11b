package layers

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPublicPackagesSayWhetherToImportThem(t *testing.T) {
	t.Parallel()
	importable := 0
	for _, p := range listPackages(t) {
		if slices.Contains(strings.Split(p.ImportPath, "/"), "internal") || strings.HasPrefix(p.Doc, "Command ") {
			continue
		}
		dir := filepath.Join("..", "..", "..", p.ImportPath)
		says := func(text string) bool {
			return slices.ContainsFunc(p.GoFiles, func(name string) bool { return contains(filepath.Join(dir, name), text) })
		}
		switch {
		case says("// This package is meant for import"):
			importable++
			if !contains(filepath.Join(dir, "example_test.go"), "// Output:") {
				t.Errorf("%s has no example that runs", p.ImportPath)
			}
		case !says("is not meant for import"):
			t.Errorf("the comment of %s does not say whether it is meant for import", p.ImportPath)
		}
	}
	if importable == 0 {
		t.Error("no package is meant for import")
	}
}

func contains(file, text string) bool {
	data, _ := os.ReadFile(file)
	return strings.Contains(string(data), text)
}
