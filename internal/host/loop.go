// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"math"
	"runtime"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
)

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
