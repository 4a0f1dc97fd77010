// SPDX-License-Identifier: Apache-2.0

package everyday

import (
	"strings"
	"testing"

	"tandem/test/bench/results"
)

// A row has the time of one run. An answer that lacks a row is an error.
func TestMeasureGroup(t *testing.T) {
	var out strings.Builder
	note := column(results.New(&out, Set), "tandem")
	err := measureGroup(t.Context(), shell{"echo", "1000 9000 1000 5000"}, containers, note)
	if err != nil || !strings.Contains(out.String(), "row=docker_run/engine=tandem 1 0.003 sec/op") {
		t.Errorf("%v:\n%s", err, &out)
	}
	if measureGroup(t.Context(), shell{"echo", "1000"}, containers, note) == nil {
		t.Error("a short answer was accepted")
	}
}
