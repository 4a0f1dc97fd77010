// SPDX-License-Identifier: Apache-2.0

// Mutants shows that the tests can fail. It plants known bugs, one at a time, and runs
// the test that must find each:
//
//	go run ./test/mutants [-run REGEXP] [-list]
//
// A mutant is a replacement of text in one source file, which must be there exactly
// once. The tree is not touched: the file with the bug goes to the compiler by
// go test -overlay. A mutant that survives its test, or doesn't compile, is a failure,
// and so is one whose test also fails without it.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/test/result"
)

// mutant is a planted bug, and who must find it.
type mutant struct {
	bug      string
	file     string
	old, new string
	pkg      string
	run      string // regular expression of tests
	args     string // further flags of the test
}

func main() {
	run := flag.String("run", "", "only mutants whose words match")
	list := flag.Bool("list", false, "print the table")
	flag.Parse()
	only, err := regexp.Compile(*run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	chosen := slices.DeleteFunc(mutants, func(m mutant) bool { return !only.MatchString(m.bug) })
	if *list {
		for _, m := range chosen {
			fmt.Println(m)
		}
		return
	}
	count := huntAll(chosen)
	tried := len(chosen) - count[skipped]
	finding := fmt.Sprintf("The tests caught %d of %d planted bugs.", count[caught], tried)
	if count[skipped] > 0 {
		finding += fmt.Sprintf(" The tests of %d further bugs cannot run on this host.", count[skipped])
	}
	fmt.Println(finding)
	if err := result.Add(finding); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if count[caught] < tried || tried == 0 {
		os.Exit(1)
	}
}

func (m mutant) String() string { return fmt.Sprintf("%-66s %s %s %s", m.bug, m.pkg, m.run, m.args) }

// verdict is what came of a mutant.
type verdict string

const (
	caught   verdict = "caught"
	skipped  verdict = "skipped" // its test cannot run on this host
	survives verdict = "SURVIVES"
	broken   verdict = "BROKEN" // it does not compile, or its test does not exist, does not end or fails without it
)

// huntAll hunts as many mutants at a time as there are CPUs, and counts the verdicts.
func huntAll(chosen []mutant) map[verdict]int {
	verdicts := make([]verdict, len(chosen))
	var hunters errgroup.Group
	hunters.SetLimit(runtime.NumCPU())
	for i, m := range chosen {
		hunters.Go(func() (err error) {
			began := time.Now()
			verdicts[i], err = m.hunt()
			line := fmt.Sprintf("%-8s %5.1f s  %v", verdicts[i], time.Since(began).Seconds(), m)
			if err != nil {
				line += "\n" + err.Error()
			}
			fmt.Println(line)
			return nil
		})
	}
	_ = hunters.Wait() // none returns an error
	count := map[verdict]int{}
	for _, v := range verdicts {
		count[v]++
	}
	return count
}

// controls has the outcome of each test without a bug, by a mutant that changes nothing. Many mutants share a test.
var controls sync.Map

// hunt runs the test without the bug, and then with it. The error says why the mutant is broken.
func (m mutant) hunt() (verdict, error) {
	harmless := mutant{pkg: m.pkg, run: m.run, args: m.args}
	control, _ := controls.LoadOrStore(harmless, sync.OnceValues(harmless.test))
	switch v, err := control.(func() (verdict, error))(); v {
	case survives:
		return m.test()
	case caught:
		return broken, fmt.Errorf("its test also fails without the bug: repair the test\n%w", err)
	default:
		return v, err
	}
}

// test builds and runs the mutant's test.
func (m mutant) test() (verdict, error) {
	dir, err := os.MkdirTemp("", "mutant")
	if err != nil {
		return broken, err
	}
	defer os.RemoveAll(dir)
	overlay, err := m.overlay(dir)
	if err != nil {
		return broken, err
	}
	test := filepath.Join(dir, "test")
	if out, err := generous.execute(".", "go", "test", "-vet=off", "-ldflags=-s", "-c", "-o", test, "-overlay", overlay, m.pkg); err != nil {
		return broken, fmt.Errorf("%s%w", out, err) // it must not be caught by the compiler
	}
	out, err := generous.execute(m.pkg, test, append([]string{"-test.v=test2json", "-test.failfast", "-test.run", m.run}, strings.Fields(m.args)...)...)
	switch {
	case errors.As(err, new(*exec.ExitError)) && m.file == "":
		// No bug was planted. The output is kept, without the bytes that mark it up for test2json, because the failure may be rare.
		return caught, fmt.Errorf("%s%w", strings.NewReplacer("\x16", "", "\x0e", "", "\x0f", "").Replace(string(out)), err)
	case errors.As(err, new(*exec.ExitError)):
		return caught, nil
	case err != nil:
		return broken, err
	}
	return whyNotCaught(out)
}

// whyNotCaught reads the output of tests of which none has failed.
func whyNotCaught(output []byte) (verdict, error) {
	convert := exec.Command("go", "tool", "test2json")
	convert.Stdin = bytes.NewReader(output)
	events, err := convert.Output()
	if err != nil {
		return broken, err
	}
	seen := map[string]bool{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test string }
		if json.Unmarshal(line, &e) == nil && e.Test != "" {
			seen[e.Action] = true
		}
	}
	switch {
	case seen["pass"]:
		return survives, nil
	case seen["skip"]:
		return skipped, nil
	}
	return broken, errors.New("no test has that name")
}

// overlay writes the mutant and what tells the go command of it.
func (m mutant) overlay(dir string) (string, error) {
	if m.file == "" {
		return "", nil
	}
	path, err := filepath.Abs(m.file)
	if err != nil {
		return "", err
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if n := strings.Count(string(b), m.old); n != 1 {
		return "", fmt.Errorf("%s has %d times what is to be replaced: say it anew in mutants/table.go:\n%s", m.file, n, m.old)
	}
	bad, list := filepath.Join(dir, filepath.Base(path)), filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(bad, []byte(strings.Replace(string(b), m.old, m.new, 1)), 0o600); err != nil {
		return "", err
	}
	b, err = json.Marshal(map[string]any{"Replace": map[string]string{path: bad}})
	if err != nil {
		return "", err
	}
	return list, os.WriteFile(list, b, 0o600)
}
