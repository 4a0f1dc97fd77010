// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// Each round trip is shown. A witness may be further away than a server, and a machine that is silent is named.
func TestDistances(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		list                 []distance
		grade, found, remedy string
	}{
		{nil, gradeSkipped, "not measured", ""},
		{[]distance{{name: "b", trip: 20 * ms}, {name: "w", witness: true, trip: 40 * ms}}, gradeOK, "20.0 ms to b, 40.0 ms to w", ""},
		{[]distance{{name: "b", trip: 40 * ms}}, gradeWarning, "40.0 ms to b", "keep the servers within"},
		{[]distance{{name: "w", witness: true, trip: 80 * ms}}, gradeWarning, "80.0 ms to w", "keep the witness within 50 ms"},
		{[]distance{{name: "b", err: errors.New("timeout")}}, gradeWarning, "b does not answer", "check that b is up"},
	} {
		if grade, found, remedy := judgeDistances(c.list); grade != c.grade || !strings.Contains(found, c.found) || !strings.Contains(remedy, c.remedy) {
			t.Errorf("%v: %s, %q, %q", c.list, grade, found, remedy)
		}
	}
}
