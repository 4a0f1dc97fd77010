// SPDX-License-Identifier: Apache-2.0

// Quick runs the short tests of the packages that have changed, then those of their importers, and then the simulations:
//
//	go run ./test/quick [-base COMMIT]
//
// A change is whatever differs from the merge base with that commit, whether it is committed or not. The last lines say what was left out.
//
// # Why does make quick go beyond the importers of a change?
//
// Many bugs of the daemon show only in a simulated cluster, and a simulation imports most packages only indirectly.
// Running all indirect importers would be most of make test. So make quick adds the simulations as its last stage. They
// take minutes, but without them it could pass a change that causes split brain. TestQuickChoosesTheTests checks that
// it chooses the package whose test catches each planted bug. That does not prove that it catches each: a few need a
// long test, or more seeds than a short run has. A test that reads files of other packages, or the manual, is chosen by
// the relative paths in its source.
package main

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"tandem/test/quick/scope"
)

func main() {
	base := flag.String("base", "", "the commit to compare with; default: the upstream branch, or else main")
	flag.Parse()
	if err := run(*base); err != nil {
		fmt.Fprintln(os.Stderr, "quick:", err)
		os.Exit(1)
	}
}

func run(base string) error {
	files, err := changedFiles(base)
	if err != nil {
		return err
	}
	packages, err := scope.List()
	if err != nil {
		return err
	}
	c := scope.Choose(packages, files)
	for _, stage := range []struct {
		name     string
		packages []string
	}{{"the changed packages", c.Changed}, {"their importers and readers", c.Importers}, {"the simulations and the packages above the change", c.Wholes}} {
		if len(stage.packages) == 0 {
			continue
		}
		cmd := exec.Command("go", append([]string{"test", "-failfast"}, stage.packages...)...)
		if cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr; cmd.Run() != nil {
			return fmt.Errorf("the tests of %s have failed", stage.name)
		}
		fmt.Printf("The tests of %s pass.\n", stage.name)
	}
	fmt.Println("Left out, because they import a change only through other packages:", cmp.Or(strings.Join(c.LeftOut, " "), "none"))
	fmt.Println("Also left out: the provider, lint, the race detector, the long tests, most seeds of the simulations and the end-to-end tests. make test-all runs those.")
	return nil
}

func changedFiles(base string) ([]string, error) {
	if base == "" {
		base = "@{upstream}"
		if _, err := output("git", "rev-parse", "--verify", base); err != nil {
			base = "main"
		}
	}
	commit, err := output("git", "merge-base", "HEAD", base)
	if err != nil {
		return nil, fmt.Errorf("%w: name the commit to compare with, as in make quick BASE=HEAD~3", err)
	}
	since := string(bytes.TrimSpace(commit))
	changed, err := output("git", "diff", "-z", "--name-only", "--no-renames", since)
	if err != nil {
		return nil, err
	}
	untracked, err := output("git", "ls-files", "-z", "--others", "--exclude-standard")
	files := strings.FieldsFunc(string(changed)+string(untracked), func(r rune) bool { return r == 0 })
	fmt.Printf("Files that differ from %.8s, the merge base with %s: %d. BASE names another commit.\n", since, base, len(files))
	return files, err
}

func output(program string, args ...string) ([]byte, error) {
	var said strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", program, args[0], err, strings.TrimSpace(said.String()))
	}
	return out, nil
}
