// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"tandem/test/result"
)

// Report logs a finding, which "make evidence" puts into the table of trials.md.
func Report(t *testing.T, format string, args ...any) {
	t.Helper()
	finding := fmt.Sprintf(format, args...)
	t.Log(finding)
	if err := result.Add(finding); err != nil {
		t.Error(err)
	}
}

// Retry logs that a test repeats something for a cause outside tandem. The summary of make test counts these lines.
func Retry(t *testing.T, cause string) {
	t.Helper()
	t.Logf("RETRY: %s: %s", t.Name(), cause)
}

// Spell writes a time as the manual does.
func Spell(d time.Duration) string {
	switch {
	case d < 100*time.Millisecond:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.2f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// Summary gives the median and the maximum.
func (s Spread) Summary() string {
	if len(s) == 0 {
		return "(not measured)"
	}
	return fmt.Sprintf("%s in the median and %s at most", Spell(Median(s)), Spell(slices.Max(s)))
}

// Spread is a distribution of durations.
type Spread []time.Duration

func (s Spread) String() string {
	if len(s) == 0 {
		return "none"
	}
	s = slices.Sorted(slices.Values(s))
	at := func(permille int) time.Duration { return s[(len(s)-1)*permille/1000].Round(time.Millisecond) }
	return fmt.Sprintf("%d: least %v, median %v, 90 %% %v, 99 %% %v, most %v", len(s), at(0), at(500), at(900), at(990), at(1000))
}

func Middle(v []float64) float64 {
	if len(v) == 0 {
		return math.NaN()
	}
	slices.Sort(v)
	return v[len(v)/2]
}

func Median[T float64 | time.Duration](list []T) T {
	return slices.Sorted(slices.Values(list))[len(list)/2]
}
