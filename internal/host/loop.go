// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"math"
	"runtime"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
)

// # How does a replica wait?
//
// A replica waits up to a thousand times a second, and every thread that wakes up takes a core from a guest or finds
// its caches cold. So the replica avoids wake-ups:
//
//   - One thread sleeps, in ppoll(2). Go's timers are about 1 ms late in an idle process, and a timerfd with a channel
//     wakes three threads and Go's monitor thread, whose sleeps therefore get 10 ms of slack
//     (internal/host/priority.go).
//   - That thread reads the tap and the channel, and sends small batches itself (paper §3.5). On a busy host Go's
//     poller can wait milliseconds for a core, and every held output would wait with it. Reading the store's replies in
//     this way gains nothing.
//   - An io_uring reports whether a socket is readable, through shared memory (internal/host/ring), because each system
//     call costs the guest TLB misses. Without io_uring the replica reads the socket in each turn.
//   - A busy guest is left alone. The loop only checks a flag between time slices, and batches Clock entries and
//     progress reports. A backup that is falling behind reports sooner, which shortens a client's longest wait.
//   - It does not spin. That gains 2 % in the mean where a core is spare, and takes CPU time from the clients where
//     none is.
//   - An idle pair sends few messages. Heartbeats wake nobody, and a side probes over the channel only when they stop
//     arriving.

// Never, as the time of the next turn, waits for a wake alone.
const Never world.Time = math.MaxInt64

// Run takes turns until one says that it is done, or until ctx is, whose error it
// returns. A turn says when the next one is due at the latest; a time that isn't
// later than now is at once. A wake brings it forward. There may be turns more
// than that.
//
// All turns run on one thread, which Run keeps, and which sleeps in the kernel. A guest
// that moves from thread to thread finds the caches of another core cold, and to wait in
// Go's way, with a timer and a channel, wakes three threads for one: each of them takes
// a processor from a guest, and a replica may wait a thousand times a second.
//
// The goroutines that serve a turn's sockets need what Go calls a processor beside the one
// on which turns run, and which a sleeping loop keeps for a while: Run adds one.
func Run(ctx context.Context, clock world.Clock, w *Waker, turn func() (next world.Time, done bool)) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	w.thread.Store(int32(unix.Gettid()))
	unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // sleeps are exact: a guest's timers are among them
	defer context.AfterFunc(ctx, w.Wake)()
	for {
		w.heed() // before ctx is looked at, whose end is a wake too
		if ctx.Err() != nil {
			return ctx.Err()
		}
		next, done := turn()
		if done {
			return nil
		}
		if next > clock.Now() {
			w.offload.Help()
			w.sleep(clock, next)
		}
	}
}

// sleep waits until a time, or for a wake alone.
func (w *Waker) sleep(clock world.Clock, until world.Time) {
	if until == Never {
		w.Wait(Never)
	} else if d := until - clock.Now(); d > 0 {
		w.Wait(d)
	}
}
