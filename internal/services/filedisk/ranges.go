// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"math"
	"slices"
	"sync"
)

// rangeLocks locks ranges of bytes. Overlapping ranges are granted in the order of the requests.
type rangeLocks struct {
	mu    sync.Mutex
	queue []*lockedRange
}

type lockedRange struct {
	start, end uint64
	released   sync.WaitGroup
}

func (l *rangeLocks) lock(start, end uint64) *lockedRange {
	own := &lockedRange{start: start, end: end}
	own.released.Add(1)
	var earlier []*lockedRange
	l.mu.Lock()
	for _, r := range l.queue {
		if r.start < end && start < r.end {
			earlier = append(earlier, r)
		}
	}
	l.queue = append(l.queue, own)
	l.mu.Unlock()
	for _, r := range earlier {
		r.released.Wait()
	}
	return own
}

func (l *rangeLocks) lockAll() *lockedRange { return l.lock(0, math.MaxUint64) }

func (l *rangeLocks) unlock(own *lockedRange) {
	l.mu.Lock()
	l.queue = slices.DeleteFunc(l.queue, func(r *lockedRange) bool { return r == own })
	l.mu.Unlock()
	own.released.Done()
}
