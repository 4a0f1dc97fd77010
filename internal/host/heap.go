// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// headroom is how much the heap may grow until it is collected: by a percentage of what is in use, up to a number of bytes.
// Most of a large heap is TLBs, which make no garbage, so it needs no more room than a small one.
type headroom struct{ percent, bytes uint64 }

var (
	leanHeap = headroom{50, 16 << 20}
	fastHeap = headroom{200, 96 << 20}
)

// leastPercent keeps the cost of collections in proportion for a very large heap.
const leastPercent = 10

// percentOf returns the collector's setting for a heap with so many bytes in use.
func (h headroom) percentOf(live uint64) int {
	return int(min(h.percent, max(100*h.bytes/max(live, 1), leastPercent)))
}

// The times between two collections at which the headroom changes.
const (
	often  = 250 * time.Millisecond
	seldom = time.Second
)

// LeanHeap keeps the memory of the emulator small beside the guest's: a garbage
// collection each time that the heap has grown a little, for a heap that hardly
// grows once the guest runs. While a fast network or disk fills it again and again it may
// grow more: a collection stops the guest, for milliseconds where threads wait for a
// processor.
func LeanHeap() {
	program()
	runtime.MemProfileRate = 0 // nobody reads that profile, and each sample unwinds the stack of the guest's thread
	growth.mu.Lock()
	defer growth.mu.Unlock()
	growth.restart()
}

// growth sets how much the heap of this process may grow.
var growth heapGrowth

type heapGrowth struct {
	mu       sync.Mutex
	room     headroom
	percent  int // 0 until LeanHeap
	restarts int // counts the calls of restart, so that follow can ignore an interval that began before one
}

// restart makes the heap lean, and disregards all collections so far. The caller holds mu.
func (g *heapGrowth) restart() {
	g.restarts++
	g.set(leanHeap)
	g.follow()
}

// follow looks at the time from now until the next collection. The caller holds mu.
func (g *heapGrowth) follow() {
	last := time.Now()
	runtime.AddCleanup(new([64]byte), func(restarts int) {
		g.mu.Lock()
		defer g.mu.Unlock()
		switch since := time.Since(last); {
		case restarts != g.restarts:
			return
		case since < often:
			g.set(fastHeap)
		case since > seldom:
			g.set(leanHeap)
		default:
			g.set(g.room)
		}
		g.follow()
	}, g.restarts)
}

func (g *heapGrowth) set(room headroom) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	g.room = room
	if percent := room.percentOf(live[0].Value.Uint64()); percent != g.percent { // a change stops all goroutines
		g.percent = percent
		debug.SetGCPercent(percent)
	}
}

// ReturnMemory gives the host what a start or a clone has left behind: a kernel and
// its copies, and code that only a start runs. It takes some milliseconds, beside what
// else runs.
//
// The frequent collections of a clone say nothing about the guest's load. If they still counted, the heap
// would grow to three times its size again, with a page fault of the guest's thread for each page.
func ReturnMemory() {
	growth.mu.Lock()
	defer growth.mu.Unlock()
	debug.FreeOSMemory()
	if growth.percent != 0 {
		growth.restart()
	}
	dropProgram()
}

// Rests watches this process for a moment, and reports whether it had little to do.
func Rests() bool { return restsBy(busy, 500*time.Millisecond) }

func restsBy(busy func() time.Duration, moment time.Duration) bool {
	before := busy()
	time.Sleep(moment)
	return busy()-before < moment/5
}

// busy is the processor time that this process has taken.
func busy() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t); err != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
