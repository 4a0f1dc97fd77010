// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"strings"
	"testing"
)

// A change chooses its package, and its importers unless only tests have changed. The packages further up are named.
func TestChoose(t *testing.T) {
	packages := []pkg{
		{ImportPath: "tandem"},
		{ImportPath: "tandem/ft"},
		{ImportPath: "tandem/replica", Imports: []string{"tandem/ft"}, Deps: []string{"tandem/ft"}},
		{ImportPath: "tandem/sim", XTestImports: []string{"tandem/replica"}},
	}
	for file, want := range map[string]string{
		"README.md":            "{[.] [] []}",
		"ft/primary.go":        "{[. ./ft] [./replica] [./sim]}",
		"ft/files/embedded":    "{[. ./ft] [./replica] [./sim]}",
		"ft/primary_test.go":   "{[. ./ft] [] []}",
		"ft/testdata/lost.txt": "{[. ./ft] [] []}",
		"replica/backup.go":    "{[. ./replica] [./sim] []}",
		"go.mod":               "{[.] [./ft ./replica ./sim] []}",
	} {
		if got := strings.ReplaceAll(fmt.Sprint(choose(packages, []string{file})), module, "."); got != want {
			t.Errorf("%s: %s, want %s", file, got, want)
		}
	}
}
