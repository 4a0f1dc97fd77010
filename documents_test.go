// SPDX-License-Identifier: Apache-2.0

package tandem_test

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// documents are the pages of the tree by their paths.
func documents(t *testing.T) map[string]string {
	t.Helper()
	docs := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md"} {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			docs[path] = string(b)
		}
	}
	return docs
}

// names are what packages declare, as documents call it: Type.member, pkg.Name,
// pkg.Type.member and each name alone. A constant has its literal.
func names(pkgs map[string]*pkg) map[string]string {
	all := map[string]string{}
	for _, p := range pkgs {
		for _, f := range p.files {
			add := func(name, value string) {
				all[name], all[f.Name.Name+"."+name] = value, value
				all[name[strings.LastIndex(name, ".")+1:]] = value
			}
			for _, d := range f.Decls {
				switch d := d.(type) {
				case *ast.FuncDecl:
					add(receiver(d)+d.Name.Name, "")
				case *ast.GenDecl:
					for _, s := range d.Specs {
						declared(s, add)
					}
				}
			}
		}
	}
	return all
}

func receiver(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	typ := f.Recv.List[0].Type
	if p, ok := typ.(*ast.StarExpr); ok {
		typ = p.X
	}
	if generic, ok := typ.(*ast.IndexExpr); ok {
		typ = generic.X
	}
	return lastName(typ) + "."
}

func declared(s ast.Spec, add func(name, value string)) {
	switch s := s.(type) {
	case *ast.ValueSpec:
		for i, n := range s.Names {
			value := ""
			if i < len(s.Values) {
				if lit, ok := s.Values[i].(*ast.BasicLit); ok {
					value = lit.Value
				}
			}
			add(n.Name, value)
		}
	case *ast.TypeSpec:
		add(s.Name.Name, "")
		var members *ast.FieldList
		switch typ := s.Type.(type) {
		case *ast.StructType:
			members = typ.Fields
		case *ast.InterfaceType:
			members = typ.Methods
		default:
			return
		}
		for _, m := range members.List {
			for _, n := range m.Names {
				add(s.Name.Name+"."+n.Name, "")
			}
		}
	}
}

var (
	goName    = regexp.MustCompile("`([A-Za-z]\\w*(?:\\.[A-Za-z]\\w*)+|[a-z]+[A-Z]\\w*)`")
	otherName = regexp.MustCompile(`\.(changes|conf|efi|epoch|fd|go|internal|iso|jsonl?|key|log|map|ova|pem|raw|service|sock|sums|tandem|txt|verified|vm|vmx|zip)$|^(fence|fmadd|mstatus|sfence)\.`)
	goVersion = regexp.MustCompile("`(\\w+\\.\\w*(?:[vV]ersion|Format))` (\\d+)")
	goFile    = regexp.MustCompile("`([a-z]\\w*/[\\w/.-]*\\.(?:go|txt|pml))`")
	goPlace   = regexp.MustCompile("`(?:\\w+\\.)*(\\w+)`\\s\\(`([a-z][\\w/]*\\.go)`\\)")
	link      = regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`)
)

// Documents speak of types, methods, versions, files and pages that there are.
func TestDocuments(t *testing.T) {
	all := names(load(t))
	for path, text := range documents(t) {
		for _, m := range goName.FindAllStringSubmatch(text, -1) {
			if _, ok := all[m[1]]; !ok && !otherName.MatchString(m[1]) {
				t.Errorf("%s: there is no %s", path, m[1])
			}
		}
		for _, m := range goVersion.FindAllStringSubmatch(text, -1) {
			if all[m[1]] != m[2] {
				t.Errorf("%s: %s is %s, not %s", path, m[1], all[m[1]], m[2])
			}
		}
		for _, m := range goFile.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(m[1]); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
		for _, m := range goPlace.FindAllStringSubmatch(text, -1) {
			if b, _ := os.ReadFile(m[2]); !regexp.MustCompile(`(?m)^(func (\([^)]*\) )?|type )` + m[1] + `\b`).Match(b) {
				t.Errorf("%s: there is no %s in %s", path, m[1], m[2])
			}
		}
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(path), m[1])); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
}
