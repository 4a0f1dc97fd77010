// SPDX-License-Identifier: Apache-2.0

package scope

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A change chooses its package. Unless only tests have changed, it also chooses its importers, the packages above it and the
// simulations that run it. The other packages that use it are named.
func TestChoose(t *testing.T) {
	packages := []Package{
		{ImportPath: "tandem"},
		{ImportPath: "tandem/core", Imports: []string{"tandem/replica"}, Deps: []string{"tandem/replica", "tandem/core/ft"}},
		{ImportPath: "tandem/core/ft"},
		{ImportPath: "tandem/replica", Imports: []string{"tandem/core/ft"}, Deps: []string{"tandem/core/ft"}},
		{ImportPath: "tandem/cli", TestImports: []string{"tandem/replica"}},
		{ImportPath: "tandem/test/sim", XTestImports: []string{"tandem/replica"}},
		{ImportPath: "tandem/test/other"},
	}
	const protocol = "{[. ./core/ft] [./replica] [./core ./test/sim] [./cli]}"
	for file, want := range map[string]string{
		"README.md":                 "{[.] [] [] []}",
		"core/ft/primary.go":        protocol,
		"core/ft/files/embedded":    protocol,
		"core/ft/primary_test.go":   "{[. ./core/ft] [] [] []}",
		"core/ft/testdata/lost.txt": "{[. ./core/ft] [] [] []}",
		"replica/backup.go":         "{[. ./replica] [./core ./cli ./test/sim] [] []}",
		"go.mod":                    "{[.] [./core ./core/ft ./replica ./cli ./test/sim ./test/other] [] []}",
	} {
		if got := strings.ReplaceAll(fmt.Sprint(Choose(packages, []string{file})), module, "."); got != want {
			t.Errorf("%s: %s, want %s", file, got, want)
		}
	}
}

// A file also reaches tests without an import: a package embeds it from its testdata, or a test reads it from elsewhere.
func TestChooseWithoutImport(t *testing.T) {
	packages, err := List()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		file, dir string
		chosen    bool
	}{
		{"internal/machine/machinetest/testdata/service.c", "internal/machine", true},
		{"packaging/tandem-node.service", "internal/cli", true},
		{"docs/reference/settings.md", "internal/cluster/vmspec", true},
		{"internal/image/xfs/testdata/xfs.zst", "internal/image/guestfiles", true},
		{"internal/core/ft/primary.go", "test/mutants", true},
		{"internal/image/xfs/testdata/xfs.zst", "internal/cli", false},
		{"docs/reference/settings.md", "internal/image/guestfiles", false},
	} {
		got := Choose(packages, []string{c.file})
		if chosen := slices.Contains(got.Importers, module+"/"+c.dir); chosen != c.chosen {
			t.Errorf("for %s, %s is chosen: %v, want %v", c.file, c.dir, chosen, c.chosen)
		}
	}
}
