// SPDX-License-Identifier: Apache-2.0

// Package scope chooses the packages whose tests "make quick" runs for a change.
package scope

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
)

const module = "tandem"

// Package is a package as go list describes it.
type Package struct {
	ImportPath                               string
	Imports, TestImports, XTestImports, Deps []string
}

// List returns all packages of the module.
func List() (list []Package, err error) {
	var said strings.Builder
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports,TestImports,XTestImports,Deps", module+"/...")
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, strings.TrimSpace(said.String()))
	}
	for in := json.NewDecoder(bytes.NewReader(out)); err == nil && in.More(); {
		var p Package
		err = in.Decode(&p)
		list = append(list, p)
	}
	return list, err
}

// Choice sorts the packages that a change can affect.
type Choice struct {
	Changed   []string
	Importers []string
	// Wholes use a change only through other packages, but their job is to test it together with those.
	// They are the packages in the directories above the change, and the simulations.
	Wholes  []string
	LeftOut []string
}

// Choose always counts the root package as changed, because its tests check the whole tree.
func Choose(packages []Package, files []string) (c Choice) {
	byPath := map[string]Package{}
	for _, p := range packages {
		byPath[p.ImportPath] = p
	}
	tested, built, above := map[string]bool{module: true}, map[string]bool{}, map[string]bool{}
	for _, file := range files {
		owner := path.Dir(path.Join(module, file))
		for owner != module && byPath[owner].ImportPath == "" {
			owner = path.Dir(owner)
		}
		tested[owner] = true
		if !strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/") {
			built[owner] = true
			for dir := owner; dir != module; dir = path.Dir(dir) {
				above[dir] = true
			}
		}
	}
	isBuilt := func(name string) bool { return built[name] }
	usesBuilt := func(name string) bool { return slices.ContainsFunc(byPath[name].Deps, isBuilt) }
	for _, p := range packages {
		imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
		switch {
		case tested[p.ImportPath]:
			c.Changed = append(c.Changed, p.ImportPath)
		case slices.Contains(files, "go.mod"), slices.ContainsFunc(imports, isBuilt):
			c.Importers = append(c.Importers, p.ImportPath)
		case !slices.ContainsFunc(imports, usesBuilt): // the change cannot affect it
		case above[p.ImportPath], strings.HasPrefix(p.ImportPath, module+"/test/"):
			c.Wholes = append(c.Wholes, p.ImportPath)
		default:
			c.LeftOut = append(c.LeftOut, p.ImportPath)
		}
	}
	return c
}
