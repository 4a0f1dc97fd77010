// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"tandem/test/quick/scope"
)

// Each mutant still finds what it replaces: make trial T=mutants takes too long to be run with
// every change.
func TestTable(t *testing.T) {
	for _, m := range mutants {
		b, err := os.ReadFile("../../" + m.file)
		if err != nil {
			t.Errorf("%s: %v", m.bug, err)
		} else if n := strings.Count(string(b), m.old); n != 1 {
			t.Errorf("%s: %s has %d times what is to be replaced: say it anew in table.go:\n%s", m.bug, m.file, n, m.old)
		}
	}
}

// For a change to a mutant's file, make quick chooses the package whose tests catch that mutant.
func TestQuickChoosesTheTests(t *testing.T) {
	packages, err := scope.List()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range mutants {
		c := scope.Choose(packages, []string{m.file})
		if !slices.Contains(slices.Concat(c.Changed, c.Importers, c.Wholes), path.Join("tandem", m.pkg)) {
			t.Errorf("%s: make quick leaves out %s when %s changes", m.bug, m.pkg, m.file)
		}
	}
}
