// SPDX-License-Identifier: Apache-2.0

// Package scope chooses the packages whose tests "make quick" runs for a change.
package scope

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
)

const module = "tandem"

// Package is a package as go list describes it.
type Package struct {
	ImportPath, Dir                          string
	Imports, TestImports, XTestImports, Deps []string
	EmbedFiles, TestGoFiles, XTestGoFiles    []string

	reads []string // the paths outside the package that its tests name, which may be patterns or prefixes
}

// List returns all packages of the module.
func List() (list []Package, err error) {
	var said strings.Builder
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Imports,TestImports,XTestImports,Deps,EmbedFiles,TestGoFiles,XTestGoFiles", module+"/...")
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, strings.TrimSpace(said.String()))
	}
	for in := json.NewDecoder(bytes.NewReader(out)); err == nil && in.More(); {
		var p Package
		if err = in.Decode(&p); err == nil {
			err = p.findReads()
		}
		list = append(list, p)
	}
	return list, err
}

var outsidePath = regexp.MustCompile(`"(\.\./[^"]+)"`)

// findReads notes the relative paths in the package's tests. Some are only examples of bad input, which costs a needless run at worst.
func (p *Package) findReads() error {
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		text, err := os.ReadFile(path.Join(p.Dir, name))
		if err != nil {
			return err
		}
		for _, m := range outsidePath.FindAllSubmatch(text, -1) {
			p.reads = append(p.reads, path.Join(p.ImportPath, string(m[1])))
		}
	}
	return nil
}

// readsFile reports whether the package's tests may read a file of the module.
func (p *Package) readsFile(file string) bool {
	file = path.Join(module, file)
	return slices.ContainsFunc(p.reads, func(pattern string) bool {
		matches, _ := path.Match(pattern, file) // a malformed pattern matches nothing
		return matches || strings.HasPrefix(file, pattern)
	})
}

// embeds reports whether a file of the module is compiled into the package.
func (p *Package) embeds(file string) bool {
	return slices.ContainsFunc(p.EmbedFiles, func(name string) bool { return path.Join(p.ImportPath, name) == path.Join(module, file) })
}

// Choice sorts the packages that a change can affect.
type Choice struct {
	Changed   []string
	Importers []string // and the packages whose tests read a changed file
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
		if p := byPath[owner]; p.embeds(file) || !strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/") {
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
		case slices.Contains(files, "go.mod"), slices.ContainsFunc(imports, isBuilt), slices.ContainsFunc(files, p.readsFile):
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
