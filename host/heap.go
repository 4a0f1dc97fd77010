// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"
)

// How much the heap may grow until it is collected, in percent of what is in use, and the
// time between two collections at which that changes.
const (
	leanHeap = 50
	fastHeap = 200
	often    = 250 * time.Millisecond
	seldom   = time.Second
)

// LeanHeap keeps the memory of the emulator small beside the guest's: a garbage
// collection each time that the heap has grown by half, for a heap that hardly
// grows once the guest runs. While a fast network or disk fills it again and again it may
// grow more: a collection stops the guest, for milliseconds where threads wait for a
// processor.
func LeanHeap() {
	program()
	runtime.MemProfileRate = 0 // nobody reads that profile, and each sample unwinds the stack of the guest's thread
	debug.SetGCPercent(leanHeap)
	followHeap(leanHeap, time.Now())
}

// followHeap looks at the time between this collection and the next one.
func followHeap(percent int, last time.Time) {
	runtime.AddCleanup(new([64]byte), func(last time.Time) {
		now, next := time.Now(), percent
		switch since := now.Sub(last); {
		case since < often:
			next = fastHeap
		case since > seldom:
			next = leanHeap
		}
		if next != percent {
			debug.SetGCPercent(next)
		}
		followHeap(next, now)
	}, last)
}

// ReturnMemory gives the host what a start or a clone has left behind: a kernel and
// its copies, and code that only a start runs. It takes some milliseconds, beside what
// else runs.
func ReturnMemory() {
	debug.FreeOSMemory()
	dropProgram()
}

// Rests watches this process for a moment, and reports whether it had little to do.
func Rests() bool {
	const moment = 500 * time.Millisecond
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
