// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"strings"
	"testing"
	"time"
)

// The table has the time of one run, medians and ratios. An answer that lacks a row is an error.
func TestTable(t *testing.T) {
	var all table
	for _, answer := range []string{"1000 9000 1000 5000", "1000 6000 1000 5000", "1000 90000 1000 5000"} {
		if err := measureGroup(t.Context(), shell{"echo", answer}, containers, all.column("tandem")); err != nil {
			t.Fatal(err)
		}
	}
	all.column("other").time("docker run", 12*time.Millisecond)
	var out strings.Builder
	if err := all.print(&out); err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "docker load, in ms 1.0 - - docker run, in ms 3.0 12.0 0.25") {
		t.Errorf("%v:\n%s", err, &out)
	}
	if measureGroup(t.Context(), shell{"echo", "1000"}, containers, all.column("other")) == nil {
		t.Error("a short answer was accepted")
	}
}
