// SPDX-License-Identifier: Apache-2.0

package paper

import (
	"strings"
	"testing"

	"tandem/test/bench/results"
)

// What would measure nothing is refused before a guest is built for it.
func TestNothingToMeasure(t *testing.T) {
	for _, c := range []struct {
		args string
		ok   bool
	}{
		{"--loads=idle --modes=reads=log", true},
		{"--loads=idle --modes=alone,reads=backup", false},
		{"--loads=idle,pgbench --modes=reads=backup", true},
	} {
		var o options
		if err := o.parse(append(strings.Fields(c.args), "--tandem=true")); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.args, err)
		}
	}
}

// A pair is compared with both unprotected VMs of its own round, in which the host may have been slower or faster.
func TestRatioOfRound(t *testing.T) {
	var b strings.Builder
	report(results.New(&b, Set), []reading{
		{Round: 1, Load: "pgbench", Mode: alone, Speed: 50}, {Round: 1, Load: "pgbench", Mode: readsLog, Speed: 45},
		{Round: 2, Load: "pgbench", Mode: alone, Speed: 250, Beside: 150}, {Round: 2, Load: "pgbench", Mode: readsLog, Speed: 196},
	})
	for _, want := range []string{" 0.9 of-alone 45 pieces/s", " 0.98 of-alone 196 pieces/s"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("%q is missing from\n%s", want, &b)
		}
	}
}
