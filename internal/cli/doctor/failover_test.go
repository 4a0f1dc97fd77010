// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// A slow claim and a host that stalls each get their own remedy.
func TestJudgeFailovers(t *testing.T) {
	for want, c := range map[string]struct {
		seconds float64
		stall   time.Duration
	}{"": {0.04, time.Millisecond}, "flush faster": {0.06, time.Millisecond}, "--host-cpus": {0.04, 15 * time.Millisecond},
		"a longer --failover-time; reserve CPUs": {0.06, 15 * time.Millisecond}} {
		v := client.VMInfo{VM: client.VM{Name: "pbx", Spec: client.Spec{FailoverTime: "50ms"}}, FailoverSeconds: c.seconds}
		if grade, found, remedy := judgeFailovers([]client.VMInfo{v}, c.stall); (grade == gradeOK) != (want == "") || !strings.Contains(remedy, want) {
			t.Errorf("%s: %s: %s", grade, found, remedy)
		}
	}
}
