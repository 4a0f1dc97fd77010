// SPDX-License-Identifier: Apache-2.0

// Package tier decides which tests run. Each test has one of three tiers, and TANDEM_TIER names the highest one that runs:
//
//	short   the default, which make test runs
//	long    make test-all; short tests also use more seeds
//	trial   make trial, which picks its tests by name
//
// A test is short unless it begins with Long or Trial.
package tier

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"tandem/internal/base/tooltest"
)

// The environment variables that this package reads.
const (
	Variable         = "TANDEM_TIER"
	RoundsVariable   = "TANDEM_ROUNDS"
	DurationVariable = "TANDEM_DURATION"
)

var names = []string{"short", "long", "trial"}

// reaches reports whether the tests of a tier run.
func reaches(tier string) bool {
	name := cmp.Or(os.Getenv(Variable), "short")
	if !slices.Contains(names, name) {
		panic(fmt.Sprintf("%s=%s: choose short, long or trial", Variable, name))
	}
	return slices.Index(names, name) >= slices.Index(names, tier)
}

// IsShort reports that a test should do the least that makes its point.
func IsShort() bool { return !reaches("long") }

// IsTrial reports that a test should do all that it can.
func IsTrial() bool { return reaches("trial") }

// Long marks a test that is too slow for make test.
func Long(t testing.TB) {
	t.Helper()
	if IsShort() {
		t.Skip("a long test: run make test-all, or set TANDEM_TIER=long")
	}
}

// Trial marks a test that is too slow for make test-all, or that measures something.
func Trial(t testing.TB) {
	t.Helper()
	if !IsTrial() {
		t.Skip("a trial: make trial lists them")
	}
}

// Rounds returns how often a test repeats its fault.
func Rounds(usual int) int { return setting(RoundsVariable, usual, strconv.Atoi) }

// Duration returns how long a test keeps up its load.
func Duration(usual time.Duration) time.Duration {
	return setting(DurationVariable, usual, time.ParseDuration)
}

func setting[T any](variable string, usual T, parse func(string) (T, error)) T {
	text := os.Getenv(variable)
	if text == "" {
		return usual
	}
	value, err := parse(text)
	if err != nil {
		panic(fmt.Sprintf("%s: %v", variable, err))
	}
	return value
}

// Input returns the path of a program or a file that make has prepared for a test.
func Input(t testing.TB, variable string) string {
	t.Helper()
	path := os.Getenv(variable)
	if path == "" {
		tooltest.Missing(t, "%s is not set: run this test through make, which prepares that", variable)
	}
	return path
}
