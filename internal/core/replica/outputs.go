// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// The Output Rule at work: what the machine says to the outside is held until package ft
// releases it.

// heldOutput is an output that waits for its release.
type heldOutput struct {
	event.Output
	since ft.Time
}

// emitted implements owner: requests go to the world at once, external outputs are held.
func (r *primary) emitted(o event.Output, mark event.Seq) {
	r.archiver.emitted(o.Body)
	q, disk := o.Body.(event.DiskRequest)
	if disk {
		r.verifier.verifying.guestAsked(q)
	}
	if disk && r.ft.Followed() {
		r.pairer.watchFlush(q, o.ID)
	}
	if disk && (r.overtakes(q) || !o.External() && !r.behindHeld(q)) {
		r.submit(q, o.ID)
		return
	}
	if disk && q.Op == event.DiskFlush {
		r.engine.hurry()
	}
	r.held = append(r.held, heldOutput{o, r.now})
	if o.External() {
		r.hold(o, mark)
	}
}

func (r *primary) hold(o event.Output, mark event.Seq) {
	r.track(o.Body)
	_, exit := o.Body.(event.Exit)
	if err := r.ft.Hold(r.now, ft.Output{ID: o.ID, Mark: mark, Size: outputSize(o.Body), Exit: exit}); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
}

// release lets outputs go, in order, and what waited behind them.
func (r *primary) release(last event.OutputID) {
	n, now := 0, r.clock()
	for n < len(r.held) && (r.held[n].ID <= last || !r.held[n].External()) {
		if r.held[n].External() {
			r.stats.Released++
			r.stats.Delay += now - r.held[n].since
		}
		r.emit(r.held[n].Output)
		n++
	}
	r.held = slices.Delete(r.held, 0, n)
}

func (r *primary) emit(o event.Output) {
	switch body := o.Body.(type) {
	case event.FrameOut:
		r.announcer.learn(body)
		if n := r.devices.Networks[body.Device]; n != nil {
			n.Send(body.Frame)
		}
	case event.DiskRequest:
		r.submit(body, o.ID)
	case event.ConsoleOut:
		if body.Device == r.cfg.Console {
			r.w.Terminal.Write(body.Offset, body.Data)
		} else if body.Device == event.Agent && r.w.Agent != nil {
			r.w.Agent.Write(body.Data)
		}
	case event.Exit:
		r.exit = &body
		r.report(Event{Kind: report.GuestExit, Text: fmt.Sprintf("exit code %d", body.Code)})
	}
}

func outputSize(b event.OutputBody) int {
	const overhead = 128
	switch b := b.(type) {
	case event.FrameOut:
		return overhead + len(b.Frame.Data)
	case event.DiskRequest:
		return overhead + len(b.Data)
	case event.ConsoleOut:
		return overhead + len(b.Data)
	}
	return overhead
}
