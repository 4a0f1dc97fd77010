// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"
)

// Only a test that ran and passed lets a mutant survive.
func TestWhyNotCaught(t *testing.T) {
	ran := func(name, end string) string {
		return "\x16=== RUN   " + name + "\n\x16--- " + end + ": " + name + " (0.00s)\n"
	}
	for output, want := range map[string]verdict{
		ran("TestA", "PASS"):                        survives,
		ran("TestA", "SKIP") + ran("TestB", "PASS"): survives,
		ran("TestA", "SKIP"):                        skipped,
		"testing: warning: no tests to run\n":       broken,
	} {
		if got, err := whyNotCaught([]byte(output + "\x16PASS\n")); got != want {
			t.Errorf("%q: %s (%v), want %s", output, got, err, want)
		}
	}
}

// An endless loop fails a test, but a test that gets no CPU time has caught nothing.
func TestLimits(t *testing.T) {
	if _, err := (limits{cpu: time.Second, elapsed: time.Hour}).execute(".", "sh", "-c", "while :; do :; done"); !errors.As(err, new(*exec.ExitError)) {
		t.Errorf("an endless loop: %v", err)
	}
	if _, err := (limits{cpu: time.Hour, elapsed: time.Second}).execute(".", "sleep", "3600"); !errors.Is(err, errUnfinished) {
		t.Errorf("a program that does not run: %v", err)
	}
}

// A test that fails anyway catches nothing.
func TestControl(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"go.mod":    "module example\n",
		"a_test.go": `package a; import "testing"; const bug = false; func TestRight(t *testing.T) { if bug { t.Fail() } }; func TestWrong(t *testing.T) { t.Fail() }`,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for run, want := range map[string]verdict{"TestRight": caught, "TestWrong": broken} {
		if got, err := (mutant{file: "a_test.go", old: "false", new: "true", pkg: ".", run: run}).hunt(); got != want {
			t.Errorf("%s: %s (%v), want %s", run, got, err, want)
		}
	}
}
