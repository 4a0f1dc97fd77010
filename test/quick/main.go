// SPDX-License-Identifier: Apache-2.0

// Quick runs the short tests of the packages that have changed, and then those of the packages that import them:
//
//	go run ./test/quick [-base COMMIT]
//
// A change is whatever differs from the merge base with that commit, whether it is committed or not. The last lines say what was left out.
package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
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
	packages, err := listPackages()
	if err != nil {
		return err
	}
	c := choose(packages, files)
	for _, stage := range [][]string{c.changed, c.importers} {
		if len(stage) == 0 {
			continue
		}
		cmd := exec.Command("go", append([]string{"test", "-failfast"}, stage...)...)
		if cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr; cmd.Run() != nil {
			return errors.New("the tests have failed")
		}
	}
	fmt.Println("Left out, because they import a change only through other packages:", cmp.Or(strings.Join(c.indirect, " "), "none"))
	fmt.Println("Also left out: the provider, lint, the race detector, the long tests and the end-to-end tests. make test-all runs all of these.")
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

func listPackages() (list []pkg, err error) {
	out, err := output("go", "list", "-json=ImportPath,Imports,TestImports,XTestImports,Deps", "./...")
	for in := json.NewDecoder(bytes.NewReader(out)); err == nil && in.More(); {
		var p pkg
		err = in.Decode(&p)
		list = append(list, p)
	}
	return list, err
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
