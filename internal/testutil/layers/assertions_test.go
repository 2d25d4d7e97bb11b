package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A type assertion to an interface fails silently once a method's signature changes, which turns a feature off. So each
// of this module's interfaces that the node asserts needs a declaration "var _ Interface = Implementation{}".
func TestAssertedInterfacesAreCheckedAtCompileTime(t *testing.T) {
	t.Parallel()
	packages := listPackages(t)
	node := packages[slices.IndexFunc(packages, func(p goPackage) bool { return p.ImportPath == "node" })]
	files := token.NewFileSet()
	uses := interfaceUses{declared: map[string]bool{}, checked: map[string]bool{}, asserted: map[token.Pos]string{}}
	for _, p := range packages {
		inNode := p.ImportPath == "node" || slices.Contains(node.Deps, p.ImportPath)
		for _, name := range p.GoFiles {
			name = filepath.Join("..", "..", "..", p.ImportPath, name)
			file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			uses.addDeclarations(file)
			if inNode {
				uses.addAssertions(file)
			}
		}
	}

	if len(uses.asserted) == 0 {
		t.Fatal("found no type assertions")
	}
	for pos, name := range uses.asserted {
		switch {
		case strings.HasPrefix(name, "interface{"):
			t.Errorf("%s: give the interface a name, so that it can be checked", files.Position(pos))
		case name == "codec.Versioned": // no record has a second version, and a mismatch would make decoding fail
		case uses.declared[name] && !uses.checked[name]:
			t.Errorf(`%s: add "var _ %s = ..." for each type that must implement it`, files.Position(pos), name)
		}
	}
}

// interfaceUses collects types by their qualified names, such as "api.Drive".
type interfaceUses struct {
	declared map[string]bool      // interfaces of this module
	checked  map[string]bool      // types of blank variables
	asserted map[token.Pos]string // types in assertions and type switches
}

func (u interfaceUses) addDeclarations(file *ast.File) {
	for node := range ast.Preorder(file) {
		switch spec := node.(type) {
		case *ast.TypeSpec:
			if _, ok := spec.Type.(*ast.InterfaceType); ok {
				u.declared[qualifiedName(file, spec.Name)] = true
			}
		case *ast.ValueSpec:
			if spec.Names[0].Name != "_" || spec.Type == nil {
				continue
			}
			u.checked[qualifiedName(file, spec.Type)] = true
			if literal, ok := spec.Type.(*ast.InterfaceType); ok {
				for _, embedded := range literal.Methods.List {
					u.checked[qualifiedName(file, embedded.Type)] = true
				}
			}
		}
	}
}

func (u interfaceUses) addAssertions(file *ast.File) {
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.TypeAssertExpr:
			if node.Type != nil {
				u.asserted[node.Type.Pos()] = qualifiedName(file, node.Type)
			}
		case *ast.TypeSwitchStmt:
			for _, clause := range node.Body.List {
				for _, typ := range clause.(*ast.CaseClause).List {
					u.asserted[typ.Pos()] = qualifiedName(file, typ)
				}
			}
		}
	}
}

func qualifiedName(file *ast.File, typ ast.Expr) string {
	if ident, ok := typ.(*ast.Ident); ok {
		return file.Name.Name + "." + ident.Name
	}
	return types.ExprString(typ)
}
