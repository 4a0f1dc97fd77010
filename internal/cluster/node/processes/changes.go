// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/node/local"
	"tandem/internal/host/control"
)

// WatchEvents kicks the controller of the replicas when one of them logs an event, until ctx ends. It is called before
// the first Poll. Without inotify, such a change is noticed a second later.
func (tb *Table) WatchEvents(ctx context.Context) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return
	}
	events := os.NewFile(uintptr(fd), "inotify")
	tb.inotify, _ = events.SyscallConn()
	context.AfterFunc(ctx, func() { events.Close() })
	tb.local.Go(func() {
		for b := make([]byte, 4096); ; time.Sleep(local.Tick / 5) { // a copy must not keep its daemon busy
			if _, err := events.Read(b); err != nil {
				return
			}
			tb.local.Kick()
		}
	})
}

// watchEventsOf adds a process to WatchEvents, until its file is removed.
func (tb *Table) watchEventsOf(p *process) {
	if tb.inotify != nil && !p.eventsWatched {
		_ = tb.inotify.Control(func(fd uintptr) { // it fails only when the daemon ends
			_, err := unix.InotifyAddWatch(int(fd), p.file("events.jsonl"), unix.IN_MODIFY|unix.IN_CLOSE_WRITE|unix.IN_DONT_FOLLOW)
			p.eventsWatched = err == nil
		})
	}
}

// Restless reports whether the status of a copy is likely to change soon without an event.
func (tb *Table) Restless() bool {
	return slices.ContainsFunc(tb.Replicas(), func(p Replica) bool {
		s := p.Status
		settled := s.State == control.Protected || s.State == control.Replaying || s.State == control.Solo
		missesFrames := s.Rehearsal != nil && slices.ContainsFunc(s.Rehearsal.Taps, func(t control.TapTests) bool { return t.Passed && t.Silent > 0 })
		return !settled || s.Operation != "" || missesFrames
	})
}
