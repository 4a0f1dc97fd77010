// SPDX-License-Identifier: Apache-2.0

package main

import (
	"path"
	"slices"
	"strings"
)

const module = "tandem"

// pkg is a package as go list describes it.
type pkg struct {
	ImportPath                               string
	Imports, TestImports, XTestImports, Deps []string
}

// choice sorts the packages that a change can affect.
type choice struct{ changed, importers, indirect []string }

// choose always counts the root package as changed, because its tests check the whole tree.
func choose(packages []pkg, files []string) (c choice) {
	byPath := map[string]pkg{}
	for _, p := range packages {
		byPath[p.ImportPath] = p
	}
	tested, built := map[string]bool{module: true}, map[string]bool{}
	for _, file := range files {
		owner := path.Dir(path.Join(module, file))
		for owner != module && byPath[owner].ImportPath == "" {
			owner = path.Dir(owner)
		}
		tested[owner] = true
		built[owner] = built[owner] || !strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/")
	}
	isBuilt := func(name string) bool { return built[name] }
	for _, p := range packages {
		imports := slices.Concat(p.Imports, p.TestImports, p.XTestImports)
		switch {
		case tested[p.ImportPath]:
			c.changed = append(c.changed, p.ImportPath)
		case slices.Contains(files, "go.mod"), slices.ContainsFunc(imports, isBuilt):
			c.importers = append(c.importers, p.ImportPath)
		case slices.ContainsFunc(imports, func(name string) bool { return slices.ContainsFunc(byPath[name].Deps, isBuilt) }):
			c.indirect = append(c.indirect, p.ImportPath)
		}
	}
	return c
}
