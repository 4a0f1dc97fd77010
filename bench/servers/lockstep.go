// SPDX-License-Identifier: Apache-2.0

package servers

import "sync"

// lockstep makes simultaneous loads send the same requests at the same time, for --same-rate.
//
// Part of a guest's CPU time depends on the time that passes and not on the requests: its timers, and refilling
// the caches after another guest has run. A slower engine divides that part among fewer requests, so its extra
// cost appears larger than it is. At equal rates that part is the same for all.
//
// A nil lockstep never makes anybody wait.
type lockstep struct {
	engines int
	ended   chan struct{}
	ending  sync.Once

	mu       sync.Mutex
	barriers map[int]*barrier // by connection
}

type barrier struct {
	arrived int
	open    chan struct{}
}

// wholeLoad takes the place of a connection's number where the loads wait for each other as a whole.
const wholeLoad = -1

func newLockstep(engines int) *lockstep {
	return &lockstep{engines: engines, ended: make(chan struct{}), barriers: map[int]*barrier{}}
}

// wait returns true once the connections with this number wait on all engines, and false after end.
func (l *lockstep) wait(connection int) bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	b := l.barriers[connection]
	if b == nil {
		b = &barrier{open: make(chan struct{})}
		l.barriers[connection] = b
	}
	if b.arrived++; b.arrived == l.engines {
		delete(l.barriers, connection)
		close(b.open)
	}
	l.mu.Unlock()
	select {
	case <-b.open:
		return true
	case <-l.ended:
		return false
	}
}

// end releases those who wait for a load that is over or has failed.
func (l *lockstep) end() {
	if l != nil {
		l.ending.Do(func() { close(l.ended) })
	}
}
