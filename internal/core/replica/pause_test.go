// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/internal/core/ft"
)

// A pause lasts from the peer's last sign of life until outputs may leave again. A backup that is dismissed on purpose makes none.
func TestPauseIsMeasured(t *testing.T) {
	for name, c := range map[string]struct {
		changes []ft.Changed // 10 ns apart
		want    ft.Time
	}{
		"a failover":    {[]ft.Changed{{To: ft.Draining, Silence: 300}, {To: ft.Claiming}, {To: ft.Fencing}, {To: ft.Live}}, 330},
		"a handover":    {[]ft.Changed{{To: ft.Draining, Cause: ft.HandedOver}, {To: ft.Claiming, Cause: ft.HandedOver}, {To: ft.Live}}, 20},
		"a lost backup": {[]ft.Changed{{To: ft.Claiming, Silence: 300}, {To: ft.Solo}, {To: ft.Syncing}}, 310},
		"a dismissal":   {[]ft.Changed{{To: ft.Claiming, Cause: ft.BackupLost}, {To: ft.Solo}}, 0},
		"a lost claim":  {[]ft.Changed{{To: ft.Claiming, Silence: 300}, {To: ft.Halted}}, 0},
	} {
		var p pause
		var sum ft.Time
		for i, change := range c.changes {
			sum += p.follow(change, ft.Time(1000+10*i))
		}
		if sum != c.want {
			t.Errorf("%s: %d ns, and should be %d", name, sum, c.want)
		}
	}
}
