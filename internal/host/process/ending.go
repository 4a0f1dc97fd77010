// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"tandem/internal/core/replica"
	"tandem/internal/host/site"
	"tandem/internal/host/term"
)

// shutdownTime is how long the guest of a VM that runs alone may take to shut down. systemd kills a service after 90 s.
const shutdownTime = time.Minute

// ending ends a VM that runs alone, when its process gets a signal or the user quits. A guest that could lose files is shut down
// first, and a second signal or Ctrl-A x cuts its power.
type ending struct {
	console *term.Terminal
	wanted  atomic.Bool // the next turn has to act on the first request
	now     context.CancelFunc
}

// beginEnding returns a context that ends when the VM's power is cut. The end of ctx is the first request.
func beginEnding(ctx context.Context, console *term.Terminal, wake func()) (context.Context, *ending) {
	powered, cut := context.WithCancel(context.WithoutCancel(ctx))
	e := &ending{console: console, now: cut}
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE) // Ctrl-C also ends the program that reads our output, and that must not cut the power
	go func() {
		defer cut()
		if !e.awaitRequest(ctx, powered, pipes) {
			return
		}
		e.wanted.Store(true)
		wake()
		time.Sleep(sameSignal)
		again, stop := signal.NotifyContext(powered, os.Interrupt, syscall.SIGTERM)
		defer stop()
		select {
		case <-again.Done():
		case <-console.QuitAgain():
		case <-time.After(shutdownTime):
		}
	}()
	return powered, e
}

// awaitRequest returns false if the VM ends by itself. The loss of the console's reader counts as a request.
func (e *ending) awaitRequest(ctx, powered context.Context, pipes <-chan os.Signal) bool {
	for {
		select {
		case <-powered.Done():
			return false
		case <-ctx.Done():
			return true
		case <-e.console.Quit():
			return true
		case <-pipes: // any closed socket sends it too
			if time.Sleep(sameSignal); errors.Is(e.console.Err(), syscall.EPIPE) {
				return true
			}
		}
	}
}

// sameSignal is the time in which signals count as one. timeout(1) sends its signal both to the process and to its group.
const sameSignal = 100 * time.Millisecond

// turn runs on the replica's goroutine, before each of its turns.
func (e *ending) turn(r *replica.Replica, slots []site.Slot) {
	if !e.wanted.Load() {
		return
	}
	e.wanted.Store(false)
	writes := slices.ContainsFunc(slots, func(s site.Slot) bool { return s.Disk != "" && !s.ReadOnly && s.Discs == nil })
	if !writes || r.Crashes().Down || r.Shutdown() != nil {
		e.now()
		return
	}
	e.console.Tell(fmt.Sprintf("tandem: the guest is shutting down; its power is cut after %v, or if you quit again", shutdownTime))
}
