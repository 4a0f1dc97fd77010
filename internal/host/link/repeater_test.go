// SPDX-License-Identifier: Apache-2.0

package link

import (
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
)

// Heartbeats go on during a turn that keeps computing. They end if the turn uses no CPU time, and if the loop takes
// short turns and chooses to be silent.
func TestRepeater(t *testing.T) {
	for name, c := range map[string]struct {
		turns uint64
		cpu   time.Duration // that pass between two looks
		beats bool
	}{"a long turn": {0, time.Minute, true}, "a blocked turn": {0, 0, false}, "short turns": {1, time.Minute, false}} {
		t.Run(name, func(t *testing.T) {
			var looks atomic.Uint64
			ca := newCA(t)
			busy := config(t, ca)
			busy.Work = func() (uint64, time.Duration) {
				n := looks.Add(1)
				return n * c.turns, time.Duration(n) * c.cpu
			}
			listener := open(t, Listen, "127.0.0.1:0", config(t, ca))
			dialer := open(t, Dial, listener.Addr().String(), busy)
			listener.want(world.Connected)
			dialer.want(world.Connected)
			key := ft.NewKey(dialer.Key())
			beat := func(counter uint64) {
				dialer.Beat(ft.AppendHeartbeat(nil, ft.Heartbeat{Counter: counter, Role: ft.RoleBackup}, key))
			}
			beat(1)
			for looks.Load() < 4 {
				dialer.wait()
			}
			const last = 2 + ft.SpareBeats
			beat(last)
			heard := uint64(0)
			for {
				h, err := ft.DecodeHeartbeat(listener.want(world.Datagram).Data, key)
				if err == nil && h.Counter == last {
					break
				}
				if heard++; err != nil || h.Counter != heard {
					t.Fatalf("heartbeat %d is %+v, %v", heard, h, err)
				}
			}
			if c.beats && heard < 3 || !c.beats && heard != 1 {
				t.Errorf("%d heartbeats were heard", heard)
			}
		})
	}
}

// A turn that is blocked nearly all the time earns no heartbeat, however its CPU time adds up. One that shares a CPU does.
func TestRepeaterNeedsShare(t *testing.T) {
	for percent, want := range map[time.Duration]int{1: 0, 8: 0, 25: 399} {
		var seen workSample
		beats, start := 0, time.Now()
		for passed := time.Duration(0); passed < longestTurn; passed += repeatEvery {
			if seen.earns(workSample{at: start.Add(passed), cpu: passed * percent / 100}) {
				beats++
			}
		}
		if beats != want {
			t.Errorf("%d %% of a CPU gave %d heartbeats, want %d", int(percent), beats, want)
		}
	}
}
