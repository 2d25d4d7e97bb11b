package testnet

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Bounds of what somebody can keep in mind.
const (
	mostPackageLines = 6000
	mostFileLines    = 500
	mostNodeFields   = 14
	mostNodeMethods  = 39
)

// No package and no file outgrows its reader, a Node is put together from few parts, and no part holds the whole. -v shows the figures.
func TestNothingOutgrowsItsReader(t *testing.T) {
	t.Parallel()
	for _, room := range slices.Sorted(maps.Keys(rooms)) {
		lines := 0
		files, err := filepath.Glob(filepath.Join("..", room, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			n := strings.Count(string(text), "\n")
			if n > mostFileLines {
				t.Errorf("%s has %d lines: look for its second idea", name, n)
			}
			if !strings.HasSuffix(name, "_test.go") {
				lines += n
			}
		}
		if t.Logf("%5d lines  %s", lines, room); lines > mostPackageLines {
			t.Errorf("package %s has %d lines", room, lines)
		}
	}
	fields, methods := 0, 0
	for _, name := range sources(t, "node") {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil && isNode(n.Recv.List[0].Type) {
					methods++
				}
			case *ast.TypeSpec:
				s, ok := n.Type.(*ast.StructType)
				if !ok {
					return true
				}
				for _, f := range s.Fields.List {
					if n.Name.Name == "Node" {
						fields += max(len(f.Names), 1)
					} else if isNode(f.Type) {
						t.Errorf("%s: %s holds the whole node: give it what it needs", name, n.Name.Name)
					}
				}
			}
			return true
		})
	}
	if t.Logf("a Node has %d fields and %d methods", fields, methods); fields > mostNodeFields || methods > mostNodeMethods || fields == 0 || methods == 0 {
		t.Errorf("a Node has %d fields and %d methods, want at most %d and %d", fields, methods, mostNodeFields, mostNodeMethods)
	}
}

func isNode(e ast.Expr) bool {
	p, ok := e.(*ast.StarExpr)
	if !ok {
		return false
	}
	id, ok := p.X.(*ast.Ident)
	return ok && id.Name == "Node"
}

func sources(t *testing.T, room string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("..", room, "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
}
