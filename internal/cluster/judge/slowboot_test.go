// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// A server is not called down during its first boot, but it is after ten minutes, or when its usual time has passed.
func TestSlowFirstBoot(t *testing.T) {
	for _, c := range []struct {
		slow, starting bool
		last, took     time.Duration
	}{{true, true, 0, 9 * time.Minute}, {true, false, 0, 10 * time.Minute}, {true, false, time.Minute, 3 * time.Minute}, {false, false, 0, time.Minute}} {
		var f vmEvidence
		f.now, f.vm.Spec.Pins = time.Unix(1e9, 0), &client.Pins{SlowBoot: c.slow}
		p := registry.Proof{Starting: true, Booted: f.now.Add(-c.took), BootTime: c.last}
		if f.rememberBoot(&p, []condition.Finding{{Kind: condition.GuestStarting}}); p.Starting != c.starting {
			t.Errorf("%+v: starting is %v", c, p.Starting)
		}
	}
}
