// SPDX-License-Identifier: Apache-2.0

package ft

import "testing"

// Until a backup has confirmed new timers, the lease is short enough and the primary is patient enough for either timeout.
func TestLeaseWhileTimersChange(t *testing.T) {
	short, long := Timers{30 * Millisecond, 30 * Millisecond}, Timers{300 * Millisecond, 100 * Millisecond}
	for _, change := range [][2]Timers{{short, long}, {long, short}} {
		cfg := Defaults().WithTimers(change[0])
		cfg.VM = VM{1}
		p, _ := NewPrimary(0, cfg, 1, 0, 0, 0)
		f, _ := p.Attach(0, 1, Peer{})
		f.up, f.agreed, f.lease = true, true, cfg.Lease
		if p.SetTimers(Timers{}) == nil || p.SetTimers(change[1]) != nil {
			t.Fatal("only valid timers should be taken")
		}
		if f.proposeTimers(0); max(f.lease, f.cfg.Lease, f.cfg.BeatEvery) >= short.Timeout || f.cfg.PrimaryTimeout < long.Timeout/2 {
			t.Errorf("%v: the lease lasts until %d, with %+v", change, f.lease, f.cfg)
		}
		if f.Receive(0, change[1]); f.cfg != cfg.WithTimers(change[1]) {
			t.Errorf("%v: afterwards %+v", change, f.cfg)
		}
	}
}
