// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"slices"

	"tandem/internal/host/control"
)

// WatchEvents kicks the controller of the replicas when one of them logs an event, until ctx ends. It is called before
// the first Poll. Without inotify, such a change is noticed a second later.
func (tb *Table) WatchEvents(ctx context.Context) {
	tb.watchFile = tb.local.System.WatchFiles(ctx, &tb.local.WaitGroup, tb.local.Kick)
}

// watchEventsOf adds a process to WatchEvents, until its file is removed.
func (tb *Table) watchEventsOf(p *process) {
	if tb.watchFile != nil && !p.eventsWatched {
		p.eventsWatched = tb.watchFile(p.file("events.jsonl")) == nil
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
