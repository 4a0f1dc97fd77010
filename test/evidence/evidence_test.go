// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// The makefile's trials can be read.
func TestTrialsExist(t *testing.T) {
	text, unread := os.ReadFile("../../" + makefile)
	trials, err := parseTrials(string(text))
	if err := errors.Join(unread, err); err != nil || len(trials) == 0 {
		t.Fatalf("there are %d trials: %v", len(trials), err)
	}
}

// The lines above a target describe its runs, and a mistyped line is refused.
func TestParseTrials(t *testing.T) {
	got, err := parseTrials("#> waiting root memory=2 disk=3 program=a,b N=4: nothing: it rests\n#> alone: hosts\nrest: build\nother:\n")
	want := []trial{{"rest N=4", "nothing: it rests", waiting, needs{true, 2, 3, []string{"a", "b"}}}, {"rest", "hosts", alone, needs{}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	for _, text := range []string{"#> wating: hosts\nrest:", "#> alone disk=much: hosts\nrest:", "#> alone\nrest:", "#> alone: hosts\n\nrest:"} {
		if _, err := parseTrials(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

const fakeTrials = `
good: ; @echo good >>bin/ran; echo 'It found a | b.' >>$$TANDEM_RESULT
bad: ; @echo bad >>bin/ran; exit 1
skipped: ; @printf '=== RUN   TestA\n=== RUN   TestA/b\n--- PASS: TestA (0.00s)\n    --- SKIP: TestA/b (0.00s)\nPASS\n'
partly: ; @printf '=== RUN   TestA\n--- SKIP: TestA (0.00s)\nPASS\n=== RUN   TestB\n--- PASS: TestB (0.00s)\nPASS\n'
empty: ; @true
huge: ; @exit 1
`

// The table says what passed, what failed and what did not run. A second run repeats only what has not passed with this code.
func TestResume(t *testing.T) {
	t.Chdir(t.TempDir())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	put := func(name, text string) {
		must(os.MkdirAll(filepath.Dir(name), 0o755))
		must(os.WriteFile(name, []byte(text), 0o644))
	}
	commit := func() {
		for _, command := range []string{"init -q", "add .", "-c user.name=t -c user.email=t@example.com commit --allow-empty -qm change"} {
			_, err := git(strings.Fields(command)...)
			must(err)
		}
	}
	put("test/trials.mk", fakeTrials)
	put(".gitignore", "bin\n")
	put("bin/trials.md", "old figures\n")
	commit()
	b := &book{dir: "bin", trials: []trial{{"good", "", alone, needs{}}, {"bad", "", computing, needs{}},
		{"skipped", "", waiting, needs{}}, {"partly", "", waiting, needs{}}, {"empty", "", waiting, needs{}},
		{"huge", "", waiting, needs{memory: 1 << 20}}, {"unchosen", "", waiting, needs{}}}}
	r := &runner{book: b, chosen: regexp.MustCompile("^[^u]"), out: io.Discard}
	expectRuns := func(want string) {
		t.Helper()
		put("bin/ran", "")
		err := r.runAll(context.Background())
		if ran, _ := os.ReadFile("bin/ran"); string(ran) != want || err == nil || !strings.Contains(err.Error(), "bin/bad.log") {
			t.Fatalf("these ran: %q, want %q; the error is %v", ran, want, err)
		}
	}
	expectRuns("good\nbad\n")
	s, err := currentSource()
	must(err)
	page, err := os.ReadFile(b.page())
	must(err)
	for _, want := range []string{"T=good` |  | " + s.Commit + ` | 1 | It found a \| b. |`, "T=bad` |  | " + s.Commit + " | 1 | **It failed.** |",
		"**It did not run.** Tests that were skipped: 1 (TestA/b).", "**It did not run.** It ran no test.",
		"**It ran in part.** Tests that passed: 1. Tests that were skipped: 1 (TestA).",
		"**It did not run.** It needs 1048576 GiB", "T=unchosen` |  |  |  | **It did not run.** |"} {
		if !strings.Contains(string(page), want) || strings.Contains(string(page), "old figures") {
			t.Errorf("the page lacks %q, or has old figures:\n%s", want, page)
		}
	}
	commit()
	expectRuns("bad\n")
	if log, err := os.ReadFile("bin/bad.failed.log"); len(log) == 0 {
		t.Errorf("the log of the earlier failure is lost: %v", err)
	}
	put("code.go", "")
	if err := r.runAll(context.Background()); !errors.Is(err, errUncommitted) {
		t.Errorf("with uncommitted code: %v", err)
	}
	commit()
	expectRuns("good\nbad\n")
}

// A choice that matches no trial must not look like a run that has passed.
func TestNothingChosen(t *testing.T) {
	r := &runner{book: &book{trials: []trial{{command: "good"}}}, chosen: regexp.MustCompile("T=good"), out: io.Discard}
	if err := r.runAll(t.Context()); err == nil || !strings.Contains(err.Error(), "no trial matches") {
		t.Errorf("the error is %v", err)
	}
}
